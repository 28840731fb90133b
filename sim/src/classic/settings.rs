//! What the baseline takes from a schedule, what it ignores, and what it refuses.

use crate::env::HarnessFault;
use crate::schedule::model::{Request, Schedule, ScheduledRequest};
use crate::schedule::names::{FAULTS, SETTINGS};
use crate::schedule::properties::Classic;
use doyen_core::config::Config;
use std::collections::BTreeSet;
use std::time::Duration;

/// Every driver is a member, and each change is gossiped to all of them.
const DRIVERS_MAX: usize = 200;

/// The settings that [`Settings::of`] reads.
pub(crate) const COUNTERPARTS: [&str; 7] = [
    "stable-after",
    "down-if-alone",
    "detection",
    "slow-beat",
    "monitored-by",
    "seed-node-timeout",
    "join-retry",
];

/// The settings of one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Settings {
    pub(super) stable_after: Duration,
    pub(super) down_if_alone: bool,
    pub(super) heartbeat_interval: Duration,
    pub(super) acceptable_pause: Duration,
    pub(super) monitored_by: usize,
    pub(super) seed_node_timeout: Duration,
    pub(super) join_retry: Duration,
}

impl Settings {
    /// The counterparts of Doyen's settings. Doyen's defaults give those of spark-jobserver.
    pub(super) fn of(config: &Config) -> Self {
        let times = &config.times;
        Self {
            stable_after: times.stable_after,
            down_if_alone: config.down_if_alone,
            heartbeat_interval: times.member_heartbeat_interval(),
            // Phi adds one interval and a margin to the pause, so both detectors take about as long.
            acceptable_pause: times
                .unreachable_after()
                .saturating_sub(times.member_heartbeat_interval() * 2),
            monitored_by: config.limits.monitored_by,
            seed_node_timeout: times.seed_node_timeout,
            join_retry: times.join_retry,
        }
    }
}

/// Refuses a schedule that would mean something else on the baseline.
pub(super) fn check(schedule: &Schedule) -> Result<(), HarnessFault> {
    for (index, fault) in schedule.faults.iter().enumerate() {
        if let Classic::Refused(why) = fault.kind.properties().classic {
            let name = FAULTS.clear(fault.kind.name());
            return Err(HarnessFault(format!(
                "`faults[{index}]`: classic cannot run a `{name}`, {why}"
            )));
        }
    }
    let launches = |request: &&ScheduledRequest| {
        matches!(
            request.what,
            Request::CreateContext { .. } | Request::Submit { adhoc: true, .. }
        )
    };
    let drivers = schedule.workload.iter().filter(launches).count();
    if drivers > DRIVERS_MAX {
        return Err(HarnessFault(format!(
            "the workload creates {drivers} contexts: classic runs at most {DRIVERS_MAX}"
        )));
    }
    Ok(())
}

/// The fault kinds, settings and options of a schedule that have no effect on the baseline, each
/// like "fault `store-slow`".
pub(crate) fn ignored(schedule: &Schedule) -> BTreeSet<String> {
    let kinds = schedule.faults.iter().map(|fault| &fault.kind);
    let faults = kinds.filter(|kind| kind.properties().classic == Classic::Ignored);
    let faults = faults.map(|kind| format!("fault `{}`", FAULTS.clear(kind.name())));
    let servers = schedule.servers.iter();
    let names = servers.flat_map(|server| server.settings.keys());
    let settings = names
        .chain(schedule.settings.keys())
        .filter(|name| !COUNTERPARTS.contains(&name.as_str()))
        .map(|name| format!("setting `{}`", SETTINGS.clear(name)));
    let mut requests = schedule.workload.iter();
    let restart = requests.find(|request| request.options().restart.is_some());
    let restart = restart.map(|_| "option `restart`".to_owned());
    faults.chain(settings).chain(restart).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::model::{At, Setting};
    use crate::schedule::settings::{apply, names};
    use std::collections::BTreeMap;

    #[test]
    fn defaults_match_spark_jobserver() {
        let defaults = Settings {
            stable_after: Duration::from_secs(20),
            down_if_alone: true,
            heartbeat_interval: Duration::from_secs(1),
            acceptable_pause: Duration::from_secs(3),
            monitored_by: 9,
            seed_node_timeout: Duration::from_secs(5),
            join_retry: Duration::from_secs(10),
        };
        assert_eq!(Settings::of(&Config::new(Vec::new())), defaults);
    }

    #[test]
    fn only_counterparts_have_an_effect() {
        let defaults = Config::new(Vec::new());
        for name in names() {
            let mut config = defaults.clone();
            let time = Setting::Time(At::from_millis(123));
            for value in [time, Setting::Number(7), Setting::Switch(false)] {
                // A setting takes one of the three, and refuses the others.
                _ = apply(&mut config, &BTreeMap::from([(name.to_owned(), value)]));
            }
            let has_effect = Settings::of(&config) != Settings::of(&defaults);
            assert_eq!(has_effect, COUNTERPARTS.contains(&name), "{name}");
        }
    }
}
