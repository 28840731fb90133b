//! Authentication, permissions and the audit log: keys and settings.
//!
//! Only `AccessSettings::verify` opens files. Drivers read the same configuration, perhaps on hosts without those files.

mod keys;
pub(super) mod sign_on;

pub(super) use keys::KEYS;

use super::urls::web_url;
use crate::checks::{self, Context};
use crate::report::{Problem, Source};
use anyhow::Context as _;
use doyen_auth::settings::{
    ClaimSource, Grants, KeyTimes, KeycloakSettings, LoginSettings, OidcSettings, RoleNames,
    Secret, StoredTokenSettings,
};
use doyen_auth::{FIRST_TOKEN_FILE, Logins, Permissions, is_confidential};
use doyen_core::jobs::tokens::FRESH_FOR;
use doyen_core::records::ownership::UploadPolicy;
use ipnet::IpNet;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

const PROVIDER: &str = "access-control.provider";
const ALLOW_ALL: &str = "spark.jobserver.auth.AllowAllAccessControl";
const SHIRO: &str = "spark.jobserver.auth.ShiroAccessControl";
const KEYCLOAK: &str = "spark.jobserver.auth.KeycloakAccessControl";
const PROXY_USER: &str = "access-control.shiro.use-as-proxy-user";
const ROLE_NAMES: &str = "doyen.access.role-names-grant";
const UPLOADS: &str = "doyen.access.uploads";
const SHIRO_FILE: &str = "access-control.shiro.config.path";
const KEYCLOAK_URL: &str = "access-control.keycloak.authServerUrl";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
/// A disabled user stays logged in for the time of the cache.
const CACHE_TTL_MAX: Duration = Duration::from_secs(3_600);

#[derive(Clone, Debug, Default)]
pub struct AccessSettings {
    /// The account that jobs run under.
    pub engine_user: Option<String>,
    pub logins: LoginSettings,
    pub use_as_proxy_user: bool,
    pub uploads: UploadPolicy,
    pub protects_metrics: bool,
    pub trusted_proxies: Vec<IpNet>,
    pub(crate) audit_log: Option<PathBuf>,
    pub audit_log_bytes_max: u64,
}

impl AccessSettings {
    /// The audit log of a server with this data directory, if it keeps one.
    pub fn audit_log_in(&self, data_dir: &Path) -> Option<PathBuf> {
        let default = self.logins.is_on().then(|| data_dir.join("audit.log"));
        self.audit_log.clone().or(default)
    }

    /// Loads the files, as a starting server does.
    pub(crate) fn verify(&self, context: &mut Context<'_>) {
        if !self.logins.is_on() || !context.report.errors.is_empty() {
            return;
        }
        match Logins::open(&self.logins) {
            Ok(logins) => context.report.notes.extend(logins.warnings),
            Err(error) => context.refuse(error.key, error.message),
        }
    }
}

pub(crate) fn read(context: &mut Context<'_>) -> AccessSettings {
    let values = context.values;
    let settings = AccessSettings {
        engine_user: super::engine_user::read(context),
        logins: logins(context),
        use_as_proxy_user: values.switch(PROXY_USER),
        uploads: match values.text(UPLOADS).as_str() {
            "shared" => UploadPolicy::Shared,
            "protected" => UploadPolicy::Protected,
            _ => UploadPolicy::Private,
        },
        protects_metrics: values.switch("doyen.access.protect-metrics"),
        trusted_proxies: trusted_proxies(context),
        audit_log: checks::path(context, "doyen.access.audit-log"),
        audit_log_bytes_max: match values.size("doyen.access.audit-log-max-size") {
            0 => u64::MAX,
            bytes => bytes,
        },
    };
    if settings.logins.is_on() {
        check_transport(context, &settings.logins);
        check_role_names(context, &settings.logins);
    } else {
        check_open_server(context, &settings);
    }
    refuse_unknown_keys(context);
    settings
}

