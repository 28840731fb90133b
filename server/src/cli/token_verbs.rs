//! `doyen token`: creates, lists and revokes tokens, through a server or in a token file.

use super::client::{RETRY_FOR, tokens as remote};
use crate::client::connection::ConnectionArgs;
use crate::client::error::Error;
use crate::client::http::Client;
use crate::client::with_client;
use clap::{ArgGroup, Args, Subcommand};
use doyen_api::rest::responses::Token;
use doyen_auth::tokens::{self, Entry};
use doyen_auth::{Permissions, Source, check_role};
use doyen_config::{ConfigArgs, Settings};
use doyen_core::records::tokens::ID_LENGTH;
use doyen_support::text;
use serde_json::json;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use time::OffsetDateTime;

pub(super) const EXAMPLES: &str = "\
Examples:
  doyen token create etl -p jobs,contexts:read --expires-in 90d
  doyen token list
  doyen token revoke 3f9a1c0b77de
  doyen token import /etc/doyen/tokens
  doyen token create admin --permissions '*' --file /etc/doyen/tokens

These commands call any server that has doyen.access.stored-tokens, and need the
permission tokens. With --file or --config they edit a token file instead, and
call no server. Servers on other hosts then need a copy.

Permissions, of which a group such as jobs grants all members and * grants all:
  binaries:read|upload|delete            jobs:read|start|delete|log
  contexts:read|start|delete|reset|log   data:read|upload|delete|reset
  objects:read|delete   cluster:read|leave   events:read   metrics:read   drain
  spark-connect   tokens   all-users (extends the others to every user's objects)";

#[derive(Debug, Subcommand)]
pub(crate) enum TokenVerb {
    /// Create a token and print it; only its hash is stored
    #[command(after_help = EXAMPLES)]
    Create(CreateArgs),
    /// List the tokens with their users, permissions and expiry
    #[command(after_help = EXAMPLES)]
    List(PlaceArgs),
    /// Revoke one token, or all tokens of a user
    #[command(after_help = EXAMPLES, mut_arg("user", |login| login.long("login-user")))]
    Revoke(RevokeArgs),
    /// Move the tokens of a token file into the store
    #[command(after_help = EXAMPLES)]
    Import(ImportArgs),
}

#[derive(Debug, Args)]
pub(crate) struct PlaceArgs {
    /// Use this token file, and call no server; --config uses that of doyen.token-file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["config", "set"])]
    file: Option<PathBuf>,
    #[command(flatten)]
    config: ConfigArgs,
    /// Print JSON instead of text
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// The user that the token logs in
    #[arg(value_name = "USER", value_parser = remote::user)]
    owner: String,
    /// What the token may do, separated by commas
    #[arg(long, short, required = true, value_name = "LIST")]
    #[arg(value_delimiter = ',', value_parser = permission)]
    permissions: Vec<String>,
    /// Roles of the token for grants and quotas, separated by commas; they add no permission
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = role)]
    roles: Vec<String>,
    /// The token stops working after this time, e.g. 12h or 90d [default: never]
    #[arg(long = "expires-in", value_name = "DURATION", value_parser = expiry)]
    expires: Option<String>,
    /// A note for `doyen token list`
    #[arg(long, value_name = "TEXT")]
    comment: Option<String>,
    #[command(flatten)]
    common: PlaceArgs,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("which").required(true).args(["id", "owner"])))]
pub(crate) struct RevokeArgs {
    /// The id of the token, from `doyen token list` or the audit log; or the token itself
    #[arg(value_parser = id)]
    id: Option<String>,
    /// Revoke every token of this user
    #[arg(long = "user", value_name = "USER")]
    owner: Option<String>,
    #[command(flatten)]
    common: PlaceArgs,
}

#[derive(Debug, Args)]
pub(crate) struct ImportArgs {
    /// The token file; the moved tokens are removed from it
    file: PathBuf,
    /// Leave the tokens of this user in the file; may be repeated
    #[arg(long, value_name = "USER")]
    except: Vec<String>,
    #[command(flatten)]
    connection: ConnectionArgs,
}

pub(super) fn run(verb: &TokenVerb) -> ExitCode {
    let done = match verb {
        TokenVerb::Create(args) => create(args),
        TokenVerb::List(place) => list(place),
        TokenVerb::Revoke(args) => revoke(args),
        TokenVerb::Import(args) => with_client(&args.connection, RETRY_FOR, async |client| {
            import(client, args).await
        }),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => text::fail(error.exit_code(), &error),
    }
}

