//! LDAP realms: a bind as the user checks the password, and searches find the user's groups.
//!
//! A directory accepts `Alice` for `alice`, so one spelling is chosen. With a template
//! `ATTRIBUTE={0},…` it is that of the entry. With another, such as `{0}@corp.example`, it is the
//! answer to "Who am I?" (RFC 4532), and the entry is the one with the account's `sAMAccountName`
//! or `userPrincipalName`. Without either, the name is in lower case, and that user also owns what
//! is recorded under other spellings. All other logins compare names exactly.
//!
//! Without a system account, the user's own bind does the searches.

use super::objects::{Class, Object, Objects, overridden_by};
use super::warnings::Warnings;
use crate::identity::{UserName, lower_case};
use crate::settings::Secret;
use crate::{Rejection, outbound};
use doyen_support::net::dial::{self, Step};
use ldap3::exop::WhoAmI;
use ldap3::{Ldap, LdapConnAsync, LdapConnSettings, LdapError, Scope, SearchEntry};
use ldap3::{StdStream, dn_escape, ldap_escape};
use rustls::ClientConfig;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use url::Url;

const USER_FILTER: &str = "(&(objectClass=person)(CN={0}))";
const GROUP_FILTER: &str = "(&(member={2})(objectClass=posixGroup)(CN={0}))";
const WINDOWS_FILTER: &str = "(|(sAMAccountName={0})(userPrincipalName={1}))";
/// Results of a bind that are about the account and not about the server: locked, no such entry,
/// invalid DN, no password, wrong password, no access, disabled.
const REFUSALS: [u32; 7] = [19, 32, 34, 48, 49, 50, 53];
/// Results that are about the server: busy, unavailable.
const TRANSIENT: [u32; 2] = [51, 52];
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
    pub(super) name: UserName,
    pub(super) groups: Vec<String>,
}

/// The account that a bind has authenticated.
enum Account {
    Dn(String),
    /// Active Directory's `sAMAccountName`, and the name of the bind, which may be a `userPrincipalName`.
    Windows {
        name: String,
        bind_name: String,
    },
}

fn host(url: &Url) -> &str {
    url.host_str().unwrap_or("localhost")
}

