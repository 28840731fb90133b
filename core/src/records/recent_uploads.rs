//! The content that a quota's users have uploaded in the last day (Q10).
//!
//! # Rules
//!
//! **Q10** The sweep keeps an object for a day after its upload, whether or not a record still
//! names it (O4). So the record of a quota of bytes also lists the binaries and applications' files
//! that were admitted in the last day, rounded up to the hour. It lists the newest 64 by their
//! object, and sums the others by the hour. New content and these together must fit into twice the
//! limit. Content is not new if the record names it, or if a count finds it among the user's.
//!
//! A count for a new version of a binary subtracts the version that it replaces, unless that
//! version's uploader has the content elsewhere. The transaction is guarded by the binary's
//! version.

use super::orphans::UNNAMED_AFTER;
use crate::time::Stamp;
use serde::{Deserialize, Serialize};

/// The uploads of a day may be this many times the quota.
pub(crate) const QUOTAS_PER_DAY: u64 = 2;
/// This many objects are tracked by name; the list is short because every admission writes it.
const NAMES_MAX: usize = 64;
const HOUR_MS: u64 = 3_600_000;

/// Oldest first. Uploads beyond the newest [`NAMES_MAX`] are summed by the hour.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RecentUploads(Vec<RecentUpload>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct RecentUpload {
    /// `None` for a sum.
    object: Option<String>,
    bytes: u64,
    /// The first full hour at which the sweep may delete it.
    until: Stamp,
}

impl RecentUploads {
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn expire(&mut self, now: Stamp) {
        self.0.retain(|upload| upload.until > now);
    }

    pub(crate) fn bytes(&self) -> u64 {
        let sizes = self.0.iter().map(|upload| upload.bytes);
        sizes.fold(0, u64::saturating_add)
    }

    pub(crate) fn names(&self, object: &str) -> bool {
        self.0
            .iter()
            .any(|upload| upload.object.as_deref() == Some(object))
    }

    /// Whether an object that is not tracked by name may still be counted, in a sum.
    pub(crate) fn has_sums(&self) -> bool {
        self.0.iter().any(|upload| upload.object.is_none())
    }

    /// The time from which `bytes` more fit the daily allowance of a quota; `None` if they fit now.
    pub(crate) fn full_until(&self, bytes: u64, limit: u64) -> Option<Stamp> {
        let room = limit.saturating_mul(QUOTAS_PER_DAY).saturating_sub(bytes);
        let mut newer = 0_u64;
        let last_to_go = self.0.iter().rev().find(|upload| {
            newer = newer.saturating_add(upload.bytes);
            newer > room
        });
        last_to_go.map(|upload| upload.until)
    }

    /// Adds an object, or renews it.
    pub(crate) fn add(&mut self, object: &str, bytes: u64, now: Stamp) {
        let hours = now.after(UNNAMED_AFTER).0.div_ceil(HOUR_MS);
        self.0
            .retain(|upload| upload.object.as_deref() != Some(object));
        self.0.push(RecentUpload {
            object: Some(object.to_owned()),
            bytes,
            until: Stamp(hours.saturating_mul(HOUR_MS)),
        });
        self.keep_names(NAMES_MAX);
    }

    /// Merges all but the newest `count` uploads into sums.
    pub(crate) fn keep_names(&mut self, count: usize) {
        for upload in self.0.iter_mut().rev().skip(count) {
            upload.object = None;
        }
        self.0.dedup_by(|later, sum| {
            let joins = later.object.is_none() && later.until == sum.until;
            if joins {
                sum.bytes = sum.bytes.saturating_add(later.bytes);
            }
            joins
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_uploads_stay_small_and_counted() {
        let mut recent = RecentUploads::default();
        for minute in 1..=3_000 {
            let now = Stamp(minute * 60_000);
            recent.expire(now);
            recent.add(&minute.to_string(), 1, now);
            assert!(recent.0.len() <= NAMES_MAX + 25);
        }
        assert_eq!(recent.bytes(), 24 * 60);
        assert_eq!(recent.full_until(60, 750), None);
        assert_eq!(recent.full_until(61, 750), Some(Stamp(51 * HOUR_MS)));
        assert_eq!(recent.full_until(121, 750), Some(Stamp(52 * HOUR_MS)));
    }
}
