//! `rightful_survivors`: when a member downs live members, the survivors are the strategy's side if
//! it is alive and has the store, else a largest such side. This is judged from the true state of
//! links, processes and store access, after any number of faults.
//!
//! The promise has these delays (defaults in brackets):
//!
//! - The *window* begins `unreachable-after` + 2 × `member-heartbeat-interval` (7 s) before the
//!   roster is sent, and ends with its commit. The survivors must include their writer's whole side
//!   of one moment in it, and that side is compared with the others as they are at the commit. The
//!   window is longer by `unreachable-after` after a link broke one way, and by the writer's own
//!   stalls, up to `unreachable-after`.
//! - A server is alive despite stalls of 3/4 of `downing-delay` in all (1.5 s), or of 3/4 of
//!   `unreachable-after` − `member-heartbeat-interval` if that is less. One that stalled for longer
//!   or joined, in the window or the 3 s before it, or that is leaving, counts only if it survives.
//! - A side has the store if one live member had it throughout the window. An outage is disregarded
//!   if it overlapped one of the writer's and ended at most `unreachable-after` (5 s) after it. The
//!   writer's must have been long enough to notice: `store-probe-interval` + 2 × `store-timeout`
//!   (2.1 s).
//!
//! A downing is excused if:
//!
//! - its writer has had the store for 3 × (`unreachable-after` + `downing-delay`) (21 s) since the
//!   first announcement, since no side waits for ever; it must still keep its own side;
//! - sides overlapped in the window;
//! - in the window or the 3 s before it, a link between members was repaired;
//! - in the window or the `downing-delay` + 3 s before it, a member had a slow or lossy link or a
//!   wrong clock, or the store was slow or lossy for the writer or a downed member;
//! - a member has its own settings or strategy, or the store has a capacity.
//!
//! The verdict comes `unreachable-after` after the commit, when the length of stalls and outages is
//! known.

mod downing;
#[cfg(test)]
mod tests;

use crate::backend::Ran;
use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::{Change, Kind};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{Observation, Written};
use downing::{Downing, Member};
use doyen_core::identity::Incarnation;
use doyen_core::output::Output;
use doyen_core::records::cluster::Roster;
use doyen_core::store::transaction::TransactionId;
use doyen_core::time::Time;
use std::collections::BTreeMap;

const NAME: &str = "rightful_survivors";

/// The oracle `rightful_survivors`.
#[derive(Debug, Default)]
pub(crate) struct RightfulSurvivors {
    /// When each write of the roster was sent, since the last one that was committed.
    sent: Vec<(TransactionId, Time)>,
    /// The first announcement since then.
    announced: Option<Time>,
    /// When each member of the last roster joined.
    joined: BTreeMap<Incarnation, Time>,
    /// The downings that await their verdict.
    pending: Vec<Downing>,
}

impl Oracle for RightfulSurvivors {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::COMMIT | kinds::STORE | kinds::VIEWS
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Output {
                output: Output::Commit { transaction, .. },
                ..
            } if facts.kinds.contains(&Kind::Cluster) => {
                self.sent.push((transaction.id.clone(), at));
            }
            Observation::Store(written) => {
                for change in &facts.changes {
                    if let Change::Cluster(step) = change {
                        if let (Some(old), Some(new)) = (step.was(), step.now()) {
                            let downing = self.downing(written, &old.roster, &new.roster, facts);
                            self.pending.extend(downing);
                        }
                        self.sent.clear();
                        self.announced = None;
                        self.joined.clone_from(&facts.members_since);
                    } else if let Change::Split(step) = change
                        && step.was().is_some()
                    {
                        self.announced.get_or_insert(at);
                    }
                }
            }
            Observation::Views { .. } => {
                let is_due = |downing: &Downing| {
                    at.since(downing.committed) > facts.times.unreachable_after()
                };
                while self.pending.first().is_some_and(is_due) {
                    self.pending.remove(0).judge(at, facts)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn end(&mut self, at: Time, _: &Ran, facts: &Facts) -> CheckResult {
        self.pending
            .drain(..)
            .try_for_each(|downing| downing.judge(at, facts))
    }
}

impl RightfulSurvivors {
    /// `None` unless a member removed others. `justified_takeover` judges a new bootstrap.
    fn downing(
        &self,
        written: &Written<'_>,
        old: &Roster,
        new: &Roster,
        facts: &Facts,
    ) -> Option<Downing> {
        if !old.lists(written.by) || !new.lists(written.by) || new.listed.len() >= old.listed.len()
        {
            return None;
        }
        let members = old.listed.iter().filter_map(|identity| {
            Some(Member {
                process: facts.process(identity.incarnation)?.clone(),
                joined: *self.joined.get(&identity.incarnation)?,
                survives: new.lists(identity),
            })
        });
        let sent = self
            .sent
            .iter()
            .find(|(id, _)| *id == written.transaction.id);
        Some(Downing {
            roster: old.clone(),
            members: members.collect(),
            writer: facts.process(written.by.incarnation)?.node,
            announced: self.announced,
            sent: sent.map_or(facts.at, |(_, at)| *at),
            committed: facts.at,
        })
    }
}
