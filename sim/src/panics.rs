//! Catches the panics of simulated processes, with their location, without printing them.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::fmt;
use std::panic::{AssertUnwindSafe, Location, catch_unwind, set_hook, take_hook};
use std::sync::Once;

thread_local! {
    static EXPECTED: Cell<bool> = const { Cell::new(false) };
    static PLACE: RefCell<Option<String>> = const { RefCell::new(None) };
}

static HOOK: Once = Once::new();

/// A panic that was caught.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Panic {
    message: String,
    /// The file, line and column, if known.
    place: Option<String>,
}

impl fmt::Display for Panic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.place {
            Some(place) => write!(f, "{} at {place}", self.message),
            None => f.write_str(&self.message),
        }
    }
}

/// Runs simulated code, and catches its panic.
///
/// # Errors
/// The panic's message, and its location if known.
pub(crate) fn caught<T>(work: impl FnOnce() -> T) -> Result<T, Panic> {
    HOOK.call_once(install);
    let before = EXPECTED.replace(true);
    let result = catch_unwind(AssertUnwindSafe(work));
    EXPECTED.set(before);
    result.map_err(|panic| Panic {
        message: words(&*panic).to_owned(),
        place: PLACE.take(),
    })
}

/// Installs a hook that records the location of expected panics. Other panics print as before.
fn install() {
    let before = take_hook();
    set_hook(Box::new(move |panic| {
        if EXPECTED.get() {
            PLACE.set(panic.location().map(place));
        } else {
            before(panic);
        }
    }));
}

/// In a crate that depends on this one, our paths begin with the checkout's, which is removed.
fn place(location: &Location<'_>) -> String {
    let checkout = file!().trim_end_matches("sim/src/panics.rs");
    let place = location.to_string();
    place.strip_prefix(checkout).unwrap_or(&place).to_owned()
}

fn words(panic: &(dyn Any + Send)) -> &str {
    panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("a panic without a message")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panic_has_its_location() {
        assert_eq!(caught(|| 7), Ok(7));
        let message = caught(|| panic!("number {}", 3)).unwrap_err().to_string();
        assert!(
            message.starts_with("number 3 at sim/src/panics.rs:"),
            "{message}"
        );
    }

    #[test]
    fn second_panic_has_its_location() {
        let message = caught(|| {
            let _ = caught(|| panic!("first"));
            panic!("second")
        });
        let message = message.map(|()| String::new()).unwrap_err().to_string();
        assert!(
            message.starts_with("second at sim/src/panics.rs:"),
            "{message}"
        );
    }
}
