//! Authentication: turns credentials into a user with permissions.
//!
//! | credentials | checked by |
//! | --- | --- |
//! | token | `own_tokens`, with [`tokens`] and `stored_tokens` |
//! | user and password | `shiro` or `keycloak` |
//! | JWT | `oidc` or `keycloak` |
//! | Kerberos ticket | `kerberos` |
//! | client certificate | the TLS handshake |
//!
//! Nothing here knows a route; `doyen_api::http::access` decides what a user may do.
//!
//! This crate is a part of the `doyen` program, not a library for users: its items may change in any
//! release.

#![allow(missing_docs, reason = "items are public only for the crates above")]

pub mod audit;
mod cache;
pub mod caller;
pub mod engine_user;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod identity;
mod kerberos;
mod keycloak;
mod known_names;
mod oidc;
mod outbound;
mod own_tokens;
mod permission;
pub mod provider_health;
pub mod seal;
mod secret_file;
pub mod settings;
mod shiro;
pub mod sign_on;
pub mod signature;
mod signing_keys;
mod stored_tokens;
mod throttle;
mod token_endpoint;
pub mod tokens;
mod watched;

pub use identity::{ANONYMOUS, Identity, Rejection, UserName, Verdict, check_name, check_role};
pub(crate) use known_names::KnownNames;
pub use outbound::is_confidential;
pub use own_tokens::Source;
pub use permission::{Permission, Permissions};
pub use stored_tokens::StoredTokens;

use cache::Cache;
use doyen_support::reloadable::Reloadable;
use kerberos::{Kerberos, Ticket};
use keycloak::Keycloak;
use oidc::Oidc;
use rustls::ClientConfig;
use settings::{Grants, LoginSettings};
use shiro::Shiro;
use sign_on::SignOn;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use throttle::{Bucket, Throttle};
use tokens::Tokens;
use tokio::sync::Semaphore;
use watched::WatchedFile;

/// The maximum number of concurrent password checks at a provider; further ones wait.
const PROVIDER_CALLS_MAX: usize = 32;
pub const FIRST_TOKEN_FILE: &str = "doyen.access.first-token-file";

