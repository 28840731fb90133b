//! Why a server refuses a request that it could serve at another time.

use super::Error;

/// What has run out. Its text is the message for the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum Overload {
    #[error(
        "too many clients follow logs and events at this server; try another one, or raise \
         doyen.max-followers"
    )]
    Followers,
    #[error(
        "too many requests or connections are open at this server; try again, or try another one"
    )]
    Requests,
    #[error("too many uploads are in progress at this server; try again, or try another one")]
    Spool,
    #[error(
        "too many clients send or read large bodies at this server; try again, or try another one"
    )]
    Memory,
    #[error(
        "the site is overloaded: its metadata store cannot carry more requests; try again later"
    )]
    Store,
    #[error("too many requests")]
    Held,
}

impl Overload {
    pub(crate) const ALL: &[Self] = &[
        Self::Followers,
        Self::Requests,
        Self::Spool,
        Self::Memory,
        Self::Store,
        Self::Held,
    ];

    /// The label `cause` in metrics.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Followers => "followers",
            Self::Requests => "requests",
            Self::Spool => "spool",
            Self::Memory => "memory",
            Self::Store => "store",
            Self::Held => "held",
        }
    }

    /// The refusal of a request that may be repeated after so many seconds.
    pub(crate) fn retry_after(self, seconds: u32) -> Error {
        Error::Overloaded {
            cause: self,
            message: self.to_string(),
            retry_after: seconds,
        }
    }
}
