//! A user's personal context, in which their SQL and Spark Connect run if they name no context.
//!
//! It is an ordinary context whose name follows from the login. The singleton gives a name to one context
//! at a time, so requests at several servers make one. The name also finds the tables of its last context.

use super::history::describe_end;
use super::settings::Layer;
use super::{names, progress};
use crate::limits::deadline;
use crate::{Error, Service};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_config::features::personal::ENABLED;
use doyen_core::identity::ContextId;
use doyen_core::records::context::{ContextRecord, ContextState};
use doyen_support::retry::RetryPolicy;
use serde_json::{Value, json};
use std::time::Duration;

const PREFIX: &str = "personal:";
/// The name on a site without logins.
const OF_ANYBODY: &str = "personal";
const IDLE_TIMEOUT: &str = "30m";
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub fn are_enabled(service: &Service) -> bool {
    service.extras.personal_contexts.is_some()
}

/// The name under which the caller sees their personal context.
pub fn name(caller: &Caller) -> String {
    let of_login = caller.name().map(|user| format!("{PREFIX}{user}"));
    of_login.unwrap_or_else(|| OF_ANYBODY.to_owned())
}

/// Refuses the name of another user's personal context: they would get none.
pub(super) fn check_unreserved(
    service: &Service,
    caller: &Caller,
    wanted: &str,
) -> Result<(), Error> {
    if are_enabled(service) && wanted.starts_with(PREFIX) && wanted != name(caller) {
        return Err(Error::Invalid(format!(
            "a name that begins with {PREFIX} is for the personal context of that user: choose another"
        )));
    }
    Ok(())
}

/// The caller's personal context, or their last one. `None` if its name is free, or was never theirs.
pub(crate) async fn last(
    service: &Service,
    caller: &Caller,
) -> Result<Option<ContextRecord>, Error> {
    template(service)?;
    let name = name(caller);
    let stored = names::to_create(service, caller, &name).await?;
    let find = || super::find(service, &stored);
    let found = service.patiently(service.settings.operation_timeout, find);
    match found.await? {
        Some((context, _)) if caller.is(&context.user) => Ok(Some(context)),
        // Whoever has made it could share it with the caller, and would then read their queries.
        Some((context, _)) if !context.state.is_final() => Err(Error::Invalid(format!(
            "the name {name} is taken by a context of another user: have that one deleted, or name \
             a context"
        ))),
        Some(_) | None => Ok(None),
    }
}

/// Returns once the caller's personal context has started, after creating it if there is none.
pub(crate) async fn ensure(service: &Service, caller: &Caller) -> Result<(), Error> {
    let timeout = deadline::left_of(service.settings.request_timeout * 9 / 10);
    let mut retry = RetryPolicy::every(POLL_INTERVAL).within(timeout).start();
    let mut awaited: Option<ContextId> = None;
    loop {
        match last(service, caller).await? {
            Some(context) if takes_work(context.state) => return Ok(()),
            Some(context) if context.state == ContextState::Started => awaited = Some(context.id),
            Some(context) if context.state == ContextState::Stopping => {}
            Some(context) if awaited.as_ref() == Some(&context.id) => return Err(failure(context)),
            Some(_) | None => {
                if create(service, caller).await? {
                    return Ok(());
                }
            }
        }
        if !retry.wait().await {
            return Err(in_progress(service, caller, awaited.as_ref()).await);
        }
    }
}

pub(crate) const fn takes_work(state: ContextState) -> bool {
    matches!(state, ContextState::Running | ContextState::Restarting)
}

/// False if another request was first.
async fn create(service: &Service, caller: &Caller) -> Result<bool, Error> {
    if !caller.has(Permission::ContextsStart) {
        return Err(Error::NotAllowed(format!(
            "a personal context needs the permission {}: name a context that you may use",
            Permission::ContextsStart.name()
        )));
    }
    let limit = json!({"doyen": {"idle-timeout": IDLE_TIMEOUT}});
    let settings = Layer::of_configured(template(service)?).over(Layer::of_configured(&limit));
    let name = super::check_name(service, caller, &name(caller)).await?;
    let created = Box::pin(super::create_unless_taken(
        service, caller, &name, settings, None,
    ));
    Ok(created.await?.is_some())
}

fn template(service: &Service) -> Result<&Value, Error> {
    service.extras.personal_contexts.as_ref().ok_or_else(|| {
        Error::not_found(format!(
            "name a context: this site has no personal contexts ({ENABLED})"
        ))
    })
}

/// Of a start that this request has waited for.
fn failure(context: ContextRecord) -> Error {
    let cause = describe_end(&context).unwrap_or_default();
    let name = context.name;
    match context.error {
        Some(error) if context.state == ContextState::Error => Error::ContextFailed(error),
        _ => Error::ContextUnavailable(format!("context {name} has ended; try again. {cause}")),
    }
}

async fn in_progress(service: &Service, caller: &Caller, starting: Option<&ContextId>) -> Error {
    let described = match starting {
        Some(id) => progress::describe(service, id).await,
        None => None,
    };
    described.unwrap_or_else(|| {
        let name = name(caller);
        Error::InProgress(format!("in progress: context {name} is not ready yet"))
    })
}
