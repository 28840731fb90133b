//! Sharing: an owner gives users and roles the right to see or to use an object, or transfers it.
//!
//! A grant holds at every server at once, and survives new versions, restarts, and a backup and
//! restore. It ends with its object, so after a context's end each user sees only their own jobs of
//! it. The new owner after a transfer still reads it. Contexts without an owner, ad-hoc contexts and
//! a Livy session's own context cannot be transferred.
//!
//! | after a revocation | outcome |
//! | --- | --- |
//! | a new request, also a statement of an attached session | refused at once |
//! | a followed log, a stream of events, a Spark Connect connection | ends within about a second; also if the grant cannot be read for 30 s |
//! | jobs that run or wait, and contexts with the binary in their class path | go on |
//! | an attached Livy session | ends with its statements, unless its user, or a role that they had when attaching, may still use the context; a thread that it started runs on |
//!
//! A stale response may repeat what the grantee had read before. Livy's batches and sessions are
//! not shared, but a statement is a job of its context, whose owner can end attached sessions. Of a
//! job's callback, others in the context see only the scheme, host and port.

use super::catalog::{FailedChange, change};
use super::contexts::names::{self, Usage};
use super::grants::Kind;
use super::owners::is_site;
use super::{Error, NAME_BYTES_MAX, Service, binaries, data, livy};
use crate::reads::first_record;
use doyen_auth::caller::Caller;
use doyen_auth::{ANONYMOUS, Permission};
use doyen_config::context_settings::HIVE;
use doyen_config::versioned_defaults::DefaultsVersion;
use doyen_core::jobs::catalog::{ChangeError, Edit, GrantChange, Shareable};
use doyen_core::records::context::ContextRecord;
use doyen_core::records::grants::{ContextGrants, GRANTS_MAX, GrantError, Grantee, Grants, Right};
use doyen_core::records::ownership::UploadPolicy;
use doyen_core::store::transaction::Query;
use doyen_jobs::warehouse;

/// The owner of an object, and its grants: all for the owner, and for others those that apply to them.
pub struct GrantList {
    /// `None` for what was created without a login.
    pub owner: Option<Grantee>,
    /// Whether the caller may change them.
    pub is_manager: bool,
    pub grants: Vec<(Grantee, Right)>,
}

/// An object that the caller may see.
struct VisibleObject {
    object: Shareable,
    owner: Option<Grantee>,
    grants: Grants,
}

impl VisibleObject {
    fn is_managed_by(&self, caller: &Caller) -> bool {
        caller.has(Permission::AllUsers)
            || self
                .owner
                .as_ref()
                .is_some_and(|owner| owner.includes(caller))
    }
}

pub async fn list(
    service: &Service,
    caller: &Caller,
    kind: Kind,
    name: &str,
) -> Result<GrantList, Error> {
    caller.require(kind.permission_to_read())?;
    let found = find(service, caller, kind, name).await?;
    let sees_all = found.is_managed_by(caller);
    let grants = found.grants.entries();
    let grants = grants.filter(|(grantee, _)| sees_all || grantee.includes(caller));
    Ok(GrantList {
        grants: grants.collect(),
        owner: found.owner,
        is_manager: sees_all,
    })
}

/// Gives a right in place of the grantee's present one, or with `None` revokes that. Returns a warning
/// if this has no effect.
pub async fn set(
    service: &Service,
    caller: &Caller,
    (kind, name): (Kind, &str),
    grantee: &Grantee,
    right: Option<Right>,
) -> Result<Option<String>, Error> {
    caller.require(kind.permission_to_share())?;
    service.check_ready()?;
    let timeout = service.settings.operation_timeout;
    let found = service.patiently(timeout, || find(service, caller, kind, name));
    let found = found.await?;
    let noun = kind.noun();
    let Some(owner) = &found.owner else {
        return Err(Error::Invalid(format!(
            "{noun} {name} has no owner who could share it: create it again with a login"
        )));
    };
    if !found.is_managed_by(caller) {
        return Err(kind.refusal(name, owner, Right::Own));
    }
    if right.is_some() {
        check_grantee(service, caller, owner, grantee).await?;
    }
    let wanted = GrantChange {
        principal: Box::new(caller.clone()),
        grantee: grantee.clone(),
        right,
    };
    let changed = change(service, Edit::change_grant(found.object, wanted), timeout).await?;
    changed.map_err(|failed| failure(&format!("{noun} {name}"), grantee, failed))?;
    let is_idle = kind == Kind::Binary && service.extras.upload_policy != UploadPolicy::Private;
    let warning = "every user may use every binary, because doyen.access.uploads is not private";
    Ok(is_idle.then(|| warning.to_owned()))
}