pub(crate) fn logins(context: &mut Context<'_>) -> LoginSettings {
    let values = context.values;
    let provider = values.text(PROVIDER);
    if ![ALLOW_ALL, SHIRO, KEYCLOAK].contains(&provider.as_str()) {
        let message = format!("`{provider}` is not supported: expected {SHIRO} or {KEYCLOAK}");
        context.refuse(PROVIDER, message);
    }
    let keycloak_keys = [
        KEYCLOAK_URL,
        "access-control.keycloak.realmName",
        "access-control.keycloak.client",
        "doyen.access.keycloak-secret-file",
    ];
    for (class, keys) in [(SHIRO, &[SHIRO_FILE][..]), (KEYCLOAK, &keycloak_keys)] {
        let key = keys.iter().find(|key| values.maybe_text(key).is_some());
        if let Some(key) = key.filter(|_| provider != class) {
            context.note(key, &format!("ignored unless {PROVIDER} is {class}"));
        }
    }
    let key = "doyen.access.cache-ttl";
    let cache_ttl = values.maybe_time(key).unwrap_or_default();
    if cache_ttl > CACHE_TTL_MAX {
        context.refuse(key, "expected at most 1 hour");
    }
    LoginSettings {
        token_file: token_file(context),
        stored_tokens: stored_tokens(context),
        shiro_file: (provider == SHIRO).then(|| shiro_file(context)),
        keycloak: (provider == KEYCLOAK).then(|| keycloak(context)),
        oidc: oidc(context),
        client_certificates: values.switch("doyen.access.client-certificates"),
        spnego_keytab: checks::path(context, "doyen.access.spnego-keytab"),
        spnego_ignores_case: values.switch("doyen.access.spnego-ignore-case"),
        ca_file: checks::path(context, "doyen.access.ca-file"),
        timeout: values.time("access-control.auth-timeout"),
        cache_ttl,
        signing_keys: key_times(context),
        grants: grants(context),
    }
}

fn stored_tokens(context: &mut Context<'_>) -> Option<StoredTokenSettings> {
    let switch = "doyen.access.stored-tokens";
    let age = "doyen.access.stored-tokens-max-age";
    if !context.values.switch(switch) {
        for key in [FIRST_TOKEN_FILE, age] {
            if is_set(context, key) {
                context.refuse(key, format!("has no effect unless {switch} is on"));
            }
        }
        return None;
    }
    let max_age = context.values.time(age);
    if max_age < FRESH_FOR {
        context.refuse(age, format!("expected at least {FRESH_FOR:?}"));
    }
    Some(StoredTokenSettings {
        first_file: checks::path(context, FIRST_TOKEN_FILE),
        max_age,
    })
}

fn key_times(context: &mut Context<'_>) -> KeyTimes {
    let key = "doyen.access.signing-keys.max-age";
    let max_age = context.values.time(key);
    let refresh_interval = context
        .values
        .time("doyen.access.signing-keys.refresh-interval");
    if max_age < refresh_interval {
        context.refuse(
            key,
            "expected at least doyen.access.signing-keys.refresh-interval",
        );
    }
    KeyTimes {
        refresh_interval,
        max_age,
    }
}

/// Keycloak's provider reads only the roles of Doyen's own client, and `shiro.ini` lists its groups.
fn check_role_names(context: &mut Context<'_>, logins: &LoginSettings) {
    if let Some(oidc) = &logins.oidc
        && logins.grants.role_names == RoleNames::GrantByDefault
    {
        let message = format!(
            "a role or group in the claim {} that is named like a permission, such as all-users or \
             jobs, grants it: set this key to off, or to on if only you can name them",
            oidc.roles_claim
        );
        context.note(ROLE_NAMES, &message);
    }
}

/// The general settings read this key too, and report what is wrong with it.
fn token_file(context: &Context<'_>) -> Option<PathBuf> {
    let text = context.values.maybe_text("doyen.token-file")?;
    Some(std::path::absolute(&text).unwrap_or_else(|_| text.into()))
}

fn required(context: &mut Context<'_>, key: &str, needed_by: &str) -> String {
    let text = context.values.maybe_text(key).unwrap_or_default();
    if text.trim().is_empty() {
        context.refuse(key, format!("not set, and {needed_by} needs it"));
    }
    text
}

fn shiro_file(context: &mut Context<'_>) -> PathBuf {
    let text = required(context, SHIRO_FILE, "the Shiro provider");
    if text.starts_with("classpath:") {
        context.refuse(
            SHIRO_FILE,
            "Doyen has no class path: give the path of the file",
        );
    }
    match text.strip_prefix("file:") {
        Some(path) => path.into(),
        None => checks::path(context, SHIRO_FILE).unwrap_or_default(),
    }
}

fn keycloak(context: &mut Context<'_>) -> KeycloakSettings {
    let needed_by = "the Keycloak provider";
    let server = required(context, KEYCLOAK_URL, needed_by);
    if web_url(context, KEYCLOAK_URL).is_some_and(|url| !is_confidential(&url)) {
        context.note(
            KEYCLOAK_URL,
            "passwords travel to Keycloak unencrypted: use https://",
        );
    }
    let realm = required(context, "access-control.keycloak.realmName", needed_by);
    let realm = utf8_percent_encode(&realm, ESCAPED);
    let secret = context
        .values
        .maybe_text("access-control.keycloak.clientSecret");
    let key = "doyen.access.keycloak-secret-file";
    let secret_file = checks::path(context, key);
    if secret.is_some() && secret_file.is_some() {
        context.refuse(
            key,
            "access-control.keycloak.clientSecret is set too: remove one of them",
        );
    }
    KeycloakSettings {
        realm_url: format!("{}/realms/{realm}", server.trim_end_matches('/')),
        client: required(context, "access-control.keycloak.client", needed_by),
        secret: secret.filter(|secret| !secret.is_empty()).map(Secret),
        secret_file,
    }
}

