//! The token file: one JSON object a line, with the SHA-256 of a token and never the token.
//!
//! A token has 256 random bits, so a fast hash without a salt is enough.

use super::watched::FileError;
use super::{Identity, Permissions, Rejection, Verdict, check_name, check_role, watched};
use anyhow::{Context as _, anyhow, ensure};
use doyen_core::records::tokens::{ID_LENGTH, TokenRecord};
use doyen_core::time::Stamp;
use doyen_support::encoding::{self, UNDECODABLE};
use doyen_support::hex::{hex, random_secret};
use doyen_support::time::now;
use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Every token begins with this, so that secret scanners can find it.
pub const PREFIX: &str = "doyen_";
/// The maximum number of permissions, and of roles, of a token in the store.
pub const NAMES_MAX: usize = 32;
pub const COMMENT_CHARS_MAX: usize = 1_000;

/// Whether a text has the form of a token.
pub fn is_token(text: &str) -> bool {
    text.strip_prefix(PREFIX)
        .is_some_and(|rest| rest.len() == 64)
}

/// What files and the store keep of a token.
pub fn hash(token: &str) -> String {
    hex(&Sha256::digest(token))
}

/// Whether the store may take this token. The error says what to correct.
pub fn check(token: &TokenRecord) -> anyhow::Result<()> {
    check_content(token)?;
    ensure!(
        token.permissions.len().max(token.roles.len()) <= NAMES_MAX,
        "a token has at most {NAMES_MAX} permissions and {NAMES_MAX} roles"
    );
    let comment = token.comment.as_deref().unwrap_or_default();
    ensure!(
        comment.chars().count() <= COMMENT_CHARS_MAX && !comment.contains(char::is_control),
        "a comment is one line of at most {COMMENT_CHARS_MAX} characters"
    );
    Ok(())
}

fn check_content(token: &TokenRecord) -> anyhow::Result<()> {
    let sha256 = &token.sha256;
    ensure!(
        sha256.len() == 64 && sha256.bytes().all(|digit| digit.is_ascii_hexdigit()),
        "sha256 must be 64 hexadecimal digits"
    );
    check_name(&token.user).map_err(anyhow::Error::msg)?;
    let roles = token.roles.iter().try_for_each(|role| check_role(role));
    roles.map_err(anyhow::Error::msg)?;
    let mut permissions = token.permissions.iter();
    permissions.try_for_each(|name| Permissions::parse(name).map(drop))
}

/// One line of the file.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Entry {
    pub user: String,
    pub permissions: Vec<String>,
    /// For grants and quotas; they add no permission.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub roles: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
    sha256: String,
}

impl Entry {
    /// A new token and its entry.
    pub fn generate(user: &str, permissions: &[String]) -> anyhow::Result<(String, Self)> {
        let secret = random_secret()?;
        let token = format!("{PREFIX}{secret}");
        let entry = Self {
            user: user.to_owned(),
            permissions: permissions.to_vec(),
            roles: Vec::new(),
            created: timestamp(OffsetDateTime::now_utc()),
            expires: None,
            comment: None,
            sha256: hash(&token),
        };
        Ok((token, entry))
    }

    /// Names the token in lists and in the audit log: the beginning of its hash.
    pub fn id(&self) -> &str {
        self.sha256.get(..ID_LENGTH).unwrap_or_default()
    }

    /// The same in the form of the store.
    pub fn record(&self) -> anyhow::Result<TokenRecord> {
        let expires = self.expires.as_deref().map(|text| {
            parse_time(text).context("expires must be a time such as 2030-01-31T12:00:00Z")
        });
        let mut token = TokenRecord::default();
        token.sha256 = self.sha256.to_ascii_lowercase();
        token.user.clone_from(&self.user);
        token.permissions.clone_from(&self.permissions);
        token.roles.clone_from(&self.roles);
        token.created = self.created.as_deref().and_then(parse_time);
        token.expires = expires.transpose()?;
        token.comment.clone_from(&self.comment);
        token.is_from_file = true;
        check_content(&token).map(|()| token)
    }

