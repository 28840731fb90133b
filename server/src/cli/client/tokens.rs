//! `doyen token` at a server, and `doyen offboard`.

use super::output;
use crate::client::error::Error;
use crate::client::http::Client;
use crate::client::message::Request;
use doyen_api::rest::responses::{Token, UserObject};
use doyen_auth::check_name;
use doyen_auth::tokens::time_text;
use doyen_core::records::tokens::TokenRecord;
use doyen_support::text;
use reqwest::Method;
use serde_json::json;

pub(super) const EXAMPLES: &str = "\
Examples:
  doyen offboard ann --dry-run
  doyen offboard ann

Revokes the user's tokens, and lists the contexts, jobs, Livy batches and
sessions, binaries and data files that they own or were granted. It stops and
deletes nothing. It needs the permissions tokens and all-users.

Disable a password, a certificate or a single sign-on where it comes from.";

#[derive(Debug, clap::Args)]
pub(crate) struct OffboardArgs {
    /// The user's exact name
    #[arg(value_name = "USER", value_parser = user)]
    name: String,
    /// Only list, and revoke nothing
    #[arg(long)]
    dry_run: bool,
}

pub(in crate::cli) fn user(text: &str) -> Result<String, &'static str> {
    check_name(text).map(|()| text.to_owned())
}

pub(in crate::cli) async fn list(client: &Client, user: Option<&str>) -> Result<Vec<Token>, Error> {
    let request = Request::get(&["tokens"]).query("user", user);
    client.call(&request).await?.json()
}

pub(in crate::cli) async fn add(client: &Client, token: &TokenRecord) -> Result<Token, Error> {
    let mut request = Request::new(Method::PUT, &["tokens", &token.sha256])
        .query("user", Some(&token.user))
        .query("created", token.created.and_then(time_text))
        .query("expires", token.expires.and_then(time_text))
        .query("comment", token.comment.as_ref())
        .query("imported", token.is_from_file.then_some(true));
    for (name, values) in [("permission", &token.permissions), ("role", &token.roles)] {
        for value in values {
            request = request.query(name, Some(value));
        }
    }
    client.call(&request).await?.json()
}

pub(in crate::cli) async fn revoke(client: &Client, id: &str) -> Result<Vec<Token>, Error> {
    let request = Request::new(Method::DELETE, &["tokens", id]);
    client.call(&request).await?.json()
}

pub(in crate::cli) async fn revoke_all(client: &Client, user: &str) -> Result<Vec<Token>, Error> {
    let request = Request::new(Method::DELETE, &["users", user, "tokens"]);
    client.call(&request).await?.json()
}

/// The objects are listed last, so that the tokens add none meanwhile. They are also listed if the
/// tokens cannot be revoked.
pub(super) async fn offboard(
    client: &Client,
    args: &OffboardArgs,
    json: bool,
) -> Result<(), Error> {
    let user = args.name.as_str();
    let mut tokens = list(client, Some(user)).await?;
    let had_tokens = !tokens.is_empty();
    let mut done = Ok(());
    // Also without any: the server knows whether another's token file may have one.
    if !args.dry_run {
        match revoke_all(client, user).await {
            Ok(_) if !had_tokens => {}
            Ok(revoked) => tokens = revoked,
            Err(error) => {
                // The error says how many the server has revoked. These remain.
                tokens = list(client, Some(user)).await.unwrap_or(tokens);
                done = Err(error);
            }
        }
    }
    let objects = client
        .call(&Request::get(&["users", user, "objects"]))
        .await;
    let objects: Vec<UserObject> = objects?.json()?;
    if json {
        text::line(&json!({"user": user, "tokens": tokens, "objects": objects}).to_string());
    } else if !had_tokens && objects.is_empty() {
        text::line(&format!(
            "{user} owns nothing, and has no token in the store or in this server's token file. The \
             case of a name matters."
        ));
    } else if !tokens.is_empty() || !objects.is_empty() {
        show(tokens, objects);
    }
    done.map_err(|error| match error {
        Error::Failed(why) => Error::Failed(format!("not all tokens were revoked: {why}")),
        other => other,
    })
}

fn show(tokens: Vec<Token>, objects: Vec<UserObject>) {
    let tokens = tokens.into_iter().map(|token| {
        let state = match (&token.revoked, token.expired) {
            (Some(_), _) => "revoked",
            (None, true) => "expired",
            (None, false) => "valid",
        };
        vec!["token".to_owned(), token.id, state.to_owned()]
    });
    let objects = objects.into_iter().map(|object| {
        let state = match object.right.as_str() {
            "own" => "owned".to_owned(),
            "created" => "created, and handed over".to_owned(),
            right => format!("granted: {right}"),
        };
        vec![object.kind, object.name, state]
    });
    output::table(
        &["kind", "name", "state"],
        &[],
        tokens.chain(objects).collect(),
    );
}
