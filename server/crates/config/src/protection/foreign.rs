//! Refuses a configuration that asks for authentication or TLS with a key that Doyen does not read.
//!
//! An unknown key is only a warning, and for these keys a warning would leave the server open. So they
//! are recognized in the spelling of every release of spark-jobserver, and also in a wrong block.

use crate::hocon::Document;
use crate::hocon::value::{Located, Tree};
use crate::report::{Problem, Report};
use doyen_core::config::switch;

/// Keys that are not checked here: those that are read, and Spark's settings.
const SKIPPED: [&str; 8] = [
    "access-control.provider",
    "access-control.shiro.use-as-proxy-user",
    "akka.http.server.ssl-encryption",
    "doyen.access",
    "doyen.spares",
    "doyen.token-file",
    "spark.context-settings",
    "spark.contexts",
];

const AUTHENTICATION: &str = "this key is not supported, so anybody could call this server: use \
    access-control.provider, with access-control.shiro.config.path or access-control.keycloak";
const OWN_LOGIN: &str = "this key is not supported, so anybody could call this server: use \
    doyen.token-file, doyen.access.oidc or doyen.access.client-certificates";
const PROXY_USER: &str = "this key is not supported, so contexts would run as the server's user: use \
    access-control.shiro.use-as-proxy-user";
const HTTPS: &str = "this key is not supported, so HTTP would stay unencrypted: use \
    akka.http.server.ssl-encryption or doyen.tls.certificate-file";
const CLUSTER_TLS: &str = "Akka's TLS settings are not supported, so the cluster port would stay \
    unencrypted: remove the key, and use doyen.cluster-tls";

pub(super) fn check(document: &Document, report: &mut Report) {
    visit(document, &document.root, &mut Vec::new(), report);
}

fn visit<'a>(document: &Document, value: &'a Located, path: &mut Vec<&'a str>, out: &mut Report) {
    if SKIPPED
        .iter()
        .any(|key| key.split('.').eq(path.iter().copied()))
    {
        return;
    }
    match &value.tree {
        Tree::Map(fields) => {
            for (key, inner) in fields {
                path.push(key);
                visit(document, inner, path, out);
                path.pop();
            }
        }
        Tree::List(items) => items
            .iter()
            .for_each(|item| visit(document, item, path, out)),
        Tree::Scalar(_) => {
            if let Some(message) = value.text().and_then(|text| refusal(path, text)) {
                out.errors.push(Problem {
                    place: Some(document.sources.place(value.origin)),
                    key: Some(path.join(".")),
                    message: message.to_owned(),
                });
            }
        }
    }
}

pub(super) fn refusal(path: &[&str], text: &str) -> Option<&'static str> {
    // A quoted key may have dots of its own.
    let mut parts = path.iter().rev().flat_map(|key| key.rsplit('.'));
    let key = parts.next()?;
    let parent = parts.next().unwrap_or_default();
    let is = |found: &str, name: &str| {
        found.len().abs_diff(name.len()) <= 2
            && strsim::levenshtein(&found.to_ascii_lowercase(), name) <= 2
    };
    let is_on = switch(text) != Some(false);
    let allows_all = text.starts_with("spark.jobserver.auth.AllowAll");
    // `shiro.authentication` up to 0.10, a provider class since.
    let is_shiro = parent == "shiro" && is(key, "authentication");
    let is_block = |name| is(name, "access-control") || is(name, "authentication");
    let is_provider = (is_block(parent) && is(key, "provider"))
        || (path.len() == 1 && (is_block(key) || key == "shiro"))
        || text.starts_with("spark.jobserver.auth.");
    // Libraries under `spark` and `akka` may have a token file of their own.
    let is_ours = matches!(parent, "" | "doyen" | "jobserver" | "access-control");
    let is_own_login = (is_ours && is(key, "token-file"))
        || (parent == "oidc" && is(key, "issuer"))
        || is(key, "client-certificates") && parent != "tls";
    if is_on && is_own_login {
        Some(OWN_LOGIN)
    } else if is_on && is(key, "use-as-proxy-user") {
        Some(PROXY_USER)
    } else if is_on && (is_shiro || (is_provider && !allows_all)) {
        Some(AUTHENTICATION)
    } else if is_on && is(key, "ssl-encryption") && parent != "client" {
        Some(HTTPS)
    } else {
        matches!(
            (key, text),
            ("enabled-transports", "akka.remote.netty.ssl") | ("transport", "tls-tcp")
        )
        .then_some(CLUSTER_TLS)
    }
}
