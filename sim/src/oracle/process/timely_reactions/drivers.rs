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
const RETRY_WITHIN: Duration = Duration::from_secs(2);

/// The servers that one driver dials, and those that it should.
#[derive(Debug, Default)]
pub(super) struct Driver {
    dialled: BTreeSet<Address>,
    /// The version of `cluster` that it read last.
    read: Option<Version>,
    generation: Generation,
    /// Members that it has not dialled yet.
    undialled: BTreeSet<Address>,
    /// It has had another input since.
    is_due: bool,
    /// When a read failed, by its own clock, and whether it had an input after the retry was due.
    failed: Option<(Time, bool)>,
    /// It is stopping and reads no more.
    is_stopping: bool,
}

impl Driver {
    /// Checks an input of the driver.
    pub(super) fn on_input(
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
            !self.is_due || self.undialled.is_empty(),
            "dials",
            "{} has read generation {} but does not dial its members at {} (rule E9)",
            facts.name_at(node),
            self.generation,
            list(&self.undialled)
        );
        self.is_due = true;
        ensure!(
            NAME,
            at,
            self.failed.is_none_or(|(_, is_due)| !is_due),
            "reads again",
            "{} does not retry a failed read (rule W4)",
            facts.name_at(node)
        );
        if let Some((since, is_due)) = &mut self.failed {
            *is_due = clock >= since.after(RETRY_WITHIN);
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
            Input::Read { .. } if !self.is_stopping => self.failed = Some((clock, false)),
            _ => {}
        }
        Ok(())
    }

    fn reads(&mut self, stored: &Stored) {
        if self.read.replace(stored.version) == Some(stored.version) {
            return;
        }
        let record = stored.value.read::<ClusterRecord>();
        let Some(roster) = record.ok().map(|cluster| cluster.roster) else {
            return;
        };
        // A response older than the last one is no news.
        if roster.generation < self.generation {
            return;
        }
        self.generation = roster.generation;
        let members = roster.listed.into_iter().map(|member| member.address);
        let dialled = &self.dialled;
        self.undialled = members
            .filter(|address| !dialled.contains(address))
            .collect();
        self.is_due = false;
    }

    /// Records an output of the driver.
    pub(super) fn on_output(&mut self, output: &Output) {
        match output {
            Output::Dial { addresses } => {
                self.dialled.clone_from(addresses);
                self.undialled
                    .retain(|address| !addresses.contains(address));
            }
            Output::Read { .. } => self.failed = None,
            Output::Effect(Effect::StopEngine) => (self.is_stopping, self.failed) = (true, None),
            Output::Stop(_) => {
                self.undialled.clear();
                (self.is_stopping, self.failed) = (true, None);
            }
            _ => {}
        }
    }
}
