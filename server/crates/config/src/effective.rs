//! The settings that the cluster protocol runs with, once defaults and derived values are filled in.
//!
//! `doyen config check --json` prints them as `effective`, and `doyen-sim --config` reads them. Names
//! and values are those of a schedule's `settings`. They include no address, path or secret.

use super::types::Settings;
use doyen_core::config::{Times, ValidConfig};
use serde_json::{Map, Value, json};
use std::time::Duration;

/// The number of servers, the kind of store, and every setting of core that a file can change.
pub fn effective(settings: &Settings) -> Value {
    let config = &settings.core;
    let store = settings.store.name();
    let mut values = times(config.times());
    values.extend(others(config).map(|(name, value)| (name.to_owned(), value)));
    json!({ "servers": config.get().seeds.len(), "store": store, "settings": values })
}

fn others(config: &ValidConfig) -> impl Iterator<Item = (&'static str, Value)> {
    let limits = config.limits();
    let strategy = config.strategy();
    let quorum_size = strategy.quorum_size();
    [
        ("strategy", json!(strategy.name())),
        ("down-if-alone", json!(config.get().down_if_alone)),
        ("jobs-per-context", json!(limits.jobs_per_context)),
        ("queued-per-context", json!(limits.queued_per_context)),
    ]
    .into_iter()
    .chain(quorum_size.map(|size| ("quorum-size", json!(size))))
}

fn times(times: &Times) -> Map<String, Value> {
    macro_rules! named {
        ($($field:ident $name:literal,)*) => {{
            // Names every field, so that a new one is not forgotten here.
            let Times { beat_renewal: _, $($field),* } = times;
            Map::from_iter([$(($name.to_owned(), time(*$field))),*])
        }};
    }
    named! {
        beat "heartbeat-interval",
        slow_beat "member-heartbeat-interval",
        detection "unreachable-after",
        claim_after "challenge-after",
        challenge_wait "challenge-timeout",
        challenge_pause "challenge-interval",
        candidate_step "candidate-delay",
        pulse "store-heartbeat-interval",
        hung_after "hung-after",
        idle_barrier "store-probe-interval",
        vacant_after "store-unreachable-after",
        stable_after "stable-after",
        witness_delay "downing-delay",
        seed_node_timeout "seed-node-timeout",
        seed_takeover "bootstrap-delay",
        refound_after "rebootstrap-after",
        join_retry "join-retry",
        drain_delay "drain-delay",
        leave_bound "shutdown-timeout",
        store_call "store-timeout",
        gateway_hold "operation-timeout",
        client_deadline "client-deadline",
        driver_take "driver-take",
        context_init "context-init",
        context_stop "context-stop",
        driver_lost_after "driver-lost-after",
        driver_stamp "driver-store-heartbeat-interval",
        driver_beat "driver-heartbeat-interval",
        adhoc_idle "adhoc-idle-timeout",
        cleanup_after "cleanup-after",
    }
}

fn time(time: Duration) -> Value {
    match time.as_micros() {
        micros if micros.is_multiple_of(1_000) => format!("{}ms", micros / 1_000).into(),
        micros => format!("{micros}us").into(),
    }
}
