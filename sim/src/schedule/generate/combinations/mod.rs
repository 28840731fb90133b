//! Combinations of faults at critical moments of the protocol: a hand-over, a take-over, a launch, a
//! partition, or between a decision and its effect.

mod commits;
mod requests;
mod restarts;
mod succession;

use super::faults::Draw;
use super::topology;
use crate::schedule::model::{
    At, CrashAction, Fault, FaultKind, LaunchFault, OperationKind, Target, Topology,
};

/// The combinations, with their default weights. The comments go into the book.
pub(super) const COMBOS: [(&str, u32); 27] = [
    // A crash point in a leaving server.
    ("leave-and-accident", 12),
    // The holder or another server is paused and partitioned.
    ("holder-paused-and-cut", 10),
    // The holder fails, and its successors hit crash points.
    ("take-over-and-accident", 14),
    // The holder decides, pauses for longer than a take-over, and then acts.
    ("holder-acts-too-late", 14),
    // A server dies while it leaves.
    ("crash-while-leaving", 8),
    // A server restarts while the others are partitioned.
    ("join-during-split", 10),
    // The server that announces or decides a downing pauses before its commit.
    ("losing-side-acts-too-late", 12),
    // The holder loses the store, and perhaps some links.
    ("holder-loses-store", 8),
    // A crash point in a driver. Perhaps it is partitioned, or its engine or the holder dies.
    ("driver-acts-too-late", 10),
    // A crash point during a launch.
    ("launch-and-accident", 14),
    // Crash points at the very first operations.
    ("formation-and-accident", 10),
    // All servers die, and bootstrap the cluster again.
    ("found-again", 8),
    // Two processes die in quick succession.
    ("two-deaths", 8),
    // A server can only send, or only receive.
    ("deaf-or-mute", 8),
    // A crash point in the server that received or decides a request.
    ("request-and-accident", 16),
    // No server reaches a live driver. Perhaps its timeout runs too fast, or restarts.
    ("driver-unheard", 18),
    // A driver loses the store, or its responses, during a request.
    ("driver-loses-store", 14),
    // Servers are isolated one after another.
    ("split-in-steps", 8),
    // The holder loses the store, and then others do.
    ("store-lost-in-turn", 8),
    // A crash point at the write that a request causes, or at its expiry.
    ("write-and-accident", 18),
    // A driver cannot store a job's end while more jobs arrive.
    ("end-not-stored", 12),
    // A server rejoins while another has no store.
    ("join-without-store", 10),
    // The holder leaves while another server leaves too, has died or has no store.
    ("successor-unfit", 6),
    // The holder fails, and each candidate's first take-over or its response is lost or late.
    ("claim-outcome-unknown", 6),
    // The first server's bootstrap or its response is lost or late. Perhaps that server is then
    // paused.
    ("bootstrap-outcome-unknown", 4),
    // A launch is slow, and its holder loses the singleton but stays a member.
    ("launch-outlives-holder", 6),
    // A server restarts behind a short partition, so connections to its old incarnation linger.
    ("restart-unnoticed", 6),
];

/// Combinations that need long runs, with their default weights under `swarm`. Without `swarm` they
/// occur only if a suite gives them a weight.
pub(super) const RARE: [(&str, u32); 3] = [
    // A driver is paused, and the store's clock jumps an hour or two before the holder's cleanup.
    ("hours-later", 0),
    // The store is unavailable while an engine starts.
    ("store-lost-at-a-launch", 4),
    // A driver and its successors die or outlast their leases. If a suite weights this, most
    // contexts get a restart policy.
    (RESTARTS, 6),
];
/// A suite that gives this one a weight gets restart policies in every run.
pub(super) const RESTARTS: &str = "driver-fails-repeatedly";

const MOMENT: At = At::from_millis(1);
const BLINK: At = At::from_millis(20);
const SHORT: At = At::from_millis(200);
const WHILE: At = At::from_secs(4);
const LONG: At = At::from_secs(40);

