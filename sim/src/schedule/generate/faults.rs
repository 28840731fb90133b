//! Single faults of each kind, drawn at random.

use super::stream::Stream;
use super::swarm::Swarm;
use super::timing::Edges;
use super::topology::{self, Cast};
use crate::schedule::model::{
    At, CrashAction, Family, Fault, FaultKind, LaunchFault, OperationKind, Target,
};
use crate::schedule::properties::Timing;

const PPM: [i32; 6] = [-100_000, -1_000, -200, 200, 1_000, 100_000];
const WRITTEN_BY_SERVERS: [Family; 10] = [
    Family::Cluster,
    Family::Singleton,
    Family::Challenge,
    Family::Split,
    Family::Call,
    Family::Settled,
    Family::Context,
    Family::Ended,
    Family::Owner,
    Family::Job,
];
const WRITTEN_BY_DRIVERS: [Family; 5] = [
    Family::Owner,
    Family::Context,
    Family::Life,
    Family::Job,
    Family::Done,
];
const MOMENT: At = At::from_millis(1);
const BLINK: At = At::from_millis(10);
const SHORTEST: At = At::from_millis(100);
const LONGEST: At = At::from_secs(120);

/// The inputs from which faults are drawn.
pub(super) struct Draw<'a> {
    pub(super) cast: Cast,
    /// The first start of each server of `cast`.
    pub(super) starts: Vec<At>,
    pub(super) swarm: &'a Swarm,
    pub(super) heal: At,
    pub(super) edges: Edges,
    pub(super) stream: Stream,
}

