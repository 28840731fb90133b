//! The singleton: the holder's store heartbeat (`pulse`), hand-over and take-over (rules S).
//!
//! | what a candidate sees of the holder | what it does |
//! |---|---|
//! | its connection broke and a new dial is refused, or another incarnation answers | claim: S4 |
//! | its heartbeats say `vacant` | challenge at once, wait, claim: S7 |
//! | no heartbeat for `claim-after`, or `pulse` unmoved for `hung-after` | challenge, wait, claim: S5, S6 |
//!
//! The i-th candidate waits 150 ms × i in every case (S8). A claim is the transaction that takes
//! the singleton over. It is a guess that its guards check: the store refuses a wrong one, at no
//! cost.

pub(crate) mod candidates;

pub(crate) use candidates::candidates;

use crate::cluster::reachability::connectivity::Peers;
use crate::cluster::reachability::neighbours::first_candidates;
use crate::cluster::state::{Purpose, SingletonOp, State};
use crate::identity::Identity;
use crate::output::{ClusterEvent, TakenBy};
use crate::planted::planted;
use crate::records::layout::cluster_key;
use crate::records::singleton::{ChallengeRecord, Epoch, SingletonRecord};
use crate::store::health::RESTARTS_MAX;
use crate::store::own::encode;
use crate::store::transaction::{CommitOutcome, Version};
use crate::time::Time;
use std::collections::BTreeSet;
use std::time::Duration;

const RETRY: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Challenged {
    epoch: Epoch,
    /// The version of `pulse` at the commit of the challenge (S5).
    baseline: Version,
    /// When the claim may be made; `None` until the challenge is committed.
    claim_at: Option<Time>,
}

/// One server's part in keeping and moving the singleton.
#[derive(Clone, Debug, Default)]
pub(crate) struct Singleton {
    /// When the current holder became known, or when our timers were last restarted.
    counting_since: Time,
    /// When the holder's last heartbeat arrived. It is kept here because the detector discards it
    /// on a proof of death.
    heard: Time,
    proof: Option<(Identity, Time)>,
    /// The members against which a proof of death was accepted, while they are in the roster.
    victims: BTreeSet<Identity>,
    alive_after_proof: BTreeSet<Identity>,
    vacant_since: Option<Time>,
    challenged: Option<Challenged>,
    last_challenge: Option<Time>,
    committing: bool,
    retry_at: Option<Time>,
    pulses: u64,
    /// When the holder next advances `pulse` unchallenged; `None` means at once.
    pulse_due: Option<Time>,
    answered: Option<Version>,
    pulsing: bool,
}

impl Singleton {
    /// Epoch or holder changed.
    pub(crate) fn holder_changed(&mut self, now: Time) {
        let victims = std::mem::take(&mut self.victims);
        let alive_after_proof = std::mem::take(&mut self.alive_after_proof);
        *self = Self {
            counting_since: now,
            victims,
            alive_after_proof,
            ..Self::default()
        };
    }

    /// Our own timers fired late: the holder's silence is counted again (S5).
    pub(crate) fn restart_timers(&mut self, now: Time) {
        self.counting_since = now;
    }

    /// Handles a heartbeat. Only those of the holder and of a member proved dead matter here.
    pub(crate) fn heard(&mut self, state: &State, from: &Identity, vacant: bool) {
        if !self.victims.is_empty() && self.victims.remove(from) {
            // The member is alive after all, which may show long after the take-over. No proof of
            // death is accepted against it again (S4).
            self.proof.take_if(|(victim, _)| victim == from);
            self.alive_after_proof.insert(from.clone());
            planted!(ProvedAgain => self.alive_after_proof.remove(from));
        }
        if state.holder() != Some(from) {
            return;
        }
        self.heard = state.now;
        planted!(VacancyKept if !vacant => return);
        self.vacant_since = vacant.then(|| self.vacant_since.unwrap_or(state.now));
    }

    /// A member is known to be dead (S4); it matters here if it is the holder.
    pub(crate) fn proved(&mut self, state: &mut State, victim: &Identity, how: &'static str) {
        if state.holder() == Some(victim)
            && !self.alive_after_proof.contains(victim)
            && self.proof.is_none()
        {
            let member = victim.clone();
            state
                .outbox
                .event(ClusterEvent::ProofOfDeath { member, how });
            self.proof = Some((victim.clone(), state.now));
            let listed = |one: &Identity| state.roster().is_some_and(|roster| roster.lists(one));
            self.victims.retain(listed);
            self.alive_after_proof.retain(listed);
            self.victims.insert(victim.clone());
        }
    }

    pub(crate) fn step(&mut self, state: &mut State, peers: Peers<'_>) {
        if !state.is_member() || state.records.singleton.is_none() {
            return;
        }
        if state.holds_singleton() {
            self.keep(state);
        } else {
            self.watch(state, peers);
        }
    }

