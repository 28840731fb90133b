//! The schedules that a user's service can run: those that need nothing of the job server.

use super::{Failure, Simulation};
use crate::env::process::SERVICE;
use crate::env::random::Random;
use crate::schedule::check::check;
use crate::schedule::fairness;
use crate::schedule::generate::generate;
use crate::schedule::generate::profile::ValidProfile;
use crate::schedule::model::{
    At, CrashAction, Family, Fault, FaultKind, OperationKind, Schedule, Target,
};
use crate::schedule::properties::Needs;
use crate::schedule::settings::STRATEGY;
use doyen_core::splitmix::mix;

/// What happens at a commit of the holder. Other faults seldom make a write late.
const ACTIONS: [CrashAction; 8] = [
    CrashAction::ActLate,
    CrashAction::ActLate,
    CrashAction::LoseAnswer,
    CrashAction::Never,
    CrashAction::PauseBefore,
    CrashAction::PauseAfter,
    CrashAction::KillBefore,
    CrashAction::KillAfter,
];

impl<S> Simulation<S> {
    pub(super) fn valid_profile(&self) -> Result<ValidProfile, Failure> {
        let mut profile = self.profile.clone().unwrap_or_else(super::profile);
        if self.rule.is_some() {
            let drawn = *profile.weights.entry("strategies".to_owned()).or_insert(0);
            if drawn > 0 || profile.settings.contains_key(STRATEGY) {
                let why =
                    "the profile's strategies would replace your `preference`: remove one of them";
                return Err(Failure::new(why));
            }
        }
        profile
            .validate()
            .map_err(|error| Failure::new(format!("profile: {error}")))
    }

    pub(super) fn generate(&self, seed: u64, profile: &ValidProfile) -> Result<Schedule, Failure> {
        let mut schedule = generate(seed, profile);
        if profile.get().weights.get("at-act") != Some(&0) {
            aim_crash_points(&mut schedule);
        }
        self.adopt(schedule).map_err(|error| {
            Failure::new(format!(
                "seed {seed}: {error}; start your profile from `doyen_sim::service::profile()`, and \
                 raise no weight that is 0 there"
            ))
        })
    }

    /// Checks a schedule, and marks it as this service's.
    pub(super) fn adopt(&self, mut schedule: Schedule) -> Result<Schedule, Failure> {
        check(&schedule).map_err(Failure::new)?;
        let name = toml::Value::from(self.name.as_str());
        if let Some(other) = schedule.rest.remove(SERVICE).filter(|other| *other != name) {
            return Err(Failure::new(format!(
                "it is for the service {other}, not {name}: replay it there, or change `{SERVICE}`"
            )));
        }
        if let Some(why) = unusable(&schedule) {
            return Err(Failure::new(format!(
                "{why}, which the service {name} replaces: correct or remove it"
            )));
        }
        schedule.rest.insert(SERVICE.to_owned(), name);
        Ok(schedule)
    }
}

/// The generator aims crash points at the job server's work. This turns those to any commit, and in
/// half of the schedules adds one for the holder to some fault.
fn aim_crash_points(schedule: &mut Schedule) {
    for fault in &mut schedule.faults {
        if needs_job_server(&fault.kind)
            && let FaultKind::AtAct { act, writes, .. } = &mut fault.kind
        {
            *act = OperationKind::Commit;
            *writes = None;
        }
    }
    let mut random = Random::new(mix(schedule.seed));
    let lasts = At::from_millis(1_000 + random.below(9_000));
    let mut pick = |count: usize| usize::try_from(random.below(count as u64)).unwrap_or_default();
    if schedule.faults.is_empty() || pick(2) == 0 {
        return;
    }
    let index = pick(schedule.faults.len());
    let kind = FaultKind::AtAct {
        target: Target::SingletonHost,
        act: OperationKind::Commit,
        nth: [1, 2, 3][pick(3)],
        what: ACTIONS[pick(ACTIONS.len())],
        writes: None,
    };
    let mut fault = Fault::new(schedule.faults[index].at, kind);
    fault.until = Some(At(fault.at.0 + lasts.0)).filter(|until| *until < schedule.phases.heal);
    schedule.faults.insert(index, fault);
    schedule.phases.end = fairness::end(schedule);
}

/// The first part of a schedule that would have no effect on a user's service.
fn unusable(schedule: &Schedule) -> Option<String> {
    if !schedule.workload.is_empty() {
        return Some("`workload` needs the job server".to_owned());
    }
    let mut faults = schedule.faults.iter();
    if let Some(index) = faults.position(|fault| needs_job_server(&fault.kind)) {
        return Some(format!("`faults[{index}]` needs the job server"));
    }
    let mut tables = vec![
        (String::new(), &schedule.rest),
        ("phases.".to_owned(), &schedule.phases.rest),
    ];
    for (index, server) in schedule.servers.iter().enumerate() {
        tables.push((format!("servers[{index}]."), &server.rest));
    }
    for (index, fault) in schedule.faults.iter().enumerate() {
        tables.push((format!("faults[{index}]."), &fault.rest));
    }
    tables.iter().find_map(|(place, table)| {
        let key = table.keys().next()?;
        Some(format!(
            "`{place}{key}` is misspelt or needs the job server"
        ))
    })
}

fn needs_job_server(fault: &FaultKind) -> bool {
    if let FaultKind::AtAct { act, writes, .. } = fault {
        let is_of_jobs = |family| !Family::OF_CLUSTER.contains(&family);
        return *act == OperationKind::Effect || writes.is_some_and(is_of_jobs);
    }
    fault.properties().needs == Needs::JobServer
}
