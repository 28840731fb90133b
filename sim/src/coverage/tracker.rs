//! Recognises coverage points in the observations of a run.

use super::restarts::restart_point;
use super::{Counters, CoveragePoint};
use crate::oracle::support::facts::{Facts, Process};
use crate::oracle::support::kinds;
use crate::oracle::support::records::{Change, Kind, Transition, kind};
use crate::schedule::model::Request;
use crate::trace::observation::{NodeId, Observation, PerformedEffect, TaskObservation, Written};
use doyen_core::identity::{CallId, ContextId, Identity, Incarnation, JobId, Role};
use doyen_core::input::{Input, LinkEvent};
use doyen_core::jobs::catalog::ChangeError;
use doyen_core::jobs::relay::Response;
use doyen_core::output::{Answer, ClusterEvent, Output, StopReason, TakenBy};
use doyen_core::records::call::{CallOutcome, CallState};
use doyen_core::records::cluster::{ClusterRecord, Roster};
use doyen_core::records::context::{ContextRecord, ContextState, IntentNumber};
use doyen_core::records::job::{JobRecord, JobState};
use doyen_core::records::singleton::{SingletonRecord, SplitRecord};
use doyen_core::store::content::Content;
use doyen_core::store::transaction::{CommitOutcome, Operation};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Counts the coverage points of one run.
#[derive(Debug, Default)]
pub struct Tracker {
    /// The launches for which the cluster manager has accepted a submission.
    submitted: BTreeSet<(ContextId, IntentNumber)>,
    /// The requests for a grant or a transfer of ownership.
    sharing: BTreeSet<String>,
    /// The counts so far.
    pub counters: Counters,
    announced: BTreeMap<Incarnation, u64>,
    calls: BTreeMap<CallId, u64>,
    takers: BTreeMap<JobId, (Incarnation, u64)>,
    intents: BTreeSet<(String, u64)>,
    owners: BTreeSet<Incarnation>,
    engines: BTreeMap<Incarnation, NodeId>,
    challenged: bool,
    /// Processes that got the notification of missed changes with which each starts.
    begun: BTreeSet<Incarnation>,
    /// Every holder of the singleton so far.
    holders: BTreeSet<Incarnation>,
    /// The last generation that downed a member.
    split: u64,
}

impl Tracker {
    /// Counts an observation, which `facts` already include.
    pub fn seen(&mut self, kind: u32, observation: &Observation<'_>, facts: &Facts) {
        const COUNTED: u32 = kinds::EVENT
            | kinds::STORE
            | kinds::LIFECYCLE
            | kinds::PERFORMED
            | kinds::CLIENT
            | kinds::ANSWER
            | kinds::LINK
            | kinds::CHANGED;
        if kind & COUNTED == 0 {
            return;
        }
        match observation {
            Observation::Output {
                output: Output::Event(event),
                ..
            } => self.event(event),
            Observation::Output {
                output: Output::Answer { answer, .. },
                ..
            } => self.answer(answer),
            Observation::Input {
                input: Input::Link(event),
                ..
            } => match event {
                LinkEvent::Refused { .. } => self.counters.note(CoveragePoint::DialRefused),
                LinkEvent::Silent { .. } => self.counters.note(CoveragePoint::DialSilent),
                LinkEvent::Up { .. } | LinkEvent::Down { .. } | LinkEvent::Rejected { .. } => {}
            },
            Observation::Input {
                node,
                input: Input::StoreChanged(doyen_core::store::transaction::Change::Everything),
                ..
            } => {
                if let Some(process) = facts.at_node(*node)
                    && !self.begun.insert(process.identity.incarnation)
                {
                    self.counters.note(CoveragePoint::SessionLost);
                }
            }
            Observation::Store(written) => self.store(written, facts),
            Observation::Ended { identity, how, .. } => {
                self.ended(identity.incarnation, how, facts);
            }
            Observation::Deed { node, deed: effect } => self.performed_effect(*node, effect),
            Observation::Read { node, found, .. } => self.read(*node, found.is_none(), facts),
            _ => {}
        }
    }

