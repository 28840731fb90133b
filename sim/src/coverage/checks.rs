//! How often each check of the oracles was judged, and how often a fault or a setting excused it.
//!
//! The counts depend on neither threads nor shards. Their unit is the check's own occasion: a
//! commit, an event, or one of the samples that are taken every second. A deadline counts as judged
//! at each sample while it runs, even if a later fault suspends it.
//!
//! A check is not listed if it was never reached, or if it has no `ensure!` or `judged!` in its
//! code, as in `no_panic`, `valid_records` and most oracles of load.

use crate::oracle::counts_excuses;
use crate::schedule::names::CHECKS;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The counts of one check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CheckCount {
    pub(crate) judged: u64,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) excused: u64,
}

fn is_zero<T: Default + PartialEq>(count: &T) -> bool {
    *count == T::default()
}

/// The counts of one run or many, by `oracle/rule`. A check that was never reached has no entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checks(BTreeMap<String, CheckCount>);

impl Checks {
    pub(crate) fn add(&mut self, check: &str, more: CheckCount) {
        if let Some(count) = self.0.get_mut(check) {
            count.judged = count.judged.saturating_add(more.judged);
            count.excused = count.excused.saturating_add(more.excused);
        } else {
            self.0.insert(check.to_owned(), more);
        }
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        for (check, count) in &other.0 {
            self.add(check, *count);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Each check, how often it was judged, and how often excused if its oracle counts that.
    fn rows(&self) -> impl Iterator<Item = (&str, u64, Option<u64>)> {
        self.0.iter().map(|(check, count)| {
            let is_known = count.excused > 0 || counts_excuses(oracle_of(check));
            (
                check.as_str(),
                count.judged,
                is_known.then_some(count.excused),
            )
        })
    }

    /// `checks` in the summary of a run.
    pub(crate) fn json(&self) -> Value {
        let entry =
            |(check, judged, excused)| (check, json!({ "judged": judged, "excused": excused }));
        self.rows().map(entry).collect()
    }

    /// A table of all checks, or of those that were ever excused.
    pub(crate) fn table(&self, all: bool) -> String {
        let mut lines = vec![format!("{:>13} {:>13}  check", "judged", "excused")];
        for (check, judged, excused) in self.rows() {
            if all || excused > Some(0) {
                let excused = excused.map_or_else(|| "not counted".to_owned(), |n| n.to_string());
                let check = CHECKS.clear(check);
                lines.push(format!("{judged:>13} {excused:>13}  {check}"));
            }
        }
        lines.join("\n")
    }

    /// Those of the required checks that were never judged. An oracle's name stands for all of its
    /// checks that were reached, and is missing itself if there is none.
    pub(crate) fn never_judged(&self, required: &[String]) -> BTreeSet<String> {
        let mut missing = BTreeSet::new();
        for name in required {
            let name = CHECKS.released(name);
            let is_meant = |check: &&str| *check == name || oracle_of(check) == name;
            let mut checks: Vec<_> = self.0.keys().map(String::as_str).filter(is_meant).collect();
            if checks.is_empty() {
                checks.push(name);
            }
            checks.retain(|check| self.of(check).judged == 0);
            missing.extend(checks.into_iter().map(str::to_owned));
        }
        missing
    }

    /// The counts of `oracle/rule`.
    pub(crate) fn of(&self, check: &str) -> CheckCount {
        self.0.get(check).copied().unwrap_or_default()
    }
}

/// The oracle in `oracle` or `oracle/rule`.
pub(crate) fn oracle_of(check: &str) -> &str {
    check.split_once('/').map_or(check, |(oracle, _)| oracle)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prints_clear_names_and_accepts_both() {
        let released = "graceful_leave/kept the office";
        let clear = "graceful_leave/no hand-over";
        let mut checks = Checks::default();
        let count = CheckCount {
            judged: 1,
            excused: 0,
        };
        checks.add(released, count);
        assert!(checks.table(true).ends_with(clear));
        assert_eq!(checks.json()[released]["judged"], 1);
        assert!(
            checks
                .never_judged(&[released.into(), clear.into()])
                .is_empty()
        );
    }
}
