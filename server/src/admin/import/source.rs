//! What an import reads of a spark-jobserver site, whichever way it is reached.

use async_trait::async_trait;
use doyen_core::records::job::{BinaryType, ClassPathEntry, JobError};
use doyen_core::time::Stamp;
use doyen_runtime::store::{BinaryError, Content};
use serde::Deserialize;
use std::io::{self, ErrorKind};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use time::macros::format_description;

/// Why something was not imported.
#[derive(Debug)]
pub(super) enum Error {
    /// This record is at fault; the import lists it and goes on.
    Record(String),
    /// A store is unavailable; the import stops.
    Fatal(String),
}

pub(super) type Result<T> = std::result::Result<T, Error>;

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            ErrorKind::ConnectionRefused
            | ErrorKind::ConnectionAborted
            | ErrorKind::ConnectionReset
            | ErrorKind::BrokenPipe
            | ErrorKind::TimedOut => Self::Fatal(error.to_string()),
            _ => Self::Record(error.to_string()),
        }
    }
}

impl From<BinaryError> for Error {
    fn from(error: BinaryError) -> Self {
        match error {
            BinaryError::Backend(error) => error.into(),
            other => Self::Record(other.to_string()),
        }
    }
}

/// The newest version of a binary.
#[derive(Clone)]
pub(super) struct OldBinary {
    pub(super) binary_type: BinaryType,
    pub(super) uploaded: Stamp,
    /// Its SHA-256 in 64 digits. The REST interface does not show it.
    pub(super) hash: Option<String>,
}

pub(super) struct OldJob {
    pub(super) context_id: String,
    pub(super) context_name: String,
    pub(super) main_class: String,
    pub(super) class_path: Vec<ClassPathEntry>,
    pub(super) state: String,
    pub(super) started: Stamp,
    pub(super) ended: Option<Stamp>,
    pub(super) error: Option<JobError>,
}

/// A context that has not ended.
#[derive(Deserialize)]
pub(super) struct OldContext {
    pub(super) name: String,
    pub(super) state: String,
    /// Its settings, as JSON text. The REST interface does not show them.
    pub(super) config: Option<String>,
}

/// The site's metadata. `None` means that a record is gone since it was listed.
#[async_trait(?Send)]
pub(super) trait Metadata {
    async fn binary_names(&self) -> Result<Vec<String>>;
    async fn binary(&self, name: &str) -> Result<Option<OldBinary>>;
    async fn job_ids(&self) -> Result<Vec<String>>;
    async fn job(&self, id: &str) -> Result<Option<OldJob>>;
    /// JSON text. A job that was run with `sync=true` has none.
    async fn job_config(&self, id: &str) -> Result<Option<String>>;
    /// May include contexts that have ended.
    async fn context_ids(&self) -> Result<Vec<String>>;
    /// `None` also for one that has ended.
    async fn live_context(&self, id: &str) -> Result<Option<OldContext>>;
}

/// The site's binary store.
#[async_trait(?Send)]
pub(super) trait Objects {
    /// By spark-jobserver's form of the hash.
    async fn binary_content(&self, storage_id: &str) -> Result<Option<Content>>;
    /// In Java serialization.
    async fn stored_result(&self, job: &str) -> Result<Option<Content>>;
}

/// The states of a job or context that has not ended.
pub(super) const LIVE_STATES: [&str; 4] = ["STARTED", "RUNNING", "STOPPING", "RESTARTING"];

/// spark-jobserver prints a hash as a number, with at least 32 digits.
pub(super) fn storage_id(hash: &str) -> String {
    format!("{:0>32}", hash.trim_start_matches('0'))
}

/// The reverse of [`storage_id`].
pub(super) fn full_hash(storage_id: &str) -> Result<String> {
    let is_hex = storage_id.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !is_hex || !(1..=64).contains(&storage_id.len()) {
        return Err(Error::Record(format!("`{storage_id}` is not a SHA-256")));
    }
    Ok(format!("{:0>64}", storage_id.to_ascii_lowercase()))
}

pub(super) fn binary_type(name: &str) -> Result<BinaryType> {
    match name {
        "Jar" => Ok(BinaryType::Jar),
        "Egg" => Ok(BinaryType::Egg),
        "Wheel" => Ok(BinaryType::Wheel),
        "Uri" | "URI" => Ok(BinaryType::Uri),
        other => Err(Error::Record(format!("unknown binary type `{other}`"))),
    }
}

/// A time in ISO 8601, or in the form that spark-jobserver's releases write to ZooKeeper.
pub(super) fn stamp(text: &str) -> Result<Stamp> {
    let time = OffsetDateTime::parse(text, &Rfc3339).ok();
    let millis = time
        .or_else(|| zookeeper_time(text))
        .map(|time| time.unix_timestamp_nanos() / 1_000_000);
    let millis = millis.and_then(|millis| u64::try_from(millis).ok());
    millis
        .map(Stamp)
        .ok_or_else(|| Error::Record(format!("`{text}` is not a time")))
}

/// `yyyy-MM-dd HH-mm-ss SS Z` of Java's `SimpleDateFormat`, where `SS` is no fraction: it counts
/// milliseconds, in at least two digits.
fn zookeeper_time(text: &str) -> Option<OffsetDateTime> {
    let format = format_description!(
        "[year]-[month]-[day] [hour]-[minute]-[second] [offset_hour][offset_minute]"
    );
    let (rest, offset) = text.rsplit_once(' ')?;
    let (seconds, millis) = rest.rsplit_once(' ')?;
    let time = OffsetDateTime::parse(&format!("{seconds} {offset}"), format).ok()?;
    time.replace_millisecond(millis.parse().ok()?).ok()
}

pub(super) fn damaged(error: impl std::fmt::Display) -> Error {
    Error::Record(format!("its record is damaged: {error}"))
}
