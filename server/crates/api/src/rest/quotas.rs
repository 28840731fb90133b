//! `/quotas`.

use crate::App;
use crate::description::{Description, array, schema};
use crate::http::reply::{self, Outcome};
use crate::http::request::ApiRequest;
use axum::http::StatusCode;
use doyen_core::records::quota::{Resource, Subject};
use doyen_service::quotas::usage::{self, Entry};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The limits of a user or role, and its use.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Quota {
    /// A role's members share its limits.
    #[schema(pattern = "^(user|role)$")]
    pub kind: String,
    pub name: String,
    pub contexts: QuotaUse,
    pub jobs: QuotaUse,
    pub bytes: QuotaUse,
}

/// The use of one resource.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct QuotaUse {
    /// It is above the limit if that was lowered.
    pub used: u64,
    /// Null if there is none.
    pub limit: Option<u64>,
}

impl From<Entry> for Quota {
    fn from(Entry { quota, used }: Entry) -> Self {
        let (kind, name) = match quota.subject().clone() {
            Subject::User(name) => ("user", name),
            Subject::Role(name) => ("role", name),
        };
        let [contexts, jobs, bytes] = Resource::ALL.map(|resource| QuotaUse {
            used: used[&resource],
            limit: quota.limits().get(&resource).copied(),
        });
        Self {
            kind: kind.to_owned(),
            name,
            contexts,
            jobs,
            bytes,
        }
    }
}

pub(super) async fn list(app: &App, request: &ApiRequest) -> Outcome {
    let entries = usage::list(&app.service, &request.caller).await?;
    let quotas: Vec<Quota> = entries.into_iter().map(Quota::from).collect();
    Ok(reply::json(StatusCode::OK, &quotas))
}

pub(super) fn describe_list() -> Description {
    Description::new("quotas", "List the quotas and their use")
        .details("The caller's, and those of the caller's roles; with `all-users`, everybody's.")
        .json(200, &array(&schema("Quota")), "Users first, then roles.")
}