/// What a request presents. It has no `Debug`, so that it cannot be logged.
pub enum Credentials<'a> {
    Bearer(&'a str),
    Password {
        user: String,
        password: String,
    },
    /// A token of SPNEGO.
    Negotiate(Vec<u8>),
    /// The common name of a client certificate that TLS has verified.
    Certificate(&'a str),
}

/// A setting whose file cannot be used.
pub struct OpenError {
    pub key: &'static str,
    pub message: String,
}

/// Replaced together, so that a login in flight cannot cache old permissions under new grants.
struct Roles {
    grants: Grants,
    cache: Cache,
}

/// The logins of one server.
pub struct Logins {
    /// The settings at start-up. The current grants are in `roles`.
    settings: LoginSettings,
    tokens: Option<WatchedFile<Tokens>>,
    pub stored_tokens: Option<Arc<StoredTokens>>,
    shiro: Option<(WatchedFile<Shiro>, Arc<ClientConfig>)>,
    keycloak: Option<Keycloak>,
    oidc: Option<Arc<Oidc>>,
    pub sign_on: Option<SignOn>,
    kerberos: Option<Kerberos>,
    roles: Reloadable<Roles>,
    throttle: Throttle,
    provider_calls: Semaphore,
    /// What an operator should know about the files.
    pub warnings: Vec<String>,
}

impl Logins {
    /// Reads the files. It calls no provider: a server starts while its provider is down.
    pub fn open(settings: &LoginSettings) -> Result<Self, OpenError> {
        let at = |key| {
            move |error: anyhow::Error| OpenError {
                key,
                message: format!("{error:#}"),
            }
        };
        let tls = || outbound::tls(settings.ca_file.as_deref()).map_err(at("doyen.access.ca-file"));
        let http =
            || outbound::client(tls()?, settings.timeout).map_err(at("doyen.access.ca-file"));
        let stored = settings.stored_tokens.as_ref().map(own_tokens::open_stored);
        let stored = stored.transpose().map_err(at(FIRST_TOKEN_FILE))?;
        let mut logins = Self {
            settings: settings.clone(),
            tokens: None,
            stored_tokens: stored.map(Arc::new),
            shiro: None,
            keycloak: None,
            oidc: None,
            sign_on: None,
            kerberos: None,
            roles: Reloadable::new(Roles {
                grants: settings.grants.clone(),
                cache: Cache::new(settings.cache_ttl).map_err(at("doyen.access.cache-ttl"))?,
            }),
            throttle: Throttle::default(),
            provider_calls: Semaphore::new(PROVIDER_CALLS_MAX),
            warnings: Vec::new(),
        };
        if let Some(file) = &settings.token_file {
            logins.tokens = Some(own_tokens::open_file(file).map_err(at("doyen.token-file"))?);
        }
        if let Some(file) = &settings.shiro_file {
            let roles = logins.roles.clone();
            let opened =
                WatchedFile::open(file, move |text| Shiro::parse(text, &roles.get().grants));
            let opened = opened
                .map_err(anyhow::Error::from)
                .map_err(at("access-control.shiro.config.path"))?;
            logins.warnings = opened.warnings();
            logins.shiro = Some((opened, Arc::new(tls()?)));
        }
        if let Some(keycloak) = &settings.keycloak {
            let opened = Keycloak::open(keycloak, http()?, settings.signing_keys);
            logins.keycloak = Some(opened.map_err(at("doyen.access.keycloak-secret-file"))?);
        }
        if let Some(oidc) = &settings.oidc {
            let client = http()?;
            let provider = Oidc::new(oidc, client.clone(), settings.signing_keys);
            let provider = logins.oidc.insert(Arc::new(provider));
            if let Some(console) = &oidc.console {
                let opened = SignOn::open(console, Arc::clone(provider), client);
                logins.sign_on = Some(opened.map_err(at("doyen.access.oidc.console.secret-file"))?);
            }
        }
        if let Some(keytab) = &settings.spnego_keytab {
            let opened = Kerberos::open(keytab, settings.spnego_ignores_case);
            logins.kerberos = Some(opened.map_err(at("doyen.access.spnego-keytab"))?);
        }
        Ok(logins)
    }

    /// If the grants differ, cached logins are dropped.
    pub fn set_grants(&self, grants: Grants) {
        let current = self.roles.get();
        if current.grants != grants {
            let cache = current.cache.emptied();
            self.roles.set(Roles { grants, cache });
        }
    }

    /// The key of each file of logins, and whether the file can be used.
    pub async fn check_files(&self) -> Vec<(&'static str, bool)> {
        let mut files = Vec::new();
        if let Some(file) = &self.tokens {
            let is_valid = self.in_time(file.recent()).await.is_ok();
            files.push(("doyen.token-file", is_valid));
        }
        if let Some((file, _)) = &self.shiro {
            let is_valid = self.in_time(file.recent()).await.is_ok();
            files.push(("access-control.shiro.config.path", is_valid));
        }
        if let Some(kerberos) = &self.kerberos {
            let is_valid = self.in_time(kerberos.check()).await.is_ok();
            files.push(("doyen.access.spnego-keytab", is_valid));
        }
        files
    }

    pub const fn takes_bearer_tokens(&self) -> bool {
        self.takes_own_tokens() || self.oidc.is_some() || self.keycloak.is_some()
    }

    pub const fn takes_tickets(&self) -> bool {
        self.kerberos.is_some()
    }

    /// The users and roles that the configuration and the files and tokens name now.
    pub async fn known_names(&self) -> Result<KnownNames, Rejection> {
        let mut names = KnownNames::of_settings(&self.settings, &self.roles.get().grants);
        self.catch_up().await?;
        let file = self.file_tokens().await?;
        self.visit_tokens(&file, |token, _| names.add_token(token));
        if let Some((file, _)) = &self.shiro {
            self.in_time(file.latest()).await?.add_names(&mut names);
        }
        Ok(names)
    }

    /// The same as of a moment ago, which mostly needs no look at the files. An invalid file counts
    /// with its last valid content, so that its users stay charged to their roles.
    pub async fn recent_names(&self) -> Result<KnownNames, Rejection> {
        let mut names = KnownNames::of_settings(&self.settings, &self.roles.get().grants);
        if self
            .stored_tokens
            .as_ref()
            .is_some_and(|it| it.last().is_none())
        {
            self.catch_up().await?;
        }
        let file = match &self.tokens {
            Some(file) => Some(self.in_time(async { Ok(file.last_valid().await) }).await?),
            None => None,
        };
        let file = file.iter().flat_map(|file| file.all());
        self.visit_tokens(file, |token, _| names.add_token(token));
        if let Some((file, _)) = &self.shiro {
            let content = self.in_time(async { Ok(file.last_valid().await) });
            content.await?.add_names(&mut names);
        }
        Ok(names)
    }

    /// The same right after [`Self::open`].
    pub fn names_at_start(&self) -> KnownNames {
        let mut names = KnownNames::of_settings(&self.settings, &self.roles.get().grants);
        if let Some(tokens) = self.tokens.as_ref().and_then(WatchedFile::peek) {
            tokens.all().for_each(|token| names.add_token(token));
        }
        // The store has not been read yet.
        names.has_other_users |= self.stored_tokens.is_some();
        if let Some(shiro) = self.shiro.as_ref().and_then(|(file, _)| file.peek()) {
            shiro.add_names(&mut names);
        }
        names
    }

    pub async fn log_in(&self, credentials: &Credentials<'_>, address: IpAddr) -> Verdict {
        match credentials {
            Credentials::Bearer(token) => self.bearer(token, address).await,
            // For browsers and for clients that know only Basic. The token says who the user is.
            Credentials::Password { password, .. } if self.is_own_token(password) => {
                self.bearer(password, address).await
            }
            Credentials::Password { user, password } => {
                Box::pin(self.password(user, password, address)).await
            }
            Credentials::Negotiate(token) => Box::pin(self.negotiate(token, address)).await,
            Credentials::Certificate(name) if self.settings.client_certificates => {
                let name = UserName::exact(name);
                let grants = &self.roles.get().grants;
                let permissions = grants.of(&name, std::iter::empty());
                let roles = grants.roles_of(&name, std::iter::empty());
                Identity::verified(name, permissions, roles, "certificate")
            }
            Credentials::Certificate(_) => Err(Rejection::Missing),
        }
    }

    /// The user of a single sign-on.
    pub async fn signed_on(&self, tokens: &sign_on::Tokens) -> Verdict {
        let sign_on = self.sign_on.as_ref().ok_or(Rejection::Missing)?;
        if sign_on.uses_access_token() && !tokens.has_old_id {
            return self.in_time(self.jwt(&tokens.bearer)).await;
        }
        let id = tokens.id.as_deref().ok_or(Rejection::Expired)?;
        let Roles { grants, cache } = &*self.roles.get();
        // No user has such a name, so neither a password nor a bearer token finds this entry.
        let key = cache.key(&format!("\0{id}"), &tokens.bearer);
        if let Some(identity) = cache.get(key) {
            return Ok(identity);
        }
        let verified = Box::pin(sign_on.verify(id, tokens, grants));
        let (identity, valid_for) = self.in_time(verified).await?;
        cache.insert(key, &identity, valid_for);
        Ok(identity)
    }

    /// Repeats a Kerberos login without its token, which works only once. `None` for other logins.
    pub fn recheck_ticket(&self, identity: &Identity) -> Option<Verdict> {
        let ticket = identity.ticket.clone()?;
        Some(match Instant::now() < ticket.expires {
            true => self.with_ticket(identity.name.clone(), ticket),
            false => Err(Rejection::Expired),
        })
    }

    async fn negotiate(&self, token: &[u8], address: IpAddr) -> Verdict {
        let Some(kerberos) = &self.kerberos else {
            return Err(Rejection::Invalid("this server takes no Kerberos tickets"));
        };
        let accepted = self.in_time(kerberos.accept(token)).await;
        let verdict = accepted.and_then(|(name, ticket)| self.with_ticket(name, ticket));
        self.throttle_if_invalid(verdict, address)
    }

    fn with_ticket(&self, name: UserName, ticket: Ticket) -> Verdict {
        check_name(name.as_str()).map_err(Rejection::Invalid)?;
        let grants = &self.roles.get().grants;
        Ok(Arc::new(Identity {
            permissions: grants.of(&name, std::iter::empty()),
            roles: grants.roles_of(&name, std::iter::empty()),
            method: format!("kerberos {}", ticket.principal),
            name,
            ticket: Some(ticket),
        }))
    }

    fn is_own_token(&self, text: &str) -> bool {
        self.takes_own_tokens() && tokens::is_token(text)
    }

    async fn bearer(&self, token: &str, address: IpAddr) -> Verdict {
        let verdict = match self.takes_own_tokens() && token.starts_with(tokens::PREFIX) {
            true => Box::pin(self.in_time(self.own_token(token))).await,
            false => Box::pin(self.in_time(self.jwt(token))).await,
        };
        self.throttle_if_invalid(verdict, address)
    }

    /// Tokens are too long to be guessed, so a valid one passes even if its address is throttled.
    fn throttle_if_invalid(&self, verdict: Verdict, address: IpAddr) -> Verdict {
        if let Err(Rejection::Invalid(_) | Rejection::InvalidTicket(_)) = verdict {
            let charged = self
                .throttle
                .charge(&Bucket::of_token(address), Instant::now());
            charged.map_err(Rejection::Throttled)?;
        }
        verdict
    }

    async fn jwt(&self, token: &str) -> Verdict {
        let Roles { grants, cache } = &*self.roles.get();
        let key = cache.key("", token);
        if let Some(identity) = cache.get(key) {
            return Ok(identity);
        }
        let (identity, valid_for) = match (&self.oidc, &self.keycloak) {
            (Some(oidc), _) if oidc.is_named_by(token) => oidc.verify(token, grants).await?,
            (_, Some(keycloak)) => keycloak.verify(token, grants).await?,
            (Some(_), None) => {
                return Err(Rejection::Invalid("not a JWT of the configured issuer"));
            }
            (None, None) => return Err(Rejection::Invalid("unknown token")),
        };
        cache.insert(key, &identity, valid_for);
        Ok(identity)
    }

    async fn password(&self, user: &str, password: &str, address: IpAddr) -> Verdict {
        check_name(user).map_err(Rejection::Invalid)?;
        let buckets = Bucket::of_password(address, user);
        let _turn = self
            .in_time(async { Ok(self.throttle.turn(&buckets[0]).await) })
            .await?;
        // The cache comes after the throttle: otherwise it would confirm guesses at any rate.
        let charged = self.throttle.charge(&buckets, Instant::now());
        charged.map_err(Rejection::Throttled)?;
        let verdict = self.in_time(self.check_password(user, password)).await;
        // While a directory is down, `[users]` and the cache still confirm a right guess, so every failure counts
        // unless there was nothing to compare the password with.
        if verdict.is_ok()
            || (matches!(verdict, Err(Rejection::Unavailable(_))) && !self.knows(user))
        {
            self.throttle.refund(&buckets);
        }
        verdict
    }

    /// Whether a password of this user can be confirmed without a provider.
    fn knows(&self, user: &str) -> bool {
        let shiro = self.shiro.as_ref().and_then(|(file, _)| file.peek());
        shiro.is_some_and(|shiro| shiro.has_user(user)) || self.roles.get().cache.has_user(user)
    }

    async fn check_password(&self, user: &str, password: &str) -> Verdict {
        let Roles { grants, cache } = &*self.roles.get();
        let timeout = self.settings.timeout;
        let key = cache.key(user, password);
        let mut directories = None;
        if let Some((file, tls)) = &self.shiro {
            let shiro = file.recent().await?;
            if let Some(verdict) = shiro.log_in_locally(user, password, grants) {
                return verdict;
            }
            directories = Some((shiro, tls));
        }
        if let Some(identity) = cache.get(key) {
            return Ok(identity);
        }
        let _call = self.provider_calls.acquire().await;
        let (identity, valid_for) = match (directories, &self.keycloak) {
            (Some((shiro, tls)), _) => {
                // A little less time than ours, so that the error names the server that hangs.
                let login = shiro.log_in_remotely((user, password), grants, tls, timeout * 19 / 20);
                (login.await?, Duration::MAX)
            }
            (None, Some(keycloak)) => keycloak.log_in(user, password, grants).await?,
            (None, None) => return Err(Rejection::Invalid("this server takes no passwords")),
        };
        cache.insert(key, &identity, valid_for);
        Ok(identity)
    }

    async fn in_time<T>(
        &self,
        work: impl Future<Output = Result<T, Rejection>>,
    ) -> Result<T, Rejection> {
        let timeout = self.settings.timeout;
        tokio::time::timeout(timeout, work)
            .await
            .unwrap_or_else(|_| {
                let text = format!("no answer within {timeout:?} (access-control.auth-timeout)");
                Err(Rejection::Unavailable(text))
            })
    }
}
