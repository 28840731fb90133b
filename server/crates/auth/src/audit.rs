//! The audit log: one JSON line for each request that may change something, and for each refusal.
//!
//! A line has no query, header or body, since those may hold secrets.

use super::caller::Caller;
use doyen_core::records::grants::{Grantee, Right};
use doyen_support::rotated::{RotatedLog, append};
use serde::Serialize;
use std::io::{self, Write};
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::sync::{mpsc, oneshot};

/// Lines that wait for the disk. There is about one for each connection.
const QUEUED_MAX: usize = 4_096;
/// A response waits this long for its line to be written.
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);
/// Clients without a login choose paths and user names, so long ones are cut.
const TEXT_BYTES_MAX: usize = 512;

/// A request and its outcome, in the terms of the door that it came through.
pub struct Entry<'a> {
    pub address: Option<IpAddr>,
    pub caller: &'a Caller,
    /// The name in a login that failed.
    pub claimed_user: Option<String>,
    pub method: &'a str,
    pub path: &'a str,
    /// The context of a submission.
    pub context: Option<&'a str>,
    /// The job that a submission created.
    pub job: Option<&'a str>,
    pub detail: Option<&'a Detail>,
    pub status: u16,
    pub outcome: Outcome,
    /// Why it was refused. This is not sent to the caller.
    pub reason: Option<&'a str>,
}

impl<'a> Entry<'a> {
    /// For the few GETs that change something.
    pub const fn of_get(caller: &'a Caller, path: &'a str, status: u16, outcome: Outcome) -> Self {
        Self {
            address: None,
            caller,
            claimed_user: None,
            method: "GET",
            path,
            context: None,
            job: None,
            detail: None,
            status,
            outcome,
            reason: None,
        }
    }
}

/// What a request was to change, where its path does not say.
#[derive(Clone, Serialize)]
#[serde(untagged)]
pub enum Detail {
    /// The content of a binary's new version.
    Upload { sha256: String },
    /// `user NAME` or `role NAME`, and the new right: `none` after a revocation.
    Grant {
        grantee: String,
        right: &'static str,
    },
    /// `user NAME`, and what the token gives. The path has its hash.
    NewToken {
        grantee: String,
        permissions: Vec<String>,
        roles: Vec<String>,
    },
    /// The ids of the revoked tokens.
    Revocation { tokens: Vec<String> },
}

impl Detail {
    pub fn of_grant(grantee: &Grantee, right: Option<Right>) -> Self {
        Self::Grant {
            grantee: cut(&grantee.to_string()).to_owned(),
            right: right.map_or("none", Right::name),
        }
    }
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    Ok,
    /// The caller may not do this.
    Refused,
    Failed,
    /// The change may still happen, as after a timeout.
    Unknown,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Line<'a> {
    time: String,
    server: &'a str,
    address: Option<IpAddr>,
    user: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    login: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    claimed_user: Option<&'a str>,
    method: &'a str,
    path: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    job_id: Option<&'a str>,
    #[serde(flatten)]
    detail: Option<&'a Detail>,
    status: u16,
    outcome: Outcome,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
}

type QueuedLine = (String, oneshot::Sender<()>);

pub struct AuditLog {
    server: String,
    queue: mpsc::Sender<QueuedLine>,
}

impl AuditLog {
    /// A thread writes the file, so that a slow disk delays no heartbeat.
    pub fn open(path: &Path, bytes_max: u64, server: String) -> io::Result<Self> {
        append(path)?;
        let mut file = RotatedLog::with_limit(path.to_owned(), bytes_max);
        let (queue, mut lines) = mpsc::channel::<QueuedLine>(QUEUED_MAX);
        let write = move || {
            let mut batch = Vec::new();
            while lines.blocking_recv_many(&mut batch, QUEUED_MAX) > 0 {
                let text: String = batch.iter().flat_map(|(line, _)| [line, "\n"]).collect();
                let written = file.write_all(text.as_bytes());
                for (line, done) in batch.drain(..) {
                    if let Err(error) = &written {
                        divert(&line, error);
                    }
                    let _ = done.send(());
                }
            }
        };
        std::thread::Builder::new()
            .name("audit".to_owned())
            .spawn(write)?;
        Ok(Self { server, queue })
    }

    /// Returns when the operating system has the line, so that it survives a crash of the server.
    pub fn record(&self, entry: &Entry<'_>) -> impl Future<Output = ()> + use<> {
        let (done, written) = oneshot::channel();
        if let Err(error) = self.queue.try_send((self.line(entry), done)) {
            divert(&error.into_inner().0, &"its disk is too slow");
        }
        async {
            let _ = tokio::time::timeout(WRITE_TIMEOUT, written).await;
        }
    }

    fn line(&self, entry: &Entry<'_>) -> String {
        let identity = entry.caller.identity.as_deref();
        let line = Line {
            time: OffsetDateTime::now_utc()
                .format(&Rfc3339)
                .unwrap_or_default(),
            server: &self.server,
            address: entry.address,
            user: entry.caller.name(),
            login: identity.map(|identity| identity.method.as_str()),
            claimed_user: entry.claimed_user.as_deref().map(cut),
            method: cut(entry.method),
            path: cut(entry.path),
            context: entry.context.map(cut),
            job_id: entry.job,
            detail: entry.detail,
            status: entry.status,
            outcome: entry.outcome,
            reason: entry.reason,
        };
        serde_json::to_string(&line).unwrap_or_default()
    }
}

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

fn divert(line: &str, error: &dyn std::fmt::Display) {
    tracing::error!(%error, line, "cannot write to the audit log");
}