    /// `None` for a comment or an empty line.
    fn of_line(line: &str) -> anyhow::Result<Option<Self>> {
        let line = encoding::trim_line(line);
        if line.is_empty() || line.starts_with('#') {
            return Ok(None);
        }
        encoding::check(line).map_err(anyhow::Error::msg)?;
        // The parser's message may quote the line, and somebody may have pasted a token there.
        // It would also take an array for the fields in order.
        let entry = serde_json::from_str(line)
            .ok()
            .filter(|_| line.starts_with('{'));
        entry.map(Some).context(
            "expected a JSON object with user, permissions and sha256, as `doyen token create` \
             writes it",
        )
    }
}

/// A time as the file has it, to the second.
pub fn timestamp(time: OffsetDateTime) -> Option<String> {
    time.replace_nanosecond(0).ok()?.format(&Rfc3339).ok()
}

/// The same for a time of a record.
pub fn time_text(stamp: Stamp) -> Option<String> {
    let seconds = i64::try_from(stamp.0 / 1_000).ok()?;
    timestamp(OffsetDateTime::from_unix_timestamp(seconds).ok()?)
}

/// Reads such a time. One before 1970 counts as that year's beginning.
pub fn parse_time(text: &str) -> Option<Stamp> {
    let seconds = OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp();
    Some(Stamp(u64::try_from(seconds).unwrap_or(0) * 1_000))
}

/// The tokens of a file, by hash.
pub(super) struct Tokens(BTreeMap<String, TokenRecord>);

impl watched::Content for Tokens {}

impl Tokens {
    pub(super) fn parse(text: &str) -> anyhow::Result<Self> {
        let mut tokens = BTreeMap::new();
        let mut add = |line| {
            let Some(entry) = Entry::of_line(line)? else {
                return Ok(());
            };
            let token = entry.record()?;
            match tokens.insert(token.sha256.clone(), token) {
                Some(_) => Err(anyhow!("an earlier line has the same sha256")),
                None => Ok(()),
            }
        };
        for (number, line) in (1..).zip(text.lines()) {
            add(line).map_err(|error| anyhow!("{number}: {error}"))?;
        }
        Ok(Self(tokens))
    }

    /// In the order of their hashes.
    pub(super) fn all(&self) -> impl Iterator<Item = &TokenRecord> {
        self.0.values()
    }

    /// `None` for a token that the file does not have.
    pub(super) fn verify(&self, sha256: &str) -> Option<Verdict> {
        self.0.get(sha256).map(verdict)
    }
}

/// The user and permissions of a known token, or why it is rejected.
pub(super) fn verdict(token: &TokenRecord) -> Verdict {
    if token.revoked.is_some() {
        Err(Rejection::Invalid("the token was revoked"))
    } else if token.is_expired(now()) {
        Err(Rejection::Expired)
    } else {
        Ok(Arc::new(Identity::of_token(token)))
    }
}

/// The entries of a file, in order.
pub fn list(path: &Path) -> anyhow::Result<Vec<Entry>> {
    let text = watched::read(path)?;
    Tokens::parse(&text).map_err(|error| FileError::invalid(path, &error))?;
    let entries = text.lines().filter_map(|line| Entry::of_line(line).ok()?);
    Ok(entries.collect())
}

/// Adds an entry, and creates the file if there is none.
pub fn add(path: &Path, entry: &Entry) -> anyhow::Result<()> {
    let line = serde_json::to_string(entry)?;
    edit(path, |lines| lines.push(line))
}

/// Removes the entries that match, and returns them.
pub fn remove(path: &Path, matches: impl Fn(&Entry) -> bool) -> anyhow::Result<Vec<Entry>> {
    watched::read(path)?;
    let mut removed = Vec::new();
    edit(path, |lines| {
        lines.retain(|line| match Entry::of_line(line) {
            Ok(Some(entry)) if matches(&entry) => {
                removed.push(entry);
                false
            }
            _ => true,
        });
    })?;
    Ok(removed)
}

