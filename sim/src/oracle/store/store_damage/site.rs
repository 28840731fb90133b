//! The store from its damage on.
//!
//! Once `singleton` is gone, no holder decides and no roster changes in the damaged cluster. Once every
//! `owner` is gone too, no driver writes a job or its status (`fence`). Only a repair replaces the record
//! of another cluster, or the marker of a repair (`overwritten`). Both assume nothing.
//!
//! In the end all servers are ready in a new cluster, no old driver runs, and no work is open (`stuck`).

use super::NAME;
use crate::env::store::damage::path_below;
use crate::oracle::CheckResult;
use crate::oracle::support::facts::Facts;
use crate::oracle::support::records::{Kind, kind};
use crate::oracle::support::report::ensure;
use crate::trace::observation::{NodeId, Written};
use doyen_core::identity::{ClusterId, ContextId};
use doyen_core::process::ClusterView;
use doyen_core::records::cluster::ClusterRecord;
use doyen_core::records::context::{ContextRecord, ContextState};
use doyen_core::records::job::JobRecord;
use doyen_core::records::layout::{Layout, cluster_key};
use doyen_core::store::key::Key;
use doyen_core::store::model::StoreModel;
use doyen_core::store::transaction::Stored;
use doyen_core::time::Time;

#[derive(Debug)]
pub(super) struct Site {
    pub(super) damaged: ClusterId,
    /// Of the damaged cluster.
    pub(super) layout: Layout,
    pub(super) store: StoreModel,
    /// Whether the store's clients have detected the loss.
    pub(super) is_detected: bool,
    /// When the repair was complete.
    pub(super) repaired: Option<Time>,
}

/// The cluster that a store's `cluster` record names.
pub(super) fn cluster_of(store: &StoreModel) -> Option<ClusterId> {
    let cluster: ClusterRecord = store.get(&cluster_key())?.value.read().ok()?;
    Some(cluster.id)
}

impl Site {
    pub(super) fn new(damaged: &ClusterId, store: &StoreModel) -> Self {
        Self {
            damaged: damaged.clone(),
            layout: Layout::new(damaged),
            store: store.clone(),
            is_detected: false,
            repaired: None,
        }
    }

    pub(super) fn has(&self, key: &Key) -> bool {
        self.store.get(key).is_some()
    }

    pub(super) fn is_sealed(&self) -> bool {
        let owners = self.layout.owners();
        !self.has(&self.layout.singleton())
            && !self.store.records().any(|(key, _)| key.is_in(&owners))
    }

    fn new_cluster(&self) -> Option<ClusterId> {
        cluster_of(&self.store).filter(|id| *id != self.damaged)
    }

    /// Whether this context is a live one of the new cluster.
    pub(super) fn is_new(&self, context: &ContextId) -> bool {
        self.new_cluster()
            .is_some_and(|id| self.has(&Layout::new(&id).owner(context)))
    }

    pub(super) fn written(
        &mut self,
        at: Time,
        written: &Written<'_>,
        facts: &Facts,
    ) -> CheckResult {
        let is_of_repair = written.transaction.id.0.starts_with("restore/");
        if is_of_repair && cluster_of(written.store).is_some_and(|id| id != self.damaged) {
            self.repaired.get_or_insert(at);
        }
        if written.changed.contains(&cluster_key()) && self.has(&cluster_key()) && !is_of_repair {
            ensure!(
                NAME,
                at,
                cluster_of(&self.store) == cluster_of(written.store),
                "overwritten",
                "{} replaced the `cluster` record of another cluster, or the marker of the repair",
                facts.name(written.by)
            );
        }
        if !self.has(&self.layout.singleton()) {
            let is_driver = facts.launched.contains_key(&written.by.incarnation);
            let is_fenced = |key: &Key| match kind(key) {
                Kind::Cluster => cluster_of(written.store).as_ref() == Some(&self.damaged),
                _ if path_below(key, self.layout.root()).is_none() => false,
                Kind::Owner | Kind::Life | Kind::Job | Kind::Done if is_driver => self.is_sealed(),
                Kind::Singleton | Kind::Pulse | Kind::Context | Kind::Owner => true,
                _ => false,
            };
            for key in written.changed {
                ensure!(
                    NAME,
                    at,
                    written.store.get(key).is_none() || !is_fenced(key),
                    "fence",
                    "{} wrote `{key}` after the fences of its cluster had ended",
                    facts.name(written.by)
                );
            }
        }
        self.store.clone_from(written.store);
        Ok(())
    }

    /// Why the site does not serve yet.
    pub(super) fn waits_for(
        &self,
        views: &[(NodeId, ClusterView)],
        facts: &Facts,
    ) -> Option<String> {
        let Some(cluster) = self.repaired.and_then(|_| self.new_cluster()) else {
            return Some("the damaged cluster has no successor".to_owned());
        };
        for (node, view) in views {
            let name = facts.name_at(*node);
            if let Some(launched) = facts.launched.get(&view.identity.incarnation) {
                if !self.is_new(&launched.context) {
                    return Some(format!("{name} runs without a context in the new cluster"));
                }
            } else if !view.ready || view.cluster.as_ref() != Some(&cluster) {
                return Some(format!("{name} is not ready in the new cluster"));
            } else if !facts
                .servers()
                .any(|server| Some(&server.identity) == view.holder.as_ref())
            {
                return Some(format!("{name} knows no running singleton holder"));
            }
        }
        if facts.servers().count() < facts.seeds.len() {
            return Some("a server is not running".to_owned());
        }
        let layout = Layout::new(&cluster);
        let mut records = self.store.records();
        let (key, _) = records.find(|(key, stored)| {
            path_below(key, layout.root()).is_some() && is_open(key, stored)
        })?;
        Some(format!("`{key}` is still open after the repair"))
    }
}

fn is_open(key: &Key, stored: &Stored) -> bool {
    let value = &stored.value;
    match kind(key) {
        Kind::Call => true,
        Kind::Job => value
            .read::<JobRecord>()
            .is_ok_and(|job| !job.state.is_final()),
        Kind::Context => value
            .read::<ContextRecord>()
            .is_ok_and(|context| context.state != ContextState::Running && !context.is_spare()),
        _ => false,
    }
}
