//! Finds keytabs with which a job could act as other users of Hadoop.
//!
//! It judges by a principal's first component: `hive/host@EXAMPLE.ORG` can impersonate if this
//! host's `core-site.xml` has `hadoop.proxyuser.hive.*`, or in cluster mode if the server's
//! impersonation principal begins alike. It sees neither rules that only Hadoop's servers have, nor
//! Hadoop's `auth_to_local`, nor a keytab in `KRB5_CLIENT_KTNAME`.
//!
//! Such a keytab in `spark.kerberos.keytab` keeps the context from starting. So does that of the
//! binary store, with direct access in cluster mode; in client mode jobs only lack that login.

use super::{KEYTAB, PRINCIPAL, Properties, STORE_KEYTAB};
use anyhow::{Context, bail};
use bytes::Buf;
use doyen_auth::engine_user::{self, EngineUser};
use doyen_config::features::cluster_mode::IMPERSONATION_KEYTAB;
use doyen_stores::binaries::hdfs::{KeytabLogin, impersonating_users};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

/// Room for ten thousand keys.
const KEYTAB_BYTES_MAX: u64 = 1 << 20;

/// The users that this host knows to have that right. A principal counts as the user of its first
/// component, as by Hadoop's default rule.
pub(crate) struct Impersonators<'a> {
    /// Locates Hadoop's files.
    environment: &'a Properties,
    own: Option<&'a KeytabLogin>,
}

impl<'a> Impersonators<'a> {
    /// `own` is the login with which this server submits for proxy users.
    pub(crate) const fn of(environment: &'a Properties, own: Option<&'a KeytabLogin>) -> Self {
        Self { environment, own }
    }

    /// Checks the login that Spark's settings name.
    pub(crate) fn check_settings(&self, properties: &Properties) -> anyhow::Result<()> {
        let values =
            |keys: [&'static str; 2]| keys.into_iter().filter_map(|key| properties.get(key));
        let in_files = values(KEYTAB).flat_map(|uri| {
            let path = uri.strip_prefix("local:").or(uri.strip_prefix("file:"));
            users_of_keytab(Path::new(path.unwrap_or(uri)), engine_user::current())
        });
        let named = values(PRINCIPAL).map(|principal| user_of(principal));
        self.check(KEYTAB[0], &named.chain(in_files).collect())
    }

    pub(crate) fn check_store_login(&self, login: &KeytabLogin) -> anyhow::Result<()> {
        let mut users = users_of_keytab(&login.keytab, None);
        users.insert(user_of(&login.principal));
        self.check(STORE_KEYTAB, &users)
    }

    fn check(&self, key: &str, users: &BTreeSet<String>) -> anyhow::Result<()> {
        if users.is_empty() {
            return Ok(());
        }
        let known = self.users();
        let known = known.with_context(|| format!("cannot tell whether {key} may impersonate"))?;
        if let Some(user) = users.intersection(&known).next() {
            bail!(
                "jobs could read {key}, and its user `{user}` may impersonate others: use a \
                 principal without that right there, and {IMPERSONATION_KEYTAB} for proxy users"
            );
        }
        Ok(())
    }

    fn users(&self) -> anyhow::Result<BTreeSet<String>> {
        let variable = |name: &str| self.environment.get(name).cloned();
        let folder = |name| variable(name).map(PathBuf::from);
        let in_home = || Some(folder("HADOOP_HOME")?.join("etc/hadoop"));
        let folders = [
            folder("HADOOP_CONF_DIR").or_else(in_home),
            folder("YARN_CONF_DIR"),
        ];
        let mut users = BTreeSet::from_iter(self.own.map(|own| user_of(&own.principal)));
        for folder in folders.into_iter().flatten() {
            users.extend(impersonating_users(&folder, &variable)?);
        }
        Ok(users)
    }
}

fn user_of(principal: &str) -> String {
    let mut components = principal.trim().split(['/', '@']);
    components.next().unwrap_or_default().to_owned()
}

/// Empty for a file that only workers have. Spark reports one that it cannot use.
/// It is read with the rights of `account`, if there is one.
fn users_of_keytab(path: &Path, account: Option<&EngineUser>) -> BTreeSet<String> {
    let mut bytes = Vec::new();
    if path.is_file() {
        let file = account.map_or_else(|| File::open(path), |account| account.open(path));
        let _ = file.and_then(|file| file.take(KEYTAB_BYTES_MAX).read_to_end(&mut bytes));
    }
    let mut rest = bytes.strip_prefix(&[5, 2]).unwrap_or_default();
    let mut users = BTreeSet::new();
    // After the format's version, each entry has its length, which is negative if it was deleted.
    while let Ok(length) = rest.try_get_i32()
        && let Some(entry) = rest.split_off(..length.unsigned_abs() as usize)
    {
        users.extend(first_component(entry).filter(|_| length > 0));
    }
    users
}

/// An entry begins with the number of components, the realm, and the components.
fn first_component(mut entry: &[u8]) -> Option<String> {
    entry.try_get_u16().ok()?;
    let mut texts = std::iter::from_fn(|| {
        let length = entry.try_get_u16().ok()?;
        entry.split_off(..usize::from(length))
    });
    Some(String::from_utf8_lossy(texts.nth(1)?).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_undeleted_keytab_entries_count() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let entries = b"\x05\x02\0\0\0\x08\0\x01\0\x01R\0\x01a\xff\xff\xff\xf8\0\x01\0\x01R\0\x01b\
                        \0\0\0\x0b\0\x02\0\x01R\0\x01c\0\x01h\0\0\0\x09\0";
        std::fs::write(file.path(), entries).unwrap();
        let settings = [(KEYTAB[1].into(), format!("file:{}", file.path().display()))].into();
        for (principal, is_refused) in [("a@R", true), ("b@R", false), ("c/other@R", true)] {
            let own = KeytabLogin {
                principal: principal.into(),
                keytab: PathBuf::new(),
            };
            let checked =
                Impersonators::of(&Properties::new(), Some(&own)).check_settings(&settings);
            assert_eq!(checked.is_err(), is_refused, "{principal}");
        }
    }
}
