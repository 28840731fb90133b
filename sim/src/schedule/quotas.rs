//! The quotas of a schedule, which every server has. They are kept in [`Schedule::rest`].

use super::check::{InvalidValue, Path};
use super::model::Schedule;
use doyen_core::records::quota::{Account, Limits, Quota, Resource, Subject};
use serde::{Deserialize, Serialize};

/// A list of quotas, which every server has.
pub(crate) const QUOTAS: &str = "quotas";

/// The quota of one user, or of the members of a role together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ScheduledQuota {
    /// The role. Without it, `users` must name exactly one user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) role: Option<String>,
    /// The members of the role. Servers know the first from their configuration, and the others
    /// from their requests.
    pub(crate) users: Vec<String>,
    /// The limits: `{ contexts = 1, jobs = 2, bytes = 3 }`.
    pub(crate) limits: Limits,
}

impl ScheduledQuota {
    pub(crate) fn subject(&self) -> Subject {
        match &self.role {
            Some(role) => Subject::Role(role.clone()),
            None => Subject::User(self.users.concat()),
        }
    }

    pub(crate) fn limit(&self, resource: Resource) -> Option<u64> {
        self.limits.get(&resource).copied()
    }
}

impl Schedule {
    /// # Errors
    /// The value of `quotas` is invalid.
    pub(crate) fn quotas(&self) -> Result<Vec<ScheduledQuota>, InvalidValue> {
        let Some(quotas) = self.rest.get(QUOTAS).cloned() else {
            return Ok(Vec::new());
        };
        let wrong = |what: &str| InvalidValue {
            path: Path::key(QUOTAS),
            what: what.to_owned(),
        };
        let quotas = quotas.try_into::<Vec<ScheduledQuota>>();
        let quotas = quotas.map_err(|error| wrong(error.message()))?;
        match quotas
            .iter()
            .all(|quota| quota.role.is_some() || quota.users.len() == 1)
        {
            true => Ok(quotas),
            false => Err(wrong("a quota without `role` has one user")),
        }
    }

    /// The account to which a server charges this user's requests.
    pub(crate) fn account(&self, user: &str) -> Option<Account> {
        let of = |quota: ScheduledQuota| {
            let is_member = quota.users.iter().any(|member| member == user);
            let Some(role) = quota.role else {
                return is_member.then(|| Quota::of_user(user, quota.limits));
            };
            let configured = quota.users.into_iter().take(1).collect();
            Some(Quota::of_role(
                &role,
                quota.limits,
                configured,
                Some(is_member),
            ))
        };
        let quotas: Vec<Quota> = self.quotas().ok()?.into_iter().filter_map(of).collect();
        let user = user.to_owned();
        (!quotas.is_empty()).then_some(Account { user, quotas })
    }
}
