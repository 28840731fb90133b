//! The arguments that a server was started with, except its secret.
//!
//! The configuration's types are mirrored here, so a new setting does not compile until it is recorded.

use super::{RULES, VERSION};
use crate::cluster::{Founding, Watermark};
use crate::config::{CleanupTimes, Config, ConfigError, Limits, Strategy, Times, ValidConfig};
use crate::identity::{Address, ClusterId, Identity};
use crate::jobs::server::ServerProcess;
use crate::records::cluster::Secret;
use crate::time::Time;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The part of the header that every version can read.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Versions {
    pub(super) version: String,
    pub(super) rules: u32,
}

impl Versions {
    pub(super) fn own() -> Self {
        let version = VERSION.to_owned();
        let rules = RULES;
        Self { version, rules }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Header {
    #[serde(flatten)]
    pub(super) versions: Versions,
    pub(super) identity: Identity,
    pub(super) clock: Time,
    pub(super) wall: Duration,
    /// The id that the server gives a cluster if it bootstraps one.
    pub(super) cluster: ClusterId,
    pub(super) strategy: Strategy,
    #[serde(default, skip_serializing_if = "CleanupTimes::is_default")]
    pub(super) cleanup: CleanupTimes,
    #[serde(default, skip_serializing_if = "Watermark::is_empty")]
    pub(super) watermark: Watermark,
    #[serde(with = "ConfigFields")]
    pub(super) config: Config,
}

impl Header {
    /// The state machine as it was at the start.
    pub(super) fn server(&self, config: ValidConfig) -> ServerProcess {
        let founding = Founding {
            cluster: self.cluster.clone(),
            secret: Secret("****".to_owned()),
        };
        let mut server = ServerProcess::new(config, self.identity.clone(), founding, self.clock);
        server.remember(self.watermark.clone());
        server
    }

    pub(super) fn valid_config(&self) -> Result<ValidConfig, ConfigError> {
        let config = self.config.clone().validate()?;
        Ok(config
            .with_strategy(self.strategy)
            .with_cleanup(self.cleanup))
    }
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Config")]
struct ConfigFields {
    seeds: Vec<Address>,
    version: String,
    #[serde(with = "TimesFields")]
    times: Times,
    #[serde(with = "LimitsFields")]
    limits: Limits,
    down_if_alone: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Times")]
struct TimesFields {
    beat: Duration,
    slow_beat: Duration,
    beat_renewal: Duration,
    detection: Duration,
    claim_after: Duration,
    challenge_wait: Duration,
    challenge_pause: Duration,
    candidate_step: Duration,
    pulse: Duration,
    hung_after: Duration,
    idle_barrier: Duration,
    vacant_after: Duration,
    stable_after: Duration,
    witness_delay: Duration,
    seed_node_timeout: Duration,
    seed_takeover: Duration,
    refound_after: Duration,
    join_retry: Duration,
    drain_delay: Duration,
    leave_bound: Duration,
    store_call: Duration,
    gateway_hold: Duration,
    client_deadline: Duration,
    driver_take: Duration,
    context_init: Duration,
    context_stop: Duration,
    driver_lost_after: Duration,
    driver_stamp: Duration,
    driver_beat: Duration,
    adhoc_idle: Duration,
    cleanup_after: Duration,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Limits")]
struct LimitsFields {
    calls_max: usize,
    held_max: usize,
    members_max: usize,
    contexts_max: usize,
    monitored_by: usize,
    jobs_per_context: u32,
    queued_per_context: u32,
}
