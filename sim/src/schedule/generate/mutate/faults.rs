//! Mutations of a schedule's faults.

use super::{Mutant, Parent, earlier, later};
use crate::schedule::generate::swarm::KINDS;
use crate::schedule::model::{Accident, Act, At, Fault, FaultKind, Target, Topology};

/// The faults that began within this time before a moment may have caused it.
const CAUSES: At = At::from_secs(15);
/// The ways in which a commit's outcome becomes unknown to a sender that stays up.
const UNKNOWN_OUTCOMES: [Accident; 5] = [
    Accident::LoseAnswer,
    Accident::Never,
    Accident::ActLate,
    Accident::CommitsFail,
    Accident::StoreLost,
];

impl Mutant<'_> {
    /// Disturbs the operation of the moment, or else one of the next operations of its process.
    pub(super) fn add_crash_point(&mut self) {
        let draw = &mut self.draw;
        let target = self.moment.target.clone();
        let target = target.unwrap_or_else(|| draw.cast.anybody(&mut draw.stream));
        let ((act, writes), nth) = match self.moment.operation {
            Some(operation) if draw.stream.percent(70) => (operation, 1),
            _ => ((draw.act(), None), draw.stream.between_u32(1, 3)),
        };
        let what = match (act, draw.accident()) {
            (Act::Commit, _) if draw.stream.percent(50) => {
                let unknown = draw.stream.pick(&UNKNOWN_OUTCOMES);
                unknown.copied().unwrap_or(Accident::LoseAnswer)
            }
            (Act::Effect | Act::Send, Accident::Never)
            | (Act::Effect | Act::Send | Act::Read, Accident::StampLeaps) => Accident::LoseAnswer,
            (_, what) => what,
        };
        let kind = FaultKind::AtAct {
            target,
            act,
            nth,
            what,
            writes,
        };
        let (shortest, longest) = (At::from_millis(500), At::from_secs(40));
        let fault = draw.fault(self.moment.at, kind, shortest, longest);
        self.schedule.faults.push(fault);
    }

    /// Adds a fault or a combination of the generator, often on the process of the moment.
    pub(super) fn add_fault(&mut self) {
        let at = self.around();
        let draw = &mut self.draw;
        let Some(name) = draw.stream.weighted(&draw.swarm.kinds) else {
            return;
        };
        if !KINDS.iter().any(|(kind, _)| *kind == name) {
            return self.schedule.faults.extend(draw.combo(name, at));
        }
        let mut fault = draw.one(name, at);
        if let (Some(fault), Some(target)) = (&mut fault, &self.moment.target)
            && draw.stream.percent(60)
        {
            retarget(&mut fault.kind, target);
        }
        self.schedule.faults.extend(fault);
    }

    /// Repeats the faults that led to the moment, for processes that remember the first time.
    pub(super) fn repeat_faults(&mut self) {
        let repeated = self
            .draw
            .again(&causes(&self.schedule.faults, self.moment.at));
        self.schedule.faults.extend(repeated);
    }

    /// Adds the faults that led to the donor's moment.
    pub(super) fn splice(&mut self, donor: Parent<'_>) {
        let faults = causes(&donor.schedule.faults, donor.moment.at);
        let Some(first) = faults.iter().map(|fault| fault.at).min() else {
            return;
        };
        let start = self.around();
        for mut fault in faults {
            let at = later(start, earlier(fault.at, first));
            shift(&mut fault, at);
            self.schedule.faults.push(fault);
        }
    }

    /// Ends a fault near the moment, or gives it a new length.
    pub(super) fn resize_fault(&mut self) {
        let (index, around) = (self.nearby_fault(), self.around());
        let fault = self.schedule.faults.get_mut(index);
        let Some(fault) = fault.filter(|fault| fault.lasts()) else {
            return;
        };
        fault.until = if around > fault.at && self.draw.stream.percent(50) {
            Some(around)
        } else {
            self.draw.until(fault.at.max(self.moment.at))
        };
    }

    pub(super) fn move_fault(&mut self) {
        let index = self.draw.stream.index(self.schedule.faults.len());
        let at = self.around();
        if let Some(fault) = self.schedule.faults.get_mut(index) {
            shift(fault, at);
        }
    }

    pub(super) fn retarget_fault(&mut self) {
        let index = self.nearby_fault();
        let target = self.draw.cast.anybody(&mut self.draw.stream);
        if let Some(fault) = self.schedule.faults.get_mut(index) {
            retarget(&mut fault.kind, &target);
        }
    }

    pub(super) fn drop_fault(&mut self) {
        let faults = &mut self.schedule.faults;
        if !faults.is_empty() {
            faults.remove(self.draw.stream.index(faults.len()));
        }
    }

    /// The index of a fault that is in effect at the moment, or else of any fault.
    fn nearby_fault(&mut self) -> usize {
        let (faults, at) = (&self.schedule.faults, self.moment.at);
        let is_active = |fault: &Fault| {
            fault.at <= at && fault.lasts() && fault.until.is_none_or(|until| until >= at)
        };
        let active = (0..).zip(faults).filter(|(_, fault)| is_active(fault));
        let active: Vec<usize> = active.map(|(index, _)| index).collect();
        let index = self.draw.stream.pick(&active).copied();
        index.unwrap_or_else(|| self.draw.stream.index(faults.len()))
    }
}

/// The faults that began shortly before `at`.
fn causes(faults: &[Fault], at: At) -> Vec<Fault> {
    let recent = earlier(at, CAUSES)..=at;
    let causes = faults.iter().filter(|fault| recent.contains(&fault.at));
    causes.cloned().collect()
}

/// Moves a fault, and keeps its length.
fn shift(fault: &mut Fault, at: At) {
    fault.until = fault.until.map(|until| later(at, earlier(until, fault.at)));
    fault.at = at;
}

/// Aims a fault at another process, if that kind of fault applies to that kind of process.
fn retarget(kind: &mut FaultKind, new: &Target) {
    let is_driver = |target: &Target| matches!(target, Target::DriverOf(_));
    match kind {
        FaultKind::Pause { target }
        | FaultKind::Crash { target }
        | FaultKind::ClockDrift { target, .. }
        | FaultKind::ClockStep { target, .. }
        | FaultKind::ClockFreeze { target }
        | FaultKind::DataLost { target } => target.clone_from(new),
        FaultKind::AtAct { target, .. }
        | FaultKind::CrashLoop { target, .. }
        | FaultKind::Leave { target }
        | FaultKind::Launches { target, .. }
        | FaultKind::EngineDeath { target }
        | FaultKind::IgnoresTerm { target }
        | FaultKind::PidReused { target }
            if is_driver(target) == is_driver(new) =>
        {
            target.clone_from(new);
        }
        FaultKind::StoreSlow { targets, .. }
        | FaultKind::StoreAway { targets, .. }
        | FaultKind::SessionLost { targets }
        | FaultKind::AnswersLost { targets, .. }
        | FaultKind::EventsMerged { targets, .. }
        | FaultKind::Cut {
            topology: Topology::Isolate(targets),
            ..
        }
        | FaultKind::Flap {
            topology: Topology::Isolate(targets),
            ..
        } => *targets = vec![new.clone()],
        _ => {}
    }
}