impl Draw<'_> {
    /// The faults of this combination, beginning near `at`.
    pub(super) fn combo(&mut self, name: &str, at: At) -> Vec<Fault> {
        match name {
            "leave-and-accident" => self.crash_point_in_leave(at),
            "holder-paused-and-cut" => self.holder_paused_and_cut(at),
            "take-over-and-accident" => self.crash_point_in_take_over(at),
            "holder-acts-too-late" => self.holder_acts_too_late(at),
            "crash-while-leaving" => self.crash_while_leaving(at),
            "join-during-split" => self.join_during_split(at),
            "losing-side-acts-too-late" => self.losing_side_acts_too_late(at),
            "holder-loses-store" => self.holder_loses_store(at),
            "driver-acts-too-late" => self.driver_acts_too_late(at),
            "launch-and-accident" => self.crash_point_in_launch(at),
            "formation-and-accident" => self.crash_point_in_bootstrap(),
            "found-again" => self.bootstrap_again(at),
            "two-deaths" => self.two_deaths(at),
            "request-and-accident" => self.crash_point_in_request(at),
            "driver-unheard" => self.driver_unreachable(at),
            "driver-loses-store" => self.driver_loses_store(at),
            "split-in-steps" => self.split_in_steps(at),
            "store-lost-in-turn" => self.store_lost_in_turn(at),
            "write-and-accident" => self.crash_point_at_write(at),
            "end-not-stored" => self.end_not_stored(at),
            "join-without-store" => self.join_without_store(at),
            "successor-unfit" => self.successor_unfit(at),
            "claim-outcome-unknown" => self.claim_outcome_unknown(at),
            "bootstrap-outcome-unknown" => self.bootstrap_outcome_unknown(),
            "launch-outlives-holder" => self.launch_outlives_holder(at),
            "restart-unnoticed" => self.restart_unnoticed(at),
            "hours-later" => self.hours_later(at),
            "store-lost-at-a-launch" => self.store_lost_at_a_launch(at),
            RESTARTS => self.driver_fails_repeatedly(at),
            _ => self.one_way_isolation(at),
        }
    }

    pub(super) fn fault(&mut self, at: At, kind: FaultKind, min: At, max: At) -> Fault {
        let span = self.edges.span(min, max, &mut self.stream);
        Fault {
            until: self.end(at, span),
            ..Fault::new(at, kind)
        }
    }

    fn crash_point_at(
        &mut self,
        at: At,
        target: Target,
        act: OperationKind,
        nth: u32,
        what: CrashAction,
    ) -> Fault {
        let kind = self.crash_point(target, act, nth, what);
        self.fault(at, kind, SHORT, LONG)
    }

    fn crash_point_in_leave(&mut self, at: At) -> Vec<Fault> {
        let target = if self.stream.percent(70) {
            Target::SingletonHost
        } else {
            self.cast.server(&mut self.stream)
        };
        let act = self.act();
        let nth = self.stream.between_u32(1, 5);
        let what = self.action();
        let action = self.crash_point_at(at, target.clone(), act, nth, what);
        let leave = self.fault(at, FaultKind::Leave { target }, WHILE, LONG);
        vec![action, leave]
    }

    /// A server that resumes may mistake its own pause for the silence of the others.
    fn holder_paused_and_cut(&mut self, at: At) -> Vec<Fault> {
        let target = if self.stream.percent(50) {
            Target::SingletonHost
        } else {
            self.cast.server(&mut self.stream)
        };
        let pause = self.fault(
            at,
            FaultKind::Pause {
                target: target.clone(),
            },
            SHORT,
            LONG,
        );
        let later = self.near(at, MOMENT, WHILE);
        let topology = if self.stream.percent(50) {
            Topology::Isolate(vec![target])
        } else {
            topology::build("halves", &self.cast, &mut self.stream)
        };
        let refuses = self.stream.percent(20);
        vec![
            pause,
            self.fault(later, FaultKind::Cut { topology, refuses }, SHORT, LONG),
        ]
    }

    /// The holder dies, is paused or is isolated, and its possible successors hit crash points.
    fn crash_point_in_take_over(&mut self, at: At) -> Vec<Fault> {
        let mut faults = Vec::new();
        for target in self.cast.servers.clone() {
            if self.stream.percent(60) {
                let act = if self.stream.percent(75) {
                    OperationKind::Commit
                } else {
                    OperationKind::Read
                };
                let nth = self.stream.between_u32(1, 6);
                let what = self.action();
                faults.push(self.crash_point_at(at, target, act, nth, what));
            }
        }
        let target = Target::SingletonHost;
        let kind = match self.stream.below(3) {
            0 => FaultKind::Crash { target },
            1 => FaultKind::Pause { target },
            _ => FaultKind::Cut {
                topology: Topology::Isolate(vec![target]),
                refuses: false,
            },
        };
        faults.push(self.fault(at, kind, SHORT, LONG));
        faults
    }

    /// The holder decides, pauses for longer than a take-over, and then acts; or its operation is
    /// delayed.
    fn holder_acts_too_late(&mut self, at: At) -> Vec<Fault> {
        let target = Target::SingletonHost;
        let what = if self.stream.percent(60) {
            CrashAction::PauseBefore
        } else {
            CrashAction::ActLate
        };
        let act = if self.stream.percent(80) {
            OperationKind::Commit
        } else {
            OperationKind::Effect
        };
        let nth = self.stream.between_u32(1, 4);
        let kind = self.crash_point(target.clone(), act, nth, what);
        let late = self.fault(at, kind, At::from_millis(900), At::from_secs(15));
        let mut faults = vec![late];
        if what == CrashAction::ActLate {
            let later = self.near(at, MOMENT, WHILE);
            faults.push(self.fault(later, FaultKind::Crash { target }, SHORT, LONG));
        }
        faults
    }

    fn crash_while_leaving(&mut self, at: At) -> Vec<Fault> {
        let target = self.cast.server(&mut self.stream);
        // Use a name and not a role, so that both faults hit the same server.
        let target = match target {
            Target::Named(_) => target,
            _ => self
                .stream
                .pick(&self.cast.servers)
                .cloned()
                .unwrap_or(Target::FirstSeed),
        };
        let leave = self.fault(
            at,
            FaultKind::Leave {
                target: target.clone(),
            },
            SHORT,
            LONG,
        );
        let later = self.near(at, BLINK, WHILE);
        vec![
            leave,
            self.fault(later, FaultKind::Crash { target }, BLINK, WHILE),
        ]
    }

    fn join_during_split(&mut self, at: At) -> Vec<Fault> {
        let joiner = self
            .stream
            .pick(&self.cast.servers)
            .cloned()
            .unwrap_or(Target::FirstSeed);
        let crash = Fault {
            until: Some(self.near(at, SHORT, WHILE)).filter(|until| *until > at),
            ..Fault::new(at, FaultKind::Crash { target: joiner })
        };
        let later = self.near(at, MOMENT, SHORT);
        let kind = FaultKind::Cut {
            topology: topology::build("halves", &self.cast, &mut self.stream),
            refuses: false,
        };
        vec![crash, self.fault(later, kind, WHILE, LONG)]
    }

    /// A partition, during which a server that announces or decides a downing pauses before its
    /// commit.
    fn losing_side_acts_too_late(&mut self, at: At) -> Vec<Fault> {
        let name = ["halves", "majority", "role-alone", "three-parts", "one-way"];
        let name = self.stream.pick(&name).copied().unwrap_or("halves");
        let kind = FaultKind::Cut {
            topology: topology::build(name, &self.cast, &mut self.stream),
            refuses: self.stream.percent(10),
        };
        let mut faults = vec![self.fault(at, kind, At::from_secs(8), LONG)];
        for target in self.cast.servers.clone() {
            if self.stream.percent(50) {
                let later = self.near(at, At::from_secs(3), At::from_secs(26));
                let nth = self.stream.between_u32(1, 8);
                let what = if self.stream.percent(70) {
                    CrashAction::PauseBefore
                } else {
                    CrashAction::ActLate
                };
                faults.push(self.crash_point_at(later, target, OperationKind::Commit, nth, what));
            }
        }
        faults
    }

    fn holder_loses_store(&mut self, at: At) -> Vec<Fault> {
        let kind = FaultKind::StoreAway {
            targets: vec![Target::SingletonHost],
            refuses: self.stream.percent(40),
        };
        let mut faults = vec![self.fault(at, kind, SHORT, LONG)];
        if self.stream.percent(50) {
            let later = self.near(at, SHORT, WHILE);
            let topology = topology::build("one-way", &self.cast, &mut self.stream);
            let kind = FaultKind::Cut {
                topology,
                refuses: false,
            };
            faults.push(self.fault(later, kind, SHORT, LONG));
        }
        faults
    }

    fn driver_acts_too_late(&mut self, at: At) -> Vec<Fault> {
        let Some(driver) = self.cast.driver(&mut self.stream) else {
            return Vec::new();
        };
        let act = self.act();
        let nth = self.nth();
        let what = self.action();
        let mut faults = vec![self.crash_point_at(at, driver.clone(), act, nth, what)];
        if self.stream.percent(60) {
            let later = self.near(at, BLINK, WHILE);
            let kind = match self.stream.below(4) {
                0 => FaultKind::PidReused { target: driver },
                1 => FaultKind::EngineDeath { target: driver },
                2 => FaultKind::Crash {
                    target: Target::SingletonHost,
                },
                _ => FaultKind::Cut {
                    topology: Topology::Isolate(vec![driver]),
                    refuses: false,
                },
            };
            faults.push(self.fault(later, kind, SHORT, LONG));
        }
        faults
    }

    fn crash_point_in_launch(&mut self, at: At) -> Vec<Fault> {
        let created = self.edges.creation(self.heal, &mut self.stream);
        let at = created.unwrap_or(at);
        let mut faults = Vec::new();
        let hows = [
            LaunchFault::Late,
            LaunchFault::Doubled,
            LaunchFault::Unreported,
            LaunchFault::Orphaned,
        ];
        for target in self.cast.servers.clone() {
            if self.stream.percent(70) {
                let how = self
                    .stream
                    .pick(&hows)
                    .copied()
                    .unwrap_or(LaunchFault::Late);
                let kind = FaultKind::Launches {
                    target: target.clone(),
                    how,
                };
                faults.push(self.fault(at, kind, WHILE, LONG));
            }
            if self.stream.percent(40) {
                let what = self.action();
                let nth = self.stream.between_u32(1, 2);
                faults.push(self.crash_point_at(at, target, OperationKind::Effect, nth, what));
            }
        }
        // A driver that is being launched cannot be named yet, so this targets all processes.
        if self.stream.percent(40) {
            let kind = FaultKind::AnswersLost {
                targets: Vec::new(),
                permille: self.stream.between_u32(200, 1_000),
            };
            let later = self.near(at, MOMENT, SHORT);
            faults.push(self.fault(later, kind, BLINK, WHILE));
        }
        // The chosen server may begin to leave before the holder's request arrives.
        if self.stream.percent(20) {
            let later = self.near(at, MOMENT, BLINK);
            let target = self.named_server();
            faults.push(self.fault(later, FaultKind::Leave { target }, WHILE, LONG));
        }
        // Another holder may launch again before the first driver has started.
        if self.stream.percent(40) {
            let target = Target::SingletonHost;
            let kind = if self.stream.percent(60) {
                FaultKind::Crash { target }
            } else {
                FaultKind::Pause { target }
            };
            let later = self.near(at, MOMENT, At::from_secs(1));
            faults.push(self.fault(later, kind, SHORT, LONG));
        }
        faults
    }

    /// Crash points at the very first operations, before the cluster is bootstrapped.
    fn crash_point_in_bootstrap(&mut self) -> Vec<Fault> {
        let mut faults = Vec::new();
        let starts = self.starts.clone();
        for (target, start) in self.cast.servers.clone().into_iter().zip(starts) {
            // A fault cannot hit a server that has not started.
            let at = At(start.0.saturating_add(1));
            if at < self.heal && self.stream.percent(60) {
                let act = if self.stream.percent(70) {
                    OperationKind::Commit
                } else {
                    OperationKind::Read
                };
                let nth = self.stream.between_u32(1, 3);
                let what = self.action();
                faults.push(self.crash_point_at(at, target, act, nth, what));
            }
        }
        if self.stream.percent(30) {
            let kind = FaultKind::Cut {
                topology: topology::build("halves", &self.cast, &mut self.stream),
                refuses: false,
            };
            faults.push(self.fault(At(0), kind, SHORT, LONG));
        }
        faults
    }

    fn bootstrap_again(&mut self, at: At) -> Vec<Fault> {
        let drivers = self.stream.percent(30);
        let all = self.fault(
            at,
            FaultKind::CrashAll { drivers },
            BLINK,
            At::from_secs(12),
        );
        let back = all.until.unwrap_or(all.at);
        let mut faults = vec![all];
        for target in self.cast.servers.clone() {
            if self.stream.percent(40) {
                let later = self.near(back, MOMENT, SHORT);
                let nth = self.stream.between_u32(1, 4);
                let what = self.action();
                faults.push(self.crash_point_at(later, target, OperationKind::Commit, nth, what));
            }
        }
        faults
    }

    /// Two processes die in quick succession.
    fn two_deaths(&mut self, at: At) -> Vec<Fault> {
        let first = FaultKind::Crash {
            target: self.cast.server(&mut self.stream),
        };
        let second = FaultKind::Crash {
            target: self.cast.anybody(&mut self.stream),
        };
        let later = self.near(at, MOMENT, At::from_secs(25));
        vec![
            self.fault(at, first, WHILE, LONG),
            self.fault(later, second, WHILE, LONG),
        ]
    }

    /// A server can only send, or only receive.
    fn one_way_isolation(&mut self, at: At) -> Vec<Fault> {
        let mut servers = self.cast.servers.clone();
        self.stream.shuffle(&mut servers);
        let Some(isolated) = servers.pop().filter(|_| !servers.is_empty()) else {
            return Vec::new();
        };
        let isolated = if self.stream.percent(30) {
            Target::SingletonHost
        } else {
            isolated
        };
        servers.extend(self.cast.drivers.iter().cloned());
        let topology = if self.stream.percent(50) {
            Topology::OneWay(vec![isolated], servers)
        } else {
            Topology::OneWay(servers, vec![isolated])
        };
        let kind = FaultKind::Cut {
            topology,
            refuses: false,
        };
        vec![self.fault(at, kind, At::from_secs(1), LONG)]
    }
}