impl LdapRealm {
    pub(super) fn of(
        mut object: Object,
        all: &Objects,
        warnings: &mut Warnings,
    ) -> anyhow::Result<Self> {
        object.absorb("contextFactory", Class::LdapContextFactory, all, warnings)?;
        let line = object.require("contextFactory.url")?;
        let urls: Option<Vec<Url>> = line.value.split_whitespace().map(server_url).collect();
        let urls = urls.filter(|urls| !urls.is_empty());
        let urls =
            urls.ok_or_else(|| line.error("expected ldap://HOST:PORT or ldaps://HOST:PORT"))?;
        for url in urls.iter().filter(|url| !outbound::is_confidential(url)) {
            line.warn(
                warnings,
                &format!("passwords travel to {url} unencrypted: use ldaps://"),
            );
        }
        let mut either = |property: &str, variable: &str| {
            let variable = object.take(&environment(&format!("java.naming.security.{variable}")));
            let property = object.take(&format!("contextFactory.{property}"));
            if let (Some(property), Some(variable)) = (&property, &variable) {
                variable.warn(warnings, &overridden_by(property));
            }
            property.or(variable)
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
            (None, Some(password)) => {
                let message = "this has no effect without contextFactory.systemUsername";
                password.warn(warnings, message);
                None
            }
            (None, None) => None,
        };
        let user_dn_template = match object.take("userDnTemplate") {
            Some(line) if line.value.contains("{0}") => line.value,
            Some(line) => return Err(line.error("expected {0} in the place of the user name")),
            None => "{0}".to_owned(),
        };
        let groups = if object.class == Class::LdapGroupRealm {
            Some(GroupCheck::of(&mut object)?)
        } else {
            // spark-jobserver's example keeps these lines for either class.
            let unread = ["ldap.searchBase", "ldap.allowedGroups"];
            for line in unread
                .iter()
                .filter_map(|name| object.take(&environment(name)))
            {
                let message =
                    "only LdapGroupRealm reads this, so every user of the directory can log in";
                line.warn(warnings, message);
            }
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

    pub(super) fn allowed_groups(&self) -> impl Iterator<Item = &String> {
        self.groups.iter().flat_map(|check| &check.allowed)
    }

    /// Each server gets an equal share of the time that is left after its look-up, so that one that
    /// hangs does not hide the next.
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
        let start = Instant::now();
        // Starts all look-ups, so that a slow name server is waited for only once.
        for url in self.urls.iter().skip(1) {
            let _ = timeout_at(start, dial::look_up(host(url), 0)).await;
        }
        let mut failures = Vec::new();
        for (index, url) in self.urls.iter().enumerate() {
            let left = || timeout.saturating_sub(start.elapsed());
            // Without TLS, whoever has the address gets the password and decides the login.
            let (port, age_max) = match url.scheme() {
                "ldaps" => (636, Duration::MAX),
                _ => (389, start.elapsed()),
            };
            let found = dial::look_up_recent(host(url), url.port().unwrap_or(port), age_max);
            let found = tokio::time::timeout(left() * 2 / 3, found).await;
            let share = left() / u32::try_from(self.urls.len() - index).unwrap_or(u32::MAX);
            let attempt = match found {
                Ok(Ok(found)) => {
                    self.log_in_at(url, &found, (user, password), tls, share)
                        .await
                }
                Ok(Err(error)) => Err(error.to_string()),
                Err(_) => Err(Step::LookUp.failed(host(url), "timed out")),
            };
            match attempt {
                Ok(member) => return member.map_err(Rejection::Invalid),
                Err(failure) => failures.push(format!("{url}: {failure}")),
            }
        }
        Err(Rejection::Unavailable(failures.join("; ")))
    }

    async fn log_in_at(
        &self,
        url: &Url,
        addresses: &[SocketAddr],
        (user, password): (&str, &str),
        tls: &Arc<ClientConfig>,
        timeout: Duration,
    ) -> Result<Result<Member, &'static str>, String> {
        let deadline = Instant::now() + timeout;
        let stream = dial::connect_to(host(url), addresses, timeout).await;
        let stream = stream.map_err(|error| error.to_string())?;
        let mut step = Step::Tls;
        let attempt = async {
            let settings = LdapConnSettings::new()
                .set_config(Arc::clone(tls))
                .set_std_stream(StdStream::Tcp(stream.into_std()?));
            let (connection, mut ldap) =
                LdapConnAsync::from_url_with_settings(settings, url).await?;
            step = Step::Response;
            // The connection ends with this future, also when the server hangs.
            tokio::select! {
                biased;
                member = self.look_up(&mut ldap, user, password) => member,
                closed = connection.drive() => Err(closed.err().unwrap_or(LdapError::EndOfStream)),
            }
        };
        let outcome = timeout_at(deadline, attempt).await;
        match outcome {
            Ok(Ok(member)) => Ok(member),
            Ok(Err(error @ LdapError::LdapResult { .. })) => Err(error.to_string()),
            Ok(Err(error)) => Err(step.failed(host(url), error)),
            Err(_) => Err(step.failed(host(url), format!("no answer within {timeout:.1?}"))),
        }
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
        let attribute = self.user_dn_template.split_once("={0},");
        let account = match attribute {
            Some(_) => Account::Dn(dn.clone()),
            None => Account::of_bind(ldap, user, &dn).await?,
        };
        if let Some((name, password)) = &self.system {
            ldap.simple_bind(name, &password.0).await?.success()?;
        }
        let stored = match attribute {
            Some((attribute, _)) => values(ldap, &dn, attribute).await?,
            None => Vec::new(),
        };
        // A directory ignores case, but `Alice` must not become a second user beside `alice`.
        let name = if stored.is_empty() {
            UserName::in_any_case(account.spelling(user), user)
        } else {
            match stored
                .iter()
                .find(|name| name.to_lowercase() == user.to_lowercase())
            {
                Some(name) => UserName::exact(name),
                None => return Ok(Err("the directory spells the user name differently")),
            }
        };
        let groups = match &self.groups {
            Some(check) => check.groups_of(ldap, name.as_str(), &account).await?,
            None => Ok(Vec::new()),
        };
        Ok(groups.map(|groups| Member { name, groups }))
    }
}

