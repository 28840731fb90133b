//! One server or driver: Akka's cluster daemon, with the resolver and the singleton manager as its
//! subscribers. It does no I/O: the world passes it messages and its own clock's time, and takes its
//! outputs.

use super::detector::Monitor;
use super::gossip::{Gossip, MemberId, Observation, Status};
use super::join::{JoinStep, Joiner};
use super::log::{Happening, StopReason};
use super::resolver::{Decision, Resolver};
use super::settings::Settings;
use super::singleton::SingletonManager;
use crate::env::random::Random;
use crate::trace::observation::NodeId;
use doyen_core::identity::Role;
use doyen_core::time::Time;
use std::cmp::Ordering;
use std::rc::Rc;
use std::time::Duration;

/// Akka's interval of gossip, of the reaper of unreachable members, and of leader actions.
const TICK: Duration = Duration::from_secs(1);
/// A Down member waits at most this many checks for the other Down members to learn it.
const DOWN_CHECKS_MAX: u32 = 5;
/// It gossips to this many members before it shuts down.
const LAST_GOSSIPS: usize = 5;

#[derive(Clone, Debug)]
pub(super) enum Message {
    InitJoin,
    InitJoinAck,
    InitJoinNack,
    Join(Role),
    Welcome(Rc<Gossip>),
    Gossip(Rc<Gossip>),
    Heartbeat,
    HeartbeatResponse,
}

#[derive(Debug)]
pub(super) enum Output {
    Send(NodeId, Message),
    /// After [`Happening::Stopped`] the world ends the process, and drops later outputs.
    Report(Happening),
}

#[derive(Debug)]
pub(super) struct Process {
    pub(super) id: MemberId,
    pub(super) outputs: Vec<Output>,
    role: Role,
    settings: Settings,
    random: Random,
    /// `None` once it is a member.
    joiner: Option<Joiner>,
    gossip: Rc<Gossip>,
    monitor: Monitor,
    resolver: Resolver,
    singleton: SingletonManager,
    next_tick: Time,
    next_heartbeat: Time,
    /// Further rounds of gossip before the next tick, the last one first.
    extra_gossip: Vec<Time>,
    down_checks: u32,
}

impl Process {
    /// A process whose clock reads zero.
    pub(super) fn new(
        id: MemberId,
        role: Role,
        seeds: &[NodeId],
        settings: Settings,
        mut random: Random,
    ) -> Self {
        // Real processes do not tick in step, even if they are started together.
        let first_tick = Time::ZERO.after(TICK + random.up_to(TICK));
        Self {
            id,
            outputs: Vec::new(),
            role,
            settings,
            random,
            joiner: Some(Joiner::new(Time::ZERO, id.node, seeds, &settings)),
            gossip: Rc::default(),
            monitor: Monitor::default(),
            resolver: Resolver::new(id, &settings),
            singleton: SingletonManager::default(),
            next_tick: first_tick,
            next_heartbeat: first_tick,
            extra_gossip: Vec::new(),
            down_checks: 0,
        }
    }

    pub(super) fn handle_message(&mut self, now: Time, from: MemberId, message: Message) {
        // A removed member is quarantined: it gets no response, not even to a heartbeat.
        if self.gossip.tombstones.contains(&from) {
            return;
        }
        let is_member = matches!(self.status(), Some(Status::Joining | Status::Up));
        match (message, &mut self.joiner) {
            (Message::InitJoin, _) if is_member => self.send(from.node, Message::InitJoinAck),
            (Message::InitJoin, _) => self.send(from.node, Message::InitJoinNack),
            (Message::InitJoinAck, Some(joiner)) => {
                let step = joiner.acknowledged(now, from.node);
                self.join_step(now, step);
            }
            (Message::InitJoinNack, Some(joiner)) => {
                let step = joiner.refused(from.node);
                self.join_step(now, step);
            }
            (Message::Join(role), None) if is_member => self.admit(now, from, role),
            (Message::Welcome(gossip), Some(joiner))
                if joiner.is_joining(from.node) && gossip.members.contains_key(&self.id) =>
            {
                self.joiner = None;
                self.adopt(now, Rc::unwrap_or_clone(gossip));
                self.gossip_to(from);
            }
            (Message::Gossip(gossip), None) => self.receive_gossip(now, from, gossip),
            (Message::Heartbeat, _) => self.send(from.node, Message::HeartbeatResponse),
            (Message::HeartbeatResponse, _) => self.monitor.responded(now, from),
            // Meant for another stage of joining.
            _ => {}
        }
    }

