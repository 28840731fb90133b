//! Which data files the code of a context may read while uploads are private.

use crate::identity::ContextId;
use crate::jobs::task::{Reply, Step, Task};
use crate::records::context::ContextRecord;
use crate::records::data::DataRecord;
use crate::records::grants::{ANONYMOUS, ContextGrants, Grantee, Right};
use crate::records::job::{JobRecord, Payload};
use crate::records::layout::Layout;
use crate::store::key::Key;
use crate::store::transaction::{Query, ReadOutcome, Snapshot};
use crate::time::Time;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const JOBS_PER_READ: usize = 100;

/// The data files that a spilled configuration names, by [`Layout::data_files_in`].
pub type NamedFiles = Result<BTreeSet<Key>, Undecided>;

/// A store has failed, so it is not known whether there is a right.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
#[non_exhaustive]
pub struct Undecided(String);

impl Undecided {
    /// With the store's error.
    #[must_use]
    pub const fn new(reason: String) -> Self {
        Self(reason)
    }
}

/// Looks for a right of the context, or of one of its unfinished jobs, to each file. It ends with
/// the files that remain forbidden. Its requests are the names of spilled configurations.
#[derive(Clone, Debug)]
pub struct FileRights {
    layout: Layout,
    context: ContextId,
    forbidden: BTreeMap<Key, DataRecord>,
    next: Option<Query>,
    /// The spilled configurations of the last page of jobs.
    configs: Vec<String>,
}

impl FileRights {
    /// The search for these files.
    #[must_use]
    pub fn new(layout: Layout, context: ContextId, mut files: BTreeMap<Key, DataRecord>) -> Self {
        files.retain(|_, file| file.current_owner() != Grantee::User(ANONYMOUS.to_owned()));
        let own = Query::keys([layout.context(&context), layout.context_grants(&context)]);
        Self {
            next: Some(own.with_page(layout.jobs(&context), JOBS_PER_READ)),
            layout,
            context,
            forbidden: files,
            configs: Vec::new(),
        }
    }

    fn see(&mut self, snapshot: &Snapshot) {
        self.next = self
            .next
            .take()
            .and_then(|query| query.next_pages(snapshot));
        let content = |key: Key| snapshot.records.get(&key).map(|stored| &stored.value);
        let context = content(self.layout.context(&self.context));
        if let Some(context) = context.and_then(|value| value.read::<ContextRecord>().ok()) {
            let shared = content(self.layout.context_grants(&self.context));
            let shared = shared.and_then(|value| value.read::<ContextGrants>().ok());
            let grants = shared.map(|shared| shared.grants).unwrap_or_default();
            self.allow(&grants.owner(&context.user), &context.settings);
        }
        let folder = self.layout.jobs(&self.context);
        let jobs = snapshot.in_folder(&folder);
        let jobs = jobs.filter_map(|(_, stored)| stored.value.read::<JobRecord>().ok());
        for job in jobs.filter(|job| !job.state.is_final()) {
            let text = match job.config {
                Payload::Inline(text) => text,
                Payload::Object(name) => {
                    self.configs.push(name);
                    String::new()
                }
            };
            self.allow(&Grantee::User(job.user), &text);
        }
    }

    /// Only the server that took a request knows the roles of its login. It has checked the files
    /// that the request's text names.
    fn allow(&mut self, user: &Grantee, text: &str) {
        let named = self.layout.data_files_in(text);
        self.forbidden.retain(|key, file| {
            let is_granted = |(to, right)| to == *user && right == Right::Use;
            !(named.contains_key(key)
                || file.current_owner() == *user
                || file.grants().entries().any(is_granted))
        });
    }
}

impl Task for FileRights {
    type Request = String;
    type Response = NamedFiles;
    type Outcome = Result<BTreeSet<Key>, Undecided>;

    fn next(&mut self, _: Time, reply: Reply<NamedFiles>) -> Step<String, Self::Outcome> {
        match reply {
            Reply::Read(ReadOutcome::Snapshot(snapshot)) => self.see(&snapshot),
            Reply::Response(Ok(named)) => self.forbidden.retain(|key, _| !named.contains(key)),
            Reply::Read(ReadOutcome::Failed { reason })
            | Reply::Response(Err(Undecided(reason))) => {
                return Step::Done(Err(Undecided(reason)));
            }
            Reply::Resumed | Reply::Committed(_) => {}
        }
        if !self.forbidden.is_empty() {
            if let Some(config) = self.configs.pop() {
                return Step::Request(config);
            }
            if let Some(query) = &self.next {
                return Step::Read(query.clone());
            }
        }
        Step::Done(Ok(self.forbidden.keys().cloned().collect()))
    }
}
