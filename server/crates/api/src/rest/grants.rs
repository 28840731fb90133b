//! `/grants` and `/owner` below a binary, a context or a data file.

use crate::App;
use crate::description::common::name;
use crate::description::{Description, schema};
use crate::http::reply::{self, Failure, Outcome};
use crate::http::request::{ApiRequest, Params};
use axum::http::StatusCode;
use axum::response::Response;
use doyen_auth::audit::Detail;
use doyen_core::records::grants::{Grantee, Right};
use doyen_service::grants::Kind;
use doyen_service::owners::owner_name;
use doyen_service::sharing;
use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::ToSchema;

/// The owner of an object, and its grants.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct GrantList {
    /// A user, or `role:` and a role. Absent if it was created without a login.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub owner: Option<String>,
    /// The role alone, if one is the owner.
    #[serde(rename = "ownerRole", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub owner_role: Option<String>,
    /// Others than the owner get only those that apply to them.
    pub grants: Vec<Grant>,
}

/// The right of a user or of a role.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Grant {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub role: Option<String>,
    #[schema(pattern = "^(see|use)$")]
    pub right: String,
}

fn object(request: &ApiRequest) -> (Kind, &str) {
    let kind = match request.segment(0) {
        "binaries" => Kind::Binary,
        "data" => Kind::DataFile,
        _ => Kind::Context,
    };
    (kind, request.segment(1))
}

pub(super) async fn list(app: &App, request: &ApiRequest) -> Outcome {
    let (kind, name) = object(request);
    let found = sharing::list(&app.service, &request.caller, kind, name).await?;
    let grants = found.grants.into_iter().map(|(grantee, right)| {
        let (user, role) = match grantee {
            Grantee::User(user) => (Some(user), None),
            Grantee::Role(role) => (None, Some(role)),
        };
        let right = right.name().to_owned();
        Grant { user, role, right }
    });
    let list = GrantList {
        owner: found.owner.as_ref().map(owner_name),
        owner_role: match found.owner {
            Some(Grantee::Role(role)) => Some(role),
            Some(Grantee::User(_)) | None => None,
        },
        grants: grants.collect(),
    };
    Ok(reply::json(StatusCode::OK, &list))
}

pub(super) async fn share(app: &App, request: &ApiRequest) -> Outcome {
    let query = &request.query;
    query.allow_only(&["user", "role", "right"])?;
    let rights = query.iter().filter(|(name, _)| *name == "right");
    let rights: Vec<_> = rights.map(|(_, text)| Right::grantable(text)).collect();
    let [Some(right)] = rights[..] else {
        return Ok(reply::bad_parameter("right", "give it once, as see or use"));
    };
    Ok(set(app, request, &grantee(query)?, Some(right)).await)
}

pub(super) async fn unshare(app: &App, request: &ApiRequest) -> Outcome {
    request.query.allow_only(&["user", "role"])?;
    Ok(set(app, request, &grantee(&request.query)?, None).await)
}

pub(super) async fn transfer(app: &App, request: &ApiRequest) -> Outcome {
    request.query.allow_only(&["user", "role"])?;
    let owner = grantee(&request.query)?;
    let changed = sharing::transfer(&app.service, &request.caller, object(request), &owner);
    let mut response = match changed.await {
        Ok(warning) => reply::success_with(StatusCode::OK, None, Vec::from_iter(warning)),
        Err(error) => reply::of_error(error),
    };
    let detail = Detail::of_grant(&owner, Some(Right::Own));
    response.extensions_mut().insert(detail);
    Ok(response)
}

fn grantee(query: &Params) -> Result<Grantee, Failure> {
    let mut given = query.iter().filter_map(|(name, value)| match name {
        "user" => Some(Grantee::User(value.to_owned())),
        "role" => Some(Grantee::Role(value.to_owned())),
        _ => None,
    });
    match (given.next(), given.next()) {
        (Some(grantee), None) => Ok(grantee),
        _ => {
            let text = "name one grantee, with the parameter `user` or `role`";
            Err(reply::error(StatusCode::BAD_REQUEST, text).into())
        }
    }
}

async fn set(app: &App, request: &ApiRequest, grantee: &Grantee, right: Option<Right>) -> Response {
    let changed = sharing::set(
        &app.service,
        &request.caller,
        object(request),
        grantee,
        right,
    );
    let mut response = match changed.await {
        Ok(warning) => reply::success_with(StatusCode::OK, None, Vec::from_iter(warning)),
        Err(error) => reply::of_error(error),
    };
    let detail = Detail::of_grant(grantee, right);
    response.extensions_mut().insert(detail);
    response
}

fn of_object(kind: Kind, action: &str) -> Description {
    let noun = kind.noun();
    Description::new("grants", &format!("{action} a {noun}"))
        .path("name", &name(), &format!("The name of the {noun}."))
        .error(404, &format!("There is no such {noun}."))
}

fn of_grantee(kind: Kind, action: &str) -> Description {
    let name = json!({"type": "string", "minLength": 1, "maxLength": 128});
    of_object(kind, action)
        .query("user", &name, "The grantee; give this or `role`.")
        .query(
            "role",
            &name,
            "Every login with this role; give this or `user`.",
        )
        .error(400, "There is not one grantee, or the object has no owner.")
        .error(403, "The caller is not the owner.")
}

pub(super) fn describe_list(kind: Kind) -> Description {
    of_object(kind, "List the grants of").json(
        200,
        &schema("GrantList"),
        "Users first, then roles.",
    )
}

pub(super) fn describe_share(kind: Kind) -> Description {
    of_grantee(kind, "Share")
        .parameter(json!({
            "name": "right", "in": "query", "required": true,
            "schema": {"type": "string", "enum": ["see", "use"]},
            "description": "It replaces the grantee's present right. `use` includes `see`.",
        }))
        .success(
            200,
            "The grant holds on every server. One without effect gets `warnings`.",
        )
        .error(
            400,
            "The grantee is unknown or the owner, or there are too many grants.",
        )
}

pub(super) fn describe_unshare(kind: Kind) -> Description {
    of_grantee(kind, "Revoke a grant of")
        .success(
            200,
            "It is revoked. Streams that rely on it end within seconds.",
        )
        .error(404, "There is no such grant.")
}

pub(super) fn describe_transfer(kind: Kind) -> Description {
    of_grantee(kind, "Hand over")
        .success(200, "The grantee is the owner, on every server.")
        .error(
            400,
            "The grantee is unknown, or the context cannot be handed over.",
        )
}