    pub(crate) fn task_seen(&mut self, observation: &TaskObservation<'_>) {
        let point = match *observation {
            TaskObservation::CallbackPosted {
                is_accepted: true, ..
            } => CoveragePoint::CallbackAccepted,
            TaskObservation::CallbackPosted { .. } => CoveragePoint::CallbackRejected,
            TaskObservation::ApplicationAccepted {
                context, intent, ..
            } if !self.submitted.insert((context.clone(), intent)) => {
                CoveragePoint::ApplicationResubmitted
            }
            TaskObservation::RouteMoved { .. } => CoveragePoint::DriverMoved,
            TaskObservation::RelayResponded {
                response: Response::Denied(_),
                ..
            } => CoveragePoint::DriverDenied,
            TaskObservation::Reaped { .. } => CoveragePoint::ApplicationReaped,
            TaskObservation::ExecutorsStarted {
                is_warned: true, ..
            } => CoveragePoint::ExecutorsUnconfirmed,
            TaskObservation::CrashPointReached { .. } => CoveragePoint::TaskCrashPoint,
            TaskObservation::ObjectDeleted { name, .. } => {
                if name.starts_with("rows-") {
                    self.counters.note(CoveragePoint::RowsDeleted);
                }
                CoveragePoint::ObjectDeleted
            }
            TaskObservation::ChangeRequested {
                id,
                what: Request::Grant { .. } | Request::HandOver { .. },
                ..
            } => {
                self.sharing.insert(id.to_owned());
                return;
            }
            TaskObservation::ChangeAnswered { id, outcome: Ok(_) } if self.sharing.remove(id) => {
                CoveragePoint::RightsChanged
            }
            TaskObservation::ChangeAnswered {
                outcome: Err(ChangeError::InUse(_)),
                ..
            } => CoveragePoint::BinaryInUse,
            _ => return,
        };
        self.counters.note(point);
    }

    fn event(&mut self, event: &ClusterEvent) {
        let point = match event {
            ClusterEvent::Founded { .. } => CoveragePoint::Founded,
            ClusterEvent::Refounded { .. } => CoveragePoint::Refounded,
            ClusterEvent::SteppedDown { .. } => CoveragePoint::SteppedDown,
            ClusterEvent::Unreachable { .. } => CoveragePoint::Unreachable,
            ClusterEvent::Reachable { .. } => CoveragePoint::ReachableAgain,
            ClusterEvent::StoreReachable { reachable: false } => CoveragePoint::StoreLost,
            ClusterEvent::StoreReachable { reachable: true } => CoveragePoint::StoreBack,
            ClusterEvent::OfficeTaken { by, .. } => match by {
                TakenBy::Proof => CoveragePoint::MovedByProof,
                TakenBy::Challenge => CoveragePoint::MovedByChallenge,
                TakenBy::Vacancy => CoveragePoint::MovedByVacancy,
                TakenBy::Split => CoveragePoint::MovedBySplit,
                // A hand-over is counted from the store, where the old holder writes it.
                TakenBy::Founding | TakenBy::Grant => return,
            },
            _ => return,
        };
        self.counters.note(point);
    }

    fn answer(&mut self, answer: &Answer) {
        let point = match answer {
            Answer::QuotaExceeded(_) => CoveragePoint::QuotaRefused,
            Answer::Unknown => CoveragePoint::AnswerUnknown,
            Answer::CallInProgress { .. } => CoveragePoint::AnswerInProgress,
            Answer::NotReady { .. } => CoveragePoint::NotReady,
            _ => return,
        };
        self.counters.note(point);
    }