/// Changes the lines of the file. Servers see the old file or the new one, and two commands at
/// once do not lose each other's change.
fn edit(path: &Path, change: impl FnOnce(&mut Vec<String>)) -> anyhow::Result<()> {
    let failed = |error: io::Error| anyhow!("cannot write {}: {error}", path.display());
    let target: PathBuf = fs::canonicalize(path)
        .or_else(|_| std::path::absolute(path))
        .map_err(failed)?;
    let folder = target.parent().unwrap_or(&target);
    // The file is replaced, so the lock is on its folder.
    let lock = File::open(folder).map_err(failed)?;
    flock(&lock, FlockOperation::LockExclusive).map_err(|error| failed(error.into()))?;
    let before = fs::metadata(&target).ok();
    let text = match before {
        Some(_) => watched::read(path)?,
        None => String::new(),
    };
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    change(&mut lines);
    let text: String = lines.iter().flat_map(|line| [line, "\n"]).collect();
    Tokens::parse(&text).map_err(|error| FileError::invalid(path, &error))?;
    // Only comments can still have such bytes.
    let text = text.replace(UNDECODABLE, "\u{fffd}");
    let replace = || {
        let mut new = tempfile::NamedTempFile::new_in(folder)?;
        if let Some(before) = before {
            // When root edits the file, the server must still be able to read it.
            fchown(new.as_file(), Some(before.uid()), Some(before.gid()))?;
            new.as_file().set_permissions(before.permissions())?;
        }
        new.write_all(text.as_bytes())?;
        new.as_file().sync_all()?;
        new.persist(&target)?;
        lock.sync_all()
    };
    replace().map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Comments are kept, and so are concurrent edits.
    #[test]
    fn edits_lose_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("tokens");
        fs::write(&path, "\u{feff}# for the nightly build\r\n").unwrap();
        std::thread::scope(|scope| {
            for number in 0..8 {
                let user = format!("user-{number}");
                let path = &path;
                let (_, entry) = Entry::generate(&user, &["jobs".to_owned()]).unwrap();
                scope.spawn(move || add(path, &entry).unwrap());
            }
        });
        let removed = remove(&path, |entry| entry.user == "user-3").unwrap();
        assert_eq!((removed.len(), list(&path).unwrap().len()), (1, 7));
        let text = fs::read_to_string(&path).unwrap();
        assert!(text.starts_with("# for the nightly build\n{"), "{text}");
    }

    #[test]
    fn file_in_another_encoding() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("tokens");
        let entry = |user| Entry::generate(user, &[]).unwrap().1;
        let line = serde_json::to_string(&entry("alice")).unwrap();
        let utf16 = format!("\u{feff}# Büro\r\n{line}\r\n");
        let utf16 = utf16.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [utf16, [b"# B\xfcro\r", line.as_bytes()].concat()] {
            fs::write(&path, bytes).unwrap();
            add(&path, &entry("bob")).unwrap();
            assert_eq!(list(&path).unwrap().len(), 2);
            assert!(!fs::read_to_string(&path).unwrap().contains('\0'));
        }
    }

    #[test]
    fn invalid_line_named_not_quoted() {
        let (token, entry) = Entry::generate("alice", &["jobs".to_owned()]).unwrap();
        let good = serde_json::to_string(&entry).unwrap();
        for (line, expected) in [
            (format!("\"{token}\""), "2: expected a JSON object"),
            (good.replace("jobs", "job"), "2: `job` is not a permission"),
            (
                good.replace("created", "expire"),
                "2: expected a JSON object",
            ),
            (good.replace(&entry.sha256, &token), "2: sha256 must be"),
            (good.replace("alice", "anonymous"), "2: the user name"),
            (good.clone(), "2: an earlier line"),
            ("null".to_owned(), "2: expected a JSON object"),
            (
                format!(r#"["bob",["*"],null,null,null,"{:064}"]"#, 0),
                "2: expected a JSON object",
            ),
            (
                good.replace(&entry.sha256, &"+0".repeat(32)),
                "2: sha256 must be",
            ),
            (
                good.replace("alice", "j\0rgen"),
                "2: the text is not valid UTF-8",
            ),
        ] {
            let error = Tokens::parse(&format!("{good}\n{line}")).err().unwrap();
            let error = format!("{error:#}");
            assert!(
                error.starts_with(expected) && !error.contains(&token),
                "{error}"
            );
        }
    }
}
