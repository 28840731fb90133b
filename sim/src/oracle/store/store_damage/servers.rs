//! What each server can know of the damage, and what it must do then.
//!
//! A server can know if one of the five records is missing, or lacks a write that it has read. Within
//! [`limit`] it is not ready (`ready`), is no member (`member`), says why (`unnamed`), and has sealed a
//! cluster that went back (`unsealed`). This assumes that it runs, with the store and an accurate clock.
//! It never bootstraps a cluster beside the records of one that it remembers (`hidden`).
//!
//! A missing `cluster` needs a watermark too, and a starting server forgets the writes that it has
//! read if `pulse` has passed them. A record with a higher version does not count as lacking a
//! write. A server has two store timeouts, one `store-probe-interval` and a second to react.

use super::site::{Site, cluster_of};
use super::{ALARM, NAME};
use crate::oracle::CheckResult;
use crate::oracle::support::envelope;
use crate::oracle::support::facts::Facts;
use crate::oracle::support::records::{Kind, kind};
use crate::oracle::support::report::{ensure, excused};
use crate::oracle::support::truth::{Failure, is_degraded};
use crate::schedule::model::FaultKind;
use crate::trace::observation::{Ended, NodeId, Observation};
use doyen_core::identity::Role;
use doyen_core::input::Input;
use doyen_core::output::Output;
use doyen_core::process::ClusterView;
use doyen_core::records::layout::cluster_key;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{Operation, ReadOutcome, Snapshot, Stored, Transaction};
use doyen_core::time::Time;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How the store shows its damage to a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Evidence {
    WentBack,
    Missing,
    /// The store has another cluster, the marker of a repair, or nothing that the server knows.
    Replaced,
}

#[derive(Debug, Default)]
struct Server {
    /// The latest writes of the cluster's records that it has read. Its watermark has at least these.
    known: BTreeMap<Key, Arc<Stored>>,
    /// Those of them that its next incarnation will know.
    saved: BTreeMap<Key, Arc<Stored>>,
    /// Whether this incarnation has read all five records with everything that it knows.
    has_confirmed: bool,
    /// Whether it may drop the result of its current read, because it has committed since (B1).
    is_overtaken: bool,
    /// With the time since when this incarnation has had it.
    evidence: Option<(Evidence, Time)>,
}

#[derive(Debug, Default)]
pub(super) struct Servers(BTreeMap<NodeId, Server>);

/// A lost read and a lost seal, the period of reads, and a second for the rest.
fn limit(facts: &Facts) -> Duration {
    let times = &facts.truth.slowest;
    times.store_timeout() * 2 + times.store_probe_interval() + Duration::from_secs(1)
}

fn is_hindered(node: NodeId, facts: &Facts) -> bool {
    let from = Time::ZERO.after(facts.at.since(Time::ZERO).saturating_sub(limit(facts)));
    let had = |failure| {
        facts
            .truth
            .periods(failure, from, facts.at)
            .next()
            .is_some()
    };
    facts.truth.store_queues
        || had(Failure::Store(node))
        || had(Failure::Stall(node))
        || is_degraded(
            facts,
            node,
            envelope::STORE | envelope::CLOCK,
            from,
            facts.at,
        )
}

impl Servers {
    pub(super) fn observe(&mut self, observation: &Observation<'_>, facts: &Facts) {
        match observation {
            Observation::Began {
                node,
                role: Role::Server,
                ..
            } => {
                let server = self.0.entry(*node).or_default();
                server.known.clone_from(&server.saved);
                server.evidence = None;
                server.has_confirmed = false;
            }
            Observation::Ended {
                node,
                how: Ended::Stopped(_),
                ..
            } => self.update(*node, Server::save),
            Observation::Views { views } => {
                for (node, _) in *views {
                    self.update(*node, Server::save);
                }
            }
            Observation::Fault {
                index,
                begins: true,
                hits,
            } if matches!(facts.faults.get(*index), Some(FaultKind::DataLost { .. })) => {
                for node in *hits {
                    self.update(*node, |server| server.saved.clear());
                }
            }
            Observation::Output {
                node,
                output: Output::Read { query, .. },
            } if query.keys.contains(&cluster_key()) => {
                self.update(*node, |server| server.is_overtaken = false);
            }
            Observation::Input { node, input, .. } => self.update(*node, |server| match input {
                Input::Committed { .. } => server.is_overtaken = true,
                Input::Read {
                    outcome: ReadOutcome::Snapshot(found),
                    ..
                } => server.read(found),
                _ => {}
            }),
            _ => {}
        }
    }

    fn update(&mut self, node: NodeId, change: impl FnOnce(&mut Server)) {
        if let Some(server) = self.0.get_mut(&node) {
            change(server);
        }
    }

