//! Limits the context operations that wait for a singleton holder that does not keep up (rule A11).
//!
//! Seats (A2) follow the store's response time, and cannot see that operations wait for the holder.
//! Such a backlog keeps the store at a level response time, which the seats take for distance (A9).
//! They then admit more than the holder decides, until every answer comes after its client's timeout.
//!
//! # Rules
//!
//! **A11** A user has a *backlog* at a gateway that has written and holds 128 of their context
//! operations which are undecided. The oldest must have waited for eight round trips (800 ms at
//! least) in which the holder was deciding others of this gateway. The gateway then refuses that
//! user's operations and ad-hoc jobs until 8 are left, so that the store's queue empties. While the
//! holder decides nothing, operations wait. A reset repeats a refused deletion until its timeout.

use crate::time::Time;
use std::collections::BTreeSet;
use std::time::Duration;

/// A load that is served at any distance has fewer operations on their way (A9).
const BACKLOG_MIN: usize = 128;
/// The holder does not become idle before new operations reach it.
const DRAINED: usize = 8;
/// A user who sends nothing more stays noted. A gateway has room for far fewer backlogs (C6).
const USERS_MAX: usize = 256;

#[derive(Clone, Debug, Default)]
pub(super) struct CallBacklog {
    /// The first and the last of the holder's decisions without a long pause between them.
    work: Option<(Time, Time)>,
    /// The users whose backlog has not drained.
    draining: BTreeSet<String>,
}

impl CallBacklog {
    /// The holder has accepted or settled an operation. It needs at most `wait` for one if it keeps up.
    pub(super) fn decided(&mut self, now: Time, wait: Duration) {
        self.work = Some((self.working_since(now, wait).unwrap_or(now), now));
    }

    /// Whether a new operation of this user is refused, by the arrival times of their undecided ones.
    pub(super) fn refuses(
        &mut self,
        now: Time,
        wait: Duration,
        user: &str,
        undecided: impl Iterator<Item = Time>,
    ) -> bool {
        let Some(since) = self.working_since(now, wait) else {
            self.draining.clear();
            return false;
        };
        let (count, oldest) = undecided.fold((0, now), |(n, oldest), at| (n + 1, oldest.min(at)));
        if count <= DRAINED {
            self.draining.remove(user);
        } else if count >= BACKLOG_MIN && now.since(oldest.max(since)) >= wait {
            if self.draining.len() >= USERS_MAX {
                self.draining.clear();
            }
            self.draining.insert(user.to_owned());
        }
        self.draining.contains(user)
    }

    fn working_since(&self, now: Time, wait: Duration) -> Option<Time> {
        let (first, last) = self.work?;
        (now.since(last) < wait).then_some(first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAIT: Duration = Duration::from_millis(800);

    /// The holder decides an operation every 100 ms from 10 s until `until`.
    fn working_until(until: u64) -> CallBacklog {
        let mut backlog = CallBacklog::default();
        for at in (10_000..=until).step_by(100) {
            backlog.decided(Time::from_millis(at), WAIT);
        }
        backlog
    }

    fn refuses(
        backlog: &mut CallBacklog,
        now: u64,
        user: &str,
        count: usize,
        arrived: u64,
    ) -> bool {
        let undecided = std::iter::repeat_n(Time::from_millis(arrived), count);
        backlog.refuses(Time::from_millis(now), WAIT, user, undecided)
    }

    #[test]
    fn backlog_is_large_and_old_while_the_holder_works() {
        for (worked_until, now, count, arrived, is_refused) in [
            (12_000, 12_000, 128, 11_200, true),
            (12_000, 12_000, 127, 0, false),
            (12_000, 12_000, 900, 11_201, false),
            // The wait for a failover does not count.
            (10_700, 10_700, 900, 0, false),
            (12_000, 12_800, 900, 0, false),
        ] {
            let mut backlog = working_until(worked_until);
            let refusal = refuses(&mut backlog, now, "flood", count, arrived);
            assert_eq!(
                refusal, is_refused,
                "{worked_until} {now} {count} {arrived}"
            );
        }
    }

    #[test]
    fn refusals_last_until_the_backlog_has_drained() {
        let mut backlog = working_until(12_000);
        for (user, count, is_refused) in [
            ("flood", 128, true),
            ("other", 9, false),
            ("flood", 9, true),
            ("flood", 8, false),
            ("flood", 127, false),
        ] {
            let refusal = refuses(&mut backlog, 12_000, user, count, 0);
            assert_eq!(refusal, is_refused, "{user} {count}");
        }
    }
}
