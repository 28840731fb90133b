//! Invariants that hold for any inputs of a driver, in any order.

use super::world::{Answers, World, context, context_id, job, job_id, launch, server};
use crate::config::Config;
use crate::identity::JobId;
use crate::input::{Command, EffectReport, Input, LinkEvent, Ticket};
use crate::output::Effect;
use crate::records::context::ContextState;
use crate::records::job::{JobError, JobRefusal, JobState, Payload};
use crate::store::transaction::{Change, CommitOutcome, Operation, ReadOutcome, Snapshot};
use crate::time::{Stamp, Time};
use crate::wire::Message;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const SLOTS: u32 = 2;
const JOBS: u16 = 8;

#[derive(Clone, Debug)]
enum Step {
    Pass(u64),
    Answers(Answers),
    Release,
    SlowReads,
    Watched(bool),
    Submit(u16),
    Kill(u16),
    /// Another process rewrites a record: 0 context, 1 owner, 2 driver status, otherwise a job.
    Touch(u16),
    Remove(u16),
    Damage(u16),
    EngineReady,
    EngineEnded(bool),
    Running(u16),
    Refused(u16, bool),
    Finished(u16),
    Failed(u16),
    Killed(u16),
    Link(u16, bool),
    Confirm(u64),
    Hint(u16),
    Everything,
    Again(prop::sample::Index),
    Nonsense(u64),
    Stop,
    Leave,
    LoseFence,
}

fn one_job() -> impl Strategy<Value = u16> {
    1..=JOBS
}

fn step() -> impl Strategy<Value = Step> {
    let answers = prop_oneof![
        Just(Answers::AtOnce),
        Just(Answers::Unavailable),
        Just(Answers::Lost),
        Just(Answers::Held),
        Just(Answers::Late),
        Just(Answers::Dropped),
    ];
    let store = prop_oneof![
        4 => answers.prop_map(Step::Answers),
        4 => Just(Step::Release),
        2 => Just(Step::SlowReads),
        1 => any::<bool>().prop_map(Step::Watched),
        2 => (0..JOBS + 3).prop_map(Step::Touch),
        1 => one_job().prop_map(Step::Remove),
        1 => one_job().prop_map(Step::Damage),
        1 => Just(Step::Everything),
        2 => any::<prop::sample::Index>().prop_map(Step::Again),
        1 => (0..200_u64).prop_map(Step::Nonsense),
    ];
    let reports = prop_oneof![
        2 => Just(Step::EngineReady),
        4 => one_job().prop_map(Step::Running),
        1 => (one_job(), any::<bool>()).prop_map(|(number, valid)| Step::Refused(number, valid)),
        4 => one_job().prop_map(Step::Finished),
        2 => one_job().prop_map(Step::Failed),
        2 => one_job().prop_map(Step::Killed),
    ];
    let ends = prop_oneof![
        any::<bool>().prop_map(Step::EngineEnded),
        Just(Step::Stop),
        Just(Step::Leave),
        Just(Step::LoseFence),
    ];
    prop_oneof![
        8 => store,
        10 => reports,
        8 => one_job().prop_map(Step::Submit),
        2 => one_job().prop_map(Step::Kill),
        6 => (1..70_000_u64).prop_map(Step::Pass),
        1 => (1..4_u16, any::<bool>()).prop_map(|(port, up)| Step::Link(port, up)),
        1 => (0..50_u64).prop_map(Step::Confirm),
        1 => one_job().prop_map(Step::Hint),
        1 => ends,
    ]
}

/// A run, with the history that the invariants need.
struct Run {
    world: World,
    seen_effects: usize,
    /// Jobs that the engine has.
    open: BTreeSet<JobId>,
    /// The first reported end of each job. It is checked only if no other process removed or
    /// damaged the record.
    results: BTreeMap<JobId, JobState>,
    tampered: BTreeSet<JobId>,
    submitted: BTreeSet<u16>,
    fence_lost: bool,
    engine_gone: bool,
    /// When the engine was asked to stop. After 60 s the driver continues without it.
    stop_requested: Option<Time>,
    before: Time,
}

impl Run {
    fn new(settings: &str, adhoc: bool) -> Self {
        let mut config = Config::new(Vec::new());
        config.limits.jobs_per_context = SLOTS;
        let mut record = context();
        record.settings = settings.into();
        record.adhoc = adhoc;
        Self {
            world: World::with(&record, config),
            seen_effects: 0,
            open: BTreeSet::new(),
            results: BTreeMap::new(),
            tampered: BTreeSet::new(),
            submitted: BTreeSet::new(),
            fence_lost: false,
            engine_gone: false,
            stop_requested: None,
            before: Time::ZERO,
        }
    }

    fn end(&mut self, number: u16, state: JobState, report: EffectReport) {
        let id = job_id(number);
        let timeout = Duration::from_secs(60);
        let is_overdue = self
            .stop_requested
            .is_some_and(|at| self.world.now.since(at) >= timeout);
        if self.open.remove(&id) && !self.engine_gone && !is_overdue {
            self.results.insert(id, state);
        }
        self.world.report(report);
    }