    pub(super) fn commits(
        &self,
        node: NodeId,
        transaction: &Transaction,
        site: &Site,
        facts: &Facts,
    ) -> CheckResult {
        let bootstraps = |operation: &Operation| matches!(operation, Operation::Create { key, .. } if *key == cluster_key());
        if let Some(server) = self.0.get(&node)
            && !site.has(&cluster_key())
            && transaction.operations.iter().any(bootstraps)
        {
            ensure!(
                NAME,
                facts.at,
                server.evidence_in(site) != Some(Evidence::Missing),
                "hidden",
                "{} bootstraps a cluster beside the records of the one that it remembers",
                facts.name_at(node)
            );
        }
        Ok(())
    }

    pub(super) fn check(
        &mut self,
        node: NodeId,
        view: &ClusterView,
        site: &Site,
        facts: &Facts,
    ) -> CheckResult {
        let Some(server) = self.0.get_mut(&node) else {
            return Ok(());
        };
        let at = facts.at;
        let current = server.evidence_in(site);
        let earlier = server
            .evidence
            .filter(|(evidence, _)| Some(*evidence) == current);
        server.evidence = earlier.or(current.map(|evidence| (evidence, at)));
        let is_due = |(_, since): &(Evidence, Time)| at.since(*since) >= limit(facts);
        if current.is_none() || is_hindered(node, facts) {
            excused!(NAME, "ready", "member", "unnamed", "unsealed");
            return Ok(());
        }
        let Some((evidence, since)) = server.evidence.filter(is_due) else {
            return Ok(());
        };
        let name = facts.name_at(node);
        let is_of_damaged = view.cluster.as_ref().is_none_or(|id| *id == site.damaged);
        ensure!(
            NAME,
            at,
            !(is_of_damaged && view.ready),
            "ready",
            "{name} is ready, though it could see the damage since {since}"
        );
        let mut members = view.members.iter().filter(|member| member.age.is_some());
        ensure!(
            NAME,
            at,
            !(is_of_damaged && members.any(|member| member.identity == view.identity)),
            "member",
            "{name} is still a member, though it could see the damage since {since}"
        );
        if evidence != Evidence::Replaced {
            let why = view.not_ready.as_deref().unwrap_or_default();
            ensure!(
                NAME,
                at,
                why.contains(ALARM) && why.contains("doyen repair"),
                "unnamed",
                "{name} could see the damage since {since}, but says: {why}"
            );
        }
        if evidence == Evidence::WentBack {
            ensure!(
                NAME,
                at,
                site.is_sealed(),
                "unsealed",
                "{name} could see since {since} that the store went back, but old fences are valid"
            );
        }
        Ok(())
    }
}

impl Server {
    fn save(&mut self) {
        self.saved.clone_from(&self.known);
    }

    fn read(&mut self, found: &Snapshot) {
        let five = [
            Kind::Cluster,
            Kind::Singleton,
            Kind::Pulse,
            Kind::Challenge,
            Kind::Split,
        ];
        let records = found
            .records
            .iter()
            .filter(|(key, _)| five.contains(&kind(key)));
        let is_outdated = records.clone().any(|(key, stored)| {
            let known = self.known.get(key).filter(|_| kind(key) == Kind::Pulse);
            known.is_some_and(|known| known.version < stored.version)
        });
        if is_outdated && !self.has_confirmed {
            // The site has moved on while it was stopped (F9).
            self.known.retain(|key, _| kind(key) == Kind::Pulse);
        }
        if self.is_overtaken || records.clone().count() < five.len() {
            return;
        }
        self.has_confirmed |= !records
            .clone()
            .any(|(key, stored)| self.misses(key, stored));
        for (key, stored) in records {
            if self
                .known
                .get(key)
                .is_none_or(|known| known.version < stored.version)
            {
                self.known.insert(key.clone(), stored.clone());
            }
        }
    }

    /// Whether a record lacks the known write. One whose version has passed it shows nothing.
    fn misses(&self, key: &Key, stored: &Stored) -> bool {
        self.known.get(key).is_some_and(|known| {
            stored.version <= known.version && stored.written_by != known.written_by
        })
    }

    fn evidence_in(&self, site: &Site) -> Option<Evidence> {
        let present = site.layout.own().map(|key| site.has(key));
        if !site.has(&cluster_key()) && present.contains(&true) && !self.known.is_empty() {
            return Some(Evidence::Missing);
        }
        if cluster_of(&site.store).as_ref() != Some(&site.damaged) {
            return Some(Evidence::Replaced);
        }
        let mut records = site.store.records();
        match records.any(|(key, stored)| self.misses(key, stored)) {
            true => Some(Evidence::WentBack),
            false => present.contains(&false).then_some(Evidence::Missing),
        }
    }
}
