//! `doyen share`, `doyen unshare`, `doyen hand-over`, `doyen grants` and `doyen versions`.

use super::args::name;
use super::output::{self, cell};
use crate::client::error::Error;
use crate::client::http::Client;
use crate::client::message::{Request, Response};
use clap::{ArgGroup, Args, ValueEnum};
use doyen_api::rest::responses::{BinaryVersion, GrantList};
use doyen_support::text;
use reqwest::{Method, StatusCode};
use serde_json::Value;

pub(super) const EXAMPLES: &str = "\
Examples:
  doyen share context etl use --with-user bob
  doyen share binary wordcount see --with-role analysts
  doyen grants context etl
  doyen unshare context etl --with-user bob

see shows the object, and of a context all its jobs with their logs and results.
use also allows jobs in it or with it. A job runs with the settings and
credentials of its context.";

pub(super) const HAND_OVER_EXAMPLES: &str = "\
Examples:
  doyen hand-over context etl --to-role analysts
  doyen hand-over binary wordcount --to-user bob

Every member of a role that owns an object has an owner's rights. The former
owner keeps none. Grants stay, and the object counts for its creator's quota.";

pub(super) const VERSIONS_EXAMPLES: &str = "\
Examples:
  doyen versions wordcount
  doyen versions wordcount --json | jq -r '.[0].sha256'

A job names the version that it ran by its SHA-256.";

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Kind {
    Context,
    Binary,
    Data,
}

#[derive(Debug, Args)]
pub(crate) struct ObjectArgs {
    /// The kind of object
    kind: Kind,
    /// Its name
    #[arg(value_parser = name)]
    name: String,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("grantee").required(true).args(["with_user", "with_role"])))]
pub(crate) struct GranteeArgs {
    #[command(flatten)]
    object: ObjectArgs,
    /// The user who gets or loses the right
    #[arg(long, value_name = "USER")]
    with_user: Option<String>,
    /// The role that gets or loses the right
    #[arg(long, value_name = "ROLE")]
    with_role: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct ShareArgs {
    #[command(flatten)]
    grantee: GranteeArgs,
    /// The right; it replaces the present one
    #[arg(value_parser = ["see", "use"])]
    right: String,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("owner").required(true).args(["to_user", "to_role"])))]
pub(crate) struct HandOverArgs {
    #[command(flatten)]
    object: ObjectArgs,
    /// The user who becomes the owner
    #[arg(long, value_name = "USER")]
    to_user: Option<String>,
    /// The role that becomes the owner
    #[arg(long, value_name = "ROLE")]
    to_role: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct VersionsArgs {
    /// The binary
    #[arg(value_parser = name)]
    name: String,
}

impl ObjectArgs {
    fn request(&self, method: Method, below: &str) -> Request {
        let root = match self.kind {
            Kind::Context => "contexts",
            Kind::Binary => "binaries",
            Kind::Data => "data",
        };
        Request::new(method, &[root, &self.name, below])
    }
}

impl GranteeArgs {
    fn request(&self, method: Method) -> Request {
        let request = self.object.request(method, "grants");
        request
            .query("user", self.with_user.as_ref())
            .query("role", self.with_role.as_ref())
    }

    fn grantee(&self) -> String {
        user_or_role(self.with_user.as_deref(), self.with_role.as_deref())
    }
}

fn user_or_role(user: Option<&str>, role: Option<&str>) -> String {
    role.map_or_else(
        || user.unwrap_or_default().to_owned(),
        |role| format!("role {role}"),
    )
}

pub(super) async fn share(client: &Client, args: &ShareArgs, json: bool) -> Result<(), Error> {
    let grantee = &args.grantee;
    let right = &args.right;
    let request = grantee.request(Method::POST).query("right", Some(right));
    let done = format!(
        "Shared {}: {} may {right} it",
        grantee.object.name,
        grantee.grantee()
    );
    report(client, &client.call(&request).await?, &done, json)
}

pub(super) async fn unshare(client: &Client, args: &GranteeArgs, json: bool) -> Result<(), Error> {
    let response = client.send(&args.request(Method::DELETE)).await?;
    let done = format!(
        "Revoked the grant of {} to {}",
        args.object.name,
        args.grantee()
    );
    // An attempt whose response was lost may have revoked it.
    if response.status != StatusCode::NOT_FOUND || !response.is_repeat {
        return report(client, &response.success()?, &done, json);
    }
    if json {
        return output::json(br#"{"status":"SUCCESS"}"#);
    }
    text::line(&done);
    Ok(())
}

pub(super) async fn hand_over(
    client: &Client,
    args: &HandOverArgs,
    json: bool,
) -> Result<(), Error> {
    let request = args
        .object
        .request(Method::PUT, "owner")
        .query("user", args.to_user.as_ref())
        .query("role", args.to_role.as_ref());
    let owner = user_or_role(args.to_user.as_deref(), args.to_role.as_deref());
    let done = format!("Handed {} over to {owner}", args.object.name);
    report(client, &client.call(&request).await?, &done, json)
}

fn report(client: &Client, response: &Response, done: &str, json: bool) -> Result<(), Error> {
    output::warnings(client, &response.json()?);
    if json {
        return output::json(response.json::<Value>()?.to_string().as_bytes());
    }
    text::line(done);
    Ok(())
}

pub(super) async fn list(client: &Client, args: &ObjectArgs, json: bool) -> Result<(), Error> {
    let response = client.call(&args.request(Method::GET, "grants")).await?;
    if json {
        return output::body(&response);
    }
    let list: GrantList = response.json()?;
    let owner = list.owner.map(|owner| match list.owner_role {
        Some(role) => vec![String::new(), role, "own".to_owned()],
        None => vec![owner, String::new(), "own".to_owned()],
    });
    let columns = ["user", "role", "right"];
    let grants = list.grants.into_iter();
    let grants = grants.map(|grant| vec![cell(grant.user), cell(grant.role), grant.right]);
    output::table(&columns, &[], owner.into_iter().chain(grants).collect());
    Ok(())
}

pub(super) async fn versions(
    client: &Client,
    args: &VersionsArgs,
    json: bool,
) -> Result<(), Error> {
    let request = Request::get(&["binaries", &args.name, "versions"]);
    let response = client.call(&request).await?;
    if json {
        return output::body(&response);
    }
    let versions: Vec<BinaryVersion> = response.json()?;
    let rows = versions.into_iter().map(|version| {
        vec![
            output::time(&version.upload_time),
            cell(version.uploader),
            indicatif::HumanBytes(version.bytes).to_string(),
            version.sha256,
        ]
    });
    output::table(
        &["uploaded", "uploader", "size", "sha256"],
        &[],
        rows.collect(),
    );
    Ok(())
}
