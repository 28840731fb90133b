//! Contact with the servers: which to dial, heartbeats, and their confirmations (rules E8, E9).
//!
//! # Rules
//!
//! **E9** Drivers open no cluster port; they connect to every member. They appear in the member
//! list but are not in the roster. So a driver is never leader, observer, oldest or holder, is not
//! needed for convergence, and is never downed. It serves as soon as it owns its record, and
//! reconnects as the same incarnation.
//!
//! A driver does not watch `cluster`, because every driver would then read the store in a failover.
//! It dials the servers that `DriverHeard` names, and drops one that a server has stopped naming.
//! It reads the roster every 10 s, when its last connection breaks, and when a server rejects it.

use super::cadence::Cadence;
use super::env::Env;
use crate::identity::{Address, Identity};
use crate::input::LinkEvent;
use crate::jobs::contacts::name_in_heartbeat;
use crate::output::Output;
use crate::planted::planted;
use crate::records::cluster::Roster;
use crate::time::Time;
use crate::wire::Message;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// How many heartbeats are remembered, to know when a confirmed one was sent: three times
/// `driver-lost-after` at the default interval. The confirmation of an older one is ignored.
const HEARTBEATS_MAX: usize = 1_024;

/// A driver's connections to the servers, and its heartbeats.
#[derive(Clone, Debug, Default)]
pub(super) struct Contact {
    links: BTreeSet<Identity>,
    /// The last roster that was not empty, without the members that were removed since.
    roster: Roster,
    /// The servers that each server named in its last confirmation.
    named: BTreeMap<Address, Vec<Identity>>,
    /// The servers to dial were computed from the current roster and confirmations.
    settled: bool,
    dialled: Option<BTreeSet<Address>>,
    rejected: BTreeMap<Address, String>,
    /// Lost servers that are not dialled until the next heartbeat or roster (E21).
    postponed: BTreeSet<Address>,
    sequence: u64,
    heartbeats: VecDeque<(u64, Time)>,
    confirmed: Option<Time>,
    pub(super) cadence: Cadence,
    owned: bool,
}

impl Contact {
    /// Handles an event of the transport.
    pub(super) fn link(&mut self, event: LinkEvent, owns: bool, env: &mut Env) {
        match event {
            LinkEvent::Up { peer } => {
                self.rejected.remove(&peer.address);
                if self.links.is_empty() {
                    self.cadence.restart();
                    self.links.insert(peer);
                } else if self.links.insert(peer.clone()) {
                    self.send_heartbeat(&BTreeSet::from([peer]), owns, env);
                }
            }
            LinkEvent::Down { peer } => {
                if self.links.remove(&peer) && self.links.is_empty() {
                    // No server is left to name the others.
                    env.records.mark();
                }
                self.postpone(peer.address);
            }
            // The transport dials again; a server that is gone leaves the roster.
            LinkEvent::Refused { address } | LinkEvent::Silent { address } => {
                self.postpone(address);
            }
            LinkEvent::Rejected { address, reason } => {
                if self.dials(&address) && self.rejected.get(&address) != Some(&reason) {
                    env.warn(format!("{address} refused this driver: {reason}"));
                    self.rejected.insert(address, reason);
                    // The secret may have changed.
                    env.records.mark();
                }
            }
        }
    }

    /// Applies a roster that was read.
    pub(super) fn observe(&mut self, roster: &Roster) {
        self.resume_dialling();
        let older = roster.generation < self.roster.generation;
        planted!(KeepsOldRoster => return);
        if roster.listed.is_empty() || older {
            return;
        }
        let is_member = |address: &Address| {
            roster
                .listed
                .iter()
                .any(|member| member.address == *address)
        };
        let before = self.named.len();
        self.named.retain(|address, _| is_member(address));
        self.settled &= self.named.len() == before;
        if self.roster != *roster {
            self.settled = false;
            self.roster.clone_from(roster);
        }
    }

    /// A server confirms a heartbeat.
    pub(super) fn on_confirmation(
        &mut self,
        from: &Identity,
        sequence: u64,
        servers: &[Identity],
        env: &Env,
    ) {
        if let Some((_, sent)) = self
            .heartbeats
            .iter()
            .find(|(number, _)| *number == sequence)
        {
            planted!(ConfirmedNow => let sent = &env.now);
            self.confirmed = self.confirmed.max(Some(*sent));
            self.heartbeats.retain(|(number, _)| *number > sequence);
        }
        let limit = env.config.limits().members_max;
        let servers = servers.get(..limit).unwrap_or(servers);
        let known = self.named.get(&from.address).map(Vec::as_slice);
        if known != Some(servers) && (known.is_some() || self.named.len() < limit) {
            let earlier = self.named.remove(&from.address).unwrap_or_default();
            // A server may not know a new member yet, but one that it stops naming was removed.
            for removed in earlier.iter().filter(|member| !servers.contains(member)) {
                self.roster.listed.retain(|member| member != removed);
                self.named.remove(&removed.address);
            }
            self.named.insert(from.address.clone(), servers.to_vec());
            self.settled = false;
        }
    }

