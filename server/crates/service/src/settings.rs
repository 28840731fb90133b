//! The limits, timeouts and defaults of the service.

use serde_json::Value;
use std::path::PathBuf;
use std::time::Duration;

pub struct Settings {
    /// The longest stored configuration that is read back.
    pub payload_bytes_max: usize,
    /// No operation waits for longer than this.
    pub request_timeout: Duration,
    /// How long a read waits for a store that is unavailable.
    pub short_timeout: Duration,
    /// How long a synchronous submission waits by default.
    pub sync_timeout: Duration,
    pub context_creation_timeout: Duration,
    pub context_deletion_timeout: Duration,
    /// How long a write waits for a store that is unavailable.
    pub operation_timeout: Duration,
    /// The timeout of one read of the store.
    pub read_deadline: Duration,
    /// A store that has not responded for this long counts as lost.
    pub store_lost_after: Duration,
    /// How far back the list of jobs looks.
    pub retention: Duration,
    /// `spark.context-settings`.
    pub context_defaults: Value,
    /// Where uploads are spooled, on this host's disk.
    pub spool_dir: PathBuf,
}
