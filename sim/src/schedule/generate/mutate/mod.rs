//! Mutates a schedule around one moment of its run, for guided search.
//!
//! A mutant keeps its parent's servers and settings. Its new faults come from the generator, so
//! they obey the profile's weights, and its end is derived again, so that it has time to converge.

mod faults;
mod requests;

use super::faults::Draw;
use super::profile::{Profile, ValidProfile};
use super::stream::Stream;
use super::swarm::Swarm;
use super::timing::Edges;
use super::topology::Cast;
use super::{is_unwanted, workload};
use crate::schedule::check::check;
use crate::schedule::fairness;
use crate::schedule::model::{Act, At, Expect, Family, RULES, Request, Schedule, Target};
use std::collections::BTreeSet;

/// A mutant differs from its parent by up to this many mutations.
const MUTATIONS_MAX: u64 = 5;
/// How many mutants are drawn until one is valid.
const ATTEMPTS_MAX: u32 = 8;
/// A mutant's faults may go on for this long after the moment.
const AFTERMATH: At = At::from_secs(20);
/// The heal is not postponed beyond this. Without a limit, runs would grow with each generation.
const HEAL_MAX: At = At::from_secs(60);
/// Beyond this many faults or requests, a mutant loses as many as it gained.
const FAULTS_MAX: usize = 24;
const REQUESTS_MAX: usize = 80;

/// A point in a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Moment {
    pub(crate) at: At,
    /// The process that something happened to.
    pub(crate) target: Option<Target>,
    /// The operation that the process was about to perform, and a record that it writes.
    pub(crate) operation: Option<(Act, Option<Family>)>,
}

/// A schedule and an interesting moment of its run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Parent<'a> {
    pub(crate) schedule: &'a Schedule,
    pub(crate) moment: &'a Moment,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutation {
    CrashPoint,
    AddFault,
    RepeatFaults,
    Splice,
    ResizeFault,
    MoveFault,
    RetargetFault,
    DropFault,
    AddRequests,
    MoveRequest,
    Reseed,
}

const MUTATIONS: [(Mutation, u32); 11] = [
    (Mutation::CrashPoint, 20),
    (Mutation::AddFault, 50),
    (Mutation::RepeatFaults, 5),
    (Mutation::Splice, 8),
    (Mutation::ResizeFault, 8),
    (Mutation::MoveFault, 4),
    (Mutation::RetargetFault, 3),
    (Mutation::DropFault, 4),
    (Mutation::AddRequests, 15),
    (Mutation::MoveRequest, 3),
    (Mutation::Reseed, 2),
];

/// A schedule that is being mutated.
struct Mutant<'a> {
    schedule: Schedule,
    moment: Moment,
    draw: Draw<'a>,
}

/// A valid mutant of `parent`, which may get some faults of `donor`. `None` if none was found.
pub(crate) fn mutate(
    parent: Parent<'_>,
    donor: Parent<'_>,
    seed: u64,
    profile: &ValidProfile,
) -> Option<Schedule> {
    let profile = profile.get();
    let mut stream = Stream::of(seed, "mutation");
    let swarm = Swarm::draw(profile, &mut stream);
    (0..ATTEMPTS_MAX).find_map(|_| {
        let stream = Stream::of(stream.next(), "attempt");
        let mut mutant = Mutant::new(parent, &swarm, profile, stream);
        for _ in 0..mutant.draw.stream.between(1, MUTATIONS_MAX) {
            let mutation = mutant.draw.stream.weighted(&MUTATIONS)?;
            mutant.apply(mutation, donor);
        }
        let mut schedule = mutant.finish(parent.schedule, profile)?;
        schedule.name = format!("mutant-{seed}");
        Some(schedule)
    })
}

impl<'a> Mutant<'a> {
    fn new(parent: Parent<'_>, swarm: &'a Swarm, profile: &Profile, mut stream: Stream) -> Self {
        let (mut schedule, mut moment) = (parent.schedule.clone(), parent.moment.clone());
        if stream.percent(50) {
            // Later faults did not lead to the moment, and may hide what follows from it.
            schedule.faults.retain(|fault| fault.at <= moment.at);
        }
        if profile.heal.is_none() {
            postpone_heal(&mut schedule, later(moment.at, AFTERMATH).min(HEAL_MAX));
        }
        let cast = cast_of(&schedule);
        // The driver of an ad-hoc context has no name that a fault could use.
        let is_known =
            |target: &Target| cast.servers.contains(target) || cast.drivers.contains(target);
        moment.target = moment.target.filter(is_known);
        moment.at = moment.at.min(last_fault(&schedule));
        let draw = Draw {
            cast,
            starts: schedule.servers.iter().map(|server| server.start).collect(),
            swarm,
            heal: schedule.phases.heal,
            edges: Edges::new(&schedule.settings, &schedule.workload),
            stream,
        };
        Self {
            schedule,
            moment,
            draw,
        }
    }