    /// The highest number of members that the roster or a server names.
    pub(super) fn members(&self) -> usize {
        let named = self.named.values().map(Vec::len);
        named.fold(self.roster.listed.len(), usize::max)
    }

    /// When the last heartbeat that was confirmed was sent (E8).
    pub(super) const fn confirmed(&self) -> Option<Time> {
        self.confirmed
    }

    /// The servers that this driver is connected with.
    pub(super) const fn links(&self) -> &BTreeSet<Identity> {
        &self.links
    }

    /// The last roster that was not empty.
    pub(super) const fn roster(&self) -> &Roster {
        &self.roster
    }

    /// When the next heartbeat is due; `None` if no server would get it.
    pub(super) fn due(&self, env: &Env) -> Option<Time> {
        (!self.links.is_empty()).then(|| self.cadence.due(env.config.times()))
    }

    /// Dials if the set of servers changed. Sends a heartbeat if one is due or ownership changed.
    pub(super) fn advance(&mut self, owns: bool, env: &mut Env) {
        let has_changed = std::mem::replace(&mut self.owned, owns) != owns;
        let is_due = has_changed || env.now >= self.cadence.due(env.config.times());
        if is_due || !self.may_postpone() {
            self.resume_dialling();
        }
        if !std::mem::replace(&mut self.settled, true) {
            self.dial(env);
        }
        if is_due {
            self.cadence.sent(env.now);
            let links = self.links.clone();
            self.send_heartbeat(&links, owns, env);
        }
    }

    fn may_postpone(&self) -> bool {
        self.cadence.is_idle() && !self.links.is_empty()
    }

    /// Spreads the dials of idle drivers like their heartbeats, so that a restarted server does not
    /// get all handshakes at once.
    fn postpone(&mut self, address: Address) {
        let is_linked = self.links.iter().any(|peer| peer.address == address);
        if self.may_postpone() && self.dials(&address) && !is_linked {
            self.postponed.insert(address);
            self.settled = false;
        }
    }

    fn resume_dialling(&mut self) {
        self.settled &= self.postponed.is_empty();
        self.postponed.clear();
    }

    fn dials(&self, address: &Address) -> bool {
        self.dialled
            .as_ref()
            .is_some_and(|all| all.contains(address))
    }

    fn dial(&mut self, env: &mut Env) {
        let named = self.named.values().flat_map(|servers| addresses(servers));
        let mut wanted: BTreeSet<Address> = named.collect();
        if self.roster.listed.is_empty() {
            wanted.extend(env.launch.servers.iter().cloned());
        } else {
            wanted.extend(addresses(&self.roster.listed));
        }
        wanted.retain(|address| !self.postponed.contains(address));
        if self.dialled.as_ref() != Some(&wanted) {
            self.rejected.retain(|address, _| wanted.contains(address));
            self.dialled = Some(wanted.clone());
            env.outbox.push(Output::Dial { addresses: wanted });
        }
    }

    fn send_heartbeat(&mut self, to: &BTreeSet<Identity>, owns: bool, env: &mut Env) {
        if to.is_empty() {
            return;
        }
        self.sequence = self.sequence.saturating_add(1);
        if self.heartbeats.len() >= HEARTBEATS_MAX {
            self.heartbeats.pop_front();
        }
        self.heartbeats.push_back((self.sequence, env.now));
        let message = Message::DriverBeat {
            sequence: self.sequence,
            context: env.launch.context.clone(),
            context_name: name_in_heartbeat(env.context_name()).to_owned(),
            intent: env.launch.intent,
            owns,
        };
        for server in to {
            env.outbox.send(server, message.clone());
        }
    }
}

fn addresses(of: &[Identity]) -> impl Iterator<Item = Address> + '_ {
    of.iter().map(|server| server.address.clone())
}

#[cfg(debug_assertions)]
impl Contact {
    pub(super) fn check_invariants(&self, env: &Env) {
        assert!(
            self.cadence.due(env.config.times()) > env.now,
            "E8: a heartbeat that is due is sent"
        );
        assert!(self.heartbeats.len() <= HEARTBEATS_MAX);
        assert!(self.named.len() <= env.config.limits().members_max);
        let dialled = self.dialled.as_ref().expect("a driver dials at its start");
        for server in &self.roster.listed {
            assert!(
                dialled.contains(&server.address) || self.postponed.contains(&server.address),
                "E9: every member is dialled"
            );
        }
        assert!(self.postponed.is_empty() || self.may_postpone(), "E21");
        assert!(self.rejected.keys().all(|server| dialled.contains(server)));
    }
}