    fn ended(&mut self, who: Incarnation, how: &crate::trace::observation::Ended, facts: &Facts) {
        use crate::trace::observation::Ended;
        if let Some(node) = self.engines.get(&who)
            && facts.last_at_node(*node).is_some()
            && matches!(how, Ended::Killed)
        {
            self.counters.note(CoveragePoint::OrphanFound);
        }
        let Ended::Stopped(reason) = how else { return };
        let point = match reason {
            StopReason::Left => CoveragePoint::Left,
            StopReason::LeftOut { .. } => CoveragePoint::LeftOut,
            StopReason::Reincarnate => CoveragePoint::Reincarnated,
            StopReason::DriverFenced { .. } if self.owners.contains(&who) => {
                CoveragePoint::ZombieStopped
            }
            StopReason::DriverFenced { .. } => CoveragePoint::LateDriver,
            StopReason::ClusterChanged { .. } | StopReason::DriverDone => return,
        };
        self.counters.note(point);
    }

    fn performed_effect(&mut self, node: NodeId, effect: &PerformedEffect) {
        match effect {
            PerformedEffect::DriverStarted {
                context, intent, ..
            } => {
                if !self.intents.insert((context.to_string(), intent.0)) {
                    self.counters.note(CoveragePoint::LaunchDoubled);
                }
            }
            PerformedEffect::EngineStarted { driver, .. } => {
                self.engines.insert(*driver, node);
            }
            PerformedEffect::EngineEnded { driver, .. } => {
                self.engines.remove(driver);
            }
            PerformedEffect::Killed { hit: Some(_), .. } => {
                self.counters.note(CoveragePoint::Killed);
            }
            PerformedEffect::Verified {
                driver: Some(_),
                verdict: doyen_core::input::Verdict::Dead,
                ..
            } => self.counters.note(CoveragePoint::AttemptProvedDead),
            PerformedEffect::JobStarted { .. }
            | PerformedEffect::JobEnded { .. }
            | PerformedEffect::Killed { .. }
            | PerformedEffect::Verified { .. } => {}
        }
    }

    fn read(&mut self, node: NodeId, stale: bool, facts: &Facts) {
        if stale {
            self.counters.note(CoveragePoint::ReadStale);
        }
        let starts = facts
            .processes()
            .iter()
            .filter(|process| process.node == node)
            .count();
        if starts > 1 {
            self.counters.note(CoveragePoint::ReadAtRestarted);
        }
    }

    fn store(&mut self, written: &Written<'_>, facts: &Facts) {
        let committed = matches!(written.outcome, CommitOutcome::Committed { .. });
        if !written.told {
            let point = if committed {
                CoveragePoint::UnknownCommitted
            } else {
                CoveragePoint::UnknownRefused
            };
            self.counters.note(point);
        }
        if let CommitOutcome::Refused { operation } = written.outcome {
            self.refused(written, *operation, facts);
            return;
        }
        let dead = facts
            .process(written.by.incarnation)
            .is_some_and(|process| !process.is_alive());
        if committed && dead {
            self.counters.note(CoveragePoint::CommittedAfterDeath);
        }
        for change in &facts.changes {
            self.changed(change, written, facts);
            if let Change::Context(_, step) = change
                && step.was().is_some_and(ContextRecord::is_spare)
                && step.now().is_some_and(|context| !context.is_spare())
            {
                self.counters.note(CoveragePoint::SpareHandedOut);
            }
            if let Some(point) = restart_point(change, facts) {
                self.counters.note(point);
            }
        }
    }

    fn refused(&mut self, written: &Written<'_>, operation: usize, facts: &Facts) {
        let Some(failed) = written.transaction.operations.get(operation) else {
            return;
        };
        let by = written.by.incarnation;
        let point = match (kind(failed.key()), failed) {
            (Kind::Key, Operation::Create { .. }) => CoveragePoint::KeyRepeated,
            (Kind::Singleton, Operation::Put { .. }) => CoveragePoint::ClaimLost,
            (Kind::Cluster, Operation::Put { value, .. }) if self.would_split(value, facts) => {
                CoveragePoint::RosterLost
            }
            (Kind::Singleton, Operation::Check { .. }) if self.holders.contains(&by) => {
                CoveragePoint::StaleWriteRefused
            }
            (Kind::Owner, Operation::Check { .. }) if self.owners.contains(&by) => {
                CoveragePoint::StaleWriteRefused
            }
            _ => CoveragePoint::VersionRefused,
        };
        self.counters.note(point);
    }

