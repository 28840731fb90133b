//! The configuration of a process, and the check of its inequalities.

mod cleanup;
mod strategy;
mod units;

use crate::identity::{Address, Identity};
#[doc(hidden)]
pub use cleanup::CleanupTimes;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use strategy::Preference;
pub use strategy::{Strategy, StrategyError};
pub use units::{duration, size};

/// Every time and limit that a decision uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The seed nodes, in bootstrap order (`spark.jobserver.ha.masters`, or the own address).
    pub seeds: Vec<Address>,
    /// The program's version, for users.
    pub version: String,
    /// The times.
    pub times: Times,
    /// The limits.
    pub limits: Limits,
    /// Under keep-oldest: whether a lone oldest goes down when at least two others stay together.
    pub down_if_alone: bool,
}

/// Times that decisions use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Times {
    /// The holder's heartbeat interval.
    pub beat: Duration,
    /// The heartbeat interval of the other members.
    pub slow_beat: Duration,
    /// The interval at which an input renews the heartbeat thread's plan; without an input, a timer
    /// renews it after twice this time. The thread stops after 500 ms without a renewal (S6).
    pub beat_renewal: Duration,
    /// A member without a heartbeat for this long is unreachable.
    pub detection: Duration,
    /// How long the holder's heartbeats may be missing before it is challenged (S5).
    pub claim_after: Duration,
    /// How long the holder may take to answer a challenge (S5).
    pub challenge_wait: Duration,
    /// The minimum pause between two challenges by one server (S5).
    pub challenge_pause: Duration,
    /// The additional wait of each further candidate (S8).
    pub candidate_step: Duration,
    /// The interval of the holder's store heartbeat.
    pub pulse: Duration,
    /// A holder whose store heartbeat stalls for this long is challenged as hung (S6).
    pub hung_after: Duration,
    /// The interval at which an idle server reads from the store (S7).
    pub idle_barrier: Duration,
    /// A holder without the store for this long reports `vacant` (S7).
    pub vacant_after: Duration,
    /// How long a network partition must be stable before it is resolved (R4).
    pub stable_after: Duration,
    /// How long a partition that is not preferred waits between its announcement and downing the
    /// others (R4).
    pub witness_delay: Duration,
    /// How long the first seed node waits for a member's answer (F3).
    pub seed_node_timeout: Duration,
    /// The additional wait of each later seed node (F3).
    pub seed_takeover: Duration,
    /// How long `pulse` must stall before a cluster is bootstrapped again (F4).
    pub refound_after: Duration,
    /// How long a joiner waits to be admitted before it retries (F1).
    pub join_retry: Duration,
    /// How long a leaving holder goes on serving (S3).
    pub drain_delay: Duration,
    /// The timeout of a graceful leave, even if nobody responds (S3).
    pub leave_bound: Duration,
    /// The timeout of one store operation, enforced by the runtime.
    pub store_call: Duration,
    /// How long a gateway holds a call (C4).
    pub gateway_hold: Duration,
    /// The client's deadline (`akka.http.server.request-timeout`).
    pub client_deadline: Duration,
    /// From a launch to the driver taking its record (`forked-jvm-init-timeout`).
    pub driver_take: Duration,
    /// From taking its record to a ready engine (`context-init-timeout`).
    pub context_init: Duration,
    /// How long a stop may take before the call answers 202 (`context-deletion-timeout`).
    pub context_stop: Duration,
    /// A driver without a heartbeat for this long is declared lost (E8).
    pub driver_lost_after: Duration,
    /// The interval of a driver's store heartbeat, which it writes to `life` (E8).
    pub driver_stamp: Duration,
    /// The interval of a driver's heartbeats to every member.
    pub driver_beat: Duration,
    /// An ad-hoc context that gets no job for this long stops.
    pub adhoc_idle: Duration,
    /// The records of ended jobs, contexts and calls are deleted after this long
    /// (`dao-cleanup-after`).
    pub cleanup_after: Duration,
}

/// Limits that decisions enforce.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Open and accepted calls of the whole cluster (C1).
    pub calls_max: usize,
    /// Requests that one gateway holds (C6).
    pub held_max: usize,
    /// Servers in the roster; every member gossips its full state.
    pub members_max: usize,
    /// Contexts that have not ended (`doyen.max-contexts`). Their settings may have 1 MiB for each
    /// 250 of this limit, and at least 4 MiB.
    pub contexts_max: usize,
    /// How many members monitor each member (`monitored-by-nr-of-members`).
    pub monitored_by: usize,
    /// Jobs that run in one context (`max-jobs-per-context`).
    pub jobs_per_context: u32,
    /// Jobs that wait for a slot in one context; with 0, a job without a slot is refused.
    pub queued_per_context: u32,
}

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

