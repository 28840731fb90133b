//! Core's times and limits from the configuration, with the rules between them checked.

use super::aliases::current_name;
use super::checks::Context;
use super::report::Problem;
use super::units::show_duration;
use super::values::Values;
use doyen_core::config::{Config, ConfigError, Limits, Times, ValidConfig};
use doyen_core::identity::Address;
use std::time::Duration;

/// Min and max of an `unreachable-after` that is derived from `stable-after`: two member
/// heartbeats, and the value that suits the default `stable-after`.
const DETECTION: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(5));

/// Core's configuration. A violated rule is reported with the keys of both its sides.
pub(super) fn core(
    context: &mut Context<'_>,
    seeds: &[Address],
    client_deadline: Duration,
) -> Option<ValidConfig> {
    let values = context.values;
    let number = |key| u32::try_from(values.whole(key)).unwrap_or(u32::MAX);
    let mut config = Config::new(seeds.to_vec());
    config.version = env!("CARGO_PKG_VERSION").to_owned();
    config.times = times(values, client_deadline);
    config.down_if_alone = values.switch("custom-downing.oldest-auto-downing.down-if-alone");
    config.limits = Limits {
        contexts_max: number("doyen.max-contexts") as usize,
        jobs_per_context: number("spark.jobserver.max-jobs-per-context"),
        queued_per_context: number("doyen.max-queued-jobs-per-context"),
        ..Limits::default()
    };
    warn_of_two_drivers(context, &config.times);
    match config.validate() {
        Ok(valid) => Some(valid.with_cleanup(super::features::cleanup::read(context))),
        Err(error) => {
            context.report.errors.push(broken_rule(values, &error));
            None
        }
    }
}

/// Rule E8: a server keeps confirming a driver until it detects that both are partitioned from the
/// holder, and its last report of that driver to the holder may be a tenth of `driver-lost-after` older.
fn warn_of_two_drivers(context: &mut Context<'_>, times: &Times) {
    let min = times.unreachable_after().saturating_mul(10);
    if times.driver_lost_after < min {
        let min = show_duration(min);
        let what = format!(
            "a partitioned driver may briefly keep running after it is declared lost: set at least \
             10 × doyen.times.unreachable-after ({min})"
        );
        context.note("doyen.times.driver-lost-after", &what);
    }
}

fn times(values: &Values, client_deadline: Duration) -> Times {
    let own = |key: &str| values.time(&format!("doyen.times.{key}"));
    let creation = values.time("spark.jobserver.context-creation-timeout");
    let hold = (client_deadline / 4 * 3).min(creation.max(Duration::from_secs(30)));
    let stable_after = values.time("custom-downing.stable-after");
    let detection = (stable_after / 5 * 2).clamp(DETECTION.0, DETECTION.1);
    Times {
        beat: own("heartbeat-interval"),
        slow_beat: own("member-heartbeat-interval"),
        beat_renewal: Times::default().beat_renewal,
        detection: values
            .maybe_time("doyen.times.unreachable-after")
            .unwrap_or(detection),
        claim_after: own("challenge-after"),
        challenge_wait: own("challenge-timeout"),
        challenge_pause: own("challenge-interval"),
        candidate_step: own("candidate-delay"),
        pulse: own("store-heartbeat-interval"),
        hung_after: own("hung-after"),
        idle_barrier: own("store-probe-interval"),
        vacant_after: own("store-unreachable-after"),
        stable_after,
        witness_delay: own("downing-delay"),
        seed_node_timeout: values.time("akka.cluster.seed-node-timeout"),
        seed_takeover: own("bootstrap-delay"),
        refound_after: own("rebootstrap-after"),
        join_retry: values.time("akka.cluster.retry-unsuccessful-join-after"),
        drain_delay: own("drain-delay"),
        leave_bound: own("shutdown-timeout"),
        store_call: own("store-timeout"),
        gateway_hold: values
            .maybe_time("doyen.times.operation-timeout")
            .unwrap_or(hold),
        client_deadline,
        driver_take: values.time("spark.context-settings.forked-jvm-init-timeout"),
        context_init: values.time("spark.context-settings.context-init-timeout"),
        context_stop: values.time("spark.jobserver.context-deletion-timeout"),
        driver_lost_after: own("driver-lost-after"),
        driver_stamp: own("driver-store-heartbeat-interval"),
        driver_beat: own("driver-heartbeat-interval"),
        adhoc_idle: own("adhoc-idle-timeout"),
        cleanup_after: values.time("spark.jobserver.dao-cleanup-after"),
    }
}

