//! The limits, timeouts and defaults of the service.

use serde_json::Value;
use std::path::PathBuf;
use std::time::Duration;

pub(crate) struct Settings {
    /// The longest stored configuration that is read back.
    pub(crate) payload_bytes_max: usize,
    /// No operation waits for longer than this.
    pub(crate) request_timeout: Duration,
    /// How long a read waits for a store that is unavailable.
    pub(crate) short_timeout: Duration,
    /// How long a synchronous submission waits by default.
    pub(crate) sync_timeout: Duration,
    pub(crate) context_creation_timeout: Duration,
    pub(crate) context_deletion_timeout: Duration,
    /// How long a write waits for a store that is unavailable.
    pub(crate) gateway_hold: Duration,
    /// The timeout of one read of the store.
    pub(crate) read_deadline: Duration,
    /// A store that has not responded for this long counts as lost.
    pub(crate) store_lost_after: Duration,
    /// How far back the list of jobs looks.
    pub(crate) retention: Duration,
    /// `spark.context-settings`.
    pub(crate) context_defaults: Value,
    /// Where uploads are spooled, on this host's disk.
    pub(crate) spool_dir: PathBuf,
}
