//! The rights that callers have to shared objects: to contexts, and so to the jobs in them.

use crate::auth::caller::Caller;
use crate::auth::{ANONYMOUS, Permission};
use crate::service::{Error, Service};
use crate::storage::records::record;
use doyen_core::identity::ContextId;
use doyen_core::records::context::ContextRecord;
use doyen_core::records::grants::{ContextGrants, Right};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{Query, Snapshot};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How often a stream checks the grants that it relies on.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A stream ends when its grant could not be read for this long.
const UNCHECKED_MAX: Duration = Duration::from_secs(30);
const RECORDS_PER_READ: usize = 500;

/// The kinds of objects that can be shared.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Context,
    Binary,
    DataFile,
}

impl Kind {
    pub(crate) const fn noun(self) -> &'static str {
        match self {
            Self::Context => "context",
            Self::Binary => "binary",
            Self::DataFile => "data file",
        }
    }

    pub(super) const fn permission_to_read(self) -> Permission {
        match self {
            Self::Context => Permission::ContextsRead,
            Self::Binary => Permission::BinariesRead,
            Self::DataFile => Permission::DataRead,
        }
    }

    /// Whoever may create such an object may share it.
    pub(crate) const fn permission_to_share(self) -> Permission {
        match self {
            Self::Context => Permission::ContextsStart,
            Self::Binary => Permission::BinariesUpload,
            Self::DataFile => Permission::DataUpload,
        }
    }

    /// The error for a caller who sees an object, and lacks the right that a request needs.
    pub(super) fn refusal(self, name: &str, owner: &str, needed: Right) -> Error {
        let what = format!("{} {name} belongs to {owner}", self.noun());
        Error::NotAllowed(match needed {
            Right::Own if owner == ANONYMOUS => format!(
                "{} {name} belongs to the site: only a user with all-users may do this",
                self.noun()
            ),
            Right::Own => format!("{what}: only its owner or a user with all-users may do this"),
            Right::See | Right::Use => {
                format!("{what}, and you may only see it: ask {owner} for the right to use it")
            }
        })
    }
}

/// The shared contexts that a caller owns or has a grant for. The caller sees all jobs in them.
#[derive(Default)]
pub(super) struct SharedContexts(BTreeSet<ContextId>);

impl SharedContexts {
    /// Those that have not ended; none for a caller who sees everything anyway.
    pub(super) async fn of(service: &Service, caller: &Caller) -> Result<Self, Error> {
        if caller.has(Permission::AllUsers) {
            return Ok(Self::default());
        }
        let (layout, mut all) = (service.layout()?, all_rights(service, caller).await?);
        all.retain(|_, right| right.is_some());
        let (ids, mut live) = (Vec::from_iter(all.into_keys()), BTreeSet::new());
        for ids in ids.chunks(RECORDS_PER_READ) {
            let query = Query::keys(ids.iter().map(|id| layout.life(id)));
            let found = service.read(query).await?;
            let is_live = |id: &&ContextId| found.records.contains_key(&layout.life(id));
            live.extend(ids.iter().filter(is_live).cloned());
        }
        Ok(Self(live))
    }

    pub(super) fn contains(&self, context: &ContextId) -> bool {
        self.0.contains(context)
    }

    /// Adds those that were shared since, and returns whether the caller still has a right to the
    /// others. One that has ended stays, so that a stream can report its end.
    pub(super) async fn renew(
        &mut self,
        service: &Service,
        caller: &Caller,
    ) -> Result<bool, Error> {
        let mut is_intact = true;
        for (context, right) in all_rights(service, caller).await? {
            match right {
                Some(_) => drop(self.0.insert(context)),
                None => is_intact &= !self.0.remove(&context),
            }
        }
        Ok(is_intact)
    }
}

/// A damaged record gives no right.
fn right_at(found: &Snapshot, key: &Key, caller: &Caller) -> Option<Right> {
    let shared = record::<ContextGrants>(found, key, "a context's grants")?;
    shared.value.right_of(caller)
}

