//! The strategies of the split-brain resolver, by Akka's names.

use crate::identity::Identity;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::num::NonZeroUsize;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

/// Which side of a network partition the split-brain resolver prefers (rule R4).
///
/// The preferred side downs the others at once; any other side waits first. The store accepts only
/// the first of these writes, so exactly one side survives under every strategy, also if no side or
/// several are preferred, or if the members have different strategies.
///
/// ```
/// use doyen_core::config::{Config, Strategy};
///
/// let config = Config::new(Vec::new()).validate()?.with_strategy(Strategy::KeepMajority);
/// assert_eq!(config.strategy().name(), "keep-majority");
/// # Ok::<(), doyen_core::config::ConfigError>(())
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", rename_all_fields = "kebab-case")]
#[non_exhaustive]
pub enum Strategy {
    /// The side of the oldest member; see [`Config::down_if_alone`](super::Config::down_if_alone).
    #[default]
    KeepOldest,
    /// The side with more than half of the members, or with exactly half and the lowest address.
    KeepMajority,
    /// A side with at least `quorum_size` members.
    StaticQuorum {
        /// More than half of the cluster's largest size, and less than that size.
        quorum_size: NonZeroUsize,
    },
}

/// Why a name and a quorum size are not a valid strategy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StrategyError {
    /// The name is none of [`Strategy::NAMES`].
    #[error("expected `keep-oldest`, `keep-majority` or `static-quorum`")]
    Unknown,
    /// Static-quorum has no default size.
    #[error("`static-quorum` needs `quorum-size`: more than half of the servers")]
    NoQuorumSize,
}

impl Strategy {
    /// The names of all strategies, the default first.
    pub const NAMES: &[&str] = &["keep-oldest", "keep-majority", "static-quorum"];

    /// The strategy of this name. As in Akka, only static-quorum reads the quorum size.
    ///
    /// # Errors
    /// The name is unknown, or static-quorum has no size.
    pub fn from_name(name: &str, quorum_size: Option<NonZeroUsize>) -> Result<Self, StrategyError> {
        match name {
            "keep-oldest" => Ok(Self::KeepOldest),
            "keep-majority" => Ok(Self::KeepMajority),
            "static-quorum" => quorum_size
                .map(|quorum_size| Self::StaticQuorum { quorum_size })
                .ok_or(StrategyError::NoQuorumSize),
            _ => Err(StrategyError::Unknown),
        }
    }

    /// Its name in configurations and schedules.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::KeepOldest => "keep-oldest",
            Self::KeepMajority => "keep-majority",
            Self::StaticQuorum { .. } => "static-quorum",
        }
    }

    /// The quorum size, if this is static-quorum.
    #[must_use]
    pub const fn quorum_size(self) -> Option<NonZeroUsize> {
        match self {
            Self::StaticQuorum { quorum_size } => Some(quorum_size),
            Self::KeepOldest | Self::KeepMajority => None,
        }
    }
}

/// `keep-majority`, or `static-quorum (quorum-size 2)`.
impl fmt::Display for Strategy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())?;
        self.quorum_size()
            .map_or(Ok(()), |size| write!(f, " (quorum-size {size})"))
    }
}

type Rule = dyn Fn(&[Identity], &BTreeSet<Identity>) -> bool + Send + Sync;

/// A user's rule for the preferred side. It equals only its clones.
#[derive(Clone)]
pub(crate) struct Preference(pub(crate) Arc<Rule>);

impl PartialEq for Preference {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Preference {}

// A rule is a pure function, and `ValidConfig` was released with these traits.
impl UnwindSafe for Preference {}
impl RefUnwindSafe for Preference {}

impl fmt::Debug for Preference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Preference")
    }
}
