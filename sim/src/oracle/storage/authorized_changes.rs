//! `authorized_changes`: no user's request changes another's object without a right to it.
//!
//! | check | assumes |
//! | --- | --- |
//! | a commit changes only what its user owns at that moment, unless an administrator asked | uploads are protected |
//! | a new binary, data file or list of uploads belongs to its user | nothing |
//! | an object keeps its owner and its grants, except for what the request names | nothing |
//!
//! It reads the records as JSON, so that it shares no check with core. Rule O2.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::model::Request;
use crate::schedule::users::{ADMINISTRATOR, ANONYMOUS};
use crate::trace::observation::{Observation, TaskObservation, Written};
use doyen_core::identity::ContextId;
use doyen_core::store::key::Key;
use doyen_core::time::Time;
use serde_json::Value;
use std::collections::BTreeMap;

const NAME: &str = "authorized_changes";

/// The oracle `authorized_changes`.
#[derive(Debug, Default)]
pub(crate) struct AuthorizedChanges {
    /// Each with its user, by id.
    requests: BTreeMap<String, (String, Request)>,
    objects: BTreeMap<Key, Access>,
}

/// Who may do what with an object. Roles are written as in schedules.
#[derive(Clone, Debug, PartialEq)]
struct Access {
    owner: String,
    grants: BTreeMap<String, Value>,
}

impl Access {
    /// `None` for a record that is nobody's object.
    fn of(record: &Value) -> Option<Self> {
        let ownerless = record.get("versions").map(|_| "");
        let creator = record["owner"].as_str().or(record["user"].as_str());
        let new_owner = &record["grants"]["owner"];
        let owner = match (new_owner["role"].as_str(), new_owner["user"].as_str()) {
            (Some(role), _) => format!("@{role}"),
            (None, user) => user.or(creator).or(ownerless)?.to_owned(),
        };
        let mut grants = BTreeMap::new();
        for (table, prefix) in [("users", ""), ("roles", "@")] {
            for (name, right) in record["grants"][table].as_object().into_iter().flatten() {
                grants.insert(format!("{prefix}{name}"), right.clone());
            }
        }
        Some(Self { owner, grants })
    }

    fn new(owner: &str) -> Self {
        Self {
            owner: owner.to_owned(),
            grants: BTreeMap::new(),
        }
    }

    fn is_owned_by(&self, user: &str) -> bool {
        let is_member = self.owner.starts_with('@') && user.ends_with(&self.owner);
        user == ADMINISTRATOR || user == self.owner || is_member
    }

    fn after(mut self, request: &Request) -> Self {
        match request {
            Request::Grant {
                to, revoke: true, ..
            } => _ = self.grants.remove(to),
            Request::Grant { to, .. } => _ = self.grants.insert(to.clone(), "use".into()),
            Request::HandOver { to, .. } => {
                self.grants.remove(to);
                self.owner.clone_from(to);
            }
            _ => {}
        }
        self
    }
}

impl Oracle for AuthorizedChanges {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        0
    }

    fn seen(&mut self, _: Time, _: &Observation<'_>, _: &Facts) -> CheckResult {
        Ok(())
    }

    fn task_seen(
        &mut self,
        at: Time,
        observation: &TaskObservation<'_>,
        facts: &Facts,
    ) -> CheckResult {
        match *observation {
            TaskObservation::ChangeAuthenticated { id, user, what } => {
                self.requests
                    .insert(id.to_owned(), (user.to_owned(), what.clone()));
                Ok(())
            }
            TaskObservation::Store(ref written) => self.committed(at, written, facts),
            _ => Ok(()),
        }
    }
}

impl AuthorizedChanges {
    fn committed(&mut self, at: Time, written: &Written<'_>, facts: &Facts) -> CheckResult {
        let id = written.transaction.id.0.split('/').next();
        let Some((user, request)) = id.and_then(|id| self.requests.get(id)) else {
            return Ok(());
        };
        for key in written.changed {
            let record = written
                .store
                .get(key)
                .and_then(|stored| stored.value.read::<Value>().ok());
            let after = record.as_ref().and_then(Access::of);
            let before = match &after {
                Some(after) => self.objects.insert(key.clone(), after.clone()),
                None => self.objects.remove(key),
            };
            let context = facts.records.contexts.get(&ContextId::new(key.name()));
            // The grants of a context that has ended allow nothing, and anybody may delete them.
            let has_ended = context.is_none() && key.as_str().contains("/context-grants/");
            if user == ANONYMOUS || has_ended {
                continue;
            }
            let creator = context.map_or(user, |context| &context.value.user);
            let before = before.unwrap_or_else(|| Access::new(creator));
            ensure!(
                NAME,
                at,
                before.is_owned_by(user),
                "foreign",
                "a request of {user} changed `{key}`, which belongs to {}",
                before.owner
            );
            let expected = before.after(request);
            ensure!(
                NAME,
                at,
                after.as_ref().is_none_or(|after| *after == expected),
                "rights",
                "a request of {user} left `{key}` with {after:?} instead of {expected:?}"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, layout};
    use doyen_core::store::encode;
    use serde_json::json;

    /// The verdict on an upload that writes this record over a binary of ann.
    fn verdict(user: &str, record: &Value) -> Option<String> {
        let mut history = History::cluster(AuthorizedChanges::default(), vec![]);
        let key = layout().binary("b");
        let first = history
            .transaction()
            .create(key.clone(), encode(&json!({"owner": "ann"})));
        let second = history.transaction().put_any(key, encode(record));
        let what = &Request::UploadBinary {
            binary: "b".into(),
            content: 1,
        };
        for (user, transaction) in [("ann", first), (user, second)] {
            let id = &transaction.id.0;
            history.sees_task(&TaskObservation::ChangeAuthenticated { id, user, what });
            history.task_commits(&transaction);
        }
        history
            .verdict()
            .err()
            .map(|violation| violation.fingerprint)
    }

    #[test]
    fn only_owner_or_administrator_changes() {
        let record = json!({"owner": "ann"});
        assert_eq!(verdict("ann", &record), None);
        assert_eq!(verdict(ADMINISTRATOR, &record), None);
        assert_eq!(
            verdict("bob", &record).unwrap(),
            "authorized_changes/foreign"
        );
    }

    #[test]
    fn upload_keeps_owner_and_grants() {
        let shared = json!({"owner": "ann", "grants": {"roles": {"ml": "use"}}});
        for record in [json!({"owner": "admin"}), shared] {
            assert_eq!(
                verdict(ADMINISTRATOR, &record).unwrap(),
                "authorized_changes/rights"
            );
        }
    }
}