/// The values of an entry's attribute; none if the entry may not be read.
async fn values(ldap: &mut Ldap, dn: &str, attribute: &str) -> Result<Vec<String>, LdapError> {
    let found = ldap
        .search(dn, Scope::Base, "(objectClass=*)", [attribute])
        .await?;
    if TRANSIENT.contains(&found.1.rc) {
        return Err(found.1.into());
    }
    let entries = found.0.into_iter().map(SearchEntry::construct);
    Ok(entries
        .flat_map(|entry| entry.attrs.into_values().flatten())
        .collect())
}

impl Account {
    /// Asks the directory (RFC 4532). Active Directory answers `u:DOMAIN\NAME`.
    async fn of_bind(ldap: &mut Ldap, user: &str, bind_name: &str) -> Result<Self, LdapError> {
        let answer = ldap.extended(WhoAmI).await?;
        if TRANSIENT.contains(&answer.1.rc) {
            return Err(answer.1.into());
        }
        let id = String::from_utf8(answer.0.val.unwrap_or_default()).unwrap_or_default();
        let windows = |name: String| Self::Windows {
            name,
            bind_name: bind_name.to_owned(),
        };
        Ok(match id.split_once(':') {
            Some(("dn", dn)) if !dn.is_empty() => Self::Dn(dn.to_owned()),
            Some(("u", name)) => windows(name.rsplit('\\').next().unwrap_or(name).to_owned()),
            _ if bind_name.contains('=') => Self::Dn(bind_name.to_owned()),
            _ => windows(lower_case(user)),
        })
    }

    /// The one spelling of a name that may be typed in any case.
    fn spelling(&self, typed: &str) -> String {
        match self {
            Self::Windows { name, .. } if lower_case(name) == lower_case(typed) => name.clone(),
            Self::Windows { .. } | Self::Dn(_) => lower_case(typed),
        }
    }
}

impl GroupCheck {
    fn of(object: &mut Object) -> anyhow::Result<Self> {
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
        account: &Account,
    ) -> Result<Result<Vec<String>, &'static str>, LdapError> {
        let found = self.own_entries(ldap, user, account).await?;
        let [user_dn] = found.as_slice() else {
            return Ok(Err(
                "userSearchFilter does not find the entry of the user who bound",
            ));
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

    /// The hits of the user filter that are this account: a namesake must not lend its groups.
    /// The directory compares the names, since one DN has many spellings.
    async fn own_entries(
        &self,
        ldap: &mut Ldap,
        user: &str,
        account: &Account,
    ) -> Result<Vec<String>, LdapError> {
        let filter = fill(&self.user_filter, &[user]);
        match account {
            Account::Dn(dn) => {
                let mut found = self.search(ldap, &filter).await?;
                let own = ldap
                    .search(dn, Scope::Base, &filter, [NO_ATTRIBUTES])
                    .await?;
                if TRANSIENT.contains(&own.1.rc) {
                    return Err(own.1.into());
                }
                let own = own.0.into_iter().next().map(SearchEntry::construct);
                found.retain(|dn| own.as_ref().is_some_and(|own| own.dn == *dn));
                Ok(found)
            }
            Account::Windows { name, bind_name } => {
                let own = fill(WINDOWS_FILTER, &[name, bind_name]);
                let both = match filter.starts_with('(') {
                    true => format!("(&{filter}{own})"),
                    false => format!("(&({filter}){own})"),
                };
                self.search(ldap, &both).await
            }
        }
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
    fn filter_values_are_escaped() {
        assert_eq!(
            fill("(&(cn={0})(uid={1})(x={7}))", &["*)(a={1}", "b\\"]),
            "(&(cn=\\2a\\29\\28a={1})(uid=b\\5c)(x={7}))"
        );
    }
}
