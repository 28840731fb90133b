//! LDAP realms: a bind as the user checks the password, and searches find the user's groups.

use super::objects::{Class, Object, Objects};
use crate::login::settings::Secret;
use crate::login::{Rejection, outbound};
use ldap3::{Ldap, LdapConnAsync, LdapConnSettings, LdapError, Scope, SearchEntry};
use ldap3::{dn_escape, ldap_escape};
use rustls::ClientConfig;
use std::sync::Arc;
use std::time::Duration;
use url::Url;

const USER_FILTER: &str = "(&(objectClass=person)(CN={0}))";
const GROUP_FILTER: &str = "(&(member={2})(objectClass=posixGroup)(CN={0}))";
/// Results of a bind that are about the account and not about the server: locked, no such entry,
/// invalid DN, no password, wrong password, no access, disabled.
const REFUSALS: [u32; 7] = [19, 32, 34, 48, 49, 50, 53];
/// Asks a search for no attribute.
const NO_ATTRIBUTES: &str = "1.1";

pub(super) struct LdapRealm {
    /// Tried in order.
    urls: Vec<Url>,
    user_dn_template: String,
    /// The account that searches; without it, the user does.
    system: Option<(String, Secret)>,
    groups: Option<GroupCheck>,
}

struct GroupCheck {
    base: String,
    allowed: Vec<String>,
    user_filter: String,
    group_filter: String,
}

/// A user that a directory has accepted.
pub(super) struct Member {
    pub(super) name: String,
    pub(super) groups: Vec<String>,
}

impl LdapRealm {
    pub(super) fn of(mut object: Object, all: &Objects) -> Result<Self, String> {
        object.absorb("contextFactory", Class::LdapContextFactory, all)?;
        let line = object.require("contextFactory.url")?;
        let urls: Option<Vec<Url>> = line.value.split_whitespace().map(server_url).collect();
        let urls = urls.filter(|urls| !urls.is_empty());
        let urls =
            urls.ok_or_else(|| line.error("expected ldap://HOST:PORT or ldaps://HOST:PORT"))?;
        let mut either = |property: &str, variable: &str| {
            let variable = object.take(&environment(&format!("java.naming.security.{variable}")));
            object
                .take(&format!("contextFactory.{property}"))
                .or(variable)
        };
        let mechanism = either("authenticationMechanism", "authentication");
        if let Some(line) = mechanism.filter(|line| !line.value.eq_ignore_ascii_case("simple")) {
            return Err(line.error("only simple is supported"));
        }
        let password =
            either("systemPassword", "credentials").filter(|line| !line.value.is_empty());
        let system = match (either("systemUsername", "principal"), password) {
            (Some(user), Some(password)) => Some((user.value, Secret(password.value))),
            (Some(user), None) => {
                return Err(user.error("contextFactory.systemPassword is not set"));
            }
            (None, _) => None,
        };
        let user_dn_template = match object.take("userDnTemplate") {
            Some(line) if line.value.contains("{0}") => line.value,
            Some(line) => return Err(line.error("expected {0} in the place of the user name")),
            None => "{0}".to_owned(),
        };
        let groups = if object.class == Class::LdapGroupRealm {
            Some(GroupCheck::of(&mut object)?)
        } else {
            // spark-jobserver's example keeps these lines for either class. Only the group realm reads them.
            object.take(&environment("ldap.searchBase"));
            object.take(&environment("ldap.allowedGroups"));
            None
        };
        object.finish()?;
        Ok(Self {
            urls,
            user_dn_template,
            system,
            groups,
        })
    }

    /// Servers to which passwords would travel unencrypted.
    pub(super) fn unencrypted(&self) -> impl Iterator<Item = &Url> {
        self.urls
            .iter()
            .filter(|url| !outbound::is_confidential(url))
    }

    /// Each server gets an equal share of the time, so that one that hangs does not hide the next.
    pub(super) async fn log_in(
        &self,
        (user, password): (&str, &str),
        tls: &Arc<ClientConfig>,
        timeout: Duration,
    ) -> Result<Member, Rejection> {
        // A bind with an empty password is an anonymous bind, which succeeds (RFC 4513, 5.1.2).
        if password.is_empty() {
            return Err(Rejection::Invalid("the password is empty"));
        }
        let share = timeout / u32::try_from(self.urls.len()).unwrap_or(u32::MAX);
        let mut failures = Vec::new();
        for url in &self.urls {
            let attempt = async {
                let settings = LdapConnSettings::new().set_config(Arc::clone(tls));
                let (connection, mut ldap) =
                    LdapConnAsync::from_url_with_settings(settings, url).await?;
                // The connection ends with this future, also when the server hangs.
                tokio::select! {
                    biased;
                    member = self.look_up(&mut ldap, user, password) => member,
                    closed = connection.drive() => Err(closed.err().unwrap_or(LdapError::EndOfStream)),
                }
            };
            match tokio::time::timeout(share, attempt).await {
                Ok(Ok(member)) => return member.map_err(Rejection::Invalid),
                Ok(Err(error)) => failures.push(format!("{url}: {error}")),
                Err(_) => failures.push(format!("{url}: no answer within {share:?}")),
            }
        }
        Err(Rejection::Unavailable(failures.join("; ")))
    }

