//! The causes of errors, and errors as messages for people.

use std::error::Error;
use std::io;
use std::path::Path;

/// Adds the failed operation and its path to an I/O error.
#[must_use]
pub fn named(error: &io::Error, what: &str, path: &Path) -> io::Error {
    reworded(error, format!("{what} {}: {error}", path.display()))
}

/// An I/O error with another message. It keeps its kind, and its number for [`os_error`].
#[must_use]
pub fn reworded(error: &io::Error, message: String) -> io::Error {
    let number = os_error(error);
    io::Error::new(error.kind(), RewordedError { message, number })
}

#[derive(Debug, thiserror::Error)]
#[error("{message}")]
struct RewordedError {
    message: String,
    number: Option<i32>,
}

/// The `errno` of the system call behind an error.
pub fn os_error(error: &DynError) -> Option<i32> {
    causes(error).find_map(|cause| match cause.downcast_ref::<io::Error>() {
        Some(error) => error.raw_os_error(),
        None => cause.downcast_ref::<RewordedError>()?.number,
    })
}

type DynError = dyn Error + 'static;

/// An error and its causes, outermost first.
pub(crate) fn causes(error: &DynError) -> impl Iterator<Item = &DynError> {
    std::iter::successors(Some(error), |&error| wrapped(error).or(error.source()))
}

/// The error inside an I/O error. It has the same message, and `source` skips it.
fn wrapped(error: &DynError) -> Option<&DynError> {
    Some(error.downcast_ref::<io::Error>()?.get_ref()?)
}

/// Whether the error or one of its causes is an `E` that passes `test`.
pub fn has_cause<E: Error + 'static>(error: &DynError, test: impl Fn(&E) -> bool) -> bool {
    causes(error).any(|cause| cause.downcast_ref().is_some_and(&test))
}

/// The message of the innermost cause, such as `Connection refused (os error 111)`.
pub fn root_cause(error: &DynError) -> String {
    causes(error).last().unwrap_or(error).to_string()
}

/// The messages of an error and of all its causes, in one line.
pub fn with_causes(error: &DynError) -> String {
    let distinct = causes(error).filter(|cause| wrapped(*cause).is_none());
    let messages: Vec<String> = distinct.map(ToString::to_string).collect();
    messages.join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("request failed")]
    struct Outer(#[source] io::Error);

    /// It is found, and shown once.
    #[test]
    fn cause_inside_io_errors() {
        let inner = rustls::Error::DecryptError;
        let error = Outer(io::Error::other(io::Error::other(inner.clone())));
        assert!(has_cause(&error, |cause: &rustls::Error| *cause == inner));
        assert!(!has_cause(&error, |_: &std::fmt::Error| true));
        assert_eq!(root_cause(&error), inner.to_string());
        assert_eq!(with_causes(&error), format!("request failed: {inner}"));
    }
}
