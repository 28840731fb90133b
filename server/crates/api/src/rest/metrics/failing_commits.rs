//! Notices a store that answers reads but no commits, whatever the reason.
//!
//! No probe is needed: the singleton holder commits its store heartbeat, and the other servers commit
//! a challenge when that stalls.

use doyen_support::health::{self, Cause};
use doyen_support::lock::lock;
use std::sync::Mutex;
use std::time::{Duration, Instant};

const SOURCE: &str = "metadata";
/// Longer than a failover of the store should take.
const REPORT_AFTER: Duration = Duration::from_secs(5);
/// The start and the end of a plain outage can each look like one such failure.
const FAILURES_MIN: u32 = 3;
/// A server that does not hold the singleton may not commit again once the cause is gone.
const FORGET_AFTER: Duration = Duration::from_secs(15);
/// A commit whose caller stopped waiting sooner says nothing of the store.
const WAIT_MIN: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct FailingCommits(Mutex<Failures>);

impl FailingCommits {
    pub(super) fn read_succeeded(&self) {
        lock(&self.0).has_read = true;
    }

    pub(super) fn commit_succeeded(&self) {
        let mut failures = lock(&self.0);
        if failures.run.take().is_some() {
            health::clear(Cause::CommitsFailing, SOURCE);
        }
    }

    pub(super) fn begin_commit(&self) -> OpenCommit<'_> {
        OpenCommit {
            commits: self,
            began: Instant::now(),
            has_failed: None,
        }
    }
}

/// Counts a failure when it is dropped, since its caller's timeout may come before any outcome.
pub(super) struct OpenCommit<'a> {
    commits: &'a FailingCommits,
    began: Instant,
    pub(super) has_failed: Option<bool>,
}

impl Drop for OpenCommit<'_> {
    fn drop(&mut self) {
        if !self.has_failed.unwrap_or(self.began.elapsed() >= WAIT_MIN) {
            return;
        }
        let mut failures = lock(&self.commits.0);
        if let Some(lasted) = failures.add(Instant::now()) {
            let evidence = format!(
                "this server's commits have failed for {} s",
                lasted.as_secs()
            );
            health::report(Cause::CommitsFailing, SOURCE, evidence, FORGET_AFTER);
        }
    }
}

#[derive(Default)]
struct Failures {
    /// Whether a read has succeeded since the last failed commit.
    has_read: bool,
    run: Option<Run>,
}

/// Failed commits with successful reads between them.
struct Run {
    first: Instant,
    last: Instant,
    count: u32,
}

impl Failures {
    /// Returns how long the run has lasted, once it is worth a report.
    fn add(&mut self, now: Instant) -> Option<Duration> {
        if !std::mem::take(&mut self.has_read) {
            return None;
        }
        self.run.take_if(|run| now - run.last >= FORGET_AFTER);
        let run = self.run.get_or_insert(Run {
            first: now,
            last: now,
            count: 0,
        });
        run.last = now;
        run.count = run.count.saturating_add(1);
        let lasted = now - run.first;
        (run.count >= FAILURES_MIN && lasted >= REPORT_AFTER).then_some(lasted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only failures with successful reads between them count.
    #[test]
    fn reports_only_lasting_failures() {
        let start = Instant::now();
        for (case, commits, expected) in [
            ("blocked", [(0, true), (3, true), (6, true)], Some(6)),
            ("short", [(0, true), (1, true), (2, true)], None),
            ("an outage", [(0, true), (3, false), (6, true)], None),
            ("far apart", [(0, true), (3, true), (60, true)], None),
        ] {
            let mut failures = Failures::default();
            let [.., last] = commits.map(|(second, has_read)| {
                failures.has_read |= has_read;
                failures.add(start + Duration::from_secs(second))
            });
            assert_eq!(last, expected.map(Duration::from_secs), "{case}");
        }
    }
}
