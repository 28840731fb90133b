//! Why a server refuses a request that it could serve at another time.

use super::{Error, Service};
use doyen_support::lock::lock;
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// For this long after a refusal, operators get a warning.
const WARNED_FOR: Duration = Duration::from_secs(10);

pub(super) type LastRefusal = Mutex<Option<(Overload, Instant)>>;

/// What has run out. Its text is the message for the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Overload {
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
    #[error("you read too many long lists of jobs at once; try again, or lower `limit`")]
    Lists,
}

impl Overload {
    pub const ALL: &[Self] = &[
        Self::Followers,
        Self::Requests,
        Self::Spool,
        Self::Memory,
        Self::Store,
        Self::Held,
        Self::Lists,
    ];

    /// The label `cause` in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Followers => "followers",
            Self::Requests => "requests",
            Self::Spool => "spool",
            Self::Memory => "memory",
            Self::Store => "store",
            Self::Held => "held",
            Self::Lists => "lists",
        }
    }

    /// The refusal of a request that may be repeated after this many seconds.
    pub fn retry_after(self, seconds: u32) -> Error {
        Error::Overloaded {
            cause: self,
            message: self.to_string(),
            retry_after: seconds,
        }
    }
}

impl Service {
    pub fn note_refusal(&self, cause: Overload) {
        *lock(&self.last_refusal) = Some((cause, Instant::now()));
    }

    /// For operators, while requests are refused.
    pub fn overload_warning(&self) -> Option<String> {
        self.store_overload_warning().or_else(|| {
            let (cause, at) = (*lock(&self.last_refusal))?;
            let cause = cause.name();
            (at.elapsed() < WARNED_FOR).then(|| {
                format!("overloaded: this server has refused a request for the cause {cause}")
            })
        })
    }
}