    /// The singleton's next deadline. May be `None` if it is not before `other`, the earliest
    /// deadline of the other parts, at which this is called again.
    pub(crate) fn deadline(
        &self,
        state: &State,
        peers: Peers<'_>,
        other: Option<Time>,
    ) -> Option<Time> {
        if !state.is_member() || state.records.singleton.is_none() {
            return None;
        }
        if state.holds_singleton() {
            let next = self.pulse_due.unwrap_or(state.now);
            let again = self.retry_at.filter(|_| self.asked(state).is_some());
            return (!self.pulsing).then_some(again.map_or(next, |again| next.min(again)));
        }
        if self.committing || !state.has_store() {
            return None;
        }
        // Computing our turn is costly, and after most inputs even the first candidate has nothing
        // due before `other`.
        let earliest = self.claim_due(state, peers, Duration::ZERO)?;
        if other.is_some_and(|other| earliest >= other) {
            return None;
        }
        let due = self.claim_due(state, peers, turn(state, peers)?)?;
        debug_assert!(due >= earliest, "a turn never makes a claim due earlier");
        Some(due)
    }

    /// The earliest time at which a candidate whose turn adds `wait` may claim or challenge.
    fn claim_due(&self, state: &State, peers: Peers<'_>, wait: Duration) -> Option<Time> {
        let reasons = [
            self.proof.as_ref().map(|(_, at)| at.after(wait)),
            self.challenged.as_ref().map_or_else(
                || Some(self.challenge_due(state, peers, wait)),
                |challenged| challenged.claim_at,
            ),
        ];
        let due = reasons.into_iter().flatten().min();
        planted!(ProofWaitsForSilence => let due = reasons.into_iter().flatten().max());
        due.map(|due| self.retry_at.map_or(due, |at| due.max(at)))
    }

    pub(crate) fn committed(
        &mut self,
        state: &mut State,
        op: SingletonOp,
        sent: Time,
        outcome: &CommitOutcome,
    ) {
        planted!(ClaimUnknownAwaited
            if matches!((op, outcome), (SingletonOp::Claim(_), CommitOutcome::Unknown)) => return);
        let done = matches!(outcome, CommitOutcome::Committed { .. });
        if !done {
            self.retry_at = Some(state.now.after(RETRY));
        }
        if op != SingletonOp::Pulse {
            self.committing = false;
        }
        match op {
            SingletonOp::Pulse => {
                self.pulsing = false;
                if !done {
                    self.pulse_due = Some(next_pulse(state));
                    planted!(LostAnswerCounts => return);
                    self.answered = None;
                }
            }
            SingletonOp::Challenge if done => {
                // Any time beyond the store timeout was a pause of this process.
                let took = state.now.since(sent).min(state.times().store_timeout());
                let wait = state
                    .times()
                    .challenge_timeout()
                    .max(took.saturating_mul(3));
                if let Some(challenged) = &mut self.challenged {
                    challenged.claim_at = Some(state.now.after(wait));
                }
            }
            SingletonOp::Challenge => {
                planted!(ChallengeNotForgotten => return);
                // The challenge failed, so the next need not wait for the pause between two.
                self.challenged = None;
                self.last_challenge = None;
            }
            SingletonOp::Claim(TakenBy::Challenge) => self.challenged = None,
            SingletonOp::Claim(TakenBy::Vacancy) => {
                self.challenged = None;
                // If the holder answered, its `vacant` flag was outdated; if not, its next
                // heartbeat sets the flag again.
                self.vacant_since = None;
            }
            SingletonOp::Claim(_) | SingletonOp::Grant => {}
        }
    }

    /// Whether a hand-over may be sent: no commit is in flight, and no retry delay is running.
    pub(crate) fn can_hand_over(&self, now: Time) -> bool {
        !self.committing && self.retry_at.is_none_or(|at| now >= at)
    }

    /// S3: gives the singleton to its successor.
    pub(crate) fn hand_over(&mut self, state: &mut State, successor: Identity) {
        assert!(state.holds_singleton(), "S3: only the holder hands over");
        self.take(state, successor, SingletonOp::Grant, None);
    }

    /// The challenge of this epoch that the holder has yet to answer by advancing `pulse`.
    fn asked(&self, state: &State) -> Option<Version> {
        planted!(AnswersOnce if self.answered.is_some() => return None);
        let challenge = state.records.challenge.as_ref();
        challenge
            .filter(|one| one.value.challenger.is_some() && one.value.epoch == state.epoch())
            .map(|one| one.version)
            .filter(|version| self.answered != Some(*version))
    }

