//! What a driver reads, and when (rules B1, B2).

use super::echoes::Notification;
use super::env::{Keys, StoreOperation, follow};
use super::{DriverProcess, Phase};
use crate::identity::{ClusterId, ContextId, JobId};
use crate::input::Ticket;
use crate::output::{Credentials, Output};
use crate::records::layout::{Layout, cluster_key};
use crate::store::key::Key;
use crate::store::transaction::{Change, Query, ReadOutcome, Snapshot};

/// The keys whose changes a driver watches. Its host need not deliver other changes.
#[derive(Clone, Debug)]
pub struct WatchFilter(Keys);

impl WatchFilter {
    /// For the driver of this context.
    #[must_use]
    pub fn new(cluster: &ClusterId, context: &ContextId) -> Self {
        Self(Keys::new(&Layout::new(cluster), context))
    }

    /// The single records that it reads.
    #[must_use]
    pub fn records(&self) -> [Key; 4] {
        self.0.ownership()
    }

    /// The records that a store should watch for it: its own context's among [`Self::records`], and
    /// the list of named objects, in which servers ask it to drop one.
    #[must_use]
    pub fn watched(&self) -> Vec<Key> {
        let keys = &self.0;
        vec![
            keys.context.clone(),
            keys.owner.clone(),
            keys.status.clone(),
            keys.objects.clone(),
        ]
    }

    /// The folder of its jobs.
    #[must_use]
    pub const fn jobs(&self) -> &Key {
        &self.0.jobs
    }

    /// Whether this change matters.
    #[must_use]
    pub fn has(&self, change: &Change) -> bool {
        match change {
            Change::Everything => true,
            Change::Record(key) => {
                self.0.affects_ownership(key) || key.is_in(&self.0.jobs) || *key == self.0.objects
            }
        }
    }
}

impl DriverProcess {
    pub(super) fn read(&mut self, ticket: Ticket, outcome: ReadOutcome) {
        let found = match outcome {
            ReadOutcome::Snapshot(found) => Some(found),
            ReadOutcome::Failed { .. } => None,
        };
        match &found {
            Some(found) => self
                .env
                .store_answered(StoreOperation::Read, Some(found.stamp)),
            None => self.env.store_failed(StoreOperation::Read),
        }
        let success = found.is_some();
        let records = self.env.records.answer(ticket, success);
        let listing = self.env.listing.answer(ticket, success);
        let Some(found) = found else { return };
        if let Some(read) = records {
            self.observe(&found, read);
        }
        if let (Some((read, scope)), Phase::Owning(attempt)) = (listing, &mut self.phase) {
            let end = attempt.list(&found, read, &scope, &mut self.env);
            self.end_attempt(end);
        }
    }

    fn observe(&mut self, found: &Snapshot, read: u64) {
        self.observe_cluster(found);
        let key = self.env.keys.context.clone();
        if let Err(error) = follow(&mut self.env.read, found, &key, "a context") {
            self.env.warn_of(&key, error.to_string());
        }
        match &mut self.phase {
            Phase::Taking(taking) => {
                let taken = taking.observe(found, &mut self.env);
                self.taken(taken);
            }
            Phase::Owning(attempt) => {
                let end = attempt.observe(found, read, &mut self.env);
                self.end_attempt(end);
            }
            Phase::Fenced { .. } | Phase::Stopped => {}
        }
    }

    /// The roster names the servers to dial, and the secret proves membership. Neither ends a
    /// driver (E9, R6).
    fn observe_cluster(&mut self, found: &Snapshot) {
        let key = cluster_key();
        match follow(&mut self.cluster, found, &key, "the cluster") {
            Ok(Some(cluster)) if cluster.value.id == self.env.launch.cluster => {
                let cluster = &cluster.value;
                self.contact.observe(&cluster.roster);
                self.env.servers = self.contact.members();
                if self.secret.as_ref() != Some(&cluster.secret) {
                    self.secret = Some(cluster.secret.clone());
                    let credentials = Credentials {
                        cluster: cluster.id.clone(),
                        secret: cluster.secret.clone(),
                    };
                    let proof = Output::Credentials(Some(credentials));
                    self.env.outbox.push(proof);
                }
            }
            Ok(Some(cluster)) => {
                let own = &self.env.launch.cluster;
                let other = &cluster.value.id;
                let text = format!("`{key}` is of cluster {other}, this driver is of {own}");
                self.env.warn_of(&key, text);
            }
            Ok(None) => {}
            Err(error) => self.env.warn_of(&key, error.to_string()),
        }
    }

    pub(super) fn changed(&mut self, change: &Change) {
        let env = &mut self.env;
        match change {
            Change::Everything => {
                env.records.mark();
                env.listing.mark();
            }
            Change::Record(key) => {
                let keys = &env.keys;
                if keys.affects_ownership(key) {
                    env.records.mark();
                } else if key.is_in(&keys.jobs) {
                    self.job_changed(&JobId::new(key.name()), Notification::Event);
                }
            }
        }
    }

    /// Requests a new read of a changed job. A job whose end was stored is skipped: its change only
    /// reports the removal of its live record.
    pub(super) fn job_changed(&mut self, id: &JobId, kind: Notification) {
        if let Phase::Owning(attempt) = &mut self.phase {
            let jobs = &mut attempt.jobs;
            if jobs.echoes.postpones(id, kind, self.env.now) || jobs.is_settled(id) {
                return;
            }
            if !jobs.table.contains_key(id) {
                jobs.echoes.expect(id, kind.other(), self.env.now);
            }
        }
        self.env.listing.name(id);
    }

    pub(super) fn send_reads(&mut self) {
        let env = &mut self.env;
        if !env.store.is_open() || matches!(self.phase, Phase::Fenced { .. }) {
            return;
        }
        if let Phase::Owning(attempt) = &mut self.phase
            && env.records.is_wanted()
            && env.listing.is_wanted()
            && attempt.jobs.table.is_empty()
            && env.listing.wanted().is_first_page()
        {
            // The page is probably empty, so it does not delay the records.
            let scope = env.listing.wanted();
            let mut query = attempt.listing(&scope, env);
            query.add_keys(env.keys.ownership());
            let ticket = env.outbox.read(query);
            env.records.begin(ticket, env.now);
            env.listing.begin(scope, ticket, env.now);
        }
        if env.records.is_wanted() {
            let query = Query::keys(env.keys.ownership());
            let ticket = env.outbox.read(query);
            env.records.begin(ticket, env.now);
        }
        if let Phase::Owning(attempt) = &mut self.phase
            && env.listing.is_wanted()
        {
            let scope = env.listing.wanted();
            let query = attempt.listing(&scope, env);
            let ticket = env.outbox.read(query);
            env.listing.begin(scope, ticket, env.now);
        }
    }
}
