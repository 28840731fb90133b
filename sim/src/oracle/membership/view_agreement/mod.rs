//! `view_agreement`: all processes agree with the store on the roster of each generation, in the
//! same order of age, and on the holder of each epoch. No process goes back to an earlier one.
//!
//! Every gossiped state is valid, states with equal vector clocks are equal, and the seen set names
//! only servers that have sent the state.
//!
//! Assumes nothing. Equal clocks imply equal states only while no member was removed. Rules R1, R2.

mod seen_set;

use crate::oracle::support::facts::{Facts, Process};
use crate::oracle::support::kinds;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::{ensure, excused, list, or_none};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::digest::{Content, Digest};
use crate::trace::hash::Hash64;
use crate::trace::observation::Observation;
use doyen_core::gossip::Gossip;
use doyen_core::identity::{Identity, Incarnation, Role};
use doyen_core::output::Output;
use doyen_core::process::{ClusterView, MemberView};
use doyen_core::records::cluster::Generation;
use doyen_core::records::singleton::Epoch;
use doyen_core::time::Time;
use doyen_core::wire::{Beat, Message};
use seen_set::SeenSets;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const NAME: &str = "view_agreement";
/// How many states of one generation are remembered.
const STATES_MAX: usize = 65_536;

/// The oracle `view_agreement`.
#[derive(Debug, Default)]
pub(crate) struct ViewAgreement {
    rosters: BTreeMap<Generation, Vec<Identity>>,
    holders: BTreeMap<Epoch, Identity>,
    shown: BTreeMap<Incarnation, (Generation, Epoch)>,
    generation: Generation,
    states: BTreeMap<u64, u64>,
    /// Digests of the states already checked. Most states are sent several times.
    checked_states: BTreeSet<u64>,
    seen: SeenSets,
}

