//! Clear names for the words of schedules and suites, beside the released ones.
//!
//! Both are read. A schedule is written with the released names, so that every release reads it.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;

/// Pairs of a clear name and the released name that it stands for.
pub(crate) struct Aliases(pub(crate) &'static [(&'static str, &'static str)]);

/// Keys of requests and faults. Each released one is required where it occurs, so a clear name never
/// changes the meaning of a file that was valid without it.
pub(crate) const KEYS: Aliases = Aliases(&[
    ("server", "of"),
    ("request", "ask"),
    ("duration", "lasts"),
    ("operation", "act"),
    ("action", "what"),
]);

/// Fault kinds, and the generator's combinations of faults.
pub(crate) const FAULTS: Aliases = Aliases(&[
    ("partition", "cut"),
    ("crash-point", "at-act"),
    ("store-clock-step", "stamp-step"),
    ("store-unavailable", "store-away"),
    ("responses-lost", "answers-lost"),
    ("crash-point-in-leave", "leave-and-accident"),
    ("crash-point-in-take-over", "take-over-and-accident"),
    ("crash-point-in-launch", "launch-and-accident"),
    ("crash-point-in-bootstrap", "formation-and-accident"),
    ("crash-point-in-request", "request-and-accident"),
    ("crash-point-at-write", "write-and-accident"),
    ("holder-paused-and-partitioned", "holder-paused-and-cut"),
    ("bootstrap-again", "found-again"),
    ("one-way-isolation", "deaf-or-mute"),
    ("driver-unreachable", "driver-unheard"),
]);

/// The actions of a crash point.
pub(crate) const ACTIONS: Aliases = Aliases(&[
    ("lose-response", "lose-answer"),
    ("lose-request", "never"),
    ("delay", "act-late"),
    ("store-clock-jumps", "stamp-leaps"),
]);

/// Settings; the clear names are those of the server's `doyen.times`.
pub(crate) const SETTINGS: Aliases = Aliases(&[
    ("heartbeat-interval", "beat"),
    ("member-heartbeat-interval", "slow-beat"),
    ("heartbeat-renewal-interval", "beat-renewal"),
    ("unreachable-after", "detection"),
    ("challenge-after", "claim-after"),
    ("challenge-timeout", "challenge-wait"),
    ("challenge-interval", "challenge-pause"),
    ("candidate-delay", "candidate-step"),
    ("store-heartbeat-interval", "pulse"),
    ("store-probe-interval", "idle-barrier"),
    ("store-unreachable-after", "vacant-after"),
    ("downing-delay", "witness-delay"),
    ("bootstrap-delay", "seed-takeover"),
    ("rebootstrap-after", "refound-after"),
    ("shutdown-timeout", "leave-bound"),
    ("store-timeout", "store-call"),
    ("operation-timeout", "gateway-hold"),
    ("driver-store-heartbeat-interval", "driver-stamp"),
    ("driver-heartbeat-interval", "driver-beat"),
    ("adhoc-idle-timeout", "adhoc-idle"),
]);

/// Checks of oracles. Text for people has the clear names; JSON and failure files, the released ones.
#[rustfmt::skip]
pub(crate) const CHECKS: Aliases = Aliases(&[
    ("failure_detection/recent heartbeat", "failure_detection/heard lately"),
    ("failure_detection/own pause", "failure_detection/own standstill"),
    ("failure_detection/no new heartbeat", "failure_detection/no new beat"),
    ("graceful_leave/no hand-over", "graceful_leave/kept the office"),
    ("graceful_leave/still a member", "graceful_leave/still listed"),
    ("guarded_writes/over the limit", "guarded_writes/over the bound"),
    ("join_liveness/not admitted", "join_liveness/kept out"),
    ("justified_downing/dead member stays", "justified_downing/the dead stay"),
    ("justified_downing/just resumed", "justified_downing/just woke"),
    ("justified_downing/downs itself", "justified_downing/leaves itself out"),
    ("justified_downing/before downing-delay", "justified_downing/witness"),
    ("justified_driver_loss/abandoned too soon", "justified_driver_loss/given up too soon"),
    ("justified_driver_loss/lost without a fault", "justified_driver_loss/lost in calm"),
    ("justified_exit/not downed", "justified_exit/left out"),
    ("justified_takeover/bootstrapped despite a store heartbeat", "justified_takeover/founded over a pulse"),
    ("justified_takeover/bootstrapped too soon", "justified_takeover/founded too soon"),
    ("justified_takeover/needless hand-over", "justified_takeover/grant"),
    ("justified_takeover/hasty take-over", "justified_takeover/hasty claim"),
    ("justified_takeover/not a member", "justified_takeover/not listed"),
    ("justified_takeover/taken from a live holder", "justified_takeover/taken from the living"),
    ("no_lost_request/vague without a fault", "no_lost_request/vague in calm"),
    ("no_resurrection/admitted again", "no_resurrection/listed again"),
    ("no_split_brain/holder downed", "no_split_brain/holder left out"),
    ("no_split_brain/not a member", "no_split_brain/not listed"),
    ("policy_compliance/restarted without a fault", "policy_compliance/in calm"),
    ("runtime_contract/missed notification", "runtime_contract/deaf watch"),
    ("runtime_contract/old heartbeat", "runtime_contract/old beat"),
    ("timely_failover/no store heartbeat", "timely_failover/stands still"),
    ("timely_reactions/store heartbeat", "timely_reactions/pulse"),
    ("timely_work/open operation", "timely_work/open call"),
    ("timely_work/store heartbeat", "timely_work/pulse"),
    ("truthful_silence/falsely silent", "truthful_silence/heard"),
    ("truthful_silence/silence not reported", "truthful_silence/unlisted"),
]);

impl Aliases {
    /// The released name for a clear one; any other word stays as it is.
    pub(crate) fn released<'a>(&self, word: &'a str) -> &'a str {
        let pair = self.0.iter().find(|(clear, _)| *clear == word);
        pair.map_or(word, |(_, released)| released)
    }

    /// The clear name for a released one; any other word stays as it is.
    pub(crate) fn clear<'a>(&self, word: &'a str) -> &'a str {
        let pair = self.0.iter().find(|(_, released)| *released == word);
        pair.map_or(word, |(clear, _)| clear)
    }

    /// Lists these released names by their clear ones, for an error message.
    pub(crate) fn list(&self, words: &[&str]) -> String {
        let words: Vec<_> = words.iter().map(|word| self.clear(word)).collect();
        format!("`{}`", words.join("`, `"))
    }

    /// Renames the keys of a table to their released names.
    pub(crate) fn translate<T>(
        &self,
        table: BTreeMap<String, T>,
    ) -> Result<BTreeMap<String, T>, BothNames> {
        let mut translated = BTreeMap::new();
        for (key, value) in table {
            let released = self.released(&key);
            if translated.insert(released.to_owned(), value).is_some() {
                return Err(BothNames {
                    clear: self.clear(released).to_owned(),
                    released: released.to_owned(),
                });
            }
        }
        Ok(translated)
    }

    fn read<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
        &self,
        from: D,
    ) -> Result<BTreeMap<String, T>, D::Error> {
        let table = BTreeMap::deserialize(from)?;
        self.translate(table).map_err(D::Error::custom)
    }
}

/// The error for a table that has a key under both of its names.
#[derive(Debug, thiserror::Error)]
#[error("`{clear}` and `{released}` mean the same: remove one of them")]
pub(crate) struct BothNames {
    clear: String,
    released: String,
}

/// Reads a table of settings.
pub(crate) fn settings<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    from: D,
) -> Result<BTreeMap<String, T>, D::Error> {
    SETTINGS.read(from)
}

/// Reads the weights of a suite.
pub(crate) fn weights<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<BTreeMap<String, u32>, D::Error> {
    FAULTS.read(from)
}
