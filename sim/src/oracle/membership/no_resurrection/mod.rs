//! `no_resurrection`: a removed incarnation never becomes a member again, and no server of that or
//! a later generation shows it as one. Gossip keeps a tombstone for every member that it drops.
//!
//! Assumes nothing. Rules F2, R2.

mod tombstones;

use crate::oracle::support::facts::{Facts, Process};
use crate::oracle::support::kinds;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::{ensure, ensure_unless, judged};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{NodeId, Observation};
use doyen_core::gossip::Status;
use doyen_core::identity::{Identity, Incarnation, Role};
use doyen_core::output::Output;
use doyen_core::process::ClusterView;
use doyen_core::records::cluster::Generation;
use doyen_core::time::Time;
use doyen_core::wire::Message;
use std::collections::BTreeMap;
use std::time::Duration;
use tombstones::Tombstones;

pub(super) const NAME: &str = "no_resurrection";
/// Slack for gossip and this oracle's sampling.
const SLACK: Duration = Duration::from_secs(5);

/// The oracle `no_resurrection`.
#[derive(Debug, Default)]
pub(crate) struct NoResurrection {
    /// Each removed incarnation, and the generation that removed it.
    removed: BTreeMap<Incarnation, Generation>,
    /// The generation that each incarnation asked to follow.
    joins: BTreeMap<Incarnation, Generation>,
    tombstones: Tombstones,
    /// Since when each server has shown a removed incarnation.
    joining: BTreeMap<(NodeId, Incarnation), Time>,
}

impl Oracle for NoResurrection {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE | kinds::VIEWS | kinds::SEND
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Output {
                node,
                output:
                    Output::Send {
                        message: Message::Join { generation, .. },
                        ..
                    },
            } => {
                if let Some(process) = facts.at_node(*node) {
                    self.joins(at, process, *generation)?;
                }
            }
            Observation::Output {
                node,
                output:
                    Output::Send {
                        message: Message::Gossip { gossip, .. },
                        ..
                    },
            } => {
                if let Some(process) = facts.last_at_node(*node) {
                    self.tombstones
                        .check_gossip(at, process, gossip, facts.gossip)?;
                }
            }
            Observation::Store(written) => self.changed(at, written.by, facts)?,
            Observation::Views { views } if !self.removed.is_empty() => {
                self.check_views(at, views, facts)?;
            }
            _ => {}
        }
        Ok(())
    }
}

impl NoResurrection {
    /// Checks the members that servers show. A server that missed a roster may learn it from a new
    /// member, which knows no removed ones. It then shows an old joiner until better gossip arrives
    /// or the join expires, for which it needs the store.
    fn check_views(
        &mut self,
        at: Time,
        views: &[(NodeId, ClusterView)],
        facts: &Facts,
    ) -> CheckResult {
        let joining = std::mem::take(&mut self.joining);
        for (node, view) in views {
            let process = facts.process(view.identity.incarnation);
            // A driver also shows the servers that it is linked with.
            if process.is_none_or(|process| process.role != Role::Server) {
                continue;
            }
            let members = view
                .members
                .iter()
                .filter(|member| member.role == Role::Server);
            // A server that was admitted without knowing it reincarnates soon.
            for member in members.filter(|member| member.identity != view.identity) {
                let gone = self.removed.get(&member.identity.incarnation);
                if gone.is_none_or(|gone| view.generation < *gone) {
                    judged!(NAME, "seen again");
                    continue;
                }
                let shown = (*node, member.identity.incarnation);
                let since = *joining.get(&shown).unwrap_or(&at);
                self.joining.insert(shown, since);
                let forgets = facts.times.join_retry.saturating_add(SLACK);
                let is_rumour = member.status == Status::Joining;
                ensure_unless!(
                    is_rumour && !facts.sound(*node, forgets),
                    NAME,
                    at,
                    is_rumour && at.since(since) <= forgets,
                    "seen again",
                    "{} shows {} as a member in generation {}, after it was removed",
                    view.identity,
                    member.identity,
                    view.generation
                );
            }
        }
        Ok(())
    }