    pub(super) fn handle_timeout(&mut self, now: Time) {
        let step = self
            .joiner
            .as_mut()
            .and_then(|joiner| joiner.handle_timeout(now));
        self.join_step(now, step);
        if self.extra_gossip.pop_if(|at| *at <= now).is_some() && self.needs_fast_gossip() {
            self.gossip_round();
        }
        if self.next_tick <= now {
            self.next_tick = now.after(TICK);
            self.tick(now);
        }
        if self.next_heartbeat <= now {
            self.next_heartbeat = now.after(self.settings.heartbeat_interval);
            for member in self
                .monitor
                .receivers(now, self.id, &self.gossip, &self.settings)
            {
                self.send(member.node, Message::Heartbeat);
            }
        }
        if let Some(decision) = self.resolver.handle_timeout(now) {
            self.carry_out(now, decision);
        }
        self.change_singleton(|singleton| singleton.handle_timeout(now));
    }

    /// Marks a member Down, and notifies it if it is reachable.
    pub(super) fn down(&mut self, now: Time, member: MemberId) {
        if let Some(Status::Joining | Status::Up) = self.gossip.status(member) {
            self.report(Happening::Downs(member));
            self.change(now, |gossip| gossip.down(member));
            self.gossip_to(member);
        }
    }

    pub(super) fn next_timeout(&self) -> Time {
        let timeouts = [
            self.joiner.as_ref().map(Joiner::next_timeout),
            self.extra_gossip.last().copied(),
            self.resolver.next_timeout(),
            self.singleton.next_timeout(),
        ];
        let periodic = self.next_tick.min(self.next_heartbeat);
        timeouts.into_iter().flatten().fold(periodic, Time::min)
    }

    pub(super) fn view(&self) -> &Gossip {
        &self.gossip
    }

    pub(super) fn is_up(&self) -> bool {
        self.status() == Some(Status::Up)
    }

    pub(super) fn runs_singleton(&self) -> bool {
        self.singleton.is_running()
    }

    /// Whether it is in a cluster whose members are all Up and reachable, and waits for nothing.
    pub(super) fn is_idle(&self) -> bool {
        self.joiner.is_none()
            && self.gossip.with_status(Status::Up).count() == self.gossip.members.len()
            && self.gossip.unreachable(self.id).is_empty()
            && self.singleton.next_timeout().is_none()
    }

    fn join_step(&mut self, now: Time, step: Option<JoinStep>) {
        match step {
            Some(JoinStep::Probe(seeds)) => {
                for seed in seeds {
                    self.send(seed, Message::InitJoin);
                }
            }
            Some(JoinStep::Join(seed)) => self.send(seed, Message::Join(self.role)),
            Some(JoinStep::FormCluster) => {
                self.joiner = None;
                self.report(Happening::FormedCluster);
                let id = self.id;
                let role = self.role;
                self.change(now, |gossip| gossip.add(id, role));
                self.lead(now);
            }
            None => {}
        }
    }

