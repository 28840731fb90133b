//! Finds the keys of a schedule that this version does not know. They are preserved but have no
//! effect, so a misspelt one deserves a warning.

use crate::env::process::SERVICE;
use crate::env::random::PURPOSES;
use crate::schedule::distance::DISTANCE;
use crate::schedule::load::{CAPACITY, LOAD};
use crate::schedule::measures::{BASELINE, MEASURES};
use crate::schedule::model::{FaultKind, Rest, Schedule};
use crate::schedule::options::TypedSchedule;
use crate::schedule::quotas::QUOTAS;

/// The keys that have no effect, as `faults[3].untill`.
pub(super) fn unknown(schedule: &Schedule) -> Vec<String> {
    let mut found = Vec::new();
    let mut look = |place: String, rest: &Rest| {
        found.extend(rest.keys().map(|key| format!("{place}{key}")));
    };
    let mut rest = schedule.rest.clone();
    rest.retain(|key, _| {
        ![
            BASELINE, MEASURES, QUOTAS, CAPACITY, DISTANCE, LOAD, SERVICE,
        ]
        .contains(&key)
    });
    look(String::new(), &rest);
    look("phases.".to_owned(), &schedule.phases.rest);
    for (index, server) in schedule.servers.iter().enumerate() {
        let mut rest = server.rest.clone();
        rest.retain(|key, _| !server.takes(key));
        look(format!("servers[{index}]."), &rest);
    }
    for (index, request) in schedule.workload.iter().enumerate() {
        let mut rest = request.rest.clone();
        rest.retain(|key, _| !request.takes(key));
        look(format!("workload[{index}]."), &rest);
    }
    for (index, fault) in schedule.faults.iter().enumerate() {
        let mut rest = fault.rest.clone();
        rest.retain(|key, _| !fault.takes(key));
        look(format!("faults[{index}]."), &rest);
    }
    let uses_manager = TypedSchedule::new(schedule).uses_manager();
    let faults = schedule.faults.iter().enumerate();
    let idle = faults
        .filter(|(_, fault)| matches!(fault.kind, FaultKind::Manager { .. }) && !uses_manager);
    found.extend(
        idle.map(|(index, _)| format!("faults[{index}].how (no context has a `spark.master`)")),
    );
    let is_purpose = |name: &String| PURPOSES.iter().any(|purpose| purpose.name() == name);
    let purposes = schedule.seeds.keys().filter(|name| !is_purpose(name));
    found.extend(purposes.map(|name| format!("seeds.{name}")));
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::format::read;

    #[test]
    fn misspelt_keys_have_paths() {
        let text = "format = 1\nrules = 1\nname = \"a\"\nseed = 1\nseeds.latencyy = 3\nstorry = \"b\"\n\
                    phases.heal = \"20s\"\nphases.end = \"60s\"\nservers = [{ name = \"s1\" }]\n\
                    faults = [{ at = \"10s\", untill = \"12s\", kind = \"crash\", target = \"s1\" }]\n";
        let schedule = read("a.toml", text).unwrap();
        let wanted = ["storry", "faults[0].untill", "seeds.latencyy"];
        assert_eq!(unknown(&schedule), wanted);
    }
}