/// Makes a user or a role the owner. The former one keeps no right. Returns a warning about what stays theirs.
pub async fn transfer(
    service: &Service,
    caller: &Caller,
    (kind, name): (Kind, &str),
    to: &Grantee,
) -> Result<Option<String>, Error> {
    caller.require(kind.permission_to_share())?;
    service.check_ready()?;
    let timeout = service.settings.operation_timeout;
    let found = service.patiently(timeout, || find(service, caller, kind, name));
    let found = found.await?;
    let object = format!("{} {name}", kind.noun());
    if !found.is_managed_by(caller) {
        let site = || Grantee::User(ANONYMOUS.to_owned());
        return Err(kind.refusal(name, &found.owner.unwrap_or_else(site), Right::Own));
    }
    let mut warning = None;
    if kind == Kind::Context {
        let check = || check_lasting(service, caller, name);
        let context = service.patiently(timeout, check).await?;
        let has_hive = DefaultsVersion::of_context(&context.settings).turns_on(HIVE);
        warning = warehouse::may_use_one(&context.settings, has_hive).then(|| {
            format!(
                "unless Spark has a hive-site.xml, this context's Hive tables, also new ones, pass \
                 to the next context {name} of its creator {}, and not to the new owner's",
                context.user
            )
        });
    }
    check_known(service, to).await?;
    let edit = Edit::transfer(found.object, Box::new(caller.clone()), to.clone());
    let changed = change(service, edit, timeout).await?;
    changed
        .map(|_| warning)
        .map_err(|failed| failure(&object, to, failed))
}

/// Refuses a context whose end is not up to its owner.
async fn check_lasting(
    service: &Service,
    caller: &Caller,
    name: &str,
) -> Result<ContextRecord, Error> {
    let (context, _) = names::find(service, caller, name, Usage::Read).await?;
    let why = if context.user == ANONYMOUS {
        "it belongs to the site"
    } else if context.adhoc {
        "it ends with its job"
    } else if livy::sessions::has_own_context(service, &context.id).await? {
        "it ends with its Livy session"
    } else {
        return Ok(context);
    };
    Err(Error::Invalid(format!(
        "context {name} cannot be handed over: {why}"
    )))
}

async fn find(
    service: &Service,
    caller: &Caller,
    kind: Kind,
    name: &str,
) -> Result<VisibleObject, Error> {
    if name.len() > NAME_BYTES_MAX {
        return Err(Error::not_found(format!(
            "no {} has such a long name",
            kind.noun()
        )));
    }
    let (object, creator, grants) = match kind {
        Kind::Binary => {
            let binary = binaries::visible(service, caller, name).await?;
            let owner = binary.owner().map(str::to_owned);
            (Shareable::Binary(name.to_owned()), owner, binary.grants())
        }
        Kind::DataFile => {
            let (key, file) = data::find(service, caller, name, Right::See).await?;
            let grants = file.grants();
            (Shareable::DataFile(key), Some(file.user), grants)
        }
        Kind::Context => {
            let (context, _) = names::find(service, caller, name, Usage::Read).await?;
            if context.state.is_final() {
                let text = format!("context {name} has ended, and its grants with it");
                return Err(Error::unknown_context(name, text));
            }
            let key = service.layout()?.context_grants(&context.id);
            let snapshot = service.read(Query::keys([key.clone()])).await?;
            let shared = first_record::<ContextGrants>(&snapshot, &[key], "a context's grants")?;
            let grants = shared.map(|shared| shared.value.grants).unwrap_or_default();
            (Shareable::Context(context.id), Some(context.user), grants)
        }
    };
    Ok(VisibleObject {
        object,
        owner: creator
            .map(|creator| grants.owner(&creator))
            .filter(|owner| !is_site(owner)),
        grants,
    })
}

async fn check_grantee(
    service: &Service,
    caller: &Caller,
    owner: &Grantee,
    grantee: &Grantee,
) -> Result<(), Error> {
    let text = match grantee {
        Grantee::User(user) if grantee == owner => {
            format!("{user} is the owner, and needs no grant")
        }
        Grantee::Role(_) if grantee == owner => format!("{owner} is the owner, and needs no grant"),
        Grantee::User(user) if caller.is(user) => "you cannot give a right to yourself".to_owned(),
        Grantee::User(_) | Grantee::Role(_) => return check_known(service, grantee).await,
    };
    Err(Error::Invalid(text))
}

async fn check_known(service: &Service, grantee: &Grantee) -> Result<(), Error> {
    let Some(logins) = &service.extras.logins else {
        let text = "this server has no logins, so every caller may use everything";
        return Err(Error::Invalid(text.to_owned()));
    };
    let known = logins.known_names().await.map_err(|_| {
        Error::unavailable(
            "the users and roles cannot be read now; the server's log has the reason",
        )
    })?;
    let checked = match grantee {
        Grantee::User(user) => known.check_user(user),
        Grantee::Role(role) => known.check_role(role),
    };
    checked.map_err(|error| Error::Invalid(error.to_string()))
}

fn failure(object: &str, grantee: &Grantee, failed: FailedChange) -> Error {
    match &failed.error {
        ChangeError::NotFound | ChangeError::NotOwner => {
            Error::not_found(format!("{object} was deleted or handed over just now"))
        }
        ChangeError::Grant(GrantError::Missing) => Error::not_found(format!(
            "{object} has no grant to {grantee}; the case of a name matters"
        )),
        ChangeError::Grant(GrantError::TooMany) => Error::Invalid(format!(
            "{object} has {GRANTS_MAX} grants, which is the limit: revoke one, or grant to a role"
        )),
        ChangeError::Grant(GrantError::OtherCase(known)) => Error::Invalid(format!(
            "{object} has a grant to user {known}: use that spelling, or revoke it first"
        )),
        ChangeError::Damaged(why) => Error::Internal(why.clone()),
        _ if failed.is_in_doubt => {
            let reason = failed.reason();
            let text =
                format!("unknown: the store failed after the write ({reason}); repeat the request");
            Error::outcome_unknown(text, 1)
        }
        _ => Error::StoreUnavailable(failed.reason()),
    }
}
