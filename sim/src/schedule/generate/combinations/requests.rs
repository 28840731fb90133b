//! Combinations around requests and drivers, and outages that spread step by step.

use crate::schedule::generate::faults::Draw;
use crate::schedule::model::{At, CrashAction, Fault, FaultKind, OperationKind, Target, Topology};

const MOMENT: At = At::from_millis(1);
const BLINK: At = At::from_millis(20);
const SHORT: At = At::from_millis(200);
const SECOND: At = At::from_secs(1);
const WHILE: At = At::from_secs(4);
const LONG: At = At::from_secs(40);
/// Drivers own their contexts by this time.
const OWNED: At = At::from_secs(7);
/// The time of the first holder's first cleanup.
const CLEANS: At = At::from_secs(120);

impl Draw<'_> {
    /// A fault in the server that has just received a request, or that decides it.
    pub(super) fn crash_point_in_request(&mut self, at: At) -> Vec<Fault> {
        let asked = self.edges.request(self.heal, &mut self.stream);
        let (at, of) = asked.unwrap_or((at, Target::SingletonHost));
        let target = if self.stream.percent(60) {
            of
        } else {
            Target::SingletonHost
        };
        let targets = vec![target.clone()];
        let kind = match self.stream.below(10) {
            0..=3 => {
                let act = if self.stream.percent(70) {
                    OperationKind::Commit
                } else {
                    OperationKind::Effect
                };
                let nth = self.stream.between_u32(1, 4);
                let what = self.action();
                self.crash_point(target, act, nth, what)
            }
            4..=6 => FaultKind::AnswersLost {
                // A driver that is being launched cannot be named yet.
                targets: if self.stream.percent(50) {
                    Vec::new()
                } else {
                    targets
                },
                permille: self.stream.between_u32(200, 1_000),
            },
            7 | 8 => FaultKind::StoreAway {
                targets,
                refuses: self.stream.percent(40),
            },
            _ => {
                // A job that its driver has not taken yet may be read or killed.
                let driver = self.cast.driver(&mut self.stream);
                let driver = driver.filter(|_| self.stream.percent(50));
                FaultKind::Pause {
                    target: driver.unwrap_or(target),
                }
            }
        };
        vec![self.fault(at, kind, MOMENT, LONG)]
    }

    /// No server reaches a live driver. Perhaps the holder that times it out changes, or has a
    /// clock that runs ahead.
    pub(super) fn driver_unreachable(&mut self, at: At) -> Vec<Fault> {
        let Some(driver) = self.cast.driver(&mut self.stream) else {
            return Vec::new();
        };
        let span = self.edges.unreachable_span(WHILE, LONG, &mut self.stream);
        // Begin early enough for the consequences to happen before the heal, if the run is long
        // enough.
        let latest = At(self.heal.0.saturating_sub(span.0 + 2 * SECOND.0));
        let at = if latest < OWNED { at } else { at.min(latest) };
        let mut faults = Vec::new();
        if self.stream.percent(40) {
            let latency = self.stream.span(SHORT, WHILE);
            let kind = FaultKind::Link {
                from: vec![driver.clone()],
                to: self.cast.servers.clone(),
                latency,
                jitter: At(0),
                loss: 0,
                burst: 0,
                duplicate: 0,
                reorder: 0,
            };
            faults.push(self.fault(at, kind, WHILE, LONG));
        }
        let mut here = vec![driver.clone()];
        let mut others = self.cast.servers.clone();
        // Sometimes one server is on the driver's side: that of its host, or the holder.
        if others.len() > 1 && self.stream.percent(35) {
            // The first server is usually the holder.
            let with = match self.stream.percent(40) {
                true => 0,
                false => self.stream.index(others.len()),
            };
            here.push(others.swap_remove(with));
            others.push(Target::Store);
        } else if others.len() > 1 && self.stream.percent(25) {
            // Or one server reaches both sides, and reports the driver as alive.
            others.pop();
            others.push(Target::Store);
        } else if self.stream.percent(40) {
            others.push(Target::Store);
        }
        let later = self.near(at, MOMENT, WHILE);
        let kind = FaultKind::Cut {
            topology: Topology::Sides(vec![here, others]),
            refuses: false,
        };
        faults.push(Fault {
            until: self.end(later, span),
            ..Fault::new(later, kind)
        });
        if self.stream.percent(50) {
            let target = Target::SingletonHost;
            let kind = match self.stream.below(4) {
                0 => FaultKind::Crash { target },
                1 => FaultKind::ClockFreeze { target: driver },
                _ => FaultKind::ClockStep {
                    target,
                    by: self.stream.span(WHILE, At::from_secs(120)),
                    suspended: false,
                },
            };
            let later = self.near(later, SHORT, At::from_secs(10));
            faults.push(self.fault(later, kind, SECOND, LONG));
        }
        faults
    }

    /// Servers are isolated one after another, before the first partition is resolved.
    pub(super) fn split_in_steps(&mut self, at: At) -> Vec<Fault> {
        let mut servers = self.cast.servers.clone();
        self.stream.shuffle(&mut servers);
        // A server that keeps the store can announce its side before the others are stable.
        let keeps_store = self.stream.percent(60);
        let mut begins = at;
        let mut faults = Vec::new();
        for place in 0..servers.len().min(3) {
            let mut others = servers.clone();
            let isolated = vec![others.swap_remove(place)];
            let topology = if keeps_store {
                Topology::Sides(vec![isolated, others])
            } else {
                Topology::Isolate(isolated)
            };
            let kind = FaultKind::Cut {
                topology,
                refuses: false,
            };
            faults.push(self.fault(begins, kind, WHILE, LONG));
            begins = self.near(begins, SHORT, At::from_secs(20));
        }
        faults
    }

    /// The holder loses the store first, and then others do. They recover together, or one by one.
    pub(super) fn store_lost_in_turn(&mut self, at: At) -> Vec<Fault> {
        let span = self.edges.span(SECOND, LONG, &mut self.stream);
        let together = self.stream.percent(60);
        let refuses = self.stream.percent(40);
        let mut targets = self.cast.servers.clone();
        self.stream.shuffle(&mut targets);
        targets.insert(0, Target::SingletonHost);
        let mut faults = Vec::new();
        for (place, target) in targets.into_iter().enumerate() {
            if place > 0 && self.stream.percent(30) {
                continue;
            }
            let begins = if place == 0 {
                at
            } else {
                self.near(at, SHORT, WHILE)
            };
            let kind = FaultKind::StoreAway {
                targets: vec![target],
                refuses,
            };
            let fault = self.fault(begins, kind, SHORT, LONG);
            let until = self.end(at, span).filter(|until| *until > begins);
            faults.push(Fault {
                until: if together { until } else { fault.until },
                ..fault
            });
        }
        faults
    }

    /// A server leaves, and rejoins while another has no store until the heal.
    pub(super) fn join_without_store(&mut self, at: At) -> Vec<Fault> {
        let mut servers = self.cast.servers.clone();
        self.stream.shuffle(&mut servers);
        let (Some(joiner), Some(without)) = (servers.pop(), servers.pop()) else {
            return Vec::new();
        };
        let leaves = at.min(OWNED);
        let lost = self.near(leaves, SECOND, WHILE);
        let back = self.near(lost, SHORT, WHILE);
        let outage = if self.stream.percent(40) {
            // Or the leader, which must admit it, can read the store but not write.
            FaultKind::AtAct {
                target: Target::Leader,
                act: OperationKind::Commit,
                nth: 1,
                what: CrashAction::CommitsFail,
                writes: None,
            }
        } else {
            FaultKind::StoreAway {
                targets: vec![without],
                refuses: self.stream.percent(30),
            }
        };
        vec![
            Fault {
                until: Some(back),
                ..Fault::new(leaves, FaultKind::Leave { target: joiner })
            },
            Fault::new(lost, outage),
        ]
    }

    /// Repeats these faults one to three times. A role then means whichever node has it.
    pub(in crate::schedule::generate) fn again(&mut self, faults: &[Fault]) -> Vec<Fault> {
        let begins = faults.iter().map(|fault| fault.at).min();
        let ends = faults.iter().map(|fault| fault.until.unwrap_or(fault.at));
        let (Some(begins), Some(ends)) = (begins, ends.max()) else {
            return Vec::new();
        };
        let mut more = Vec::new();
        let mut shift = 0_u64;
        for _ in 0..self.stream.between_u32(1, 3) {
            let pause = self.stream.span(SHORT, At::from_secs(8));
            shift = shift
                .saturating_add(ends.0.saturating_sub(begins.0))
                .saturating_add(pause.0);
            let later = |at: At| At(at.0.saturating_add(shift));
            let shifted = faults.iter().map(|fault| Fault {
                at: later(fault.at),
                until: fault.until.map(later).filter(|until| *until < self.heal),
                ..fault.clone()
            });
            more.extend(shifted.filter(|fault| fault.at < self.heal));
        }
        more
    }

    /// A driver is paused while jobs wait for a slot, and the store's clock jumps by an hour or
    /// two. The jobs then look expired at the holder's cleanup.
    pub(super) fn hours_later(&mut self, at: At) -> Vec<Fault> {
        let asked = self.edges.request(CLEANS, &mut self.stream);
        let at = asked.map_or(at, |(at, _)| at);
        let millis = i64::from(self.stream.between_u32(3_600, 7_200)) * 1_000;
        let leaps = Fault::new(
            self.near(at, MOMENT, WHILE),
            FaultKind::StampStep { millis },
        );
        let driver = self.cast.driver(&mut self.stream);
        let pause = driver.map(|target| Fault {
            until: self.end(CLEANS, WHILE),
            ..Fault::new(at, FaultKind::Pause { target })
        });
        pause.into_iter().chain([leaps]).collect()
    }

    /// The store is unavailable while an engine starts, so its driver cannot report that it is
    /// ready.
    pub(super) fn store_lost_at_a_launch(&mut self, at: At) -> Vec<Fault> {
        let created = self.edges.creation(self.heal, &mut self.stream);
        let at = self.near(created.unwrap_or(at), BLINK, SECOND);
        let kind = FaultKind::StoreAway {
            targets: Vec::new(),
            refuses: self.stream.percent(60),
        };
        vec![self.fault(at, kind, SHORT, WHILE)]
    }

    /// A driver loses the store, or its responses, during a request.
    pub(super) fn driver_loses_store(&mut self, at: At) -> Vec<Fault> {
        let Some(driver) = self.cast.driver(&mut self.stream) else {
            return Vec::new();
        };
        let asked = self.edges.request(self.heal, &mut self.stream);
        let at = asked.map_or(at, |(at, _)| at);
        let targets = vec![driver.clone()];
        let outage = FaultKind::StoreAway {
            targets: targets.clone(),
            refuses: self.stream.percent(30),
        };
        let lost = FaultKind::AnswersLost {
            targets,
            permille: self.stream.between_u32(200, 1_000),
        };
        let kind = if self.stream.percent(60) {
            outage
        } else {
            lost
        };
        let mut faults = vec![self.fault(at, kind, SHORT, LONG)];
        if self.stream.percent(30) {
            let nth = self.stream.between_u32(1, 4);
            let kind =
                self.crash_point(driver, OperationKind::Commit, nth, CrashAction::LoseAnswer);
            faults.push(self.fault(at, kind, SHORT, LONG));
        }
        faults
    }
}
