//! A driver dials every member of a roster that it has read (rule E9), with the same input or the
//! next, and retries a failed read soon. A stopping driver is exempt.

use super::NAME;
use crate::oracle::CheckResult;
use crate::oracle::support::facts::Facts;
use crate::oracle::support::report::{ensure, list};
use crate::trace::observation::NodeId;
use doyen_core::identity::Address;
use doyen_core::input::Input;
use doyen_core::output::{Effect, Output};
use doyen_core::records::cluster::{ClusterRecord, Generation};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{ReadOutcome, Stored, Version};
use doyen_core::time::Time;
use std::collections::BTreeSet;
use std::time::Duration;

/// The back-off after a failed store operation is at most a second; this adds slack.
const AGAIN: Duration = Duration::from_secs(2);

/// The servers that one driver dials, and those that it should.
#[derive(Debug, Default)]
pub(super) struct Driver {
    dialled: BTreeSet<Address>,
    /// The version of `cluster` that it read last.
    read: Option<Version>,
    generation: Generation,
    /// Members that it has not dialled yet.
    owed: BTreeSet<Address>,
    /// It has had another input since.
    ripe: bool,
    /// When a read failed, by its own clock, and whether it had an input after the retry was due.
    failed: Option<(Time, bool)>,
    /// It is stopping and reads no more.
    ends: bool,
}

impl Driver {
    /// Checks an input of the driver.
    pub(super) fn told(
        &mut self,
        at: Time,
        node: NodeId,
        clock: Time,
        input: &Input,
        cluster: &Key,
        facts: &Facts,
    ) -> CheckResult {
        ensure!(
            NAME,
            at,
            !self.ripe || self.owed.is_empty(),
            "dials",
            "{} has read generation {} but does not dial its members at {} (rule E9)",
            facts.name_at(node),
            self.generation,
            list(&self.owed)
        );
        self.ripe = true;
        ensure!(
            NAME,
            at,
            self.failed.is_none_or(|(_, ripe)| !ripe),
            "reads again",
            "{} does not retry a failed read (rule W4)",
            facts.name_at(node)
        );
        if let Some((since, ripe)) = &mut self.failed {
            *ripe = clock >= since.after(AGAIN);
        }
        match input {
            Input::Read {
                outcome: ReadOutcome::Snapshot(found),
                ..
            } => {
                if let Some(stored) = found.records.get(cluster) {
                    self.reads(stored);
                }
            }
            Input::Read { .. } if !self.ends => self.failed = Some((clock, false)),
            _ => {}
        }
        Ok(())
    }

    fn reads(&mut self, stored: &Stored) {
        if self.read.replace(stored.version) == Some(stored.version) {
            return;
        }
        let record = stored.value.read::<ClusterRecord>();
        let Some(roster) = record.ok().map(|one| one.roster) else {
            return;
        };
        // A response older than the last one is no news.
        if roster.generation < self.generation {
            return;
        }
        self.generation = roster.generation;
        let listed = roster.listed.into_iter().map(|one| one.address);
        let dialled = &self.dialled;
        self.owed = listed.filter(|one| !dialled.contains(one)).collect();
        self.ripe = false;
    }

    /// Records an output of the driver.
    pub(super) fn does(&mut self, output: &Output) {
        match output {
            Output::Dial { addresses } => {
                self.dialled.clone_from(addresses);
                self.owed.retain(|one| !addresses.contains(one));
            }
            Output::Read { .. } => self.failed = None,
            Output::Effect(Effect::StopEngine) => (self.ends, self.failed) = (true, None),
            Output::Stop(_) => {
                self.owed.clear();
                (self.ends, self.failed) = (true, None);
            }
            _ => {}
        }
    }
}
