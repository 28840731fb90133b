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
    InProgress "in-progress"
        "503. A context, batch or session is still starting or stopping. A repeat with the same \
         key waits on.",
    OutcomeUnknown "outcome-unknown"
        "503, or 409 for a new session or statement. A write was sent, and may have been carried \
         out: repeat it with the same key, or look first.",
    ContextUnavailable "context-unavailable"
        "503. The context is restarting, its driver has not taken the job in time, or it is ad \
         hoc and ends. The job does not run.",
    Overloaded "overloaded"
        "503. A limit is reached, and nothing was written. Repeat the request after \
         `Retry-After`, or at another server.",
    WaitTimeout "wait-timeout" "500. The wait has ended, and the job or its kill goes on.",
    RequestTimeout "request-timeout" "500. The server's timeout for a request has expired.",
    TokenExpired "token-expired" "401. The token has expired.",
    LoginExpired "login-expired" "401. A browser must renew its single sign-on.",
    MissingPermission "missing-permission"
        "403. The user lacks the permission in the header `Doyen-Required-Permission`.",
    OriginRefused "origin-refused" "403. The `Origin` is not allowed.",
    InUse "in-use" "403. A job uses the binary.",
    SettingLocked "setting-locked" "400. A setting breaks a rule of the operator.",
    QuotaExceeded "quota-exceeded" "409. A quota has no room.",
    NotFound "not-found"
        "404, or 400 for the deletion of a data file. There is no such object, or it belongs to \
         another user.",
    UnknownBinary "unknown-binary"
        "404. The binary is not in the caller's list. The message suggests a close name, perhaps \
         from a list that is 10 s old.",
    UnknownContext "unknown-context" "404. The same for a context.",
    Other "other" "Any other error.",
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