    /// Handles a Join. An earlier incarnation at the joiner's address is downed at once, and the
    /// joiner is admitted when it retries after the removal.
    fn admit(&mut self, now: Time, joiner: MemberId, role: Role) {
        let mut members = self.gossip.members.keys().copied();
        match members.find(|member| member.node == joiner.node) {
            Some(earlier) if earlier != joiner => {
                if self.gossip.status(earlier) != Some(Status::Down) {
                    self.down(now, earlier);
                    let me = self.id;
                    let terminated = Some(Observation::Terminated);
                    self.change(now, |gossip| gossip.observe(me, earlier, terminated));
                }
                return;
            }
            Some(_) => {}
            None => self.change(now, |gossip| gossip.add(joiner, role)),
        }
        self.send(joiner.node, Message::Welcome(self.gossip.clone()));
    }

    fn tick(&mut self, now: Time) {
        self.gossip_round();
        if self.needs_fast_gossip() {
            self.extra_gossip = vec![now.after(TICK * 2 / 3), now.after(TICK / 3)];
        }
        self.reap(now);
        self.lead(now);
        if self.status() == Some(Status::Down) {
            self.shut_down_when_known();
        }
    }

    /// Turns the failure detectors' verdicts into observations.
    fn reap(&mut self, now: Time) {
        let me = self.id;
        let gossip = self.gossip.clone();
        for member in gossip.members.keys().copied() {
            let before = gossip.observation(me, member);
            let suspects = self.monitor.suspects(now, member);
            if before != Some(Observation::Terminated) && suspects != before.is_some() {
                self.report(Happening::Suspects(member, suspects));
                let observation = suspects.then_some(Observation::Unreachable);
                self.change(now, |gossip| gossip.observe(me, member, observation));
            }
        }
    }

    /// On convergence the leader removes unreachable Down members, and moves Joining ones to Up.
    fn lead(&mut self, now: Time) {
        if self.gossip.leader(self.id) != Some(self.id) || !self.gossip.is_converged(self.id) {
            return;
        }
        let mut removed = self.gossip.unreachable(self.id);
        removed.retain(|member| self.gossip.status(*member) == Some(Status::Down));
        let joining: Vec<MemberId> = self.gossip.with_status(Status::Joining).collect();
        if removed.is_empty() && joining.is_empty() {
            return;
        }
        for member in &removed {
            self.report(Happening::Removes(*member));
        }
        self.change(now, |gossip| {
            removed.iter().for_each(|member| gossip.remove(*member));
            joining.iter().for_each(|member| gossip.promote(*member));
        });
    }

    fn shut_down_when_known(&mut self) {
        self.down_checks += 1;
        let unreachable = self.gossip.unreachable(self.id);
        let knows = |id: MemberId| unreachable.contains(&id) || self.gossip.seen.contains(&id);
        if self.down_checks >= DOWN_CHECKS_MAX || self.gossip.with_status(Status::Down).all(knows) {
            let mut peers = self.peers();
            for _ in 0..LAST_GOSSIPS {
                self.gossip_to_one_of(&mut peers);
            }
            self.report(Happening::Stopped(StopReason::Downed));
        }
    }

    fn needs_fast_gossip(&self) -> bool {
        self.gossip.with_status(Status::Down).next().is_some()
            || self.gossip.seen.len() < self.gossip.members.len() / 2
    }

    /// Gossips to a random peer, by preference to one that has not seen this version.
    fn gossip_round(&mut self) {
        let mut peers = self.peers();
        if peers.iter().any(|peer| !self.gossip.seen.contains(peer)) {
            peers.retain(|peer| !self.gossip.seen.contains(peer));
        }
        self.gossip_to_one_of(&mut peers);
    }

    fn gossip_to_one_of(&mut self, peers: &mut Vec<MemberId>) {
        if !peers.is_empty() {
            let index = usize::try_from(self.random.below(peers.len() as u64)).unwrap_or(0);
            self.gossip_to(peers.swap_remove(index));
        }
    }

    fn gossip_to(&mut self, member: MemberId) {
        if self.is_peer(member) {
            self.send(member.node, Message::Gossip(self.gossip.clone()));
        }
    }

