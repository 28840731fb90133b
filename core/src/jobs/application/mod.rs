//! Applications of a cluster manager: how they are tagged, and which of them are abandoned. The
//! tasks in this folder submit them, prove their end and kill them (rules M1, M3 and M4).
//!
//! # Rules
//!
//! **M4** An application is *abandoned* if its context has no `owner` record, if the record names
//! another driver, or if no driver took the context and the record's intent number is higher than
//! the tag's. Intent numbers only rise and an owner never returns, so an abandoned application
//! stays abandoned. Any server may therefore kill it, without a fence and however late.
//!
//! Every 5 s a server lists the applications, and *then* reads the records. It kills those that
//! were abandoned in two rounds, with their executors (E14), and also pods that outlive their
//! driver. The holder does so in the Spark cluster of its configuration. Every server does so in
//! those that it has launched in or asked about, until an hour after their last application.
//! Applications of other Doyen clusters are left alone.

mod death;
pub mod executors;
mod launch;
mod manager;
mod reaper;
#[cfg(test)]
mod task_tests;

#[doc(hidden)]
pub use {
    death::DeathCheck,
    launch::{Launch, LaunchError},
    manager::{Application, ManagerRequest, ManagerResponse, State, SubmitError},
    reaper::Reaper,
};

use crate::identity::{ClusterId, ContextId, Incarnation};
use crate::jobs::settings::ContextSettings;
use crate::records::context::{IntentNumber, OwnerRecord};
use crate::records::layout::Layout;
use crate::splitmix::mix;
use crate::store::decode;
use crate::store::key::Key;
use crate::store::transaction::{Snapshot, Stored};
use std::fmt;
use std::str::FromStr;

/// How release 0.2 marked the report on a waiting launch. Launchers now send
/// [`LaunchWaiting`](crate::input::EffectReport::LaunchWaiting).
pub const WAITING_FOR: &str = "waiting for ";

/// Names one submission of a driver. Its text is a valid Java class name, YARN tag and Kubernetes
/// label.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tag {
    cluster: u64,
    context: u64,
    intent: IntentNumber,
    driver: Incarnation,
}

/// The status of a submission according to the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Standing {
    /// Its driver may still take the context, or the record cannot be read.
    Awaited,
    /// Its driver owns the context.
    Owner,
    /// Its driver does not own the context and never will.
    Abandoned,
    /// It belongs to another Doyen cluster.
    Foreign,
}

impl Tag {
    /// The tag of the submission that starts this driver.
    #[must_use]
    pub fn new(
        cluster: &ClusterId,
        context: &ContextId,
        intent: IntentNumber,
        driver: Incarnation,
    ) -> Self {
        Self {
            cluster: cluster_digest(cluster),
            context: digest(context.as_str()),
            intent,
            driver,
        }
    }

    /// The driver that it starts.
    #[must_use]
    pub const fn driver(&self) -> Incarnation {
        self.driver
    }

    /// Whether it was submitted for this context.
    #[must_use]
    pub fn is_for(&self, context: &ContextId) -> bool {
        self.context == digest(context.as_str())
    }

    /// Whether it belongs to an earlier launch of the same context.
    pub(crate) fn precedes(&self, other: &Self) -> bool {
        (self.cluster, self.context) == (other.cluster, other.context) && self.intent < other.intent
    }

    /// The status of this submission. `found` must be the result of a read of the context's `owner`
    /// record, or of their folder, that began after the submission.
    #[must_use]
    pub fn standing(&self, cluster: &ClusterId, found: &Snapshot) -> Standing {
        let folder = Layout::new(cluster).owners();
        let mut owners = found.in_folder(&folder);
        self.standing_in(
            cluster,
            owners.find(|(key, _)| digest(key.name()) == self.context),
        )
    }

    fn standing_in(&self, cluster: &ClusterId, owner: Option<(&Key, &Stored)>) -> Standing {
        if self.cluster != cluster_digest(cluster) {
            return Standing::Foreign;
        }
        match owner {
            None => self.standing_by(None),
            Some((key, stored)) => decode::<OwnerRecord>(key, "an owner", stored)
                .map_or(Standing::Awaited, |record| {
                    self.standing_by(Some(&record.value))
                }),
        }
    }

    /// The status of this submission, given the context's `owner` record. A context in a terminal
    /// state has none.
    #[must_use]
    pub fn standing_by(&self, record: Option<&OwnerRecord>) -> Standing {
        let Some(record) = record else {
            return Standing::Abandoned;
        };
        match &record.owner {
            Some(owner) if owner.driver == self.driver => Standing::Owner,
            None if record.intent <= self.intent => Standing::Awaited,
            Some(_) | None => Standing::Abandoned,
        }
    }
}

