//! The header `Doyen-Error`, by which a program tells errors of one status apart. It is no field of
//! the body, because that has spark-jobserver's form.

use axum::http::HeaderValue;
use axum::response::Response;
use doyen_service::Error;

#[derive(Clone, Copy)]
pub(crate) enum ErrorCode {
    /// A context is still starting or stopping.
    InProgress,
    /// The wait for a job or its kill has ended, and that goes on.
    WaitTimeout,
    RequestTimeout,
    Overloaded,
    InUse,
    QuotaExceeded,
    SettingLocked,
    MissingPermission,
    TokenExpired,
    NotFound,
    UnknownBinary,
    UnknownContext,
    Other,
}

impl ErrorCode {
    /// Another user's object must look like a missing one.
    pub(super) const fn of(error: &Error) -> Self {
        match error {
            Error::InProgress(_) => Self::InProgress,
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

    pub(crate) fn mark(self, mut response: Response) -> Response {
        let value = HeaderValue::from_static(self.name());
        response.headers_mut().insert("doyen-error", value);
        response
    }

    const fn name(self) -> &'static str {
        match self {
            Self::InProgress => "in-progress",
            Self::WaitTimeout => "wait-timeout",
            Self::RequestTimeout => "request-timeout",
            Self::Overloaded => "overloaded",
            Self::InUse => "in-use",
            Self::QuotaExceeded => "quota-exceeded",
            Self::SettingLocked => "setting-locked",
            Self::MissingPermission => "missing-permission",
            Self::TokenExpired => "token-expired",
            Self::NotFound => "not-found",
            Self::UnknownBinary => "unknown-binary",
            Self::UnknownContext => "unknown-context",
            Self::Other => "other",
        }
    }
}