    /// Whether a refused roster would have downed a live member that is not leaving.
    fn would_split(&self, value: &Content, facts: &Facts) -> bool {
        let roster = value.read::<ClusterRecord>().map(|record| record.roster);
        let (Ok(new), Some(old)) = (roster, facts.roster()) else {
            return false;
        };
        let is_downed =
            |member: &&Identity| !new.lists(member) && !facts.leaves(member.incarnation);
        let is_alive = |member: &Identity| {
            facts
                .process(member.incarnation)
                .is_some_and(Process::is_alive)
        };
        old.listed.iter().filter(is_downed).any(is_alive)
    }

    fn changed(&mut self, change: &Change, written: &Written<'_>, facts: &Facts) {
        let singleton = facts.records.singleton.as_ref();
        let epoch = singleton.map_or(0, |record| record.value.epoch.0);
        match change {
            Change::Cluster(step) => {
                if let (Some(old), Some(new)) = (step.was(), step.now()) {
                    self.roster(&old.roster, &new.roster, written.by.incarnation, facts);
                }
            }
            Change::Singleton(step) => {
                self.challenged = false;
                let holder = step.now().map(|new| new.holder.incarnation);
                self.holders.extend(holder);
                if let Some(old) = step.was() {
                    self.singleton_moved(old, written.by.incarnation, facts);
                }
            }
            Change::Challenge(step) => self.challenged = step.before.is_some(),
            Change::Pulse(step)
                if step.before.is_some() && std::mem::take(&mut self.challenged) =>
            {
                self.counters.note(CoveragePoint::ChallengeAnswered);
            }
            Change::Split(step) => {
                if let Some(new) = step.now().filter(|split| is_announcement(split, facts)) {
                    self.counters.note(CoveragePoint::WitnessAnnounced);
                    self.announced
                        .insert(written.by.incarnation, new.generation.0);
                }
            }
            Change::Call(id, step) if step.before.is_none() => {
                self.calls.insert(id.clone(), epoch);
            }
            Change::Settled(id, step) => {
                if let Some(CallState::Settled { outcome }) = step.now().map(|call| &call.progress)
                {
                    let made = self.calls.remove(id).unwrap_or(epoch);
                    self.settled(outcome, epoch.saturating_sub(made));
                }
            }
            Change::Owner(_, step) => {
                let new = step.now();
                if let Some(owner) = new.and_then(|record| record.owner.as_ref()) {
                    self.owners.insert(owner.driver);
                }
                let free = step.was().is_some_and(|record| record.owner.is_none());
                let is_relaunch = |change: &Change| {
                    matches!(change, Change::Context(_, step)
                        if step.was().is_some_and(|old| old.state == ContextState::Restarting && old.intent.is_none()))
                };
                let free = free && !facts.changes.iter().any(is_relaunch);
                if free && new.is_some_and(|record| record.owner.is_none()) {
                    self.counters.note(CoveragePoint::LaunchSuperseded);
                }
            }
            Change::Ended(_, step) => {
                let state = step.now().map(|record| record.state);
                if matches!(state, Some(ContextState::Error | ContextState::Killed)) {
                    self.counters.note(CoveragePoint::ContextFailed);
                }
            }
            Change::Job(id, step) => self.job(id, step, written.by.incarnation, facts),
            Change::Done(id, step) => {
                if let Some(new) = step.now() {
                    self.job_ended(id, &new.state, facts);
                }
            }
            _ => {}
        }
    }

    fn singleton_moved(&mut self, old: &SingletonRecord, by: Incarnation, facts: &Facts) {
        if old.holder.incarnation == by {
            self.counters.note(CoveragePoint::MovedByGrant);
        }
        let running_holder = facts
            .process(old.holder.incarnation)
            .filter(|process| process.is_alive());
        let paused = running_holder.is_some_and(|process| {
            let classes = crate::oracle::support::envelope::STOPPED;
            !facts
                .envelope
                .spared(facts.at, Duration::ZERO, classes, process.node)
        });
        if paused {
            self.counters.note(CoveragePoint::MovedWhilePaused);
        }
    }

