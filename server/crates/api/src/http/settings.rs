//! The limits, timeouts and defaults of the HTTP interface, as plain values.

use super::body::CONTENT_BYTES_DEFAULT;
use doyen_service as service;
use serde_json::Value;
use std::path::PathBuf;
use std::time::Duration;

/// Reads HOCON or JSON from a client, with limits on nesting and work; the error is the parser's
/// message. It gets the body for a context, and of the body for a job the keys that the server reads.
pub type ParseBody = fn(&str) -> Result<Value, String>;

/// Limits, timeouts and defaults. The names in brackets are spark-jobserver's keys.
#[derive(Clone, Debug)]
pub struct HttpSettings {
    /// The maximum size of a request body (`akka.http.server.parsing.max-content-length`).
    pub max_content_length: u64,
    /// The maximum size of a posted configuration.
    pub max_text_length: u64,
    /// From the end of a request to its answer (`akka.http.server.request-timeout`).
    pub request_timeout: Duration,
    /// How long a body may stall (`akka.http.server.idle-timeout`).
    pub idle_timeout: Duration,
    /// The timeout of a read while the store is unavailable and no response is cached
    /// (`spark.jobserver.short-timeout`).
    pub short_timeout: Duration,
    /// How long `POST /jobs` waits without `timeout`.
    pub sync_timeout: Duration,
    /// How long a context may take to start (`context-creation-timeout`).
    pub context_creation_timeout: Duration,
    /// How long a context may take to stop (`context-deletion-timeout`).
    pub context_deletion_timeout: Duration,
    /// How long a write is retried while the store is unavailable.
    pub gateway_hold: Duration,
    /// How long a read waits for the store before it gets a cached response (rule B3).
    pub read_deadline: Duration,
    /// How long the store may be silent before `/readyz` reports it as lost.
    pub store_lost_after: Duration,
    /// How long ended jobs are kept (`dao-cleanup-after`), and so how far lists look back.
    pub retention: Duration,
    /// The defaults of every context (`spark.context-settings`).
    pub context_defaults: Value,
    /// The Spark master (`spark.master`).
    pub spark_master: String,
    /// Reads posted configurations.
    pub parse_body: ParseBody,
    /// Where uploads are spooled; must exist, on the host's own disk.
    pub spool_dir: PathBuf,
    /// Web origins that may call this server from a browser, as `https://host:port`.
    pub allowed_origins: Vec<String>,
    /// Names that `Host` may have besides addresses and `localhost`; any when it is empty.
    pub host_names: Vec<String>,
    /// What `/readyz` shows to operators, e.g. a bind beyond loopback without authentication.
    pub warnings: Vec<String>,
}

impl HttpSettings {
    /// The defaults of spark-jobserver.
    #[must_use]
    pub fn new(spool_dir: PathBuf, parse_body: ParseBody) -> Self {
        Self {
            max_content_length: CONTENT_BYTES_DEFAULT,
            max_text_length: CONTENT_BYTES_DEFAULT,
            request_timeout: Duration::from_secs(40),
            idle_timeout: Duration::from_secs(60),
            short_timeout: Duration::from_secs(3),
            sync_timeout: Duration::from_secs(10),
            context_creation_timeout: Duration::from_secs(60),
            context_deletion_timeout: Duration::from_secs(15),
            gateway_hold: Duration::from_secs(30),
            read_deadline: Duration::from_secs(1),
            store_lost_after: Duration::from_secs(2),
            retention: Duration::from_secs(72 * 3600),
            context_defaults: Value::Object(serde_json::Map::new()),
            spark_master: String::from("local[4]"),
            parse_body,
            spool_dir,
            allowed_origins: Vec::new(),
            host_names: Vec::new(),
            warnings: Vec::new(),
        }
    }

    pub(crate) fn of_service(&self) -> service::Settings {
        let body_bytes_max = usize::try_from(self.max_content_length).unwrap_or(usize::MAX);
        service::Settings {
            // The JSON of a HOCON text may be longer than the text, since keys are written out.
            payload_bytes_max: body_bytes_max.saturating_mul(4),
            request_timeout: self.request_timeout,
            short_timeout: self.short_timeout,
            sync_timeout: self.sync_timeout,
            context_creation_timeout: self.context_creation_timeout,
            context_deletion_timeout: self.context_deletion_timeout,
            operation_timeout: self.gateway_hold,
            read_deadline: self.read_deadline,
            store_lost_after: self.store_lost_after,
            retention: self.retention,
            context_defaults: self.context_defaults.clone(),
            spool_dir: self.spool_dir.clone(),
        }
    }
}
