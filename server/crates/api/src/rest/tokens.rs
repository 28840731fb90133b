//! `/tokens`, and `/users/{user}/objects`.

use crate::App;
use crate::description::{Description, array, boolean, common, schema};
use crate::http::reply::{self, Failure, Outcome};
use crate::http::request::ApiRequest;
use axum::http::StatusCode;
use axum::response::Response;
use doyen_auth::Source;
use doyen_auth::audit::Detail;
use doyen_auth::tokens::{COMMENT_CHARS_MAX, NAMES_MAX, parse_time, time_text};
use doyen_core::records::tokens::TokenRecord;
use doyen_core::time::Stamp;
use doyen_service::belongings::{self, Belonging, Relation};
use doyen_service::tokens;
use doyen_support::time::now;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;

const TAG: &str = "tokens";
const NOT_STORED: &str = "`doyen.access.stored-tokens` is off.";
const OTHER_USER: &str = "It is another user's, and the caller lacks `all-users`.";

/// A token, without its secret.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Token {
    /// The beginning of its SHA-256, as in the audit log.
    pub id: String,
    pub user: String,
    pub permissions: Vec<String>,
    pub roles: Vec<String>,
    pub created: Option<String>,
    /// Null if it never does.
    pub expires: Option<String>,
    pub expired: bool,
    pub comment: Option<String>,
    /// When it was revoked.
    pub revoked: Option<String>,
    /// `file` for a token that only the token file of the answering server has.
    #[schema(pattern = "^(store|file)$")]
    pub source: String,
}

/// Something that a user owns or was granted.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct UserObject {
    #[schema(pattern = "^(context|job|batch|session|binary|data)$")]
    pub kind: String,
    /// Its name or id.
    pub name: String,
    /// `see` and `use` are grants. `created`: the context was handed over, and still runs with
    /// this user's settings.
    #[schema(pattern = "^(own|use|see|created)$")]
    pub right: String,
}

impl Token {
    pub fn new(token: TokenRecord, source: Source) -> Self {
        Self {
            id: token.id().to_owned(),
            expired: token.is_expired(now()),
            created: token.created.and_then(time_text),
            expires: token.expires.and_then(time_text),
            revoked: token.revoked.and_then(time_text),
            user: token.user,
            permissions: token.permissions,
            roles: token.roles,
            comment: token.comment,
            source: String::from(match source {
                Source::Store => "store",
                Source::File => "file",
            }),
        }
    }
}

impl From<Belonging> for UserObject {
    fn from(Belonging { kind, name, tie }: Belonging) -> Self {
        let right = match tie {
            Relation::Right(right) => right.name(),
            Relation::Creator => "created",
        };
        Self {
            kind: kind.to_owned(),
            name,
            right: right.to_owned(),
        }
    }
}

/// Never stale: an administrator relies on the list being complete.
pub(super) async fn list(app: &App, request: &ApiRequest) -> Outcome {
    request.query.allow_only(&["user"])?;
    let found = tokens::list(&app.service, &request.caller, request.query.get("user")).await?;
    let shown = |(token, source)| Token::new(token, source);
    let body: Vec<_> = found.into_iter().map(shown).collect();
    Ok(reply::json(StatusCode::OK, &body))
}

pub(super) async fn add(app: &App, request: &ApiRequest) -> Outcome {
    let query = &request.query;
    query.allow_only(&[
        "user",
        "permission",
        "role",
        "expires",
        "created",
        "comment",
        "imported",
    ])?;
    let all = |name: &str| -> Vec<String> {
        let given = query.iter().filter(|(key, _)| *key == name);
        given.map(|(_, value)| value.to_owned()).collect()
    };
    let mut token = TokenRecord::default();
    token.sha256 = request.segment(1).to_ascii_lowercase();
    token.user = query.get("user").unwrap_or_default().to_owned();
    (token.permissions, token.roles) = (all("permission"), all("role"));
    token.expires = time(request, "expires")?;
    token.created = time(request, "created")?.or_else(|| Some(now()));
    token.comment = query.get("comment").map(str::to_owned);
    token.is_from_file = query.boolean("imported")? == Some(true);
    let stored = tokens::add(&app.service, &request.caller, token).await?;
    let detail = Detail::NewToken {
        grantee: format!("user {}", stored.user),
        permissions: stored.permissions.clone(),
        roles: stored.roles.clone(),
    };
    let mut response = reply::json(StatusCode::OK, &Token::new(stored, Source::Store));
    response.extensions_mut().insert(detail);
    Ok(response)
}