fn oidc(context: &mut Context<'_>) -> Option<OidcSettings> {
    let values = context.values;
    let keys = [
        "issuer",
        "audience",
        "user-claim",
        "roles-claim",
        "token-type",
        "clients",
        "require-verified-email",
        "audience-claim",
        "required-claims",
    ]
    .map(|key| format!("doyen.access.oidc.{key}"));
    let console = sign_on::read(context);
    if console.is_none() && !keys.iter().any(|key| is_set(context, key)) {
        return None;
    }
    let [
        issuer,
        audience,
        user_claim,
        roles_claim,
        token_type,
        clients,
        verified_email,
        audience_claim,
        claims,
    ] = keys;
    let client_list = values.json(&clients);
    let client_names = texts(&client_list).unwrap_or_else(|| {
        context.refuse(
            &clients,
            "expected a list of client ids, e.g. [\"doyen-cli\"]",
        );
        Vec::new()
    });
    if let Some(console) = console.as_ref().filter(|_| !client_names.is_empty())
        && console.claims_from == ClaimSource::AccessToken
        && !client_names.contains(&console.client.as_str())
    {
        context.refuse(&clients, "it lacks doyen.access.oidc.console.client");
    }
    if web_url(context, &issuer).is_some_and(|url| !is_confidential(&url)) {
        context.refuse(
            &issuer,
            "expected https://, because the signing keys come from there",
        );
    }
    Some(OidcSettings {
        issuer: required(context, &issuer, "OIDC"),
        audience: required(context, &audience, "OIDC"),
        audience_claim: values.text(&audience_claim),
        required_claims: required_claims(context, &claims),
        user_claim: values.text(&user_claim),
        roles_claim: values.text(&roles_claim),
        token_type: values.maybe_text(&token_type),
        clients: client_names.into_iter().map(str::to_owned).collect(),
        requires_verified_email: values.switch(&verified_email),
        console,
    })
}

fn required_claims(context: &mut Context<'_>, key: &str) -> BTreeMap<String, Vec<String>> {
    let mut claims = BTreeMap::new();
    for (name, value) in context.values.json(key).as_object().into_iter().flatten() {
        let items = value
            .as_array()
            .map_or(std::slice::from_ref(value), Vec::as_slice);
        let values: Option<Vec<String>> = items.iter().map(scalar).collect();
        match values.filter(|values| !values.is_empty()) {
            Some(values) => drop(claims.insert(name.clone(), values)),
            None => context.refuse(
                key,
                format!("{name}: expected one or more values; put a name with dots in quotes"),
            ),
        }
    }
    claims
}

fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        _ => None,
    }
}

fn grants(context: &mut Context<'_>) -> Grants {
    let roles = table(context, "doyen.access.roles", &BTreeMap::new());
    let key = "doyen.access.default-roles";
    let everyone = granted(&context.values.json(key), &roles);
    let roles_in = |list: &Value| {
        let names = texts(list).into_iter().flatten();
        let defined = names.filter(|name| roles.contains_key(*name));
        defined.map(str::to_owned).collect::<BTreeSet<_>>()
    };
    let users = context.values.json("doyen.access.users");
    let roles_of_users = users
        .as_object()
        .into_iter()
        .flatten()
        .map(|(user, list)| (user.clone(), roles_in(list)))
        .collect();
    Grants {
        role_names: match context.values.switch(ROLE_NAMES) {
            true if is_set(context, ROLE_NAMES) => RoleNames::Grant,
            true => RoleNames::GrantByDefault,
            false => RoleNames::GrantNothing,
        },
        roles_of_users,
        roles_of_everyone: roles_in(&context.values.json(key)),
        users: table(context, "doyen.access.users", &roles),
        everyone: everyone.unwrap_or_else(|error| {
            context.refuse(key, format!("{error:#}"));
            Permissions::default()
        }),
        roles,
    }
}

/// An object whose values are lists of permissions and of the names of `roles`.
fn table(
    context: &mut Context<'_>,
    key: &str,
    roles: &BTreeMap<String, Permissions>,
) -> BTreeMap<String, Permissions> {
    let mut table = BTreeMap::new();
    for (name, list) in context.values.json(key).as_object().into_iter().flatten() {
        match granted(list, roles) {
            Ok(permissions) => drop(table.insert(name.clone(), permissions)),
            Err(_) if list.is_object() => {
                context.refuse(
                    key,
                    format!("{name}: expected a list; put a name with dots in quotes"),
                );
            }
            Err(error) => context.refuse(key, format!("{name}: {error:#}")),
        }
    }
    table
}

