//! A base schedule, and a sink that labels the observations of a run so that tests can count them.

use doyen_core::input::{EffectReport, Input, LinkEvent, Verdict};
use doyen_core::output::Output;
use doyen_core::process::ClusterView;
use doyen_core::store::transaction::{Change, CommitOutcome, ReadOutcome};
use doyen_core::time::Time;
use doyen_sim::backend::direct::Direct;
use doyen_sim::backend::{Backend, Ran};
use doyen_sim::schedule::model::{
    At, Expect, FORMAT, Fault, FaultKind, Phases, RULES, Request, Rest, Schedule, ScheduledRequest,
    Server, Setting, StoreProfile, Target,
};
use doyen_sim::trace::observation::{Ended, NodeId, Observation, PerformedEffect, Phase, Sink};
use std::collections::BTreeMap;
use std::time::Duration;

/// When the fault of [`with_fault`] begins and ends.
pub(crate) const BEGINS: u64 = 10_000;
pub(crate) const ENDS: u64 = 14_000;

pub(crate) fn target(text: &str) -> Target {
    Target::try_from(text.to_owned()).unwrap()
}

fn request(ms: u64, of: &str, what: Request) -> ScheduledRequest {
    ScheduledRequest::new(At::from_millis(ms), target(of), what)
}

/// Three servers, one context, a job each half second.
pub(crate) fn base_schedule() -> Schedule {
    let server = |name: &str| Server {
        name: name.to_owned(),
        start: At(0),
        seed_list: Vec::new(),
        settings: BTreeMap::new(),
        rest: Rest::new(),
    };
    let context = "c1".to_owned();
    let mut workload = vec![request(5_000, "s2", Request::CreateContext { context })];
    for n in 0..16_u64 {
        let of = ["s1", "s2", "s3"][usize::try_from(n % 3).unwrap()];
        let what = Request::Submit {
            context: "c1".to_owned(),
            job: format!("j{n}"),
            lasts: At::from_millis(300),
            sync: false,
            fails: false,
            invalid: false,
            adhoc: false,
        };
        workload.push(request(8_000 + n * 500, of, what));
    }
    Schedule {
        format: FORMAT,
        rules: RULES,
        name: "calm".to_owned(),
        story: String::new(),
        expect: Expect::Pass,
        catches: Vec::new(),
        happens: Vec::new(),
        never: Vec::new(),
        seed: 7,
        seeds: BTreeMap::new(),
        servers: ["s1", "s2", "s3"].map(server).to_vec(),
        // Heartbeats are frequent, so that a fault's effect on them is visible.
        settings: BTreeMap::from([("beat".to_owned(), Setting::Time(At::from_millis(100)))]),
        store: StoreProfile::Local,
        phases: Phases {
            heal: At::from_secs(20),
            end: At::from_secs(80),
            rest: Rest::new(),
        },
        workload,
        faults: Vec::new(),
        rest: Rest::new(),
    }
}

/// The same with one fault for four seconds.
pub(crate) fn with_fault(kind: FaultKind) -> Schedule {
    let mut schedule = base_schedule();
    let fault = Fault::new(At::from_millis(BEGINS), kind).until(At::from_millis(ENDS));
    schedule.faults.push(fault);
    schedule
}

/// The labelled observations of a run.
#[derive(Default)]
pub(crate) struct Trace {
    /// The time, node and label of each.
    pub(crate) words: Vec<(u64, NodeId, &'static str)>,
    pub(crate) hits: Vec<(bool, Vec<NodeId>)>,
    clocks: BTreeMap<NodeId, (Time, Time)>,
    views: Vec<(NodeId, ClusterView)>,
    pub(crate) phases: Vec<Phase>,
    heartbeats: BTreeMap<(NodeId, u64), u64>,
}

impl Trace {
    /// How often something happened in a span of milliseconds.
    pub(crate) fn count(&self, word: &str, from: u64, to: u64) -> usize {
        let within = |at: u64| (from..to).contains(&at);
        let words = self.words.iter();
        words
            .filter(|(at, _, label)| within(*at) && *label == word)
            .count()
    }

    /// How often a node got this input while the fault lasted, except in its first moments.
    pub(crate) fn at(&self, word: &str, node: u16) -> usize {
        let within = |at: u64| (BEGINS + 10..ENDS).contains(&at);
        let words = self.words.iter();
        let here = words.filter(|(at, id, _)| within(*at) && id.0 == node);
        here.filter(|(_, _, label)| *label == word).count()
    }

    /// How often something happened from the fault on.
    pub(crate) fn after(&self, word: &str) -> usize {
        self.count(word, BEGINS, u64::MAX)
    }

    /// How often something happened while the fault lasted.
    pub(crate) fn during(&self, word: &str) -> usize {
        self.count(word, BEGINS, ENDS)
    }

    /// Whether at the last sample all three servers were ready under one holder.
    pub(crate) fn serves(&self) -> bool {
        let mut servers = self.views.iter().filter(|(node, _)| node.0 < 3);
        let holder = self.views.first().and_then(|(_, view)| view.holder.clone());
        holder.is_some()
            && servers.clone().count() == 3
            && servers.all(|(_, view)| view.ready && view.holder == holder)
    }