    async fn look_up(
        &self,
        ldap: &mut Ldap,
        user: &str,
        password: &str,
    ) -> Result<Result<Member, &'static str>, LdapError> {
        let dn = match self.user_dn_template.as_str() {
            "{0}" => user.to_owned(),
            template => template.replace("{0}", &dn_escape(user)),
        };
        let bound = ldap.simple_bind(&dn, password).await?;
        if REFUSALS.contains(&bound.rc) {
            return Ok(Err("wrong user or password"));
        }
        bound.success()?;
        if let Some((name, password)) = &self.system {
            ldap.simple_bind(name, &password.0).await?.success()?;
        }
        let Some(name) = self.spelling(ldap, &dn, user).await? else {
            return Ok(Err("the directory spells the user name differently"));
        };
        let groups = match &self.groups {
            Some(check) => check.groups_of(ldap, &name, &dn).await?,
            None => Ok(Vec::new()),
        };
        Ok(groups.map(|groups| Member { name, groups }))
    }

    /// The name as the directory has it. A directory ignores case, but `Alice` must not become a
    /// second user beside `alice`. If the entry cannot be read, the name stays as it was typed.
    async fn spelling(
        &self,
        ldap: &mut Ldap,
        dn: &str,
        user: &str,
    ) -> Result<Option<String>, LdapError> {
        let Some((attribute, _)) = self.user_dn_template.split_once("={0},") else {
            return Ok(Some(user.to_owned()));
        };
        let found = ldap
            .search(dn, Scope::Base, "(objectClass=*)", [attribute])
            .await?;
        let entries = found.0.into_iter().map(SearchEntry::construct);
        let mut names: Vec<String> = entries
            .flat_map(|entry| entry.attrs.into_values().flatten())
            .collect();
        if names.is_empty() {
            names.push(user.to_owned());
        }
        Ok(names
            .into_iter()
            .find(|name| name.to_lowercase() == user.to_lowercase()))
    }
}

impl GroupCheck {
    fn of(object: &mut Object) -> Result<Self, String> {
        let line = object.require(&environment("ldap.allowedGroups"))?;
        if line.value.contains('"') {
            return Err(
                line.error("expected the names of groups, separated by commas, without quotes")
            );
        }
        let names = line.value.split(',').map(str::trim);
        let allowed = names
            .filter(|name| !name.is_empty())
            .map(str::to_owned)
            .collect();
        let mut filter = |property, default: &str| match object.take(property) {
            Some(line) if ldap3::parse_filter(fill(&line.value, &["a"; 3])).is_ok() => {
                Ok(line.value)
            }
            Some(line) => Err(line.error("expected an LDAP filter")),
            None => Ok(default.to_owned()),
        };
        Ok(Self {
            allowed,
            user_filter: filter("userSearchFilter", USER_FILTER)?,
            group_filter: filter("groupSearchFilter", GROUP_FILTER)?,
            base: object.require(&environment("ldap.searchBase"))?.value,
        })
    }

    async fn groups_of(
        &self,
        ldap: &mut Ldap,
        user: &str,
        bound_dn: &str,
    ) -> Result<Result<Vec<String>, &'static str>, LdapError> {
        let mut found = self.search(ldap, &fill(&self.user_filter, &[user])).await?;
        // A namesake in another branch must not lend its groups.
        if found.len() > 1 {
            found.retain(|dn| dn.eq_ignore_ascii_case(bound_dn));
        }
        let [user_dn] = found.as_slice() else {
            return Ok(Err("userSearchFilter does not find exactly one entry"));
        };
        let mut groups = Vec::new();
        for group in &self.allowed {
            let filter = fill(&self.group_filter, &[group, user, user_dn]);
            if !self.search(ldap, &filter).await?.is_empty() {
                groups.push(group.clone());
            }
        }
        if groups.is_empty() && !self.allowed.is_empty() {
            return Ok(Err("the user is in none of the allowed groups"));
        }
        Ok(Ok(groups))
    }

    async fn search(&self, ldap: &mut Ldap, filter: &str) -> Result<Vec<String>, LdapError> {
        let found = ldap
            .search(&self.base, Scope::Subtree, filter, [NO_ATTRIBUTES])
            .await?;
        let entries = found.success()?.0.into_iter();
        Ok(entries
            .map(|entry| SearchEntry::construct(entry).dn)
            .collect())
    }
}

fn environment(name: &str) -> String {
    format!("contextFactory.environment[{name}]")
}

fn server_url(text: &str) -> Option<Url> {
    Url::parse(text).ok().filter(|url| {
        matches!(url.scheme(), "ldap" | "ldaps")
            && url.host_str().is_some_and(|host| !host.is_empty())
            && matches!(url.path(), "" | "/")
            && url.password().is_none()
    })
}

/// Puts escaped values in the place of `{0}`, `{1}`, ... It takes one pass, so that a value which
/// contains `{2}` stays text.
fn fill(template: &str, values: &[&str]) -> String {
    let mut parts = template.split('{');
    let mut filter = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let placeholder = part
            .split_once('}')
            .and_then(|(index, rest)| Some((values.get(index.parse::<usize>().ok()?)?, rest)));
        match placeholder {
            Some((value, rest)) => filter.extend([&*ldap_escape(*value), rest]),
            None => filter.extend(["{", part]),
        }
    }
    filter
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_stay_text_in_a_filter() {
        assert_eq!(
            fill("(&(cn={0})(uid={1})(x={7}))", &["*)(a={1}", "b\\"]),
            "(&(cn=\\2a\\29\\28a={1})(uid=b\\5c)(x={7}))"
        );
    }
}