fn time(request: &ApiRequest, name: &str) -> Result<Option<Stamp>, Failure> {
    let expected = "expected a time such as 2030-01-31T12:00:00Z";
    let parse = |text| parse_time(text).ok_or_else(|| reply::bad_parameter(name, expected).into());
    request.query.get(name).map(parse).transpose()
}

pub(super) async fn revoke(app: &App, request: &ApiRequest) -> Outcome {
    let id = Some(request.segment(1));
    let revoked = tokens::revoke(&app.service, &request.caller, id, None);
    Ok(respond_revoked(revoked.await?))
}

pub(super) async fn revoke_of_user(app: &App, request: &ApiRequest) -> Outcome {
    let user = Some(request.segment(1));
    let revoked = tokens::revoke(&app.service, &request.caller, None, user);
    Ok(respond_revoked(revoked.await?))
}

fn respond_revoked(revoked: Vec<TokenRecord>) -> Response {
    let shown = |token| Token::new(token, Source::Store);
    let body: Vec<_> = revoked.into_iter().map(shown).collect();
    let tokens = body.iter().map(|token| token.id.clone()).collect();
    let mut response = reply::json(StatusCode::OK, &body);
    response
        .extensions_mut()
        .insert(Detail::Revocation { tokens });
    response
}

pub(super) async fn objects(app: &App, request: &ApiRequest) -> Outcome {
    let found = belongings::of(&app.service, &request.caller, request.segment(1)).await?;
    let body: Vec<_> = found.into_iter().map(UserObject::from).collect();
    Ok(reply::json(StatusCode::OK, &body))
}

fn name() -> Value {
    json!({"type": "string", "minLength": 1, "maxLength": 128})
}

fn of_user(summary: &str) -> Description {
    Description::new(TAG, summary)
        .path("user", &common::name(), "The user's exact name.")
        .error(404, "No name is that long.")
        .error(403, OTHER_USER)
}

pub(super) fn describe_list() -> Description {
    let user = json!({"type": "string"});
    Description::new(TAG, "List the tokens that are not revoked")
        .details("Without `all-users`, only the caller's own.")
        .query("user", &user, "Only those of this user.")
        .json(200, &array(&schema("Token")), "By user, then by age.")
        .error(403, OTHER_USER)
}

pub(super) fn describe_add() -> Description {
    let hash = json!({"type": "string", "pattern": "^[0-9a-fA-F]{64}$"});
    let time = json!({"type": "string", "format": "date-time"});
    let names = json!({"type": "array", "items": name(), "maxItems": NAMES_MAX});
    let comment = json!({"type": "string", "maxLength": COMMENT_CHARS_MAX});
    Description::new(TAG, "Store a token")
        .details(
            "The client makes the token, `doyen_` and 64 random hexadecimal digits, and sends only \
             its hash. So a repeat stores nothing twice. A token that was revoked stays so.",
        )
        .path("id", &hash, "The SHA-256 of the whole token.")
        .parameter(json!({
            "name": "user", "in": "query", "required": true, "schema": name(),
            "description": "The user that it logs in.",
        }))
        .query("permission", &names, "A permission or a group; repeat it.")
        .query("role", &names, "A role for grants and quotas; repeat it.")
        .query("expires", &time, "When it stops working; by default never.")
        .query("created", &time, "By default now.")
        .query("comment", &comment, "A note for lists.")
        .query(
            "imported",
            &boolean(false),
            "A token file may still have it.",
        )
        .json(200, &schema("Token"), "The token, as it is stored.")
        .error(
            400,
            "The store has it with other rights, or is at its limit of tokens.",
        )
        .error(400, NOT_STORED)
        .error(403, OTHER_USER)
        .error(403, "The caller lacks a permission or a role of the token.")
}

pub(super) fn describe_revoke() -> Description {
    Description::new(TAG, "Revoke a token")
        .details("It may be in the store, or in this server's token file. A repeat succeeds.")
        .path("id", &name(), "Its id, or its whole SHA-256.")
        .json(200, &array(&schema("Token")), "The revoked token.")
        .error(400, NOT_STORED)
        .error(404, "The caller has no such token to revoke.")
}

pub(super) fn describe_revoke_of_user() -> Description {
    let text = "The user's tokens, also those that were revoked before.";
    of_user("Revoke all tokens of a user")
        .json(200, &array(&schema("Token")), text)
        .error(400, NOT_STORED)
}

pub(super) fn describe_objects() -> Description {
    let text = "Without what has ended, and without what the user has through a role.";
    of_user("List what a user owns or was granted").json(200, &array(&schema("UserObject")), text)
}