    fn receive_gossip(&mut self, now: Time, from: MemberId, remote: Rc<Gossip>) {
        if !self.is_peer(from) || !remote.members.contains_key(&self.id) {
            return;
        }
        let order = self.gossip.compare(&remote);
        let is_ahead = matches!(order, Some(Ordering::Greater) | None);
        let replies = is_ahead || !remote.seen.contains(&self.id);
        match order {
            Some(Ordering::Equal) if !remote.seen.is_subset(&self.gossip.seen) => {
                Rc::make_mut(&mut self.gossip).seen.extend(&remote.seen);
            }
            Some(Ordering::Equal | Ordering::Greater) => {}
            Some(Ordering::Less) => self.adopt(now, Rc::unwrap_or_clone(remote)),
            None => self.adopt(now, self.gossip.merge(&remote)),
        }
        if replies {
            self.gossip_to(from);
        }
        if self.down_checks == 0 && self.status() == Some(Status::Down) {
            self.shut_down_when_known();
        }
    }

    /// Makes a change of its own to the gossip.
    fn change(&mut self, now: Time, change: impl FnOnce(&mut Gossip)) {
        let mut gossip = Gossip::clone(&self.gossip);
        change(&mut gossip);
        gossip.changed_by(self.id);
        self.adopt(now, gossip);
    }

    /// Takes a newer gossip, and publishes the differences in Akka's order.
    fn adopt(&mut self, now: Time, mut gossip: Gossip) {
        gossip.seen.insert(self.id);
        let me = self.id;
        let new = Rc::new(gossip);
        let old = std::mem::replace(&mut self.gossip, new.clone());
        let mut decisions = Vec::new();
        for id in old.members.keys() {
            if !new.members.contains_key(id) {
                decisions.extend(self.resolver.removed(*id));
            }
        }
        for member in new.members.values() {
            if member.status == Status::Up && old.members.get(&member.id) != Some(member) {
                self.resolver.up(*member);
            }
        }
        let before = old.unreachable(me);
        let after = new.unreachable(me);
        let member = |id: &MemberId| new.members.get(id).copied();
        for member in after.difference(&before).filter_map(member) {
            self.resolver.unreachable(now, member);
        }
        for member in before.difference(&after).filter_map(member) {
            decisions.extend(self.resolver.reachable(member));
        }
        if new.status(me) == Some(Status::Up) && old.status(me) != Some(Status::Up) {
            self.report(Happening::Up);
        }
        self.change_singleton(|singleton| singleton.update(now, me, &new));
        for decision in decisions {
            self.carry_out(now, decision);
        }
    }

    fn change_singleton(&mut self, change: impl FnOnce(&mut SingletonManager)) {
        let was_running = self.singleton.is_running();
        change(&mut self.singleton);
        if self.singleton.is_running() != was_running {
            self.report(Happening::Singleton(!was_running));
        }
    }

    fn carry_out(&mut self, now: Time, decision: Decision) {
        match decision {
            Decision::Down(members) => members.iter().for_each(|member| self.down(now, *member)),
            Decision::ShutDown(reason) => self.report(Happening::Stopped(reason)),
        }
    }

    fn send(&mut self, to: NodeId, message: Message) {
        self.outputs.push(Output::Send(to, message));
    }

    fn report(&mut self, happening: Happening) {
        self.outputs.push(Output::Report(happening));
    }

    fn status(&self) -> Option<Status> {
        self.gossip.status(self.id)
    }

    /// Whether it gossips with this member. Only its own observations prevent that.
    fn is_peer(&self, member: MemberId) -> bool {
        member != self.id
            && self.gossip.members.contains_key(&member)
            && self.gossip.observation(self.id, member).is_none()
    }

    fn peers(&self) -> Vec<MemberId> {
        let members = self.gossip.members.keys().copied();
        members.filter(|member| self.is_peer(*member)).collect()
    }
}