async fn all_rights(
    service: &Service,
    caller: &Caller,
) -> Result<BTreeMap<ContextId, Option<Right>>, Error> {
    let (folder, mut rights) = (service.layout()?.shared_contexts(), BTreeMap::new());
    let mut next = Some(Query::default().with_page(folder.clone(), RECORDS_PER_READ));
    while let Some(query) = next {
        let found = service.read(query.clone()).await?;
        for (key, _) in found.in_folder(&folder) {
            rights.insert(ContextId::new(key.name()), right_at(&found, key, caller));
        }
        next = query.next_pages(&found);
    }
    Ok(rights)
}

/// The caller's right to a context that is shared and has not ended.
pub(super) async fn right_in(
    service: &Service,
    caller: &Caller,
    context: &ContextId,
) -> Result<Option<Right>, Error> {
    let layout = service.layout()?;
    let (grants, life) = (layout.context_grants(context), layout.life(context));
    let query = Query::keys([grants.clone(), life.clone()]);
    let found = service.read(query).await?;
    Ok(right_at(&found, &grants, caller).filter(|_| found.records.contains_key(&life)))
}

/// Refuses more code in a context that the caller has reached earlier, and may no longer use. This
/// goes by the id, since with proxy users a name may mean another context to the caller.
pub(super) async fn check_still_usable(
    service: &Service,
    caller: &Caller,
    context: &ContextRecord,
) -> Result<(), Error> {
    if caller.may_access(&context.user)
        || right_in(service, caller, &context.id).await? >= Some(Right::Use)
    {
        return Ok(());
    }
    let (name, owner) = (&context.name, &context.user);
    Err(Error::NotAllowed(format!(
        "you may no longer use context {name}: ask {owner} to share it again"
    )))
}

/// The right to a shared context that an open stream relies on.
pub(crate) struct GrantWatch {
    pub(super) caller: Caller,
    pub(super) context: ContextId,
    pub(super) needed: Right,
}

impl GrantWatch {
    /// Returns when the right is gone, or cannot be checked. The end of the context does not count:
    /// its streams then end by themselves, and whole.
    pub(crate) async fn revoked(&self, service: &Service) -> Error {
        let mut failing_since = None;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            match self.holds(service).await {
                Ok(true) => failing_since = None,
                Ok(false) => return Error::NotAllowed("the grant was revoked".to_owned()),
                Err(error) => {
                    if failing_since.get_or_insert_with(Instant::now).elapsed() >= UNCHECKED_MAX {
                        return error;
                    }
                }
            }
        }
    }

    async fn holds(&self, service: &Service) -> Result<bool, Error> {
        let key = service.layout()?.context_grants(&self.context);
        let found = service.read(Query::keys([key.clone()])).await?;
        let has_ended = !found.records.contains_key(&key);
        Ok(has_ended || right_at(&found, &key, &self.caller) >= Some(self.needed))
    }

    /// The same content, which ends with an error once the right is gone.
    pub(super) fn guard<T: Send + 'static>(
        self,
        service: Arc<Service>,
        content: BoxStream<'static, Result<T, Error>>,
    ) -> BoxStream<'static, Result<T, Error>> {
        // A task of its own, so that a stalled client leaves no read of the store half done.
        let mut check = tokio::task::JoinSet::new();
        check.spawn(async move { self.revoked(&service).await });
        let revoked = Box::pin(async move {
            let ended = check.join_next().await.and_then(Result::ok);
            ended.unwrap_or_else(|| Error::Internal("the check of a grant has failed".to_owned()))
        });
        let guarded = stream::unfold(Some(content.take_until(revoked)), |content| async move {
            let mut content = content?;
            match content.next().await {
                Some(item) => Some((item, Some(content))),
                None => Some((Err(content.take_result()?), None)),
            }
        });
        guarded.boxed()
    }
}