    fn job(&mut self, id: &JobId, step: &Transition<JobRecord>, by: Incarnation, facts: &Facts) {
        if step.before.is_none() {
            let generation = facts.roster().map_or(0, |roster| roster.generation.0);
            self.takers.insert(id.clone(), (by, generation));
        }
        if let Some(JobState::Refused { .. }) = step.now().map(|record| &record.state) {
            self.counters.note(CoveragePoint::JobRefused);
        }
    }

    fn roster(&mut self, old: &Roster, new: &Roster, by: Incarnation, facts: &Facts) {
        let removed: Vec<_> = old
            .listed
            .iter()
            .filter(|member| !new.lists(member))
            .collect();
        let added: Vec<_> = new
            .listed
            .iter()
            .filter(|member| !old.lists(member))
            .collect();
        if !added.is_empty() && new.listed.len() > 1 {
            self.counters.note(CoveragePoint::Joined);
        }
        if added
            .iter()
            .any(|member| removed.iter().any(|other| other.address == member.address))
        {
            self.counters.note(CoveragePoint::Replaced);
        }
        let stays = |member: &&&Identity| !facts.leaves(member.incarnation);
        if added.is_empty()
            && removed
                .iter()
                .filter(stays)
                .any(|member| member.incarnation != by)
        {
            self.split = new.generation.0;
            self.counters.note(CoveragePoint::SplitDecided);
            if self.announced.get(&by) == Some(&old.generation.0) {
                self.announced.remove(&by);
                self.counters.note(CoveragePoint::WitnessActed);
            }
        }
        let before = self.announced.len();
        self.announced
            .retain(|_, generation| *generation > old.generation.0);
        for _ in self.announced.len()..before {
            self.counters.note(CoveragePoint::WitnessVoided);
        }
    }

    fn settled(&mut self, outcome: &CallOutcome, epochs: u64) {
        let point = match outcome {
            CallOutcome::ContextCreated { .. } => Some(CoveragePoint::ContextCreated),
            CallOutcome::ContextStopped { .. } | CallOutcome::StopInProgress { .. } => {
                Some(CoveragePoint::ContextStopped)
            }
            // These are counted from the context's record.
            CallOutcome::ContextFailed { .. } => None,
            CallOutcome::ContextExists
            | CallOutcome::ContextNotFound
            | CallOutcome::TooMany { .. } => Some(CoveragePoint::CallRefused),
            CallOutcome::Expired => Some(CoveragePoint::CallExpired),
        };
        if let Some(point) = point {
            self.counters.note(point);
        }
        if epochs > 0 {
            self.counters.note(CoveragePoint::CallOutlivedHolder);
        }
        if epochs > 1 {
            self.counters.note(CoveragePoint::CallOutlivedTwo);
        }
    }

    fn job_ended(&mut self, id: &JobId, state: &JobState, facts: &Facts) {
        self.counters.note(match state {
            JobState::Finished => CoveragePoint::JobFinished,
            JobState::Killed => CoveragePoint::JobKilled,
            JobState::Error
            | JobState::Refused { .. }
            | JobState::Submitted
            | JobState::Running => CoveragePoint::JobFailed,
        });
        let Some((taker, generation)) = self.takers.remove(id) else {
            return;
        };
        if *state != JobState::Finished {
            return;
        }
        if facts
            .process(taker)
            .is_some_and(|process| process.role == Role::Server && !process.is_alive())
        {
            self.counters.note(CoveragePoint::JobOutlivedServer);
        }
        if self.split > generation {
            self.counters.note(CoveragePoint::JobOutlivedSplit);
        }
    }
}

/// A preferred side writes `split` only to answer an announcement (R9).
fn is_announcement(split: &SplitRecord, facts: &Facts) -> bool {
    let written = split.writer.as_ref().zip(facts.roster());
    written.is_some_and(|(writer, roster)| {
        !facts
            .strategies
            .prefers(&facts.name(writer), roster, &split.connected)
    })
}