impl Times {
    /// The maximum age of the heartbeat thread's plan while the state machine runs.
    #[must_use]
    pub const fn beat_age_max(&self) -> Duration {
        self.beat_renewal.saturating_mul(2)
    }
}

impl Default for Times {
    fn default() -> Self {
        Self {
            beat: ms(200),
            slow_beat: ms(1_000),
            beat_renewal: ms(200),
            detection: ms(5_000),
            claim_after: ms(700),
            challenge_wait: ms(250),
            challenge_pause: ms(1_000),
            candidate_step: ms(150),
            pulse: ms(2_000),
            hung_after: ms(5_000),
            idle_barrier: ms(500),
            vacant_after: ms(700),
            stable_after: ms(20_000),
            witness_delay: ms(2_000),
            seed_node_timeout: ms(5_000),
            seed_takeover: ms(20_000),
            refound_after: ms(10_000),
            join_retry: ms(10_000),
            drain_delay: ms(2_000),
            leave_bound: ms(10_000),
            store_call: ms(800),
            gateway_hold: ms(30_000),
            client_deadline: ms(40_000),
            driver_take: ms(30_000),
            context_init: ms(60_000),
            context_stop: ms(15_000),
            driver_lost_after: ms(300_000),
            driver_stamp: ms(60_000),
            driver_beat: ms(1_000),
            adhoc_idle: ms(60_000),
            cleanup_after: Duration::from_secs(72 * 3600),
        }
    }
}

impl Limits {
    /// The limit on the settings of all live contexts, which the holder keeps in memory (C1).
    pub(crate) fn settings_mib_max(&self) -> usize {
        (self.contexts_max / 250).max(4)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            calls_max: 10_000,
            held_max: 1_000,
            members_max: 16,
            contexts_max: 1_000,
            monitored_by: 9,
            jobs_per_context: 8,
            queued_per_context: 0,
        }
    }
}

/// A rule between two settings that does not hold; names both sides and their values.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{left} ({left_ms} ms) must be {relation} {right} ({right_ms} ms)")]
pub struct ConfigError {
    /// The left side.
    pub left: &'static str,
    /// Its value in milliseconds.
    pub left_ms: u128,
    /// The required relation between the two.
    pub relation: &'static str,
    /// The right side.
    pub right: &'static str,
    /// Its value in milliseconds.
    pub right_ms: u128,
}

/// A configuration whose inequalities hold, and the split-brain strategy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidConfig(Config, Strategy, CleanupTimes, Option<Preference>);

impl ValidConfig {
    fn new(config: Config) -> Self {
        Self(config, Strategy::default(), CleanupTimes::default(), None)
    }

    /// The same with this split-brain strategy in place of the default, keep-oldest.
    #[must_use]
    pub fn with_strategy(self, strategy: Strategy) -> Self {
        Self(self.0, strategy, self.2, None)
    }

    /// The same with your own rule for the preferred side of a partition, in place of the strategy.
    ///
    /// The rule gets all members, oldest first, and those of one side, which is never empty. A member
    /// also asks it about other sides, so the result must depend on nothing but these arguments. As
    /// with every [`Strategy`], exactly one side survives, whatever the rule says.
    #[must_use]
    pub fn with_preference(
        self,
        rule: impl Fn(&[Identity], &BTreeSet<Identity>) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self(self.0, self.1, self.2, Some(Preference(Arc::new(rule))))
    }

    pub(crate) const fn preference(&self) -> Option<&Preference> {
        self.3.as_ref()
    }

    #[doc(hidden)]
    #[must_use]
    pub fn with_cleanup(self, cleanup: CleanupTimes) -> Self {
        Self(self.0, self.1, cleanup, self.3)
    }

    #[doc(hidden)]
    #[must_use]
    pub const fn cleanup(&self) -> CleanupTimes {
        self.2
    }

    /// The split-brain strategy. It has no effect after [`Self::with_preference`].
    #[must_use]
    pub const fn strategy(&self) -> Strategy {
        self.1
    }

    /// The settings.
    #[must_use]
    pub const fn get(&self) -> &Config {
        &self.0
    }

    /// The times.
    #[must_use]
    pub const fn times(&self) -> &Times {
        &self.0.times
    }