    fn report(&mut self, step: Step) {
        let error = || JobError::new("E", "failed");
        match step {
            Step::EngineReady => self.world.report(EffectReport::EngineReady {
                application_id: None,
                url: None,
            }),
            Step::EngineEnded(orderly) => {
                self.engine_gone = true;
                self.open.clear();
                self.world.engine_ended(orderly);
            }
            Step::Running(number) => self.world.running(number),
            Step::Refused(number, valid) => {
                let refusal = if valid {
                    JobRefusal::ClassNotFound
                } else {
                    JobRefusal::ValidationFailed { error: error() }
                };
                let job = job_id(number);
                let state = JobState::Error;
                self.end(number, state, EffectReport::JobRefused { job, refusal });
            }
            Step::Finished(number) => {
                let report = EffectReport::JobFinished {
                    job: job_id(number),
                    result: Payload::Inline("1".into()),
                };
                self.end(number, JobState::Finished, report);
            }
            Step::Failed(number) => {
                let job = job_id(number);
                let error = error();
                self.end(
                    number,
                    JobState::Error,
                    EffectReport::JobFailed { job, error },
                );
            }
            Step::Killed(number) => {
                let job = job_id(number);
                let rung = "killed".into();
                self.end(
                    number,
                    JobState::Killed,
                    EffectReport::JobKilled { job, rung },
                );
            }
            other => unreachable!("{other:?} is no report"),
        }
    }

