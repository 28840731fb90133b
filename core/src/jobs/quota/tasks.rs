//! Quotas for requests that are tasks: their admission, an early check of an upload, and a usage
//! report.

use super::admission::{Admission, Verdict};
use super::census::Census;
use super::demand::Demand;
use crate::jobs::sequence::{Host, Sequence};
use crate::jobs::task::{Reply, Step, Task};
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
pub type RoomCheck = Sequence<Infallible, Infallible, Option<Exceeded>>;

impl RoomCheck {
    /// `object` is the upload's name in the binary store, once its content has arrived. With the
    /// key of a `binary`, the upload is a version of it, and may replace the oldest one.
    #[must_use]
    pub fn new(
        layout: &Layout,
        account: &Account,
        generation: Generation,
        binary: Option<&Key>,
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
        let mut admission = Admission::new(layout, account, generation, &[demand]);
        if let (Some(admission), Some(binary)) = (&mut admission, binary) {
            admission.set_binary(binary);
        }
        Self::of(|host| check_room(host, admission))
    }
}

async fn check_room(host: Host<RoomCheck>, admission: Option<Admission>) -> Option<Exceeded> {
    let mut admission = admission?;
    loop {
        let found = host.read(admission.query()).await.ok()?;
        match admission.see(&found) {
            None => {}
            Some(Verdict::Exceeded(exceeded)) => return Some(exceeded),
            Some(Verdict::Admitted | Verdict::Conflict(_)) => return None,
        }
    }
}

/// Counts the usage of all users, and finds the members of the given roles. It ends with the
/// usage, or with the store's error.
pub type UsageSurvey = Sequence<Infallible, Infallible, Result<Usage, String>>;

/// The result of a [`UsageSurvey`].
#[derive(Clone, Debug)]
pub struct Usage {
    layout: Layout,
    census: Census,
    roles: Snapshot,
}

impl UsageSurvey {
    /// A survey for these quotas. With `job_folders`, which the store has just listed, it reads no
    /// others: a job that reaches another folder meanwhile may be missed.
    #[must_use]
    pub fn new(layout: &Layout, roles: &[Quota], job_folders: Option<&[Key]>) -> Self {
        let keys = |quota| Resource::ALL.map(|resource| layout.quota(quota, resource));
        let roles = Query::keys(roles.iter().flat_map(keys));
        let mut census = Census::new(layout, Resource::ALL.into(), None);
        census.job_folders = job_folders.map(|folders| folders.iter().cloned().collect());
        Self::of(|host| survey(host, layout.clone(), census, roles))
    }
}

async fn survey(
    host: Host<UsageSurvey>,
    layout: Layout,
    mut census: Census,
    roles: Query,
) -> Result<Usage, String> {
    while let Some(query) = census.query() {
        census.see(&host.read(query).await?);
    }
    let roles = match roles.keys.is_empty() {
        true => Snapshot::default(),
        false => host.read(roles).await?,
    };
    Ok(Usage {
        layout,
        census,
        roles,
    })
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
