//! How much of their quotas users and roles use.

use crate::reads::Listing;
use crate::{Error, Service};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::identity::ContextId;
use doyen_core::jobs::quota::UsageSurvey;
use doyen_core::records::quota::{Quota, Resource, Subject};
use doyen_support::task_runner::run_task;
use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;

/// A user or role, with its limits and its use.
pub struct Entry {
    pub quota: Quota,
    pub used: BTreeMap<Resource, u64>,
}

/// Whether any limit is configured.
pub fn has_quotas(service: &Service) -> bool {
    service.extras.quotas.settings.get().is_on()
}

/// The caller and the caller's roles that have a quota. With `all-users`, all such roles, and every user who
/// holds something or is named in the settings.
pub async fn list(service: &Service, caller: &Caller) -> Result<Vec<Entry>, Error> {
    caller.require(Permission::JobsRead)?;
    let quotas = &service.extras.quotas;
    let sees_all = caller.has(Permission::AllUsers);
    let roles = super::of_roles(service, Some(caller)).await?;
    let layout = service.layout()?;
    let mut used = Listing::beside(service, &layout.jobs(&ContextId::new("any")));
    let folders = used.folders().await;
    let mut survey = UsageSurvey::new(&layout, &roles, folders.as_deref());
    let usage = run_task(&mut survey, service, ready).await;
    let usage = usage.map_err(Error::StoreUnavailable)?;
    let settings = quotas.settings.get();
    let mut users = BTreeSet::from([caller.owner()]);
    if sees_all {
        users.extend(usage.users());
        users.extend(settings.named_users());
    }
    let entry = |quota: Quota, member| Entry {
        used: usage.of(&quota, member),
        quota,
    };
    let users = users.into_iter().map(|user| quotas.of_user(caller, user));
    let roles = roles.into_iter().filter_map(|quota| {
        let has_role =
            matches!(quota.subject(), Subject::Role(role) if caller.roles().any(|own| own == role));
        let is_member = has_role || quota.members().contains(caller.owner());
        (is_member || sees_all).then(|| entry(quota, is_member.then_some(caller.owner())))
    });
    Ok(users.map(|quota| entry(quota, None)).chain(roles).collect())
}

/// For each resource that has a limit above 0, the largest share of one that is in use.
pub(crate) async fn highest_ratios(service: &Service) -> Result<BTreeMap<Resource, f64>, Error> {
    let mut highest = BTreeMap::new();
    if !service.extras.quotas.settings.get().is_on() {
        return Ok(highest);
    }
    for Entry { quota, used } in list(service, &Caller::default()).await? {
        for (resource, limit) in quota.limits().iter().filter(|(_, limit)| **limit > 0) {
            let ratio = used[resource] as f64 / *limit as f64;
            let known: &mut f64 = highest.entry(*resource).or_default();
            *known = known.max(ratio);
        }
    }
    Ok(highest)
}