    /// Checks a committed transaction.
    fn changed(&mut self, at: Time, by: &Identity, facts: &Facts) -> CheckResult {
        for change in &facts.changes {
            let Change::Cluster(step) = change else {
                continue;
            };
            let Some(new) = step.now().map(|cluster| &cluster.roster) else {
                continue;
            };
            for member in &new.listed {
                ensure!(
                    NAME,
                    at,
                    !self.removed.contains_key(&member.incarnation),
                    "listed again",
                    "{by} admitted {member} again in generation {}, after it was removed",
                    new.generation
                );
            }
            let old = step.was().map(|cluster| cluster.roster.listed.as_slice());
            for gone in old
                .unwrap_or_default()
                .iter()
                .filter(|member| !new.lists(member))
            {
                self.removed.insert(gone.incarnation, new.generation);
            }
        }
        Ok(())
    }

    /// An incarnation asks to follow one generation only, and makes no new request after its
    /// removal (F2). Until it learns that it was admitted it repeats the same request.
    fn joins(&mut self, at: Time, process: &Process, generation: Generation) -> CheckResult {
        let me = process.identity.incarnation;
        let first = *self.joins.entry(me).or_insert_with(|| {
            let removed = self.removed.get(&me);
            removed.map_or(generation, |_| Generation(0))
        });
        ensure!(
            NAME,
            at,
            first == generation,
            "joins twice",
            "{} asked to join after generation {generation}, though the same incarnation had \
             named generation {first} or was already removed",
            process.name
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, member, server, view};

    fn asks(history: &mut History, from: u16, generation: u64) -> bool {
        let message = Message::Join {
            generation: Generation(generation),
            version: String::new(),
        };
        let to = server(1, 1);
        history.output(from, &Output::Send { to, message });
        history.verdict().is_ok()
    }

    #[test]
    fn one_join_generation_per_incarnation() {
        let mut history = History::cluster(NoResurrection::default(), vec![]);
        history.begins(4, 1);
        for (generation, good) in [(3, true), (3, true), (4, false)] {
            assert_eq!(asks(&mut history, 4, generation), good);
        }
    }

    #[test]
    fn no_new_join_after_removal() {
        let members = |last: u16| (1..=last).map(|number| server(number, 1)).collect();
        for (before, after, good) in [
            // It does not know yet that it was admitted, and repeats its request.
            (Some(3), 3, true),
            (Some(3), 5, false),
            (None, 5, false),
        ] {
            let mut history = History::cluster(NoResurrection::default(), vec![]);
            history.begins(4, 1);
            assert!(before.is_none_or(|generation| asks(&mut history, 4, generation)));
            history.rosters(&server(1, 1), 4, members(4));
            history.rosters(&server(1, 1), 5, members(3));
            assert_eq!(asks(&mut history, 4, after), good);
        }
    }

    #[test]
    fn removed_server_is_not_shown() {
        for (generation, good) in [(3, true), (4, false)] {
            let mut history = History::cluster(NoResurrection::default(), vec![]);
            history.rosters(&server(1, 1), 4, vec![server(1, 1), server(2, 1)]);
            let view = view(1, generation, vec![member(1, Some(0)), member(3, Some(2))]);
            history.sees(&Observation::Views {
                views: &[(NodeId(1), view)],
            });
            assert_eq!(history.verdict().is_ok(), good, "generation {generation}");
        }
    }

    #[test]
    fn removed_server_briefly_shown_joining() {
        let mut history = History::cluster(NoResurrection::default(), vec![]);
        history.rosters(&server(1, 1), 4, vec![server(1, 1), server(2, 1)]);
        let mut joiner = member(3, None);
        joiner.status = Status::Joining;
        let view = view(1, 4, vec![member(1, Some(0)), joiner]);
        for (seconds, good) in [(0, true), (14, true), (2, false)] {
            history.wait(seconds * 1_000).sees(&Observation::Views {
                views: &[(NodeId(1), view.clone())],
            });
            assert_eq!(history.verdict().is_ok(), good);
        }
    }

    #[test]
    fn only_new_incarnation_rejoins() {
        let mut history = History::cluster(NoResurrection::default(), vec![]);
        let first = server(1, 1);
        let two = server(2, 1);
        let three = server(3, 1);
        history.rosters(&first, 4, vec![first.clone(), two.clone()]);
        history.rosters(&first, 5, vec![first.clone(), two.clone(), server(3, 2)]);
        assert_eq!(history.verdict(), Ok(()));
        history.rosters(&first, 6, vec![first.clone(), two, three]);
        assert_eq!(history.fails(), "no_resurrection/listed again");
    }
}