impl Draw<'_> {
    /// Draws the end of a fault that begins at `at`; `None` if it lasts until the heal.
    pub(super) fn until(&mut self, at: At) -> Option<At> {
        let span = self.edges.span(SHORTEST, LONGEST, &mut self.stream);
        self.end(at, span)
    }

    /// The end of a fault of this length; `None` if it lasts until the heal.
    pub(super) fn end(&self, at: At, span: At) -> Option<At> {
        let until = At(at.0.saturating_add(span.0));
        (until < self.heal).then_some(until)
    }

    /// A time from `min` to `max` after `at`, but before the heal.
    pub(super) fn near(&mut self, at: At, min: At, max: At) -> At {
        let offset = self.stream.span(min, max);
        let last = At(self.heal.0.saturating_sub(1_000));
        At(at.0.saturating_add(offset.0)).min(last)
    }

    pub(super) fn act(&mut self) -> OperationKind {
        let acts = [
            (OperationKind::Commit, 12),
            (OperationKind::Effect, 4),
            (OperationKind::Read, 3),
            (OperationKind::Send, 3),
        ];
        self.stream.weighted(&acts).unwrap_or(OperationKind::Commit)
    }

    pub(super) fn action(&mut self) -> CrashAction {
        let all = [
            CrashAction::KillBefore,
            CrashAction::KillAfter,
            CrashAction::PauseBefore,
            CrashAction::PauseAfter,
            CrashAction::LoseAnswer,
            CrashAction::Never,
            CrashAction::ActLate,
            CrashAction::StoreLost,
            CrashAction::CommitsFail,
            CrashAction::StampLeaps,
        ];
        self.stream
            .pick(&all)
            .copied()
            .unwrap_or(CrashAction::KillAfter)
    }

    /// A crash point. Half of those at commits count only writes of one kind of record.
    pub(super) fn crash_point(
        &mut self,
        target: Target,
        act: OperationKind,
        nth: u32,
        what: CrashAction,
    ) -> FaultKind {
        let is_commit = act == OperationKind::Commit;
        let writes = (is_commit && self.stream.percent(50)).then(|| {
            let written: &[Family] = if matches!(target, Target::DriverOf(_)) {
                &WRITTEN_BY_DRIVERS
            } else {
                &WRITTEN_BY_SERVERS
            };
            self.stream.pick(written).copied()
        });
        let writes = writes.flatten();
        // Only store operations can be lost on their way, and only commits get a timestamp.
        let stays = matches!(act, OperationKind::Effect | OperationKind::Send);
        let what = match what {
            CrashAction::Never if stays => CrashAction::LoseAnswer,
            CrashAction::StampLeaps if !is_commit => CrashAction::LoseAnswer,
            what => what,
        };
        FaultKind::AtAct {
            target,
            act,
            // Writes of one kind of record are rare.
            nth: if writes.is_some() { nth.min(2) } else { nth },
            what,
            writes,
        }
    }

    /// Draws the `nth` of a crash point, which is usually small.
    pub(super) fn nth(&mut self) -> u32 {
        let max = if self.stream.percent(70) { 3 } else { 40 };
        self.stream.between_u32(1, max)
    }

    /// A fault of this kind; `None` if it has no possible target.
    pub(super) fn single_fault(&mut self, name: &str, at: At) -> Option<Fault> {
        let until = self.until(at);
        let kind = self.kind(name)?;
        if matches!(kind, FaultKind::StampStep { .. }) && self.stream.percent(50) {
            return Some(self.leap(at, kind));
        }
        let is_moment = matches!(kind.properties().timing, Timing::Momentary | Timing::Timed);
        Some(Fault {
            until: until.filter(|_| !is_moment),
            ..Fault::new(at, kind)
        })
    }

    /// A jump of the store's clock that lasts only a moment. Half of them coincide with a write
    /// that a request causes.
    fn leap(&mut self, at: At, kind: FaultKind) -> Fault {
        let asked = self.edges.due(self.heal, &mut self.stream);
        let asked = asked.filter(|due| due.at < self.heal && self.stream.percent(50));
        let (at, longest) = match asked {
            Some(due) if self.stream.percent(50) => (due.at, BLINK),
            Some(due) => (self.near(due.at, MOMENT, BLINK), BLINK),
            None => (at, SHORTEST),
        };
        let span = self.stream.span(MOMENT, longest);
        Fault {
            until: self.end(at, span),
            ..Fault::new(at, kind)
        }
    }

    fn kind(&mut self, name: &str) -> Option<FaultKind> {
        match name {
            "cut" | "flap" | "swizzle" | "link" | "replay" => self.network(name),
            "engine-death" | "ignores-term" | "pid-reused" => {
                let target = self.cast.driver(&mut self.stream)?;
                Some(match name {
                    "engine-death" => FaultKind::EngineDeath { target },
                    "ignores-term" => FaultKind::IgnoresTerm { target },
                    _ => FaultKind::PidReused { target },
                })
            }
            "launches" => Some(self.launches()),
            "clock-drift" | "clock-step" | "clock-freeze" | "stamp-step" => Some(self.clock(name)),
            "store-slow" | "store-away" | "session-lost" | "answers-lost" | "events-merged" => {
                Some(self.store(name))
            }
            _ => Some(self.process(name)),
        }
    }

    fn network(&mut self, name: &str) -> Option<FaultKind> {
        let stream = &mut self.stream;
        Some(match name {
            "cut" => {
                let name = stream.weighted(&self.swarm.topologies)?;
                FaultKind::Cut {
                    topology: topology::build(name, &self.cast, stream),
                    refuses: stream.percent(15),
                }
            }
            "flap" => {
                let name = stream.weighted(&self.swarm.topologies)?;
                let (period, cut) = if stream.percent(30) {
                    // The partition lasts just until a timeout fires, and returns soon after each
                    // repair.
                    let cut = self.edges.span(At::from_secs(1), At::from_secs(30), stream);
                    let pause = stream.span(SHORTEST, At::from_secs(4));
                    (At(cut.0.saturating_add(pause.0)), cut)
                } else {
                    let period = stream.span(At::from_millis(200), At::from_secs(15));
                    let share = stream.between(10, 90);
                    let cut = (period.0 / 100_000).saturating_mul(share);
                    (period, At(cut.saturating_mul(1_000)))
                };
                FaultKind::Flap {
                    topology: topology::build(name, &self.cast, stream),
                    refuses: stream.percent(30),
                    period,
                    cut: cut.max(At::from_millis(1)),
                }
            }
            "swizzle" => {
                let mut targets = self.cast.servers.clone();
                targets.extend(self.cast.drivers.iter().cloned());
                stream.shuffle(&mut targets);
                let count = stream.index(targets.len()).saturating_add(1);
                targets.truncate(count);
                let step = stream.span(SHORTEST, At::from_secs(3));
                FaultKind::Swizzle { targets, step }
            }
            "link" => {
                let permille = |stream: &mut Stream, likely: u64, max: u32| {
                    if stream.percent(likely) {
                        stream.between_u32(1, max)
                    } else {
                        0
                    }
                };
                FaultKind::Link {
                    from: self.cast.some(stream),
                    to: self.cast.some(stream),
                    latency: slow(stream),
                    jitter: slow(stream),
                    loss: permille(stream, 60, 900),
                    burst: permille(stream, 40, 30),
                    duplicate: permille(stream, 40, 500),
                    reorder: permille(stream, 40, 500),
                }
            }
            _ => FaultKind::Replay {
                from: self.cast.anybody(stream),
                to: self.cast.anybody(stream),
            },
        })
    }

    fn process(&mut self, name: &str) -> FaultKind {
        let stream = &mut self.stream;
        let target = self.cast.anybody(stream);
        match name {
            "pause" => FaultKind::Pause { target },
            "crash-loop" => FaultKind::CrashLoop {
                target: self.cast.server(stream),
                every: stream.span(SHORTEST, At::from_secs(8)),
            },
            "crash-all" => FaultKind::CrashAll {
                drivers: stream.percent(50),
            },
            "leave" => FaultKind::Leave {
                target: self.cast.server(stream),
            },
            "start" => FaultKind::Start {
                target: stream
                    .pick(&self.cast.servers)
                    .cloned()
                    .unwrap_or(Target::FirstSeed),
            },
            "at-act" => {
                let act = self.act();
                let nth = self.nth();
                let what = self.action();
                self.crash_point(target, act, nth, what)
            }
            "data-lost" => FaultKind::DataLost { target },
            _ => FaultKind::Crash { target },
        }
    }

    fn clock(&mut self, name: &str) -> FaultKind {
        let stream = &mut self.stream;
        let target = self.cast.anybody(stream);
        match name {
            "clock-drift" => FaultKind::ClockDrift {
                target,
                ppm: stream.pick(&PPM).copied().unwrap_or(1_000),
            },
            "clock-step" => FaultKind::ClockStep {
                target,
                by: stream.span(SHORTEST, LONGEST),
                suspended: stream.percent(50),
            },
            "clock-freeze" => FaultKind::ClockFreeze { target },
            _ => {
                let by = stream.span(SHORTEST, At::from_secs(7_200)).0 / 1_000;
                let millis = i64::try_from(by).unwrap_or_default();
                FaultKind::StampStep {
                    millis: if stream.percent(50) { millis } else { -millis },
                }
            }
        }
    }

    fn store(&mut self, name: &str) -> FaultKind {
        let stream = &mut self.stream;
        let targets = self.cast.some(stream);
        let permille = stream.between_u32(20, 900);
        match name {
            "store-slow" => FaultKind::StoreSlow {
                targets,
                latency: stream.span(At::from_millis(5), At::from_secs(3)),
            },
            "store-away" => FaultKind::StoreAway {
                targets,
                refuses: stream.percent(30),
            },
            "session-lost" => FaultKind::SessionLost { targets },
            "answers-lost" => FaultKind::AnswersLost { targets, permille },
            _ => FaultKind::EventsMerged { targets, permille },
        }
    }

    fn launches(&mut self) -> FaultKind {
        let all = [
            LaunchFault::Late,
            LaunchFault::Doubled,
            LaunchFault::Unreported,
            LaunchFault::Failing,
            LaunchFault::Orphaned,
        ];
        FaultKind::Launches {
            target: self.cast.server(&mut self.stream),
            how: self.stream.pick(&all).copied().unwrap_or(LaunchFault::Late),
        }
    }
}

fn slow(stream: &mut Stream) -> At {
    if stream.percent(50) {
        stream.span(At::from_millis(1), At::from_secs(2))
    } else {
        At(0)
    }
}
