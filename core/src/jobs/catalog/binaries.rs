//! Uploads and deletions of binaries.

use super::{ChangeError, Changed, Decide, Decision, Requester};
use crate::identity::{ContextId, JobId};
use crate::planted::planted;
use crate::records::job::{
    BINARY_VERSIONS_MAX, BinaryRecord, BinaryType, BinaryVersion, JobRecord,
};
use crate::records::layout::Layout;
use crate::store::decode;
use crate::store::own::encode;
use crate::store::transaction::{Query, Snapshot, Transaction, Version};
use crate::time::Stamp;

/// The page sizes for contexts, and for the jobs of each context.
const CONTEXTS_PER_READ: usize = 100;
const JOBS_PER_READ: usize = 200;

#[derive(Debug)]
pub(super) struct Upload {
    name: String,
    /// The version as the last try wrote it.
    version: BinaryVersion,
    /// The versions that tries with an unknown outcome wrote.
    in_doubt: Vec<BinaryVersion>,
    /// `None` without a login.
    pub(super) requester: Option<Requester>,
}

impl Upload {
    pub(super) const fn new(name: String, version: BinaryVersion) -> Self {
        Self {
            name,
            version,
            in_doubt: Vec::new(),
            requester: None,
        }
    }
}

impl Decide for Upload {
    fn query(&self, layout: &Layout) -> Query {
        Query::keys([layout.binary(&self.name)])
    }

    fn decide(
        &mut self,
        layout: &Layout,
        found: &Snapshot,
        transaction: Transaction,
    ) -> Result<Decision, ChangeError> {
        let key = layout.binary(&self.name);
        let stored = found.records.get(&key);
        let mut record = match stored {
            Some(stored) => decode::<BinaryRecord>(&key, "a binary", stored)?.value,
            None => BinaryRecord {
                name: self.name.clone(),
                ..BinaryRecord::default()
            },
        };
        // Search all versions: a later upload may have followed ours, and must stay the newest.
        let candidates = record.versions.len();
        planted!(UploadsAgain => let candidates = 1);
        let user = self.requester.as_ref().map(Requester::user_name);
        let is_own = |(version, uploader): (_, Option<String>)| {
            self.in_doubt.contains(version) && uploader.as_deref() == user
        };
        if record.uploads().take(candidates).any(is_own) {
            return Ok(Decision::Done(Changed::default()));
        }
        if let (Some(requester), Some(_)) = (&self.requester, stored) {
            requester.check(&record)?;
        }
        let newest = record
            .versions
            .first()
            .map_or(Stamp(0), |version| version.uploaded);
        self.version.uploaded = found.stamp.max(Stamp(newest.0.saturating_add(1)));
        record.versions.insert(0, self.version.clone());
        record.versions.truncate(BINARY_VERSIONS_MAX);
        if let Some(requester) = &self.requester {
            requester.sign(&mut record, stored.is_none());
        }
        let transaction = match stored {
            Some(stored) => {
                planted!(UploadOverwrites => return Ok(Decision::Commit(transaction.put_any(key, encode(&record)), Changed::default())));
                transaction.put(key, encode(&record), stored.version)
            }
            None => transaction.create(key, encode(&record)),
        };
        Ok(Decision::Commit(transaction, Changed::default()))
    }

    fn doubt(&mut self) {
        self.in_doubt.push(self.version.clone());
    }
}

#[derive(Debug)]
pub(super) struct Deletion {
    name: String,
    /// The search for jobs that use it, once the binary was found.
    search: Option<UserSearch>,
    /// When the record that it tries to delete was created.
    created: Stamp,
    is_in_doubt: bool,
    /// `None` without a login.
    pub(super) requester: Option<Requester>,
}

#[derive(Debug)]
struct UserSearch {
    binary: Version,
    /// The remaining reads, as a stack.
    reads: Vec<Query>,
    users: Vec<(JobId, String)>,
}

impl Deletion {
    pub(super) const fn new(name: String) -> Self {
        Self {
            name,
            search: None,
            created: Stamp(0),
            is_in_doubt: false,
            requester: None,
        }
    }
}

impl UserSearch {
    fn see(&mut self, layout: &Layout, binary: &str, found: &Snapshot) {
        let Some(query) = self.reads.pop() else {
            return;
        };
        let contexts = layout.contexts();
        // The jobs of a page of contexts are read together with the next page.
        let mut rest = query.next_pages(found).unwrap_or_default();
        let mut next = Query::default();
        next.pages.extend(rest.pages.remove_entry(&contexts));
        for (key, _) in found.in_folder(&contexts) {
            next = next.with_page(layout.jobs(&ContextId::new(key.name())), JOBS_PER_READ);
        }
        self.reads.extend(
            [next, rest]
                .into_iter()
                .filter(|query| !query.pages.is_empty()),
        );
        // A job that cannot be read is not going to run.
        let jobs = found
            .records
            .iter()
            .filter(|(key, _)| !key.is_in(&contexts));
        let jobs = jobs.filter_map(|(key, stored)| decode::<JobRecord>(key, "a job", stored).ok());
        for job in jobs
            .map(|job| job.value)
            .filter(|job| !job.state.is_final())
        {
            let mut entries = job.class_path.iter();
            if entries.any(|entry| entry.name == binary && entry.binary_type != BinaryType::Uri) {
                self.users.push((job.id, job.user));
            }
        }
    }
}

impl Decide for Deletion {
    fn query(&self, layout: &Layout) -> Query {
        let next = self.search.as_ref().and_then(|search| search.reads.last());
        next.cloned()
            .unwrap_or_else(|| Query::keys([layout.binary(&self.name)]))
    }

    fn decide(
        &mut self,
        layout: &Layout,
        found: &Snapshot,
        transaction: Transaction,
    ) -> Result<Decision, ChangeError> {
        let key = layout.binary(&self.name);
        if let (Some(stored), false) = (found.records.get(&key), self.is_in_doubt) {
            self.created = stored.created;
        }
        let mut search = match (self.search.take(), found.records.get(&key)) {
            (Some(mut search), _) => {
                search.see(layout, &self.name, found);
                search
            }
            // A record that was created since is a new upload, which stays.
            (None, stored)
                if self.is_in_doubt
                    && stored.is_none_or(|stored| stored.created != self.created) =>
            {
                return Ok(Decision::Done(Changed::default()));
            }
            (None, Some(stored)) => {
                if let Some(requester) = &self.requester {
                    requester.check_stored(&key, stored)?;
                }
                UserSearch {
                    binary: stored.version,
                    reads: vec![Query::default().with_page(layout.contexts(), CONTEXTS_PER_READ)],
                    users: Vec::new(),
                }
            }
            (None, None) => return Err(ChangeError::NotFound),
        };
        planted!(DeletesBinaryInUse => search.users.clear());
        if !search.reads.is_empty() {
            self.search = Some(search);
            return Ok(Decision::ReadMore);
        }
        if !search.users.is_empty() {
            // `InUse` would claim that nothing was deleted, but the try in doubt may still commit.
            if self.is_in_doubt {
                return Err(ChangeError::Uncommitted(
                    "a job uses it after a try in doubt".to_owned(),
                ));
            }
            search.users.sort();
            return Err(ChangeError::InUse(search.users));
        }
        let transaction = transaction.delete(key, search.binary);
        Ok(Decision::Commit(transaction, Changed::default()))
    }

    fn doubt(&mut self) {
        self.is_in_doubt = true;
    }
}
