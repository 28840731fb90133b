//! Single sign-on for the console: keys and settings.

use crate::checks::{self, Context};
use crate::features::spark_ui::CONSOLE_URL;
use crate::key::{KeyDoc, Kind, key};
use doyen_auth::is_confidential;
use doyen_auth::settings::{ClaimSource, SignOnSettings};
use std::collections::BTreeMap;
use std::time::Duration;
use url::Url;

const CLIENT: &str = "doyen.access.oidc.console.client";
const SECRET_FILE: &str = "doyen.access.oidc.console.secret-file";
const SCOPES: &str = "doyen.access.oidc.console.scopes";
const LIFETIME: &str = "doyen.access.oidc.console.lifetime";
const CLAIMS_FROM: &str = "doyen.access.oidc.console.claims-from";
const PARAMETERS: &str = "doyen.access.oidc.console.parameters";
const LOGOUT_URL: &str = "doyen.access.oidc.console.logout-url";
/// The parameters of the flow itself, and those that would replace them.
const RESERVED: [&str; 12] = [
    "client_id",
    "client_secret",
    "code_challenge",
    "code_challenge_method",
    "nonce",
    "redirect_uri",
    "request",
    "request_uri",
    "response_mode",
    "response_type",
    "scope",
    "state",
];
const LIFETIME_MAX: Duration = Duration::from_secs(7 * 24 * 3_600);

pub(crate) const KEYS: &[KeyDoc] = &[
    key(
        CLIENT,
        Kind::Text,
        "",
        "The console's client id at the provider. Turns single sign-on on; needs doyen.console-url.",
    ),
    key(
        SECRET_FILE,
        Kind::Path,
        "",
        "File with that client's secret. Unset: it is a public client.",
    ),
    key(
        SCOPES,
        Kind::Text,
        "\"openid profile email\"",
        "The scopes that the console asks for, with spaces between them.",
    ),
    key(
        LIFETIME,
        Kind::Duration,
        "12h",
        "How long a browser's login is renewed before it must visit the provider again.",
    ),
    key(
        CLAIMS_FROM,
        Kind::Choice(&["access-token", "id-token", "userinfo"]),
        "access-token",
        "What gives a browser's user and roles: access-token, id-token or userinfo.",
    ),
    key(
        PARAMETERS,
        Kind::Object,
        "{}",
        "Further parameters of the request for a login, e.g. { access_type = offline }.",
    ),
    key(
        LOGOUT_URL,
        Kind::Text,
        "",
        "The whole address that ends the provider's session. Unset: its end_session_endpoint.",
    ),
];

pub(super) fn read(context: &mut Context<'_>) -> Option<SignOnSettings> {
    if !super::is_set(context, CLIENT) && !super::is_set(context, SECRET_FILE) {
        for key in [SCOPES, LIFETIME, CLAIMS_FROM, PARAMETERS, LOGOUT_URL] {
            if super::is_set(context, key) {
                context.note(key, &format!("ignored without {CLIENT}"));
            }
        }
        return None;
    }
    let values = context.values;
    let client = super::required(context, CLIENT, "single sign-on");
    // What else is wrong with it is reported where the doors read it.
    let console = Url::parse(&super::required(context, CONSOLE_URL, "single sign-on")).ok()?;
    if !is_confidential(&console) {
        context.refuse(
            CONSOLE_URL,
            "single sign-on needs https://, because a cookie holds the login",
        );
    }
    let scopes: Vec<String> = values
        .text(SCOPES)
        .split_whitespace()
        .map(str::to_owned)
        .collect();
    if !scopes.iter().any(|scope| scope == "openid") {
        context.refuse(
            SCOPES,
            "expected openid among them, with spaces between scopes",
        );
    }
    let lifetime = values.time(LIFETIME);
    if !(Duration::from_secs(5)..=LIFETIME_MAX).contains(&lifetime) {
        context.refuse(LIFETIME, "expected 5 seconds to 7 days");
    }
    let secret_file = checks::path(context, SECRET_FILE);
    Some(SignOnSettings {
        console,
        client,
        secret_file,
        scopes,
        lifetime,
        claims_from: match values.text(CLAIMS_FROM).as_str() {
            "id-token" => ClaimSource::IdToken,
            "userinfo" => ClaimSource::UserInfo,
            _ => ClaimSource::AccessToken,
        },
        parameters: parameters(context),
        logout_url: logout_url(context),
    })
}

fn parameters(context: &mut Context<'_>) -> BTreeMap<String, String> {
    let mut parameters = BTreeMap::new();
    for (name, value) in context
        .values
        .json(PARAMETERS)
        .as_object()
        .into_iter()
        .flatten()
    {
        let problem = match super::scalar(value) {
            _ if RESERVED.contains(&name.as_str()) => "it is a part of the flow; remove it",
            None => "expected one value",
            Some(text) if name == "max_age" && text.parse::<u64>().is_err() => "expected seconds",
            Some(text) => {
                parameters.insert(name.clone(), text);
                continue;
            }
        };
        context.refuse(PARAMETERS, format!("{name}: {problem}"));
    }
    parameters
}

fn logout_url(context: &mut Context<'_>) -> Option<Url> {
    let url = Url::parse(&context.values.maybe_text(LOGOUT_URL)?).ok();
    let url = url.filter(|url| matches!(url.scheme(), "http" | "https") && is_confidential(url));
    if url.is_none() {
        context.refuse(LOGOUT_URL, "expected https://HOST/PATH?QUERY");
    }
    url
}