fn granted(list: &Value, roles: &BTreeMap<String, Permissions>) -> anyhow::Result<Permissions> {
    let names = texts(list).context("expected a list, e.g. [\"jobs\", \"contexts:read\"]")?;
    let of_name = |name| match roles.get(name) {
        Some(role) => Ok(*role),
        None => Permissions::parse(name),
    };
    names.into_iter().map(of_name).collect()
}

fn texts(list: &Value) -> Option<Vec<&str>> {
    list.as_array()?.iter().map(Value::as_str).collect()
}

fn trusted_proxies(context: &mut Context<'_>) -> Vec<IpNet> {
    let key = "doyen.access.trusted-proxies";
    let list = context.values.json(key);
    let networks = texts(&list).and_then(|texts| texts.into_iter().map(network).collect());
    let networks: Vec<IpNet> = networks.unwrap_or_else(|| {
        let message = "expected a list of IP addresses, or of networks by their first address, \
                       e.g. [\"10.0.0.5\", \"10.42.0.0/16\"]";
        context.refuse(key, message);
        Vec::new()
    });
    if networks.iter().any(|network| network.prefix_len() == 0) {
        context.note(
            key,
            "every client can choose its address, and so guess passwords without limit",
        );
    }
    networks
}

/// `10.0.0.5/8` is refused: it may be meant as one host.
fn network(text: &str) -> Option<IpNet> {
    if let Ok(address) = text.parse::<IpAddr>() {
        return Some(address.to_canonical().into());
    }
    let network: IpNet = text.parse().ok()?;
    (network.addr().to_canonical() == network.network()).then_some(network)
}

fn is_set(context: &Context<'_>, key: &str) -> bool {
    *context.values.source(key) != Source::Default
}

fn check_transport(context: &mut Context<'_>, logins: &LoginSettings) {
    let has_tls = is_set(context, "doyen.tls.certificate-file")
        || context.values.switch("akka.http.server.ssl-encryption");
    let authorities = ["doyen.tls.client-ca-file", "akka.http.server.truststore"];
    if logins.client_certificates
        && !(has_tls && authorities.iter().any(|key| is_set(context, key)))
    {
        let message = "needs TLS with doyen.tls.client-ca-file to verify the certificates";
        context.refuse("doyen.access.client-certificates", message);
    }
    let key = "spark.jobserver.bind-address";
    if !has_tls && !checks::is_loopback(&context.values.text(key)) {
        context.note(
            key,
            "passwords and tokens reach this address without TLS: set doyen.tls",
        );
    }
}

fn check_open_server(context: &mut Context<'_>, settings: &AccessSettings) {
    let remedy = "set doyen.token-file, access-control.provider, doyen.access.oidc, \
                  doyen.access.spnego-keytab or doyen.access.client-certificates";
    let grants = ["roles", "users", "default-roles"].map(|key| format!("doyen.access.{key}"));
    let metrics = settings
        .protects_metrics
        .then(|| "doyen.access.protect-metrics".to_owned());
    let uploads = (settings.uploads != UploadPolicy::Shared).then(|| UPLOADS.to_owned());
    for key in grants.into_iter().chain(metrics).chain(uploads) {
        if is_set(context, &key) {
            context.refuse(
                &key,
                format!("has no effect while anybody may call: {remedy}"),
            );
        }
    }
    let authorities = "doyen.tls.client-ca-file";
    if is_set(context, authorities)
        && context.values.text("doyen.tls.client-certificate") != "required"
    {
        let message = format!("callers without a certificate are served too: {remedy}");
        context.note(authorities, &message);
    }
    if settings.use_as_proxy_user {
        context.note(
            PROXY_USER,
            &format!("ignored while callers do not log in: {remedy}"),
        );
    }
    let key = "spark.jobserver.bind-address";
    let bind = context.values.text(key);
    if !checks::is_loopback(&bind) && !bind.contains('<') {
        let message = format!(
            "{bind} is beyond loopback and callers are not authenticated: whoever reaches this \
             port runs code as this user"
        );
        context.note(key, &message);
    }
}

/// Elsewhere an unknown key is a warning. Here a misspelt key could leave the server open.
fn refuse_unknown_keys(context: &mut Context<'_>) {
    let report = &mut *context.report;
    let is_ours = |key: &str| key == "doyen.access" || key.starts_with("doyen.access.");
    for unknown in report
        .unknown
        .extract_if(.., |unknown| is_ours(&unknown.key))
    {
        let hint = unknown.hint.map(|hint| format!("; did you mean {hint}?"));
        report.errors.push(Problem {
            place: Some(unknown.place),
            key: Some(unknown.key),
            message: format!("unknown key{}", hint.unwrap_or_default()),
        });
    }
}