impl fmt::Display for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cluster = self.cluster;
        let context = self.context;
        let intent = self.intent.0;
        write!(
            f,
            "doyen_{cluster:012x}_{context:016x}_{intent:x}_{}",
            self.driver
        )
    }
}

impl FromStr for Tag {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.strip_prefix("doyen_").unwrap_or_default().split('_');
        let numbers: Option<Vec<u64>> = parts.map(|n| u64::from_str_radix(n, 16).ok()).collect();
        match numbers.as_deref() {
            Some(&[cluster, context, intent, driver]) => Ok(Self {
                cluster,
                context,
                intent: IntentNumber(intent),
                driver: Incarnation(driver),
            }),
            Some(_) | None => Err(format!("`{text}` is not the tag of a driver")),
        }
    }
}

/// Whether a cluster manager places the driver of a context with these settings (JSON). A context
/// without Spark has no JVM to place.
#[must_use]
pub fn is_cluster_mode(settings: &str) -> bool {
    let settings = ContextSettings::parse(settings);
    // The spellings of a Spark setting, highest precedence first.
    let mut spellings = ["passthrough.", "", "launcher."].into_iter();
    let mode = spellings.find_map(|p| settings.text(&format!("{p}spark.submit.deployMode")));
    mode == Some("cluster") && settings.text("doyen.engine") != Some("process")
}

/// 48 bits, so that a tag fits into the 63 characters of a label.
fn cluster_digest(cluster: &ClusterId) -> u64 {
    digest(cluster.as_str()) >> 16
}

/// Running applications carry this digest in their tags, so it must not change between releases.
fn digest(text: &str) -> u64 {
    text.bytes()
        .fold(0, |state, byte| mix(state ^ u64::from(byte)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::context::{Owner, ProcessId};

    fn tag(intent: u64, driver: u64) -> Tag {
        let cluster = ClusterId::new("one");
        let context = ContextId::new("c");
        Tag::new(
            &cluster,
            &context,
            IntentNumber(intent),
            Incarnation(driver),
        )
    }

    fn record(intent: u64, driver: Option<u64>) -> OwnerRecord {
        let process = ProcessId {
            host: "h".into(),
            boot: "b".into(),
            pid: 1,
            start_time: 1,
        };
        OwnerRecord {
            intent: IntentNumber(intent),
            owner: driver.map(|driver| Owner {
                driver: Incarnation(driver),
                process,
            }),
            given_up: None,
            rest: Default::default(),
        }
    }

    #[test]
    fn tag_fits_label_and_parses() {
        let tag = tag(u64::from(u32::MAX), u64::MAX);
        assert!(tag.to_string().len() <= 63);
        assert_eq!(tag.to_string().parse(), Ok(tag));
        for other in [
            "",
            "doyen_",
            "doyen_1_2_3",
            "doyen_1_2_3_4_5",
            "other_1_2_3_4",
        ] {
            assert!(other.parse::<Tag>().is_err(), "{other}");
        }
    }

    #[test]
    fn abandoned_only_if_never_owner() {
        for (record, expected) in [
            (Some(record(2, None)), Standing::Awaited),
            (Some(record(2, Some(7))), Standing::Owner),
            (Some(record(2, Some(8))), Standing::Abandoned),
            (Some(record(3, None)), Standing::Abandoned),
            (None, Standing::Abandoned),
        ] {
            assert_eq!(tag(2, 7).standing_by(record.as_ref()), expected);
        }
    }

    #[test]
    fn other_clusters_are_foreign() {
        let standing = |cluster| tag(1, 1).standing(&ClusterId::new(cluster), &Snapshot::default());
        assert_eq!(standing("one"), Standing::Abandoned);
        assert_eq!(standing("two"), Standing::Foreign);
    }

    #[test]
    fn mode_in_every_spelling() {
        for (settings, expected) in [
            (r#"{"spark.submit.deployMode": "cluster"}"#, true),
            (
                r#"{"launcher": {"spark.submit.deployMode": "cluster"}}"#,
                true,
            ),
            (
                r#"{"spark.submit.deployMode": "cluster", "doyen.engine": "process"}"#,
                false,
            ),
            ("{}", false),
        ] {
            assert_eq!(is_cluster_mode(settings), expected);
        }
    }
}
