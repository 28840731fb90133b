//! Quotas for requests that are tasks: their admission, an early check of an upload, and a usage
//! report.

use super::admission::{Admission, Verdict};
use super::census::Census;
use super::demand::Demand;
use crate::jobs::task::{Reply, Step, Task, found};
use crate::records::cluster::Generation;
use crate::records::data::DATA_OBJECT;
use crate::records::layout::Layout;
use crate::records::quota::{Account, Exceeded, Quota, QuotaRecord, Resource};
use crate::store::key::Key;
use crate::store::transaction::{CommitOutcome, Query, ReadOutcome, Snapshot, TransactionId};
use crate::time::Time;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

/// A task whose commits must fit the quotas of an account. The task sees a conflict on a quota
/// record as a conflict of its own, and retries until its own timeout.
#[derive(Debug)]
pub struct Charged<T> {
    task: T,
    layout: Layout,
    account: Option<Account>,
    generation: Generation,
    admission: Option<(TransactionId, Admission)>,
    is_in_doubt: bool,
}

/// Why a [`Charged`] task was ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The exceeded quota.
    pub exceeded: Exceeded,
    /// An earlier commit had an unknown outcome, so the request may be carried out all the same.
    pub is_in_doubt: bool,
}

impl<T: Task> Charged<T> {
    /// Wraps a task. Without an account, it runs unchanged. `generation` is that of the last roster
    /// that the server knows.
    #[must_use]
    pub const fn new(
        task: T,
        layout: Layout,
        account: Option<Account>,
        generation: Generation,
    ) -> Self {
        Self {
            task,
            layout,
            account,
            generation,
            admission: None,
            is_in_doubt: false,
        }
    }

    /// The task itself.
    pub const fn task(&self) -> &T {
        &self.task
    }

    fn resume(
        &mut self,
        now: Time,
        reply: Reply<T::Response>,
    ) -> Step<T::Request, Result<T::Outcome, Refusal>> {
        self.is_in_doubt |= matches!(reply, Reply::Committed(CommitOutcome::Unknown));
        let transaction = match self.task.next(now, reply) {
            Step::Commit(transaction) => transaction,
            Step::Wait(wait) => return Step::Wait(wait),
            Step::Read(query) => return Step::Read(query),
            Step::Request(request) => return Step::Request(request),
            Step::Done(outcome) => return Step::Done(Ok(outcome)),
        };
        let admit = |account| Admission::of(&self.layout, account, self.generation, &transaction);
        let Some(admission) = self.account.as_ref().and_then(admit) else {
            return Step::Commit(transaction);
        };
        let query = admission.query();
        self.admission = Some((transaction.id, admission));
        Step::Read(query)
    }
}

impl<T: Task> Task for Charged<T> {
    type Request = T::Request;
    type Response = T::Response;
    type Outcome = Result<T::Outcome, Refusal>;

    fn next(&mut self, now: Time, reply: Reply<T::Response>) -> Step<T::Request, Self::Outcome> {
        let ((id, mut admission), read) = match (self.admission.take(), reply) {
            (Some(admission), Reply::Read(outcome)) => (admission, outcome),
            (_, reply) => return self.resume(now, reply),
        };
        let verdict = match read {
            ReadOutcome::Snapshot(found) => admission.see(&found),
            ReadOutcome::Failed { reason } => {
                return self.resume(now, Reply::Committed(CommitOutcome::NotSent { reason }));
            }
        };
        let outcome = match verdict {
            None => {
                let query = admission.query();
                self.admission = Some((id, admission));
                return Step::Read(query);
            }
            Some(Verdict::Admitted) => return Step::Commit(admission.transaction(id)),
            Some(Verdict::Exceeded(exceeded)) => {
                return Step::Done(Err(Refusal {
                    exceeded,
                    is_in_doubt: self.is_in_doubt,
                }));
            }
            Some(Verdict::Conflict(operation)) => CommitOutcome::Refused { operation },
        };
        self.resume(now, Reply::Committed(outcome))
    }
}

/// Finds a quota that an upload is certain to exceed, before it is stored. It writes nothing, and
/// finds none if it is unsure: the upload's commit decides.
#[derive(Debug)]
pub struct RoomCheck(Option<Admission>);

