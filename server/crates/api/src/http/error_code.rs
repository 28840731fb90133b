//! The header `Doyen-Error`, by which a program tells errors of one status apart. It is no field of
//! the body, because that has spark-jobserver's form.

use axum::http::HeaderValue;
use axum::response::Response;
use doyen_service::Error;

macro_rules! codes {
    ($($code:ident $name:literal $meaning:literal,)*) => {
        /// A name is never changed or removed.
        #[derive(Clone, Copy)]
        pub(crate) enum ErrorCode {
            $(#[doc = $meaning] $code,)*
        }

        impl ErrorCode {
            /// All codes with their meanings, as a list in Markdown.
            pub(crate) const LIST: &str = concat!($("- `", $name, "`: ", $meaning, "\n",)*);

            const fn name(self) -> &'static str {
                match self {
                    $(Self::$code => $name,)*
                }
            }
        }
    };
}

codes! {
    InProgress "in-progress" "a context, batch or session is still starting or stopping",
    OutcomeUnknown "outcome-unknown" "a write was sent, and may have been carried out",
    ContextUnavailable "context-unavailable" "the context cannot take the job, which does not run",
    Overloaded "overloaded" "a limit is reached, and nothing was written",
    WaitTimeout "wait-timeout" "the wait has ended, and the job or its kill goes on",
    RequestTimeout "request-timeout" "the server's timeout for a request has expired",
    TokenExpired "token-expired" "the token has expired",
    LoginExpired "login-expired" "a browser must renew its single sign-on",
    MissingPermission "missing-permission" "the user lacks a permission",
    OriginRefused "origin-refused" "the `Origin` is not allowed",
    InUse "in-use" "a job uses the binary",
    SettingLocked "setting-locked" "a setting breaks a rule of the operator",
    QuotaExceeded "quota-exceeded" "a quota has no room",
    NotFound "not-found" "there is no such object, or it belongs to another user",
    UnknownBinary "unknown-binary" "the same for a binary that is not in the caller's list",
    UnknownContext "unknown-context" "the same for a context that is not in the caller's list",
    Other "other" "any other error",
}

impl ErrorCode {
    /// Another user's object must look like a missing one.
    pub(super) const fn of(error: &Error) -> Self {
        match error {
            Error::InProgress(_) => Self::InProgress,
            Error::OutcomeUnknown { .. } => Self::OutcomeUnknown,
            Error::ContextUnavailable(_) => Self::ContextUnavailable,
            Error::TimedOut(_) => Self::WaitTimeout,
            Error::Overloaded { .. } => Self::Overloaded,
            Error::InUse(_) => Self::InUse,
            Error::QuotaExceeded(_) => Self::QuotaExceeded,
            Error::SettingLocked(_) => Self::SettingLocked,
            Error::Forbidden(_) => Self::MissingPermission,
            Error::NotFound(_) | Error::NotTheOwner(_) => Self::NotFound,
            _ => Self::Other,
        }
    }

    pub(crate) fn is_of(self, response: &Response) -> bool {
        super::browser::has(response.headers(), "doyen-error", self.name())
    }

    pub(crate) fn mark(self, mut response: Response) -> Response {
        let value = HeaderValue::from_static(self.name());
        response.headers_mut().insert("doyen-error", value);
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_book_has_every_code() {
        let book = include_str!("../../../../../docs/src/reference/rest.md");
        for line in ErrorCode::LIST.lines() {
            let (name, _) = line["- ".len()..].split_once(':').unwrap();
            assert!(book.contains(name), "{name}");
        }
    }
}
