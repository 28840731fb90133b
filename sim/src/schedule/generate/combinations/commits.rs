//! Combinations at one specific commit: the one that a request causes, or a job's end.

use crate::schedule::generate::faults::Draw;
use crate::schedule::model::{At, CrashAction, Family, Fault, FaultKind, OperationKind, Target};

const MOMENT: At = At::from_millis(1);
const SECOND: At = At::from_secs(1);
const WHILE: At = At::from_secs(4);
const LONG: At = At::from_secs(40);

impl Draw<'_> {
    /// A crash point at the write that a request causes.
    pub(super) fn crash_point_at_write(&mut self, at: At) -> Vec<Fault> {
        if self.stream.percent(20)
            && let Some(rivals) = self.edges.rivals(self.heal, &mut self.stream)
        {
            return self.leap_at_decision(rivals);
        }
        let Some(due) = self.edges.due(self.heal, &mut self.stream) else {
            return self.crash_point_in_request(at);
        };
        let mut faults = Vec::new();
        if due.writes == Family::Settled {
            faults.extend(self.undecided(due.asked, At(due.at.0.saturating_add(SECOND.0))));
        }
        let kind = self.at_write(due.by, due.writes);
        let span = self.edges.span(WHILE, LONG, &mut self.stream);
        faults.push(Fault {
            until: self.end(due.at, span),
            ..Fault::new(due.asked, kind)
        });
        faults
    }

    /// Requests wait for the next holder, and the store's clock jumps at its first decision. Its
    /// later decisions use that timestamp.
    fn leap_at_decision(&mut self, at: At) -> Vec<Fault> {
        let target = Target::SingletonHost;
        let mut faults = vec![self.fault(at, FaultKind::Pause { target }, SECOND, WHILE)];
        for target in self.cast.servers.clone() {
            let kind = FaultKind::AtAct {
                target,
                act: OperationKind::Commit,
                nth: 1,
                what: CrashAction::StampLeaps,
                writes: Some(Family::Context),
            };
            faults.push(self.fault(at, kind, WHILE, LONG));
        }
        faults
    }

    /// A driver cannot store a job's end while more jobs arrive.
    pub(super) fn end_not_stored(&mut self, at: At) -> Vec<Fault> {
        let Some((ends, driver)) = self.edges.end(self.heal, &mut self.stream) else {
            return self.driver_loses_store(at);
        };
        let kind = self.at_write(driver.clone(), Family::Done);
        let mut faults = vec![self.fault(ends, kind, WHILE, LONG)];
        // The job's own outcome must survive the death of its engine.
        if self.stream.percent(35) {
            let dies = self.near(ends, MOMENT, At::from_secs(2));
            let kind = FaultKind::EngineDeath { target: driver };
            faults.push(self.fault(dies, kind, SECOND, WHILE));
        }
        faults
    }

    /// A crash point at the next write of such a record. Usually the write or its response is lost.
    fn at_write(&mut self, target: Target, writes: Family) -> FaultKind {
        let all = [
            (CrashAction::CommitsFail, 6),
            (CrashAction::Never, 5),
            (CrashAction::LoseAnswer, 3),
            (CrashAction::ActLate, 3),
            (CrashAction::PauseBefore, 3),
            (CrashAction::KillBefore, 1),
            (CrashAction::KillAfter, 1),
        ];
        FaultKind::AtAct {
            target,
            act: OperationKind::Commit,
            nth: 1,
            what: self.stream.weighted(&all).unwrap_or(CrashAction::Never),
            writes: Some(writes),
        }
    }

    /// Keeps context operations undecided for this time: the holder is paused, and the store is too
    /// slow for a quick take-over.
    fn undecided(&mut self, from: At, until: At) -> [Fault; 2] {
        let target = Target::SingletonHost;
        let latency = self.stream.time(At::from_millis(300), At::from_millis(700));
        let slow = FaultKind::StoreSlow {
            targets: Vec::new(),
            latency,
        };
        [FaultKind::Pause { target }, slow].map(|kind| Fault {
            until: Some(until).filter(|until| *until < self.heal),
            ..Fault::new(from, kind)
        })
    }
}