/// Core's name of a side of a rule, as keys of the configuration.
fn keys(side: &str) -> String {
    side.split(" + ")
        .map(|term| {
            let name = without_factor(term);
            let factor = term.strip_suffix(name).unwrap_or_default();
            let key = match name {
                "stable-after" => "custom-downing.stable-after".to_owned(),
                "request-timeout" => "akka.http.server.request-timeout".to_owned(),
                "challenge" => "doyen.times.challenge-timeout".to_owned(),
                other => format!("doyen.times.{}", other.replace(' ', "-")),
            };
            format!("{factor}{}", current_name(&key))
        })
        .collect::<Vec<_>>()
        .join(" + ")
}

/// `3 × name` is `name`.
fn without_factor(term: &str) -> &str {
    term.split_once(" × ").map_or(term, |(_, name)| name)
}

fn broken_rule(values: &Values, error: &ConfigError) -> Problem {
    let left = keys(error.left);
    let right = keys(error.right);
    let place = right
        .split(" + ")
        .chain(left.split(" + "))
        .map(without_factor)
        .find_map(|key| values.source(key).place().map(str::to_owned));
    Problem {
        place,
        key: None,
        message: format!(
            "{left} ({} ms) must be {} {right} ({} ms)",
            error.left_ms, error.relation, error.right_ms
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Settings;
    use doyen_core::cluster::downing::keep_oldest::is_preferred;
    use doyen_core::identity::{Identity, Incarnation};
    use doyen_core::records::cluster::{Generation, Roster};

    #[test]
    fn detection_defaults_from_stable_after() {
        for (set, seconds) in [
            (&["custom-downing.stable-after=60s"][..], 5),
            (&["custom-downing.stable-after=10s"], 4),
            (&["custom-downing.stable-after=5s"], 2),
            (
                &[
                    "custom-downing.stable-after=10s",
                    "doyen.times.unreachable-after=3s",
                ],
                3,
            ),
        ] {
            let set: Vec<String> = set.iter().map(|&setting| setting.to_owned()).collect();
            let (settings, _) = Settings::load_with(None, &set).unwrap();
            let detection = settings.core.times().unreachable_after();
            assert_eq!(detection, Duration::from_secs(seconds), "{set:?}");
        }
    }

    /// An operation is held as long as a context may take, if its client waits that long.
    #[test]
    fn operation_hold_follows_context_timeout() {
        for (creation, request, seconds) in [
            ("60s", "40s", 30),
            ("120s", "200s", 120),
            ("5s", "200s", 30),
        ] {
            let set = [
                format!("spark.jobserver.context-creation-timeout={creation}"),
                format!("akka.http.server.request-timeout={request}"),
                "akka.http.server.idle-timeout=300s".to_owned(),
            ];
            let (settings, _) = Settings::load_with(None, &set).unwrap();
            let hold = settings.core.times().operation_timeout();
            assert_eq!(hold, Duration::from_secs(seconds), "{set:?}");
        }
    }

    #[test]
    fn down_if_alone_selects_preferred_side() {
        let server = |port| Identity::new(Address::new("h", port), Incarnation(1));
        let roster = Roster {
            generation: Generation(1),
            listed: (1..=3).map(server).collect(),
        };
        let oldest = [server(1)].into();
        let others = [server(2), server(3)].into();
        let off = ["custom-downing.oldest-auto-downing.down-if-alone=off".to_owned()];
        for (set, oldest_stays) in [(&[][..], false), (&off, true)] {
            let (settings, report) = Settings::load_with(None, set).unwrap();
            assert_eq!(report.warnings(), [""; 0]);
            let prefers = |side| is_preferred(&roster, side, settings.core.get().down_if_alone);
            assert_eq!(prefers(&oldest), oldest_stays);
            assert_eq!(prefers(&others), !oldest_stays);
        }
    }

    #[test]
    fn short_driver_timeout_is_warned_about() {
        for (lost, warned) in [("300s", false), ("50s", false), ("49s", true)] {
            let set = format!("doyen.times.driver-lost-after={lost}");
            let stamp = "doyen.times.driver-store-heartbeat-interval=5s".to_owned();
            let (_, report) = Settings::load_with(None, &[set, stamp]).unwrap();
            let notes = report.warnings().join("\n");
            assert_eq!(
                notes.contains("after it is declared lost"),
                warned,
                "{lost}: {notes}"
            );
        }
    }
}
