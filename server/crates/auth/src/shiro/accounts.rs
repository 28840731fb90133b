//! The sections `[users]` and `[roles]`.
//!
//! Shiro takes almost any line for a user, even `//bob = secret`. Such a line is refused here, and
//! so is a password that is a permission, a placeholder or a salted hash.

use super::ini::{self, Item, Line};
use super::objects::{Class, Object, Objects};
use super::warnings::Warnings;
use crate::{Permissions, check_name};
use anyhow::bail;
use base64::prelude::{BASE64_STANDARD, Engine};
use doyen_support::hex::hex;
use sha2::{Digest, Sha256};

const OPEN_QUOTE: &str = "a double quote is not closed; inside quotes, write two for one";
/// How salted hashes begin. As a plain password, the hash itself would log in.
const HASHES: [&str; 9] = [
    "$shiro1$", "$shiro2$", "$2a$", "$2b$", "$2y$", "$5$", "$6$", "$apr1$", "$argon2",
];

pub(super) struct User {
    /// The SHA-256 of the password, in hexadecimal digits.
    pub(super) digest: String,
    pub(super) roles: Vec<String>,
}

/// How `[users]` holds passwords.
#[derive(Clone, Copy)]
pub(super) enum PasswordFormat {
    Plain,
    Sha256Hex,
    Sha256Base64,
}

impl PasswordFormat {
    pub(super) fn of(
        mut realm: Object,
        all: &Objects,
        warnings: &mut Warnings,
    ) -> anyhow::Result<Self> {
        if !realm.absorb("credentialsMatcher", Class::Sha256Matcher, all, warnings)? {
            return realm.finish().map(|()| Self::Plain);
        }
        let encoding = realm.take("credentialsMatcher.storedCredentialsHexEncoded");
        let iterations = realm.take("credentialsMatcher.hashIterations");
        if let Some(line) = iterations.filter(|line| line.value != "1") {
            return Err(line.error("only 1 is supported"));
        }
        realm.finish()?;
        let Some(line) = encoding else {
            return Ok(Self::Sha256Hex);
        };
        match doyen_core::config::switch(&line.value.to_ascii_lowercase()) {
            Some(true) => Ok(Self::Sha256Hex),
            Some(false) => Ok(Self::Sha256Base64),
            None => Err(line.error("expected true or false")),
        }
    }
}

impl User {
    pub(super) fn of(
        line: &Line,
        stored: PasswordFormat,
        warnings: &mut Warnings,
    ) -> anyhow::Result<Self> {
        check_is_user(line)?;
        check_name(&line.key).map_err(|message| line.error(message))?;
        let mut items = items(line, warnings).into_iter();
        let password = items.next().filter(|password| !password.text.is_empty());
        let password = password.ok_or_else(|| line.error("expected PASSWORD, ROLE, ..."))?;
        if line.separator != "=" {
            let message = "this is read as a user: write NAME = PASSWORD, with double quotes \
                           around a password that begins with = or :";
            line.warn(warnings, message);
        }
        if password.has_comment {
            let message = "the password includes what looks like a comment: put the comment on \
                           a line of its own, or the password in double quotes";
            line.warn(warnings, message);
        }
        let digest = match stored {
            PasswordFormat::Plain => {
                let cause = |message| {
                    if has_open_quote(line) {
                        OPEN_QUOTE
                    } else {
                        message
                    }
                };
                check_is_password(&password.text).map_err(|message| line.error(cause(message)))?;
                hex(&Sha256::digest(password.text))
            }
            PasswordFormat::Sha256Hex => password.text.to_ascii_lowercase(),
            PasswordFormat::Sha256Base64 => {
                hex(&BASE64_STANDARD.decode(password.text).unwrap_or_default())
            }
        };
        if digest.len() != 64 || !digest.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(line.error("expected the SHA-256 of the password"));
        }
        Ok(Self {
            digest,
            roles: before_comment(line, items, warnings),
        })
    }
}

/// Refuses a note, a damaged header, a comment in another syntax, and the rest of a wrapped line.
/// The error leaves out the key, which may be a part of a password.
fn check_is_user(line: &Line) -> anyhow::Result<()> {
    let begins = |text: &str, starts: [&str; 2]| starts.iter().any(|start| text.starts_with(start));
    if begins(&line.key, ["securityManager.", "iniRealm."])
        || begins(&line.value, ["org.apache.shiro.", "spark.jobserver."])
    {
        return Err(line.error("this is no user: move it below [main]"));
    }
    let first = line.value.split(',').next().unwrap_or_default();
    let is_permission =
        line.separator == ":" && !Permissions::named(&format!("{}:{first}", line.key)).is_empty();
    if line.separator.is_empty()
        || is_permission
        || line.key.contains(['[', ']', ','])
        || line
            .key
            .starts_with(['/', '!', '-', '\'', '"', '<', '*', '%'])
    {
        bail!(
            "{}: expected NAME = PASSWORD, ROLE, ...; a comment begins with #, a line is continued \
             with a backslash, and a space in a name needs one too",
            line.number
        );
    }
    Ok(())
}

fn check_is_password(text: &str) -> Result<(), &'static str> {
    let is_capital = |c: char| c.is_ascii_uppercase() || c == '_';
    let variable = text.strip_prefix('$').filter(|name| !name.is_empty());
    if !Permissions::of_wildcard(text).is_empty() {
        Err(
            "a permission stands in the place of the password: move a role below [roles], or \
             choose another password",
        )
    } else if HASHES.iter().any(|start| text.starts_with(start)) {
        Err("this kind of hash is not supported: use Sha256CredentialsMatcher, or a token")
    } else if text.starts_with("{{") && text.ends_with("}}") {
        Err("this is a template's placeholder: write the password or its SHA-256")
    } else if variable.is_some_and(|name| {
        name.starts_with('{') && name.ends_with('}') || name.chars().all(is_capital)
    }) {
        Err("environment variables are read only in [main]: write the password or its SHA-256")
    } else {
        Ok(())
    }
}

/// What a line of `[roles]` grants.
pub(super) fn role(line: &Line, warnings: &mut Warnings) -> Permissions {
    let items = items(line, warnings).into_iter();
    let mut all = Permissions::default();
    for (position, pattern) in (1..).zip(before_comment(line, items, warnings)) {
        let granted = Permissions::of_wildcard(&pattern);
        if !Permissions::is_known_wildcard(&pattern) {
            let hint = Permissions::nearest(&pattern).map(|name| format!("; did you mean {name}?"));
            let hint = hint.as_deref().unwrap_or(": correct or remove it");
            let message = format!("item {position} names a permission that Doyen lacks{hint}");
            line.warn(warnings, &message);
        }
        all |= granted;
    }
    all
}

fn items(line: &Line, warnings: &mut Warnings) -> Vec<Item> {
    if has_open_quote(line) {
        line.warn(warnings, OPEN_QUOTE);
    }
    ini::items(&line.value)
}

fn has_open_quote(line: &Line) -> bool {
    line.value.matches('"').count() % 2 == 1
}

/// The items that are not empty. What follows a comma in a comment must not grant anything.
fn before_comment(
    line: &Line,
    items: impl Iterator<Item = Item>,
    warnings: &mut Warnings,
) -> Vec<String> {
    let mut texts = Vec::new();
    for item in items.filter(|item| !item.text.is_empty()) {
        if item.has_comment {
            let message = "the item with a comment, and all after it, are ignored: put the \
                           comment on a line of its own";
            line.warn(warnings, message);
            break;
        }
        texts.push(item.text);
    }
    texts
}
