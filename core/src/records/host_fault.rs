//! Failures that are a host's and not a user's (rule E10).
//!
//! Released errors, reports and messages have no field for them. So a fault is stored as the last
//! line of a [`JobError`]'s stack, which older releases only show.

use super::context::{ContextRecord, LifeRecord};
use super::job::JobError;
use crate::time::Stamp;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

const TAG_PREFIX: &str = "host fault: ";
/// How many launches of one start may fail because of their hosts.
pub const TRIES_MAX: usize = 5;
/// A host counts as broken for this long after its last failure, unless it proves to be healthy.
pub const REMEMBERED_FOR: Duration = Duration::from_secs(600);

/// What is wrong with a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum HostFault {
    /// No blocks, inodes or quota are left.
    DiskFull,
    /// A user's files do not fit on a disk that is not full. The work moves, but the host is healthy.
    NoRoom,
    /// The disk is read-only or fails, or Doyen may not write its own folders.
    DiskUnusable,
    /// No process or thread can be started.
    NoProcesses,
    /// No file can be opened.
    NoDescriptors,
    /// The kernel has refused memory.
    NoMemory,
    /// The Spark, Java or Python of the server's configuration is missing or does not fit.
    NoSpark,
    /// The data directory is mounted `noexec`, so the engine `process` can run no job.
    NoExec,
    /// A driver cannot be started, dies at once, or does not reach the store. A fault of a newer
    /// release reads as this too.
    #[serde(other)]
    NoDriver,
}

impl HostFault {
    /// Every fault.
    pub const ALL: &[Self] = &[
        Self::DiskFull,
        Self::NoRoom,
        Self::DiskUnusable,
        Self::NoProcesses,
        Self::NoDescriptors,
        Self::NoMemory,
        Self::NoSpark,
        Self::NoExec,
        Self::NoDriver,
    ];

    /// Its name in logs and errors.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::DiskFull => "disk-full",
            Self::NoRoom => "no-room",
            Self::DiskUnusable => "disk-unusable",
            Self::NoProcesses => "no-processes",
            Self::NoDescriptors => "no-descriptors",
            Self::NoMemory => "no-memory",
            Self::NoSpark => "no-spark",
            Self::NoExec => "no-exec",
            Self::NoDriver => "no-driver",
        }
    }

    /// The error with this cause.
    #[must_use]
    pub fn mark(self, mut error: JobError) -> JobError {
        error.stack = self.tag(&error.stack);
        error
    }

    /// Removes the cause. Users' output may end like one, so a stack with such output needs this.
    pub fn unmark(error: &mut JobError) {
        while let Some((_, rest)) = Self::untag(&error.stack) {
            error.stack.truncate(rest.len());
        }
    }

    /// The cause of an error, if it is the host's.
    #[must_use]
    pub fn of(error: &JobError) -> Option<Self> {
        Self::untag(&error.stack).map(|(fault, _)| fault)
    }

    /// Adds a line with this fault to a text.
    #[must_use]
    pub fn tag(self, text: &str) -> String {
        let newline = if text.is_empty() { "" } else { "\n" };
        format!("{text}{newline}{TAG_PREFIX}{}", self.name())
    }

    /// The reverse of [`Self::tag`].
    #[must_use]
    pub fn untag(text: &str) -> Option<(Self, &str)> {
        let (rest, line) = text.rsplit_once('\n').unwrap_or(("", text));
        let name = line.strip_prefix(TAG_PREFIX)?;
        let fault = Self::ALL.iter().find(|fault| fault.name() == name)?;
        Some((*fault, rest))
    }
}

/// Worded to follow the server's name.
impl fmt::Display for HostFault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::DiskFull => "has a full disk",
            Self::NoRoom => "has no room for files of that size",
            Self::DiskUnusable => "cannot write to its disk",
            Self::NoProcesses => "cannot start more processes",
            Self::NoDescriptors => "has no file descriptors left",
            Self::NoMemory => "is out of memory",
            Self::NoSpark => "has no usable Spark, Java or Python",
            Self::NoExec => "cannot run programs from its data directory",
            Self::NoDriver => "starts no driver that reaches the store",
        })
    }
}

/// A server on whose host something has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FailedHost {
    /// As [`ContextRecord::server`].
    pub server: String,
    /// The cause.
    pub fault: HostFault,
}

/// Adds hosts and causes to the message of an error.
pub(crate) fn name_hosts(mut error: JobError, hosts: &[FailedHost]) -> JobError {
    let name = |host: &FailedHost| format!("server {} {}", host.server, host.fault);
    let mut names: Vec<String> = hosts.iter().map(name).collect();
    names.dedup();
    error.message = format!("{} ({})", error.message, names.join("; "));
    error
}

/// The last time that a job has failed because of its driver's host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JobFault {
    pub(crate) fault: HostFault,
    pub(crate) at: Stamp,
}

impl ContextRecord {
    /// The hosts that its current or last attempt has failed on, in order.
    #[doc(hidden)]
    #[must_use]
    pub fn failed_hosts(&self) -> Vec<FailedHost> {
        Self::FAILED_HOSTS.get(self).unwrap_or_default()
    }

    /// Whether another driver may have run for it: before a restart, before a move to another host
    /// (E10), or as its lost spare (P6). That driver's executors, lock and objects may still exist.
    #[doc(hidden)]
    #[must_use]
    pub fn had_earlier_driver(&self) -> bool {
        self.attempt() > 1 || !self.failed_hosts().is_empty() || self.has_lost_spare()
    }

    pub(crate) fn add_failed_host(&mut self, host: FailedHost) {
        let mut hosts = self.failed_hosts();
        hosts.push(host);
        Self::FAILED_HOSTS.set(self, &hosts);
    }

    pub(crate) fn clear_failed_hosts(&mut self) {
        Self::FAILED_HOSTS.clear(self);
    }
}

impl LifeRecord {
    pub(crate) fn job_fault(&self) -> Option<JobFault> {
        Self::JOB_FAULT.get(self)
    }

    pub(crate) fn set_job_fault(&mut self, fault: Option<JobFault>) {
        match fault {
            Some(fault) => Self::JOB_FAULT.set(self, &fault),
            None => Self::JOB_FAULT.clear(self),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mark_keeps_class_and_message() {
        for &fault in HostFault::ALL {
            let plain = JobError::new("doyen.EngineFailed", fault.tag("why"));
            assert_eq!(HostFault::of(&plain), None);
            let mut error = fault.mark(fault.mark(plain.clone()));
            assert_eq!(HostFault::of(&error), Some(fault));
            HostFault::unmark(&mut error);
            assert_eq!(error, plain);
            assert_eq!(HostFault::untag(&fault.tag("a\nb")), Some((fault, "a\nb")));
            assert_eq!(serde_json::json!(fault), fault.name());
        }
    }
}
