//! A cache of the contexts to which this server recently submitted jobs. The next job is written
//! without a read, guarded by the cached versions (rules J1, W3). After a failed guard or a change
//! event, the context is looked up again.

use crate::config::Limits;
use crate::identity::ContextId;
use crate::records::context::{ContextRecord, ContextState, LifeRecord, OwnerRecord};
use crate::records::layout::Layout;
use crate::store::Versioned;
use crate::store::key::Key;
use crate::store::transaction::{Change, Transaction, Version};
use std::collections::BTreeMap;

/// The cache's capacity, unless the limit on contexts is higher. When it is full it is cleared,
/// including the counts of used queue credits.
const KNOWN_MAX: usize = 1_024;

/// A context that accepts jobs, as it was read.
#[derive(Clone, Debug)]
pub(super) struct KnownContext {
    pub(super) context: ContextId,
    pub(super) name: String,
    pub(super) has_restart_policy: bool,
    /// It is a run that was queued, and has no driver that is ready (N1).
    pub(super) is_waiting: bool,
    version: Version,
    owner: Version,
    status: Version,
    /// The remaining queue credits: how many jobs this server may still queue by itself.
    credits: u32,
}

impl KnownContext {
    pub(super) fn new(
        context: &Versioned<ContextRecord>,
        owner: &Versioned<OwnerRecord>,
        status: Option<&Versioned<LifeRecord>>,
    ) -> Self {
        Self {
            context: context.value.id.clone(),
            name: context.value.name.clone(),
            has_restart_policy: context.value.restart_policy().is_some(),
            is_waiting: context.value.state != ContextState::Running,
            version: context.version,
            owner: owner.version,
            status: status.map_or(Version(0), |status| status.version),
            credits: status.map_or(0, |status| status.value.room),
        }
    }

    /// Uses one queue credit, if any is left.
    pub(super) const fn take_credit(&mut self) -> bool {
        let is_there = self.credits > 0;
        self.credits = self.credits.saturating_sub(1);
        is_there
    }

    /// Adds a job's guards: on the owner, on the context and, if the job is queued, on the driver
    /// status that gave the credit.
    pub(super) fn guard(
        &self,
        transaction: Transaction,
        layout: &Layout,
        queued: bool,
    ) -> Transaction {
        let guarded = transaction
            .check(layout.owner(&self.context), self.owner)
            .check(layout.context(&self.context), self.version);
        if queued {
            guarded.check(layout.life(&self.context), self.status)
        } else {
            guarded
        }
    }
}

/// The known contexts by their names.
#[derive(Clone, Debug, Default)]
pub(crate) struct KnownContexts {
    /// Each with its keys in `names`.
    by_name: BTreeMap<String, (KnownContext, Vec<Key>)>,
    /// For each record whose change evicts a context, the name of that context.
    names: BTreeMap<Key, String>,
}

impl KnownContexts {
    pub(super) fn get(&mut self, name: &str) -> Option<&mut KnownContext> {
        self.by_name.get_mut(name).map(|(known, _)| known)
    }

    pub(super) fn learn(
        &mut self,
        layout: &Layout,
        limits: &Limits,
        name: &str,
        known: KnownContext,
    ) {
        self.forget(name);
        if self.by_name.len() >= KNOWN_MAX.max(limits.contexts_max) {
            *self = Self::default();
        }
        let id = &known.context;
        let mut keys = vec![layout.context(id), layout.owner(id)];
        // A driver rewrites its status every few seconds, but that matters only for queue credits.
        if limits.queued_per_context > 0 || known.credits > 0 {
            keys.push(layout.life(id));
        }
        self.names
            .extend(keys.iter().map(|key| (key.clone(), name.to_owned())));
        self.by_name.insert(name.to_owned(), (known, keys));
    }

    pub(super) fn forget(&mut self, name: &str) {
        for key in self.by_name.remove(name).iter().flat_map(|(_, keys)| keys) {
            self.names.remove(key);
        }
    }

    /// Evicts the contexts that a change affects, so that they are read again.
    pub(super) fn changed(&mut self, change: &Change) {
        match change {
            Change::Everything => *self = Self::default(),
            Change::Record(key) => {
                if let Some(name) = self.names.get(key).cloned() {
                    self.forget(&name);
                }
            }
        }
    }
}

#[cfg(debug_assertions)]
impl KnownContexts {
    pub(super) fn check_invariants(&self) {
        assert!(
            self.names.len() <= 3 * self.by_name.len(),
            "keys are evicted with their context"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::ClusterId;

    fn known(id: &str) -> KnownContext {
        KnownContext {
            context: ContextId::new(id),
            name: "etl".into(),
            has_restart_policy: false,
            is_waiting: false,
            version: Version(0),
            owner: Version(0),
            status: Version(0),
            credits: 0,
        }
    }

    #[test]
    fn earlier_context_evicts_nothing() {
        let layout = Layout::new(&ClusterId::new("one"));
        let mut cache = KnownContexts::default();
        for id in ["old", "new"] {
            cache.learn(&layout, &Limits::default(), "etl", known(id));
        }
        for (id, stays) in [("old", true), ("new", false)] {
            cache.changed(&Change::Record(layout.owner(&ContextId::new(id))));
            assert_eq!(cache.get("etl").is_some(), stays);
        }
    }

    #[test]
    fn driver_status_evicts_only_with_a_queue() {
        let layout = Layout::new(&ClusterId::new("one"));
        for (queued_per_context, credits, stays) in [(0, 0, true), (1, 0, false), (0, 1, false)] {
            let limits = Limits {
                queued_per_context,
                ..Limits::default()
            };
            let mut cache = KnownContexts::default();
            let mut known = known("id");
            known.credits = credits;
            cache.learn(&layout, &limits, "etl", known);
            cache.changed(&Change::Record(layout.life(&ContextId::new("id"))));
            assert_eq!(cache.get("etl").is_some(), stays);
        }
    }
}