    /// Whether the holder's periodic write of `pulse` is due.
    fn is_time(&self, state: &State) -> bool {
        let is_due = self.pulse_due.is_none_or(|due| state.now >= due);
        is_due && !self.pulsing && state.holds_singleton()
    }

    /// The holder's duties: advance `pulse` every 2 s, and once for every change of `challenge`.
    fn keep(&mut self, state: &mut State) {
        assert!(state.holds_singleton(), "only the holder raises `pulse`");
        let asked = self.asked(state);
        let asked = asked.filter(|_| self.retry_at.is_none_or(|at| state.now >= at));
        if self.pulsing || !(self.is_time(state) || asked.is_some()) {
            return;
        }
        let (Some(layout), Some(transaction)) = (state.layout(), state.fenced()) else {
            return;
        };
        self.pulses = self.pulses.saturating_add(1);
        let raised = state.raised_pulse(state.epoch(), self.pulses);
        self.pulse_due = Some(next_pulse(state));
        self.answered = asked.or(self.answered);
        self.pulsing = true;
        let transaction = transaction.put_any(layout.pulse(), raised);
        state.commit(transaction, Purpose::Singleton(SingletonOp::Pulse));
    }

    fn watch(&mut self, state: &mut State, peers: Peers<'_>) {
        if self.committing || !state.has_store() || self.retry_at.is_some_and(|at| state.now < at) {
            return;
        }
        let epoch = state.epoch();
        // While we could not reach the store, the holder may have been unable to answer too.
        let answers = state
            .store
            .reachable_since()
            .after(state.times().challenge_timeout());
        let is_void = |at: Time| at < answers;
        self.challenged
            .take_if(|one| one.epoch != epoch || one.claim_at.is_some_and(is_void));
        let earliest = self.claim_due(state, peers, Duration::ZERO);
        if earliest.is_none_or(|at| state.now < at) {
            return;
        }
        let Some(wait) = turn(state, peers) else {
            return;
        };
        let due = |at: Option<Time>| at.is_some_and(|at| state.now >= at.after(wait));
        if due(self.proof.as_ref().map(|(_, at)| *at)) {
            self.claim(state, TakenBy::Proof, None);
        } else if let Some(challenged) = self.challenged.clone() {
            if challenged.claim_at.is_some_and(|at| state.now >= at) {
                let vacant = self.vacant_since.is_some();
                let by = if vacant {
                    TakenBy::Vacancy
                } else {
                    TakenBy::Challenge
                };
                // The guard on `pulse` fails if the holder answered.
                self.claim(state, by, Some(challenged.baseline));
            }
        } else if state.now >= self.challenge_due(state, peers, wait) {
            self.challenge(state);
        }
    }

    /// From when the holder's `vacant` flag counts (S7). Its heartbeat may have been delayed: a
    /// holder that has just advanced `pulse` has the store, and any other is challenged.
    fn vacant_at(&self, state: &State) -> Option<Time> {
        let without = state
            .records
            .pulse_moved
            .after(state.times().store_unreachable_after());
        self.vacant_since.map(|at| at.max(without))
    }

    /// When missing heartbeats, a stalled `pulse` or the `vacant` flag justify a challenge (S5, S6,
    /// S7).
    fn challenge_due(&self, state: &State, peers: Peers<'_>, wait: Duration) -> Time {
        let times = state.times();
        let silent = self.heard.max(self.counting_since);
        let expects_heartbeats = peers.neighbours.is_first_candidate();
        debug_assert_eq!(
            expects_heartbeats,
            is_first_candidate(state),
            "neighbours of another roster"
        );
        let by_silence = expects_heartbeats.then(|| silent.after(times.challenge_after()));
        // While the store is unavailable we cannot see `pulse`, and the holder cannot advance it.
        let latest = state.store.reaches_uptime(state.records.pulse_uptime);
        let latest = latest.after(times.hung_after.saturating_mul(RESTARTS_MAX));
        let back = state.store.reachable_since().min(latest);
        let watched = self.counting_since.max(back);
        let still = state.records.pulse_moved.max(watched);
        let by_pulse = still.after(times.hung_after);
        let reasons = [by_silence, self.vacant_at(state)];
        let first = reasons.into_iter().flatten().fold(by_pulse, Time::min);
        let due = first.after(wait);
        let pause = self
            .last_challenge
            .map(|last| last.after(times.challenge_interval()));
        pause.map_or(due, |pause| due.max(pause))
    }