impl RoomCheck {
    /// `object` is the upload's name in the binary store, once its content has arrived.
    #[must_use]
    pub fn new(
        layout: &Layout,
        account: &Account,
        generation: Generation,
        object: Option<String>,
        bytes: u64,
    ) -> Self {
        let demand = Demand {
            resource: Resource::Bytes,
            awaits_sweep: object
                .as_ref()
                .is_some_and(|name| !name.contains(DATA_OBJECT)),
            id: object,
            amount: bytes,
            binary: None,
        };
        Self(Admission::new(layout, account, generation, &[demand]))
    }

    /// Makes the upload a version of the binary with this key, so that it may replace the oldest
    /// one.
    pub fn set_binary(&mut self, binary: &Key) {
        if let Some(admission) = &mut self.0 {
            admission.set_binary(binary);
        }
    }
}

impl Task for RoomCheck {
    type Request = Infallible;
    type Response = Infallible;
    type Outcome = Option<Exceeded>;

    fn next(&mut self, _: Time, reply: Reply<Infallible>) -> Step<Infallible, Option<Exceeded>> {
        let Some(admission) = &mut self.0 else {
            return Step::Done(None);
        };
        let Reply::Read(outcome) = reply else {
            return Step::Read(admission.query());
        };
        let Some(found) = found(outcome) else {
            return Step::Done(None);
        };
        match admission.see(&found) {
            None => Step::Read(admission.query()),
            Some(Verdict::Exceeded(exceeded)) => Step::Done(Some(exceeded)),
            Some(Verdict::Admitted | Verdict::Conflict(_)) => Step::Done(None),
        }
    }
}

/// Counts the usage of all users, and finds the members of the given roles.
#[derive(Debug)]
pub struct UsageSurvey {
    roles: Query,
    usage: Usage,
}

/// The result of a [`UsageSurvey`].
#[derive(Clone, Debug)]
pub struct Usage {
    layout: Layout,
    census: Census,
    roles: Snapshot,
}

impl UsageSurvey {
    /// A survey for these quotas.
    #[must_use]
    pub fn new(layout: &Layout, roles: &[Quota]) -> Self {
        let keys = |quota| Resource::ALL.map(|resource| layout.quota(quota, resource));
        Self {
            roles: Query::keys(roles.iter().flat_map(keys)),
            usage: Usage {
                layout: layout.clone(),
                census: Census::new(layout, Resource::ALL.into(), None),
                roles: Snapshot::default(),
            },
        }
    }

    /// Reads only these job folders, which the store has just listed. A job that reaches another
    /// folder meanwhile may be missed.
    pub fn restrict_jobs_to(&mut self, folders: &[Key]) {
        self.usage.census.job_folders = Some(folders.iter().cloned().collect());
    }
}

impl Task for UsageSurvey {
    type Request = Infallible;
    type Response = Infallible;
    /// The usage, or the store's error.
    type Outcome = Result<Usage, String>;

    fn next(&mut self, _: Time, reply: Reply<Infallible>) -> Step<Infallible, Self::Outcome> {
        let usage = &mut self.usage;
        if let Reply::Read(outcome) = reply {
            match (outcome, usage.census.query()) {
                (ReadOutcome::Snapshot(found), Some(_)) => usage.census.see(&found),
                (ReadOutcome::Snapshot(found), None) => {
                    usage.roles = found;
                    return Step::Done(Ok(usage.clone()));
                }
                (ReadOutcome::Failed { reason }, _) => return Step::Done(Err(reason)),
            }
        }
        match usage.census.query() {
            Some(query) => Step::Read(query),
            None if self.roles.keys.is_empty() => Step::Done(Ok(usage.clone())),
            None => Step::Read(self.roles.clone()),
        }
    }
}

impl Usage {
    /// The users with any usage.
    #[must_use]
    pub fn users(&self) -> BTreeSet<&str> {
        self.census.holders()
    }

    /// The usage of each resource by a quota's subject. The usage of `member` is included.
    #[must_use]
    pub fn of(&self, quota: &Quota, member: Option<&str>) -> BTreeMap<Resource, u64> {
        let used = |resource| {
            let stored = self.roles.records.get(&self.layout.quota(quota, resource));
            let record = stored.and_then(|stored| stored.value.read::<QuotaRecord>().ok());
            let mut users = record.unwrap_or_default().users;
            users.extend(quota.members.iter().cloned());
            users.extend(member.map(str::to_owned));
            let used = users.iter().map(|user| self.census.used(user, resource));
            (resource, used.fold(0, u64::saturating_add))
        };
        Resource::ALL.into_iter().map(used).collect()
    }
}
