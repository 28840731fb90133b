//! Combinations at the moments when a server takes the place of another: a bootstrap, a take-over, a
//! hand-over or a restart.

use super::{BLINK, LONG, MOMENT, SHORT, WHILE};
use crate::schedule::generate::faults::Draw;
use crate::schedule::model::{
    At, CrashAction, Family, Fault, FaultKind, LaunchFault, OperationKind, Target, Topology,
};

const SECOND: At = At::from_secs(1);
/// Long enough for a take-over, and too short for the failure detector.
const TAKE_OVER: At = At::from_secs(2);

impl Draw<'_> {
    /// The holder leaves while a possible successor leaves too, has died or has no store.
    pub(super) fn successor_unfit(&mut self, at: At) -> Vec<Fault> {
        let target = self.named_server();
        let kind = match self.stream.below(4) {
            0 | 1 => FaultKind::Leave { target },
            2 => FaultKind::Crash { target },
            _ => FaultKind::StoreAway {
                targets: vec![target],
                refuses: self.stream.percent(40),
            },
        };
        let later = self.near(at, BLINK, SECOND);
        let target = Target::SingletonHost;
        vec![
            self.fault(at, kind, WHILE, LONG),
            self.fault(later, FaultKind::Leave { target }, WHILE, LONG),
        ]
    }

    /// The holder fails, and each candidate's first take-over has an unknown outcome. The holder
    /// stays unavailable for long enough that its return does not hide a candidate that has stopped
    /// trying.
    pub(super) fn claim_outcome_unknown(&mut self, at: At) -> Vec<Fault> {
        let mut faults = Vec::new();
        let what = self.unknown_outcome();
        for target in self.cast.servers.clone() {
            let kind = first_write(target, Family::Singleton, what);
            faults.push(self.fault(at, kind, TAKE_OVER, WHILE));
        }
        let target = Target::SingletonHost;
        let kind = if self.stream.percent(60) {
            FaultKind::Crash { target }
        } else {
            FaultKind::Pause { target }
        };
        faults.push(self.fault(at, kind, At::from_secs(15), LONG));
        faults
    }

    /// The first server's bootstrap has an unknown outcome. Perhaps the server is then paused, until
    /// another one has bootstrapped the cluster again without it.
    pub(super) fn bootstrap_outcome_unknown(&mut self) -> Vec<Fault> {
        let (Some(target), Some(start)) = (self.cast.servers.first(), self.starts.first()) else {
            return Vec::new();
        };
        let target = target.clone();
        let at = At(start.0.saturating_add(1));
        if at >= self.heal {
            return Vec::new();
        }
        if self.stream.percent(60) {
            let kind = first_write(target, Family::Cluster, self.unknown_outcome());
            return vec![self.fault(at, kind, WHILE, LONG)];
        }
        let lost = FaultKind::AnswersLost {
            targets: vec![target.clone()],
            permille: 1_000,
        };
        let pause = first_write(target, Family::Cluster, CrashAction::PauseAfter);
        vec![self.fault(at, lost, WHILE, LONG), Fault::new(at, pause)]
    }

    /// A launch is slow, and the holder that recorded it loses the singleton but stays a member.
    pub(super) fn launch_outlives_holder(&mut self, at: At) -> Vec<Fault> {
        let created = self.edges.creation(self.heal, &mut self.stream);
        let at = created.unwrap_or(at);
        let how = LaunchFault::Late;
        let servers = self.cast.servers.iter().cloned();
        // Many creations are repeated or refused, so the launches of the seconds before are slow too.
        let from = At(at.0.saturating_sub(WHILE.0.saturating_sub(SECOND.0))).max(SECOND);
        let slow = |target| self.lasting(from, FaultKind::Launches { target, how }, WHILE);
        let mut faults: Vec<Fault> = servers.map(slow).collect();
        let later = self.near(at, BLINK, SECOND);
        let target = Target::SingletonHost;
        faults.push(self.lasting(later, FaultKind::Pause { target }, TAKE_OVER));
        faults
    }

    /// A server restarts behind a short partition, so its peers still have connections to the old
    /// incarnation. Perhaps that one had only just joined.
    pub(super) fn restart_unnoticed(&mut self, mut at: At) -> Vec<Fault> {
        let target = self.named_server();
        let crash = FaultKind::Crash {
            target: target.clone(),
        };
        let mut faults = Vec::new();
        if self.stream.percent(50) {
            faults.push(self.lasting(at, crash.clone(), BLINK));
            at = self.near(at, SHORT, SECOND);
        }
        let partition = FaultKind::Cut {
            topology: Topology::Isolate(vec![target]),
            refuses: false,
        };
        let span = self.stream.span(SHORT, WHILE);
        faults.push(self.lasting(at, partition, span));
        let later = self.near(at, MOMENT, BLINK);
        faults.push(self.lasting(later, crash, BLINK));
        faults
    }

    fn lasting(&self, at: At, kind: FaultKind, span: At) -> Fault {
        Fault {
            until: self.end(at, span),
            ..Fault::new(at, kind)
        }
    }

    pub(super) fn named_server(&mut self) -> Target {
        let server = self.stream.pick(&self.cast.servers);
        server.cloned().unwrap_or(Target::FirstSeed)
    }

    fn unknown_outcome(&mut self) -> CrashAction {
        let all = [
            (CrashAction::Never, 2),
            (CrashAction::LoseAnswer, 1),
            (CrashAction::ActLate, 1),
        ];
        self.stream.weighted(&all).unwrap_or(CrashAction::Never)
    }
}

/// A crash point at the next write of such a record.
const fn first_write(target: Target, writes: Family, what: CrashAction) -> FaultKind {
    FaultKind::AtAct {
        target,
        act: OperationKind::Commit,
        nth: 1,
        what,
        writes: Some(writes),
    }
}