    /// Does nothing if the schedule lacks what the mutation changes.
    fn apply(&mut self, mutation: Mutation, donor: Parent<'_>) {
        match mutation {
            Mutation::CrashPoint => self.add_crash_point(),
            Mutation::AddFault => self.add_fault(),
            Mutation::RepeatFaults => self.repeat_faults(),
            Mutation::Splice => self.splice(donor),
            Mutation::ResizeFault => self.resize_fault(),
            Mutation::MoveFault => self.move_fault(),
            Mutation::RetargetFault => self.retarget_fault(),
            Mutation::DropFault => self.drop_fault(),
            Mutation::AddRequests => self.add_requests(),
            Mutation::MoveRequest => self.move_request(),
            Mutation::Reseed => self.schedule.seed = self.draw.stream.next() >> 1,
        }
    }

    /// The moment itself, or a time shortly before or after it.
    fn around(&mut self) -> At {
        let (at, stream) = (self.moment.at, &mut self.draw.stream);
        let offset = stream.span(At::from_millis(1), At::from_secs(4));
        let at = match stream.below(4) {
            0 => earlier(at, offset),
            1 => at,
            _ => later(at, offset),
        };
        at.min(last_fault(&self.schedule))
    }

    /// The finished schedule, if it is valid and differs from its parent.
    fn finish(mut self, parent: &Schedule, profile: &Profile) -> Option<Schedule> {
        while self.schedule.faults.len() > FAULTS_MAX.max(parent.faults.len()) {
            self.drop_fault();
        }
        while self.schedule.workload.len() > REQUESTS_MAX.max(parent.workload.len()) {
            self.drop_request()?;
        }
        let mut schedule = self.schedule;
        let heal = schedule.phases.heal;
        let faults = &mut schedule.faults;
        faults.retain(|fault| fault.at < heal && !is_unwanted(&fault.kind, profile));
        for fault in faults.iter_mut() {
            fault.until = fault.until.filter(|until| *until <= heal);
        }
        faults.sort_by_key(|fault| fault.at);
        schedule.workload.sort_by_key(|ask| ask.at);
        workload::end_soon(&mut schedule.workload, heal);
        schedule.phases.end = fairness::end(&schedule);
        let is_same = (schedule.seed, &schedule.faults, &schedule.workload)
            == (parent.seed, &parent.faults, &parent.workload);
        // What a named schedule says of itself does not hold for its mutants.
        schedule.forget_deeds();
        schedule.catches.clear();
        schedule.expect = Expect::Pass;
        schedule.rules = RULES;
        schedule.story = format!(
            "A mutant of {}, changed near {}.",
            parent.name, self.moment.at
        );
        (!is_same && check(&schedule).is_ok()).then_some(schedule)
    }
}

/// Moves the heal to `heal` if that is later. Faults that lasted until the heal keep their length.
fn postpone_heal(schedule: &mut Schedule, heal: At) {
    let before = schedule.phases.heal;
    if heal <= before {
        return;
    }
    for fault in schedule.faults.iter_mut().filter(|fault| fault.lasts()) {
        fault.until.get_or_insert(before);
    }
    schedule.phases.heal = heal;
}

/// The servers and drivers that a fault can name.
fn cast_of(schedule: &Schedule) -> Cast {
    let contexts = schedule.workload.iter().filter_map(|ask| match &ask.what {
        Request::CreateContext { context } => Some(context.clone()),
        _ => None,
    });
    let contexts: BTreeSet<String> = contexts.collect();
    let servers = schedule.servers.iter();
    Cast {
        servers: servers
            .map(|server| Target::Named(server.name.clone()))
            .collect(),
        drivers: contexts.into_iter().map(Target::DriverOf).collect(),
    }
}

/// The latest time at which a fault can begin.
const fn last_fault(schedule: &Schedule) -> At {
    earlier(schedule.phases.heal, At::from_millis(1))
}

const fn later(at: At, by: At) -> At {
    At(at.0.saturating_add(by.0))
}

const fn earlier(at: At, by: At) -> At {
    At(at.0.saturating_sub(by.0))
}

#[cfg(test)]
mod tests;
