//! `doyen token`: creates, lists and revokes the tokens of a token file.

use anyhow::{Context as _, bail};
use clap::{ArgGroup, Args, Subcommand};
use doyen_auth::tokens;
use doyen_auth::tokens::Entry;
use doyen_auth::{Permissions, check_name, check_role};
use doyen_config::ConfigArgs;
use doyen_config::Settings;
use doyen_support::exit;
use doyen_support::text;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use time::OffsetDateTime;

pub(super) const EXAMPLES: &str = "\
Examples:
  doyen token create admin --permissions '*' --file /etc/doyen/tokens
  doyen token create etl -p jobs,contexts:read --expires-in 90d -c site.conf
  doyen token list -c site.conf
  doyen token revoke 3f9a1c0b77de -c site.conf

These commands edit the file that doyen.token-file names; they call no server.
A server sees a change within a second. Servers on other hosts need a copy.

Permissions, of which a group such as jobs grants all members and * grants all:
  binaries:read|upload|delete            jobs:read|start|delete|log
  contexts:read|start|delete|reset|log   data:read|upload|delete|reset
  objects:read|delete   cluster:read|leave   events:read   metrics:read   drain
  spark-connect   all-users (extends the others to the objects of every user)";

#[derive(Debug, Subcommand)]
pub(crate) enum TokenVerb {
    /// Create a token and print it; only its hash is stored
    #[command(after_help = EXAMPLES)]
    Create(CreateArgs),
    /// List the tokens with their users, permissions and expiry
    #[command(after_help = EXAMPLES)]
    List(FileArgs),
    /// Remove one token, or all tokens of a user
    #[command(after_help = EXAMPLES)]
    Revoke(RevokeArgs),
}

#[derive(Debug, Args)]
pub(crate) struct FileArgs {
    /// The token file [default: doyen.token-file of the configuration]
    #[arg(long, value_name = "FILE", conflicts_with_all = ["config", "set"])]
    file: Option<PathBuf>,
    #[command(flatten)]
    config: ConfigArgs,
    /// Print JSON instead of text
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// The user that the token logs in
    #[arg(value_parser = user)]
    user: String,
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
    common: FileArgs,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("which").required(true).args(["id", "user"])))]
pub(crate) struct RevokeArgs {
    /// The id of the token, from `doyen token list` or the audit log
    id: Option<String>,
    /// Revoke every token of this user
    #[arg(long, value_name = "USER")]
    user: Option<String>,
    #[command(flatten)]
    common: FileArgs,
}

pub(super) fn run(verb: &TokenVerb) -> ExitCode {
    let common = match verb {
        TokenVerb::Create(args) => &args.common,
        TokenVerb::List(common) => common,
        TokenVerb::Revoke(args) => &args.common,
    };
    let file = match common.path() {
        Ok(file) => file,
        Err(error) => return text::fail(exit::USAGE, &format!("{error:#}")),
    };
    let done = match verb {
        TokenVerb::Create(args) => create(args, &file),
        TokenVerb::List(_) => tokens::list(&file).map(|entries| show(&entries, common.json)),
        TokenVerb::Revoke(args) => revoke(args, &file),
    };
    match done {
        Ok(()) => ExitCode::from(exit::STOPPED),
        Err(error) => text::fail(exit::FAILED, &format!("{error:#}")),
    }
}

impl FileArgs {
    fn path(&self) -> anyhow::Result<PathBuf> {
        if let Some(file) = &self.file {
            return Ok(file.clone());
        }
        let loaded = Settings::load_with(self.config.config.as_deref(), &self.config.set);
        let (settings, _) = loaded.map_err(anyhow::Error::msg)?;
        let missing =
            "no token file: give --file, or --config with a file that sets doyen.token-file";
        settings.token_file.context(missing)
    }
}

fn create(args: &CreateArgs, file: &Path) -> anyhow::Result<()> {
    let (token, mut entry) = Entry::generate(&args.user, &args.permissions)?;
    entry.roles.clone_from(&args.roles);
    entry.expires.clone_from(&args.expires);
    entry.comment.clone_from(&args.comment);
    tokens::add(file, &entry)?;
    if args.common.json {
        let mut object = to_json(&entry);
        object["token"] = token.into();
        text::line(&object.to_string());
    } else {
        let (id, user) = (entry.id(), &entry.user);
        text::error(&format!(
            "Created token {id} for {user}. Save it now: it cannot be shown again."
        ));
        text::line(&token);
    }
    Ok(())
}

fn revoke(args: &RevokeArgs, file: &Path) -> anyhow::Result<()> {
    let matches = |entry: &Entry| {
        args.id.as_deref() == Some(entry.id()) || args.user.as_ref() == Some(&entry.user)
    };
    let removed = tokens::remove(file, matches)?;
    if removed.is_empty() {
        // The argument is not repeated: it may be the token itself.
        bail!(
            "{} has no such token; `doyen token list` shows the ids",
            file.display()
        );
    }
    if args.common.json {
        show(&removed, true);
    } else {
        for entry in removed {
            text::line(&format!("Revoked token {} of {}.", entry.id(), entry.user));
        }
    }
    Ok(())
}

fn show(entries: &[Entry], as_json: bool) {
    if as_json {
        return text::line(&entries.iter().map(to_json).collect::<Value>().to_string());
    }
    let headings = ["id", "user", "permissions", "created", "expires", "comment"];
    let mut table = text::keyed_table(&headings, text::width());
    for entry in entries {
        let expires = match &entry.expires {
            Some(_) if entry.is_expired() => "expired",
            Some(time) => time,
            None => "never",
        };
        let created = entry
            .created
            .as_deref()
            .and_then(|time| time.split('T').next());
        let user = match entry.roles.is_empty() {
            true => entry.user.clone(),
            false => format!("{} ({})", entry.user, entry.roles.join(", ")),
        };
        table.add_row([
            entry.id(),
            &user,
            &entry.permissions.join(", "),
            created.unwrap_or_default(),
            expires,
            entry.comment.as_deref().unwrap_or_default(),
        ]);
    }
    text::line(&text::rendered(&table));
}

fn to_json(entry: &Entry) -> Value {
    json!({
        "id": entry.id(),
        "user": entry.user,
        "permissions": entry.permissions,
        "roles": entry.roles,
        "created": entry.created,
        "expires": entry.expires,
        "expired": entry.is_expired(),
        "comment": entry.comment,
    })
}

fn user(text: &str) -> Result<String, &'static str> {
    check_name(text).map(|()| text.to_owned())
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
