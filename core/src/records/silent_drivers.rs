//! The holder's list of silent drivers (rule E19). It informs people: no decision depends on it.

use super::context::ContextRecord;
use super::kind::RecordKind;
use super::layout::Layout;
use super::singleton::Epoch;
use crate::identity::{ContextId, Identity, Incarnation};
use crate::store::key::Key;
use crate::time::Stamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The record. Each holder replaces it as a whole.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SilentDrivers {
    epoch: Epoch,
    holder: Incarnation,
    /// How many drivers are silent, also beyond those that are listed.
    pub count: usize,
    contexts: BTreeMap<ContextId, Silence>,
}

/// The silence of one context's driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Silence {
    pub(crate) attempt: u32,
    pub(crate) since: Stamp,
}

impl SilentDrivers {
    /// This many entries fit into one transaction (W6).
    const LISTED_MAX: usize = 2_000;

    /// Lists the longest silences.
    pub(crate) fn new(
        epoch: Epoch,
        holder: Incarnation,
        mut all: Vec<(ContextId, Silence)>,
    ) -> Self {
        all.sort_by_key(|(_, silence)| silence.since);
        Self {
            epoch,
            holder,
            count: all.len(),
            contexts: all.into_iter().take(Self::LISTED_MAX).collect(),
        }
    }

    /// The record's key.
    #[must_use]
    pub fn key(layout: &Layout) -> Key {
        layout.key_of(RecordKind::SilentDrivers)
    }

    /// Whether it is of this tenure. The list of any other is out of date, and is ignored.
    #[must_use]
    pub fn is_of(&self, epoch: Epoch, holder: &Identity) -> bool {
        self.epoch == epoch && self.holder == holder.incarnation
    }

    /// The last heartbeat of the context's current driver, if that driver is silent.
    #[must_use]
    pub fn since(&self, context: &ContextRecord) -> Option<Stamp> {
        let silence = self.contexts.get(&context.id)?;
        let is_current = silence.attempt == context.attempt() && !context.state.is_final();
        is_current.then_some(silence.since)
    }

    /// When the longest silence began.
    #[must_use]
    pub fn earliest(&self) -> Option<Stamp> {
        self.contexts.values().map(|silence| silence.since).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::encode;
    use crate::store::model::over_bounds;
    use crate::store::transaction::{Transaction, TransactionId};

    #[test]
    fn longest_list_fits_a_transaction() {
        let silence = Silence {
            attempt: u32::MAX,
            since: Stamp(9_999_999_999_999),
        };
        let all = (0..5_000).map(|n| (ContextId::new(format!("{n:036}")), silence));
        let list = SilentDrivers::new(Epoch(1), Incarnation(1), all.collect());
        assert_eq!(list.count, 5_000);
        let write = Transaction::new(TransactionId("t".into()));
        assert!(over_bounds(&write.create(Key::new("k"), encode(&list))).is_none());
    }
}