    fn challenge(&mut self, state: &mut State) {
        assert!(!self.committing, "one challenge or claim at a time");
        let (Some(layout), Some(singleton), Some(pulse), Some(challenge)) = (
            state.layout(),
            state.records.singleton.clone(),
            state.records.pulse,
            state.records.challenge.clone(),
        ) else {
            // An unreadable record has been reported, and may be repaired.
            self.retry_at = Some(state.now.after(RETRY));
            return;
        };
        let epoch = singleton.value.epoch;
        let record = ChallengeRecord {
            epoch,
            challenger: Some(state.me.clone()),
            rest: challenge.value.rest,
        };
        let transaction = state
            .outbox
            .transaction()
            .check(layout.singleton(), singleton.version)
            .check(layout.pulse(), pulse)
            .put(layout.challenge(), encode(&record), challenge.version);
        planted!(ChallengeUnguarded => let transaction = transaction.unguarded(&layout.pulse()));
        let member = singleton.value.holder;
        state.outbox.event(ClusterEvent::Challenged { member });
        self.last_challenge = Some(state.now);
        self.challenged = Some(Challenged {
            epoch,
            baseline: pulse,
            claim_at: None,
        });
        self.committing = true;
        state.commit(transaction, Purpose::Singleton(SingletonOp::Challenge));
    }

    fn claim(&mut self, state: &mut State, by: TakenBy, baseline: Option<Version>) {
        let me = state.me.clone();
        self.take(state, me, SingletonOp::Claim(by), baseline);
    }

    /// S2, S9: moves the singleton in one transaction, guarded by `singleton` and by the `cluster`
    /// record in which the new holder is a member. It advances `pulse` too.
    fn take(
        &mut self,
        state: &mut State,
        holder: Identity,
        op: SingletonOp,
        baseline: Option<Version>,
    ) {
        assert!(!self.committing, "one challenge or claim at a time");
        let (Some(layout), Some(singleton), Some(cluster)) = (
            state.layout(),
            state.records.singleton.clone(),
            state.cluster_version(),
        ) else {
            // An unreadable record has been reported, and may be repaired.
            self.retry_at = Some(state.now.after(RETRY));
            return;
        };
        let epoch = singleton.value.epoch.next();
        planted!(EpochNotRaised => let epoch = singleton.value.epoch);
        let holder_record = SingletonRecord {
            epoch,
            holder,
            rest: singleton.value.rest,
        };
        let transaction = state
            .outbox
            .transaction()
            .put(
                layout.singleton(),
                encode(&holder_record),
                singleton.version,
            )
            .check(cluster_key(), cluster);
        planted!(ClaimSkipsCluster => let transaction = transaction.unguarded(&cluster_key()));
        let raised = state.raised_pulse(epoch, 0);
        planted!(ClaimIgnoresAnswer => let baseline = None);
        let transaction = match baseline {
            Some(version) => transaction.put(layout.pulse(), raised, version),
            None => transaction.put_any(layout.pulse(), raised),
        };
        planted!(ClaimKeepsPulse => let transaction = transaction.without(&layout.pulse()));
        self.committing = true;
        state.commit(transaction, Purpose::Singleton(op));
    }
}

/// S8: 150 ms for each older candidate; `None` if this server is not a candidate.
fn turn(state: &State, peers: Peers<'_>) -> Option<Duration> {
    let older = candidates(state, peers).position(|one| *one == state.me)?;
    let older = u32::try_from(older).unwrap_or(u32::MAX);
    planted!(CandidatesAtOnce => let older = 0);
    Some(state.times().candidate_delay().saturating_mul(older))
}

/// When the holder next advances `pulse`: half-way between two of its periodic listings of all
/// records, so that these need not wait for the write.
fn next_pulse(state: &State) -> Time {
    let pulse = state.times().store_heartbeat_interval();
    state.now.after(pulse / 2).next(pulse).before(pulse / 2)
}

/// Recomputes `Neighbours::is_first_candidate` from the current roster and holder.
fn is_first_candidate(state: &State) -> bool {
    let (Some(roster), Some(holder)) = (state.roster(), state.holder()) else {
        return false;
    };
    first_candidates(&roster.listed, holder).any(|one| *one == state.me)
}

#[cfg(debug_assertions)]
impl Singleton {
    /// The arguments count this epoch's commits in flight.
    pub(super) fn check_invariants(&self, pulses: usize, others: usize) {
        planted!(ClaimUnknownAwaited => return);
        planted!(ChallengeNotForgotten => return);
        assert_eq!(pulses, usize::from(self.pulsing));
        assert_eq!(others, usize::from(self.committing));
        if let Some(challenge) = &self.challenged {
            assert!(
                challenge.claim_at.is_some() || self.committing,
                "S5: a failed challenge is void"
            );
            assert!(self.last_challenge.is_some());
        }
        if let Some((victim, _)) = &self.proof {
            assert!(
                self.victims.contains(victim),
                "S4: a heartbeat refutes a proof"
            );
        }
        assert!(self.victims.is_disjoint(&self.alive_after_proof));
    }
}