    /// The limits.
    #[must_use]
    pub const fn limits(&self) -> &Limits {
        &self.0.limits
    }
}

impl Config {
    /// The default configuration with these seeds.
    #[must_use]
    pub fn new(seeds: Vec<Address>) -> Self {
        Self {
            seeds,
            version: String::new(),
            times: Times::default(),
            limits: Limits::default(),
            down_if_alone: true,
        }
    }

    /// Checks the inequalities between the times.
    ///
    /// # Errors
    /// The first rule that does not hold.
    pub fn validate(self) -> Result<ValidConfig, ConfigError> {
        let t = &self.times;
        let claim = t
            .claim_after
            .saturating_add(t.challenge_wait)
            .saturating_add(t.store_call);
        let barrier = t.idle_barrier;
        let alone = t.driver_lost_after.saturating_mul(4) / 5;
        for (left, left_value, right, right_value) in [
            ("beat", t.beat, "claim-after", t.claim_after),
            (
                "claim-after + challenge + store call",
                claim,
                "gateway hold",
                t.gateway_hold,
            ),
            (
                "gateway hold",
                t.gateway_hold,
                "request-timeout",
                t.client_deadline,
            ),
            ("store call", t.store_call, "gateway hold", t.gateway_hold),
            ("idle barrier", barrier, "vacant-after", t.vacant_after),
            (
                "2 × pulse + store call",
                t.pulse.saturating_mul(2).saturating_add(t.store_call),
                "refound-after",
                t.refound_after,
            ),
            (
                "2 × store call",
                t.store_call.saturating_mul(2),
                "witness-delay",
                t.witness_delay,
            ),
            ("slow-beat", t.slow_beat, "detection", t.detection),
            ("pulse", t.pulse, "hung-after", t.hung_after),
            ("drain-delay", t.drain_delay, "leave-bound", t.leave_bound),
            (
                "2 × detection",
                t.detection.saturating_mul(2),
                "stable-after",
                t.stable_after,
            ),
            // Two store heartbeats may fail in a row before a driver counts as isolated (E8). Each
            // may take one store timeout for the write, and one for the read that checks its
            // outcome.
            (
                "3 × driver-stamp + 4 × store call",
                t.driver_stamp
                    .saturating_mul(3)
                    .saturating_add(t.store_call.saturating_mul(4)),
                "4/5 × driver-lost-after",
                alone,
            ),
            (
                "3 × driver-beat",
                t.driver_beat.saturating_mul(3),
                "4/5 × driver-lost-after",
                alone,
            ),
        ] {
            if left_value >= right_value {
                return Err(ConfigError {
                    left,
                    left_ms: left_value.as_millis(),
                    relation: "less than",
                    right,
                    right_ms: right_value.as_millis(),
                });
            }
        }
        Ok(ValidConfig::new(self))
    }
}

/// A digest of a seed list in its order (FNV-1a), to notice lists that differ (F6).
pub(crate) fn seed_digest(seeds: &[Address]) -> String {
    let text = seeds
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(",");
    let hash = text.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    format!("{hash:016x}")
}

/// Parses a HOCON boolean: `true`/`yes`/`on` or `false`/`no`/`off`.
#[must_use]
pub fn switch(text: &str) -> Option<bool> {
    match text {
        "true" | "yes" | "on" => Some(true),
        "false" | "no" | "off" => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_hold() {
        assert!(Config::new(Vec::new()).validate().is_ok());
    }

    #[test]
    fn a_broken_rule_names_both_sides() {
        let mut config = Config::new(Vec::new());
        config.times.stable_after = Duration::from_secs(7);
        let error = config.validate().unwrap_err();
        assert_eq!(
            error.to_string(),
            "2 × detection (10000 ms) must be less than stable-after (7000 ms)"
        );
    }

    #[test]
    fn a_driver_has_time_for_three_signs_of_life_before_it_is_alone() {
        let error = |change: fn(&mut Times)| {
            let mut config = Config::new(Vec::new());
            change(&mut config.times);
            config.validate().unwrap_err().to_string()
        };
        assert_eq!(
            error(|times| times.driver_lost_after = ms(200_000)),
            "3 × driver-stamp + 4 × store call (183200 ms) must be less than \
             4/5 × driver-lost-after (160000 ms)"
        );
        assert_eq!(
            error(|times| times.driver_beat = ms(80_000)),
            "3 × driver-beat (240000 ms) must be less than 4/5 × driver-lost-after (240000 ms)"
        );
    }
}