impl PlaceArgs {
    /// Does the work in the token file that the flags name, or else at a server.
    fn run(
        &self,
        in_file: impl FnOnce(&Path) -> anyhow::Result<Vec<Entry>>,
        at_server: impl AsyncFnOnce(&Client) -> Result<Vec<Token>, Error>,
    ) -> Result<Vec<Token>, Error> {
        let mut tokens = Vec::new();
        match self.path()? {
            Some(file) => {
                for entry in in_file(&file).map_err(failed)? {
                    tokens.push(Token::new(entry.record().map_err(failed)?, Source::File));
                }
            }
            None => with_client(&self.connection, RETRY_FOR, async |client| {
                tokens = at_server(client).await?;
                Ok(())
            })?,
        }
        Ok(tokens)
    }

    fn path(&self) -> Result<Option<PathBuf>, Error> {
        if self.file.is_none() && self.config == ConfigArgs::default() {
            return Ok(None);
        }
        if !self.connection.named_servers()?.is_empty() {
            let text = "--url names a server, and --file or --config a file: give only one of them";
            return Err(Error::Usage(text.to_owned()));
        }
        if self.file.is_some() {
            return Ok(self.file.clone());
        }
        let loaded = Settings::load_with(self.config.config.as_deref(), &self.config.set);
        let (settings, _) = loaded.map_err(|errors| Error::Usage(errors.to_string()))?;
        let missing = "no token file: the configuration does not set doyen.token-file; for tokens \
                       in the store, leave out --config";
        let file = settings.token_file.map(Some);
        file.ok_or_else(|| Error::Usage(missing.to_owned()))
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn failed(error: anyhow::Error) -> Error {
    Error::Failed(format!("{error:#}"))
}

fn create(args: &CreateArgs) -> Result<(), Error> {
    let (secret, mut entry) = Entry::generate(&args.owner, &args.permissions).map_err(failed)?;
    entry.roles.clone_from(&args.roles);
    entry.expires.clone_from(&args.expires);
    entry.comment.clone_from(&args.comment);
    let mut record = entry.record().map_err(failed)?;
    record.is_from_file = false;
    let created = args.common.run(
        |file| tokens::add(file, &entry).map(|()| vec![entry.clone()]),
        async |client| Ok(vec![remote::add(client, &record).await?]),
    )?;
    for token in created {
        if args.common.json {
            let mut object = json!(token);
            object["token"] = secret.as_str().into();
            text::line(&object.to_string());
        } else {
            let id = token.id;
            let user = token.user;
            text::error(&format!(
                "Created token {id} for {user}. Save it now: it cannot be shown again."
            ));
            text::line(&secret);
        }
    }
    Ok(())
}

fn list(place: &PlaceArgs) -> Result<(), Error> {
    let found = place.run(tokens::list, async |client| {
        remote::list(client, None).await
    })?;
    match place.json {
        true => text::line(&json!(found).to_string()),
        false => show(&found),
    }
    Ok(())
}

fn revoke(args: &RevokeArgs) -> Result<(), Error> {
    let matches = |entry: &Entry| {
        args.id
            .as_ref()
            .is_some_and(|id| id.eq_ignore_ascii_case(entry.id()))
            || args.owner.as_ref() == Some(&entry.user)
    };
    let revoked = args.common.run(
        |file| tokens::remove(file, matches),
        async |client| match (&args.id, &args.owner) {
            (Some(id), _) => remote::revoke(client, id).await,
            (None, user) => remote::revoke_all(client, user.as_deref().unwrap_or_default()).await,
        },
    )?;
    if revoked.is_empty() {
        let place = args.common.path()?.map(|file| file.display().to_string());
        return Err(Error::Failed(format!(
            "{} has no such token; `doyen token list` shows the ids",
            place.as_deref().unwrap_or("the site")
        )));
    }
    if args.common.json {
        text::line(&json!(revoked).to_string());
    } else {
        for token in revoked {
            text::line(&format!("Revoked token {} of {}.", token.id, token.user));
        }
        if args.common.path()?.is_some() {
            text::error(
                "That changed only this file: copy it to every host. To revoke tokens in the store, \
                 leave out --file and --config.",
            );
        }
    }
    Ok(())
}

/// The file changes last, so that an interrupted command can be repeated.
async fn import(client: &Client, args: &ImportArgs) -> Result<(), Error> {
    let mut entries = tokens::list(&args.file).map_err(failed)?;
    let is_absent = |user: &&String| entries.iter().all(|entry| entry.user != **user);
    if let Some(user) = args.except.iter().find(is_absent) {
        let file = args.file.display();
        return Err(Error::Usage(format!(
            "--except: {file} has no token of {user}"
        )));
    }
    entries.retain(|entry| !args.except.contains(&entry.user));
    for entry in &entries {
        let id = entry.id();
        let user = &entry.user;
        let stored = remote::add(client, &entry.record().map_err(failed)?).await;
        let stored = stored.map_err(|error| match error {
            Error::Failed(why) => Error::Failed(format!("token {id} of {user}: {why}")),
            other => other,
        })?;
        text::line(&match stored.revoked {
            Some(_) => format!("Token {id} of {user} was revoked, and stays so."),
            None => format!("Stored token {id} of {user}."),
        });
    }
    let moved: BTreeSet<_> = entries.iter().map(Entry::id).collect();
    let removed = tokens::remove(&args.file, |entry| moved.contains(entry.id()));
    removed
        .map_err(|error| failed(error.context("the tokens are stored, but still in the file")))?;
    text::line(&format!(
        "Removed {} tokens from {}. Copy it to every host.",
        moved.len(),
        args.file.display()
    ));
    Ok(())
}

/// The column `in` appears only if it is informative.
fn show(tokens: &[Token]) {
    let has_stored = tokens.iter().any(|token| token.source != "file");
    let headings = [
        "id",
        "user",
        "permissions",
        "created",
        "expires",
        "comment",
        "in",
    ];
    let columns = headings.len() - usize::from(!has_stored);
    let mut table = text::keyed_table(&headings[..columns], text::width());
    for token in tokens {
        let expires = match &token.expires {
            Some(_) if token.expired => "expired",
            Some(time) => time,
            None => "never",
        };
        let created = token.created.as_deref();
        let created = created.and_then(|time| time.split('T').next());
        let user = match token.roles.is_empty() {
            true => token.user.clone(),
            false => format!("{} ({})", token.user, token.roles.join(", ")),
        };
        let permissions = token.permissions.join(", ");
        let row: [&str; 7] = [
            &token.id,
            &user,
            &permissions,
            created.unwrap_or_default(),
            expires,
            token.comment.as_deref().unwrap_or_default(),
            &token.source,
        ];
        table.add_row(row[..columns].to_vec());
    }
    text::line(&text::rendered(&table));
}

/// A token itself goes no further than this, so that it reaches no log. Clap would quote it in an
/// error, so there is none.
fn id(text: &str) -> Result<String, std::convert::Infallible> {
    let text = text.trim();
    Ok(match text.starts_with(tokens::PREFIX) {
        true => tokens::hash(text)[..ID_LENGTH].to_owned(),
        false => text.to_owned(),
    })
}

fn role(text: &str) -> Result<String, &'static str> {
    check_role(text.trim()).map(|()| text.trim().to_owned())
}

fn permission(text: &str) -> anyhow::Result<String> {
    Permissions::parse(text.trim()).map(|_| text.trim().to_owned())
}

/// The time at which a duration from now ends.
fn expiry(text: &str) -> Result<String, &'static str> {
    doyen_support::typed_time::duration(text)
        .or_else(|| doyen_config::duration(text))
        .filter(|duration| duration.as_secs() > 0)
        .and_then(|duration| OffsetDateTime::now_utc().checked_add(duration.try_into().ok()?))
        .and_then(tokens::timestamp)
        .ok_or("expected a duration with a unit, e.g. 12h or 90d")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_lists_every_permission() {
        let (_, list) = EXAMPLES.split_once("grants all:").unwrap();
        let mut listed = Permissions::default();
        for word in list.split_whitespace() {
            let (group, actions) = word.split_at(word.find(':').map_or(0, |colon| colon + 1));
            for action in actions.split('|') {
                listed |= Permissions::named(&format!("{group}{action}"));
            }
        }
        assert_eq!(listed, Permissions::named("*"));
    }
}