impl Oracle for ViewAgreement {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE | kinds::VIEWS | kinds::SEND | kinds::PLAN
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Output {
                node,
                output:
                    Output::Send {
                        message: Message::Gossip { gossip, .. },
                        ..
                    },
            } => {
                let Some(process) = facts.last_at_node(*node) else {
                    return Ok(());
                };
                self.check_gossip(at, process, gossip, facts.gossip)
            }
            Observation::Output {
                output: Output::Beat(plan),
                ..
            } => match &plan.beat {
                Some(heartbeat) => self.check_heartbeat(at, heartbeat, facts),
                None => Ok(()),
            },
            Observation::Store(_) => {
                for change in &facts.changes {
                    match change {
                        Change::Cluster(step) => {
                            if let Some(new) = step.now().map(|cluster| &cluster.roster) {
                                self.rosters.insert(new.generation, new.listed.clone());
                            }
                        }
                        Change::Singleton(step) => {
                            if let Some(new) = step.now() {
                                self.holders.insert(new.epoch, new.holder.clone());
                            }
                        }
                        _ => {}
                    }
                }
                Ok(())
            }
            Observation::Views { views } => {
                for (_, view) in *views {
                    self.check_view(at, view, facts)?;
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

impl ViewAgreement {
    /// Checks that a process's generation and epoch never decrease.
    fn check_monotonic(
        &mut self,
        at: Time,
        who: &Identity,
        now: (Generation, Epoch),
        facts: &Facts,
    ) -> CheckResult {
        let shown = self.shown.entry(who.incarnation).or_default();
        ensure!(
            NAME,
            at,
            shown.0 <= now.0 && shown.1 <= now.1,
            "back",
            "{} went back from generation {} and epoch {} to generation {} and epoch {}",
            facts.name(who),
            shown.0,
            shown.1,
            now.0,
            now.1
        );
        *shown = now;
        Ok(())
    }

    fn check_heartbeat(&mut self, at: Time, heartbeat: &Beat, facts: &Facts) -> CheckResult {
        self.check_monotonic(
            at,
            &heartbeat.from,
            (heartbeat.generation, heartbeat.epoch),
            facts,
        )?;
        let known = self
            .holders
            .get(&heartbeat.epoch)
            .map(|holder| holder.incarnation);
        ensure!(
            NAME,
            at,
            heartbeat.holder.is_none() || heartbeat.epoch == Epoch(0) || heartbeat.holder == known,
            "holder",
            "{} names {} as the holder of epoch {} in a heartbeat, but the store has {}",
            heartbeat.from,
            or_none(heartbeat.holder),
            heartbeat.epoch,
            or_none(known)
        );
        Ok(())
    }

    fn check_view(&mut self, at: Time, view: &ClusterView, facts: &Facts) -> CheckResult {
        let name = || facts.name(&view.identity);
        let incarnation = view.identity.incarnation;
        self.check_monotonic(at, &view.identity, (view.generation, view.epoch), facts)?;
        if view.epoch > Epoch(0) && view.holder.is_some() {
            let holder = self.holders.get(&view.epoch);
            ensure!(
                NAME,
                at,
                holder == view.holder.as_ref(),
                "holder",
                "{} shows {} as the holder of epoch {}, but the store has {}",
                name(),
                or_none(view.holder.as_ref()),
                view.epoch,
                or_none(holder)
            );
        }
        let is_driver = facts
            .process(incarnation)
            .is_some_and(|process| process.role == Role::Driver);
        if view.generation == Generation(0) || is_driver {
            return Ok(());
        }
        let members = self.rosters.get(&view.generation);
        let members = members.map(Vec::as_slice).unwrap_or_default();
        // Gossip of a later generation may arrive before its record is read (R2).
        let later = self
            .rosters
            .range(view.generation..)
            .map(|(_, members)| members.as_slice());
        let is_server = |member: &&MemberView| member.role == Role::Server;
        let servers = || view.members.iter().filter(is_server);
        let shows = |members: &[Identity]| {
            let mut up = servers()
                .filter(|member| member.status.is_listed())
                .map(|member| &member.identity);
            up.clone().count() == members.len() && up.all(|identity| members.contains(identity))
        };
        ensure!(
            NAME,
            at,
            later.clone().any(shows) || !members.contains(&view.identity),
            "members",
            "{} shows the members {} in generation {}, which match no roster since then",
            name(),
            list(servers().map(|member| &member.identity)),
            view.generation
        );
        for member in servers() {
            let age = members
                .iter()
                .position(|identity| *identity == member.identity);
            ensure!(
                NAME,
                at,
                member.age == age,
                "age",
                "{} shows {} with age {} in generation {}, but its age in the roster is {}",
                name(),
                member.identity,
                or_none(member.age),
                view.generation,
                or_none(age)
            );
        }
        Ok(())
    }

    fn check_gossip(
        &mut self,
        at: Time,
        process: &Process,
        gossip: &Gossip,
        digest: Option<u64>,
    ) -> CheckResult {
        let name = &process.name;
        if digest.is_some_and(|digest| self.checked_states.contains(&digest)) {
            return Ok(());
        }
        let checked = gossip.check();
        ensure!(
            NAME,
            at,
            checked.is_ok(),
            "impossible state",
            "{name} gossips an invalid state: {}",
            or_none(checked.as_ref().err())
        );
        if self.checked_states.len() >= STATES_MAX {
            self.checked_states.clear();
        }
        self.checked_states.extend(digest);
        self.seen.check_gossip(at, process, gossip)?;
        let generation = gossip.roster.generation;
        let members = self.rosters.get(&generation);
        ensure!(
            NAME,
            at,
            generation == Generation(0) || members == Some(&gossip.roster.listed),
            "roster",
            "{name} gossips {} as the members of generation {generation}, but the store had {}",
            list(&gossip.roster.listed),
            list(members.into_iter().flatten())
        );
        if generation < self.generation || !gossip.tombstones.entries().is_empty() {
            excused!(NAME, "equal clocks");
            return Ok(());
        }
        if generation > self.generation || self.states.len() >= STATES_MAX {
            self.generation = generation;
            self.states.clear();
        }
        let mut clock = Hash64::default();
        let mut content = Hash64::default();
        for (identity, count) in gossip.version.entries() {
            identity.digest(&mut clock);
            clock.word(*count);
        }
        gossip.content(&mut content);
        let content = content.value();
        let known = *self.states.entry(clock.value()).or_insert(content);
        ensure!(
            NAME,
            at,
            known == content,
            "equal clocks",
            "{name} gossips a state that differs from another member's under the same vector clock"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, member, server, view};
    use crate::trace::observation::NodeId;
    use doyen_core::gossip::{Member, Status};
    use doyen_core::records::cluster::Roster;

    fn looks(views: Vec<ClusterView>) -> CheckResult {
        let mut history = History::cluster(ViewAgreement::default(), vec![]);
        for view in views {
            history.sees(&Observation::Views {
                views: &[(NodeId(1), view)],
            });
        }
        history.verdict()
    }

    fn two() -> Vec<MemberView> {
        vec![member(1, Some(0)), member(2, Some(1))]
    }

    #[test]
    fn views_match_rosters() {
        let three = vec![member(1, Some(0)), member(2, Some(1)), member(3, Some(2))];
        assert_eq!(looks(vec![view(1, 2, two()), view(1, 3, three)]), Ok(()));
    }

    #[test]
    fn every_disagreement_is_detected() {
        let mut holder = view(1, 2, two());
        holder.holder = Some(server(2, 1));
        for (views, rule) in [
            (vec![view(1, 3, two())], "members"),
            (
                vec![view(1, 2, vec![member(1, Some(1)), member(2, Some(0))])],
                "age",
            ),
            (
                vec![view(1, 2, two()), view(1, 1, vec![member(1, Some(0))])],
                "back",
            ),
            (vec![holder], "holder"),
        ] {
            let found = looks(views).unwrap_err();
            assert_eq!(found.fingerprint, format!("view_agreement/{rule}"));
        }
    }

    #[test]
    fn conflicting_or_invalid_gossip() {
        let mut history = History::cluster(ViewAgreement::default(), vec![]);
        let roster = Roster {
            generation: Generation(3),
            listed: (1..=3).map(|number| server(number, 1)).collect(),
        };
        let of = |identity: &Identity, status| Member {
            identity: identity.clone(),
            status,
            version: String::new(),
        };
        let mut gossip = Gossip {
            roster: roster.clone(),
            ..Gossip::default()
        };
        for number in &roster.listed {
            gossip
                .members
                .insert(number.clone(), of(number, Status::Up));
        }
        let mut other = gossip.clone();
        let third = server(3, 1);
        other
            .members
            .insert(third.clone(), of(&third, Status::Leaving));
        let send = |history: &mut History, gossip: &Gossip| {
            let gossip = std::sync::Arc::new(gossip.clone());
            let to = server(2, 1);
            let message = Message::Gossip {
                to: to.clone(),
                gossip,
            };
            history.output(1, &Output::Send { to, message });
        };
        send(&mut history, &gossip);
        send(&mut history, &gossip);
        assert_eq!(history.verdict(), Ok(()));
        send(&mut history, &other);
        assert_eq!(history.fails(), "view_agreement/equal clocks");

        let mut history = History::cluster(ViewAgreement::default(), vec![]);
        // A server that is in the roster but not among the members.
        gossip.members.remove(&third);
        send(&mut history, &gossip);
        assert_eq!(history.fails(), "view_agreement/impossible state");
    }
}