    fn note(&mut self, at: Time, node: NodeId, word: &'static str) {
        self.words.push((at.as_millis(), node, word));
    }

    fn input(&mut self, at: Time, node: NodeId, clock: Time, input: &Input) {
        let before = self.clocks.insert(node, (at, clock));
        if let Some((then, before)) = before {
            let world = at.since(then);
            let own = clock.since(before);
            if own > Duration::from_secs(30) {
                self.note(at, node, "clock-jumped");
            } else if own > world.mul_f64(1.19) && own > Duration::from_micros(100) {
                self.note(at, node, "clock-fast");
            } else if own.is_zero() && world > Duration::from_micros(100) {
                self.note(at, node, "clock-still");
            }
        }
        let word = match input {
            Input::Message { .. } => "message",
            Input::Beat(heartbeat) => {
                let key = (node, heartbeat.from.incarnation.0);
                let last = self.heartbeats.insert(key, heartbeat.sequence).unwrap_or(0);
                match heartbeat.sequence.cmp(&last) {
                    std::cmp::Ordering::Less => "beat-old",
                    std::cmp::Ordering::Equal => "beat-twice",
                    std::cmp::Ordering::Greater => "beat",
                }
            }
            Input::Link(LinkEvent::Up { .. }) => "link-up",
            Input::Link(LinkEvent::Down { .. }) => "link-down",
            Input::Link(LinkEvent::Refused { .. }) => "link-refused",
            Input::Link(LinkEvent::Silent { .. }) => "link-silent",
            Input::Committed { outcome, .. } => match outcome {
                CommitOutcome::Committed { .. } => "committed",
                CommitOutcome::Refused { .. } => "refused",
                CommitOutcome::Unknown => "unknown",
                CommitOutcome::NotSent { .. } => "not-sent",
            },
            Input::Read {
                outcome: ReadOutcome::Failed { .. },
                ..
            } => "read-failed",
            Input::StoreChanged(Change::Everything) => "everything",
            Input::StoreChanged(Change::Record(_)) => "changed",
            Input::EffectReport(EffectReport::Launched { error: Some(_), .. }) => "not-launched",
            Input::EffectReport(EffectReport::Launched { .. }) => "launched",
            Input::EffectReport(EffectReport::EngineEnded { orderly: false, .. }) => "engine-died",
            _ => "told",
        };
        self.note(at, node, word);
    }
}

impl Sink for Trace {
    fn seen(&mut self, at: Time, observation: &Observation<'_>) {
        match observation {
            Observation::Phase(phase) => self.phases.push(*phase),
            Observation::Input { node, clock, input } => self.input(at, *node, *clock, input),
            Observation::Output {
                node,
                output: Output::Stop(_),
            } => self.note(at, *node, "stops"),
            Observation::Lost { node, .. } => self.note(at, *node, "lost"),
            Observation::Began { node, .. } => self.note(at, *node, "began"),
            Observation::Ended { node, how, .. } => {
                let killed = **how == Ended::Killed;
                self.note(at, *node, if killed { "killed" } else { "ended" });
            }
            Observation::Paused { node, paused } => {
                self.note(at, *node, if *paused { "paused" } else { "resumed" });
            }
            Observation::Store(written) => {
                let node = NodeId(u16::MAX);
                let committed = matches!(written.outcome, CommitOutcome::Committed { .. });
                self.note(at, node, if written.told { "stored" } else { "untold" });
                if committed {
                    self.note(at, node, "written");
                }
                if written.stamp.0 > 1_700_000_000_000 + at.as_millis() + 1_000 {
                    self.note(at, node, "stamp-ahead");
                }
            }
            Observation::Deed { node, deed: effect } => {
                let word = match effect {
                    PerformedEffect::DriverStarted { .. } => "driver-started",
                    PerformedEffect::EngineStarted { .. } => "engine-started",
                    PerformedEffect::EngineEnded { .. } => "engine-ended",
                    PerformedEffect::JobStarted { .. } => "job-started",
                    PerformedEffect::JobEnded { .. } => "job-ended",
                    PerformedEffect::Killed { .. } => "kill",
                    PerformedEffect::Verified {
                        verdict: Verdict::Dead,
                        ..
                    } => "proved-dead",
                    PerformedEffect::Verified { .. } => "verified",
                };
                self.note(at, *node, word);
            }
            Observation::Answered { node, answer, .. } => {
                let word = if answer.is_some() { "answered" } else { "gone" };
                self.note(at, *node, word);
            }
            Observation::Read { node, found, .. } => {
                let there = matches!(found, Some(Some(_)));
                self.note(at, *node, if there { "read" } else { "not-read" });
            }
            Observation::Fault { begins, hits, .. } => self.hits.push((*begins, hits.to_vec())),
            Observation::Views { views } => self.views = views.to_vec(),
            Observation::Spins { node } => panic!("node {} spins at {at}", node.0),
            Observation::Panicked { node, message } => panic!("node {}: {message}", node.0),
            Observation::Output { .. } | Observation::Asked { .. } => {}
        }
    }

    fn is_settled(&self) -> bool {
        false
    }
}

pub(crate) fn run(schedule: &Schedule) -> (Trace, Ran) {
    let mut trace = Trace::default();
    let ran = Direct.run(schedule, &mut trace).unwrap();
    (trace, ran)
}