    fn records(&mut self, step: &Step) {
        let layout = self.world.layout.clone();
        let key = match *step {
            Step::Touch(0) => layout.context(&context_id()),
            Step::Touch(1) => layout.owner(&context_id()),
            Step::Touch(2) => layout.life(&context_id()),
            Step::Touch(number) => layout.job(&context_id(), &job_id(number - 2)),
            Step::Remove(number) | Step::Damage(number) => {
                self.tampered.insert(job_id(number));
                layout.job(&context_id(), &job_id(number))
            }
            _ => unreachable!("{step:?} changes no record"),
        };
        let found = self.world.store.records().find(|(other, _)| **other == key);
        let Some(value) = found.map(|(_, stored)| stored.value.clone()) else {
            return;
        };
        self.world.other(|transaction| match step {
            Step::Remove(_) => transaction.delete_any(key),
            Step::Damage(_) => transaction.put_any(key, "{".into()),
            _ => transaction.put_any(key, value),
        });
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Pass(millis) => self.world.pass(Duration::from_millis(millis)),
            Step::Answers(answers) => self.world.answers = answers,
            Step::Release => self.world.release(),
            Step::SlowReads => self.world.slow_reads = true,
            Step::Watched(watched) => self.world.watched = watched,
            Step::Submit(number) => {
                if self.submitted.insert(number) {
                    self.world.submit(&job(number));
                }
            }
            Step::Kill(number) => {
                let damaged = self.tampered.contains(&job_id(number));
                if !damaged && self.world.open(number).is_some() {
                    self.world.kill(number);
                }
            }
            Step::Touch(_) | Step::Remove(_) | Step::Damage(_) => self.records(&step),
            Step::Link(port, true) => self.world.link(port),
            Step::Link(port, false) => {
                let peer = server(port);
                self.world.handle(Input::Link(LinkEvent::Down { peer }));
            }
            Step::Confirm(sequence) => {
                let servers = vec![server(1), server(3)];
                let message = Message::DriverHeard { sequence, servers };
                let from = server(1);
                self.world.handle(Input::Message { from, message });
            }
            Step::Hint(number) => {
                let context = context_id();
                let job = job_id(number);
                let message = Message::JobHint { context, job };
                let from = server(2);
                self.world.handle(Input::Message { from, message });
            }
            Step::Everything => self.world.handle(Input::StoreChanged(Change::Everything)),
            Step::Again(index) => self.again(index),
            Step::Nonsense(ticket) => self.nonsense(Ticket(1_000_000 + ticket)),
            Step::Stop => self
                .world
                .change_context(|context| context.state = ContextState::Stopping),
            Step::Leave => self.world.handle(Input::Command(Command::Leave)),
            Step::LoseFence => {
                self.fence_lost = true;
                self.world.change_owner(|record| record.owner = None);
            }
            report => self.report(report),
        }
    }

    /// Repeats a past input. Reports and commands are not repeated, since they would count as new
    /// ones.
    fn again(&mut self, index: prop::sample::Index) {
        let past: Vec<&Input> = self.world.past.iter().collect();
        if past.is_empty() {
            return;
        }
        let input = (*index.get(&past)).clone();
        if !matches!(input, Input::EffectReport(_) | Input::Command(_)) {
            self.world.handle(input);
        }
    }

    fn nonsense(&mut self, ticket: Ticket) {
        let outcome = CommitOutcome::Committed { stamp: Stamp(1) };
        self.world.handle(Input::Committed { ticket, outcome });
        let outcome = ReadOutcome::Snapshot(Snapshot::default());
        self.world.handle(Input::Read { ticket, outcome });
    }

    fn check(&mut self) {
        let before = std::mem::replace(&mut self.before, self.world.now);
        let world = &self.world;
        for effect in &world.effects[self.seen_effects..] {
            if let Effect::StartJob { job } = effect {
                assert!(!self.engine_gone, "a job started without an engine");
                self.open.insert(job.id.clone());
            }
        }
        self.seen_effects = world.effects.len();
        let slots = usize::try_from(SLOTS).unwrap();
        assert!(self.open.len() <= slots, "{:?} at once", self.open);
        let started = world.started();
        let distinct: BTreeSet<&JobId> = started.iter().collect();
        assert_eq!(distinct.len(), started.len(), "a job started twice");
        let stop = |effect: &Effect| *effect == Effect::StopEngine;
        if let Some(at) = world.effects.iter().position(stop) {
            assert_eq!(at + 1, world.effects.len(), "after StopEngine: nothing");
            // Use the step's start: the stop may have been requested early in a step that took
            // time.
            self.stop_requested.get_or_insert(before);
        }
        if world.stop.is_some() {
            assert_eq!(world.driver.poll_timeout(), None);
        }
    }

    /// Checks that every write, except the one that takes the context, is guarded by the fence.
    fn check_writes(&self) {
        let layout = &self.world.layout;
        let owner = layout.owner(&context_id());
        let mut ended = BTreeSet::new();
        let driver = launch().identity.to_string();
        for (transaction, outcome) in &self.world.commits {
            assert!(transaction.id.0.starts_with(&driver));
            let takes = transaction.operations.iter().any(
                |operation| matches!(operation, Operation::Put { key, version: Some(_), .. } if *key == owner),
            );
            let first = transaction.operations.first().unwrap();
            let fenced = matches!(first, Operation::Check { key, .. } if *key == owner);
            assert!(takes ^ fenced, "{transaction:?}");
            for operation in &transaction.operations {
                if let Operation::Create { key, .. } = operation
                    && matches!(outcome, CommitOutcome::Committed { .. })
                {
                    assert!(ended.insert(key.clone()), "{key} was made twice");
                }
            }
        }
    }

    /// Restores the store and lets the engine finish its jobs, then checks that no job is left open
    /// and no result is lost.
    fn settle(&mut self) {
        self.world.watched = true;
        self.world.release();
        self.world.pass(Duration::from_secs(15));
        self.check();
        let number_of = |id: &JobId| (1..=JOBS).find(|number| job_id(*number) == *id);
        while let Some(number) = self.open.first().and_then(number_of) {
            self.take(Step::Finished(number));
            self.world.pass(Duration::from_secs(15));
            self.check();
        }
        let stopping = self.world.count(&Effect::StopEngine) > 0;
        if stopping && self.world.stop.is_none() {
            self.take(Step::EngineEnded(true));
            self.world.pass(Duration::from_secs(15));
        }
        self.check();
        let ready = self.world.driver.view(self.world.now).ready;
        if self.fence_lost {
            return;
        }
        for number in &self.submitted {
            let id = job_id(*number);
            if self.tampered.contains(&id) {
                continue;
            }
            if let Some(state) = self.results.get(&id)
                && *state == JobState::Finished
            {
                let done = self.world.done(*number).map(|job| job.state);
                let stopped_first = self.world.stop.is_some() && done.is_none();
                assert!(
                    done == Some(JobState::Finished) || stopped_first && self.alone(),
                    "{id} finished, and is {done:?}"
                );
            }
            if ready && let Some(open) = self.world.open(*number) {
                assert!(open.state.is_final(), "{id} is left {:?}", open.state);
            }
        }
    }

    /// Whether the driver exited for lack of confirmation, which leaves its jobs to the holder's
    /// clean-up (E8).
    fn alone(&self) -> bool {
        let fenced = |reason: &crate::output::StopReason| match reason {
            crate::output::StopReason::DriverFenced { what } => what.contains("confirmed"),
            _ => false,
        };
        self.world.stop.as_ref().is_some_and(fenced)
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 300,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn hold_for_any_input(
        steps in prop::collection::vec(step(), 1..80),
        adhoc in prop::bool::weighted(0.2),
        stop_on_error in prop::bool::weighted(0.2),
        taken in prop::bool::weighted(0.8),
    ) {
        let settings = format!(r#"{{"stop-context-on-job-error":{stop_on_error}}}"#);
        let mut run = Run::new(&settings, adhoc);
        run.world.run();
        if taken {
            run.take(Step::EngineReady);
        }
        for step in steps {
            run.take(step);
            run.check();
        }
        run.settle();
        run.check_writes();
    }

    #[test]
    fn equal_inputs_give_equal_outputs(steps in prop::collection::vec(step(), 1..40)) {
        let play = || {
            let mut run = Run::new("{}", false);
            run.world.run();
            for step in steps.clone() {
                run.take(step);
            }
            let world = run.world;
            (world.effects, world.commits, world.sent, world.dials, world.stop)
        };
        prop_assert_eq!(play(), play());
    }
}
