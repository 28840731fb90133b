//! The rights that callers have to shared objects: to contexts, and so to the jobs in them.

use crate::owners::{Owners, is_site, owner_name};
use crate::{Error, Service};
use doyen_auth::caller::Caller;
use doyen_auth::{ANONYMOUS, Permission};
use doyen_core::identity::ContextId;
use doyen_core::records::context::ContextRecord;
use doyen_core::records::grants::{ContextGrants, Grantee, Right};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{Query, Snapshot};
use doyen_stores::records::record;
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
pub enum Kind {
    Context,
    Binary,
    DataFile,
}

impl Kind {
    pub const fn noun(self) -> &'static str {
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
    pub const fn permission_to_share(self) -> Permission {
        match self {
            Self::Context => Permission::ContextsStart,
            Self::Binary => Permission::BinariesUpload,
            Self::DataFile => Permission::DataUpload,
        }
    }

    /// The error for a caller who sees an object, and lacks the right that a request needs.
    pub(super) fn refusal(self, name: &str, owner: &Grantee, needed: Right) -> Error {
        let is_of_site = is_site(owner);
        let owner = match owner {
            Grantee::User(user) => user.clone(),
            Grantee::Role(_) => owner.to_string(),
        };
        let what = format!("{} {name} belongs to {owner}", self.noun());
        Error::NotAllowed(match needed {
            Right::Own if is_of_site => format!(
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
pub(super) struct SharedContexts {
    visible: BTreeSet<ContextId>,
    /// Also of those that the caller may not see.
    pub(super) owners: Owners,
}

impl SharedContexts {
    /// Those that have not ended; none for a caller who sees everything anyway.
    pub(super) async fn of(service: &Service, caller: &Caller) -> Result<Self, Error> {
        if caller.has(Permission::AllUsers) {
            return Ok(Self::default());
        }
        Self::with_owners(service, caller).await
    }

    /// The same, but also a caller who sees everything gets the owners.
    pub(super) async fn with_owners(service: &Service, caller: &Caller) -> Result<Self, Error> {
        if service.extras.logins.is_none() {
            return Ok(Self::default());
        }
        let layout = service.layout()?;
        let (mut all, owners) = all_rights(service, caller).await?;
        all.retain(|_, right| right.is_some() && !caller.has(Permission::AllUsers));
        let ids = Vec::from_iter(all.into_keys());
        let mut live = BTreeSet::new();
        for ids in ids.chunks(RECORDS_PER_READ) {
            let query = Query::keys(ids.iter().map(|id| layout.life(id)));
            let snapshot = service.read(query).await?;
            let is_live = |id: &&ContextId| snapshot.records.contains_key(&layout.life(id));
            live.extend(ids.iter().filter(is_live).cloned());
        }
        Ok(Self {
            visible: live,
            owners,
        })
    }

    pub(super) fn contains(&self, context: &ContextId) -> bool {
        self.visible.contains(context)
    }

    /// Adds those that were shared since, and returns whether the caller still has a right to the
    /// others. One that has ended stays, so that a stream can report its end.
    pub(super) async fn renew(
        &mut self,
        service: &Service,
        caller: &Caller,
    ) -> Result<bool, Error> {
        let mut is_intact = true;
        let (rights, owners) = all_rights(service, caller).await?;
        self.owners = owners;
        for (context, right) in rights {
            match right {
                Some(_) => drop(self.visible.insert(context)),
                None => is_intact &= !self.visible.remove(&context),
            }
        }
        Ok(is_intact)
    }
}

/// A damaged record gives no right.
fn right_at(snapshot: &Snapshot, key: &Key, caller: &Caller) -> Option<Right> {
    let shared = record::<ContextGrants>(snapshot, key, "a context's grants")?;
    shared.value.right_of(caller)
}

async fn all_rights(
    service: &Service,
    caller: &Caller,
) -> Result<(BTreeMap<ContextId, Option<Right>>, Owners), Error> {
    let folder = service.layout()?.shared_contexts();
    let mut rights = BTreeMap::new();
    let mut owners = Owners::default();
    let mut next = Some(Query::default().with_page(folder.clone(), RECORDS_PER_READ));
    while let Some(query) = next {
        let snapshot = service.read(query.clone()).await?;
        for (key, _) in snapshot.in_folder(&folder) {
            let shared = record::<ContextGrants>(&snapshot, key, "a context's grants");
            let right = shared.and_then(|shared| {
                owners.note(&shared.value);
                shared.value.right_of(caller)
            });
            rights.insert(ContextId::new(key.name()), right);
        }
        next = query.next_pages(&snapshot);
    }
    Ok((rights, owners))
}

/// The caller's right to a context that is shared and has not ended.
pub(super) async fn right_in(
    service: &Service,
    caller: &Caller,
    context: &ContextId,
) -> Result<Option<Right>, Error> {
    let layout = service.layout()?;
    let grants = layout.context_grants(context);
    let status_key = layout.life(context);
    let query = Query::keys([grants.clone(), status_key.clone()]);
    let snapshot = service.read(query).await?;
    Ok(right_at(&snapshot, &grants, caller).filter(|_| snapshot.records.contains_key(&status_key)))
}

/// Refuses more code in a context that the caller has reached earlier, and may no longer use. This
/// goes by the id, since with proxy users a name may mean another context to the caller.
pub(super) async fn check_still_usable(
    service: &Service,
    caller: &Caller,
    context: &ContextRecord,
) -> Result<(), Error> {
    if is_irrevocable(caller, context) {
        return Ok(());
    }
    let owners = Owners::read(service, std::slice::from_ref(&context.id)).await?;
    let owner = owners.of(context);
    if caller.right_to(&owner).is_some()
        || right_in(service, caller, &context.id).await? >= Some(Right::Use)
    {
        return Ok(());
    }
    let name = &context.name;
    let owner = owner_name(&owner);
    Err(Error::NotAllowed(format!(
        "you may no longer use context {name}: ask {owner} to share it again"
    )))
}

/// Whether no revocation or transfer can take the caller's right to this context away.
fn is_irrevocable(caller: &Caller, context: &ContextRecord) -> bool {
    caller.has(Permission::AllUsers) || (context.user == ANONYMOUS && caller.may_access(ANONYMOUS))
}

/// The right to a context that an open stream relies on.
pub struct GrantWatch {
    caller: Caller,
    context: ContextId,
    needed: Right,
    /// An owner keeps the stream while the store is unavailable.
    is_owner: bool,
}

impl GrantWatch {
    pub(super) fn new(caller: &Caller, context: ContextId, needed: Right) -> Self {
        Self {
            caller: caller.clone(),
            context,
            needed,
            is_owner: false,
        }
    }

    /// For a stream of the context itself; `None` if the caller cannot lose the right.
    pub(super) fn of_context(
        caller: &Caller,
        context: &ContextRecord,
        needed: Right,
    ) -> Option<Self> {
        (!is_irrevocable(caller, context)).then(|| Self {
            is_owner: caller.is(&context.user),
            ..Self::new(caller, context.id.clone(), needed)
        })
    }

    /// Returns when the right is gone, or cannot be checked. The end of the context does not count:
    /// its streams then end by themselves, and whole.
    pub async fn revoked(&self, service: &Service) -> Error {
        let mut failing_since = None;
        let mut is_owner = self.is_owner;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            match self.right(service).await {
                Ok(right) if right >= Some(self.needed) => {
                    is_owner = right == Some(Right::Own);
                    failing_since = None;
                }
                Ok(_) => return Error::NotAllowed("the grant was revoked".to_owned()),
                Err(_) if is_owner => {}
                Err(error) => {
                    if failing_since.get_or_insert_with(Instant::now).elapsed() >= UNCHECKED_MAX {
                        return error;
                    }
                }
            }
        }
    }

    async fn right(&self, service: &Service) -> Result<Option<Right>, Error> {
        let key = service.layout()?.context_grants(&self.context);
        let snapshot = service.read(Query::keys([key.clone()])).await?;
        // Without a record the context was never shared, or has ended.
        Ok(match snapshot.records.contains_key(&key) {
            true => right_at(&snapshot, &key, &self.caller),
            false if self.is_owner => Some(Right::Own),
            false => Some(self.needed),
        })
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
