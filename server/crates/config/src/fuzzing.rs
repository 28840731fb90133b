//! The fuzz target of access settings.

use crate::{Configuration, Input, Scope, Snapshot};
use doyen_support::encoding::Encoding;
use std::collections::BTreeMap;

type IsOn = fn(&Configuration) -> bool;

const HAS_LOGINS: IsOn = |it| it.security.access.logins.is_on();
const HAS_HTTPS: IsOn = |it| it.security.tls.https.is_some();

/// Valid requests for protection, each on one line, and how to see that it is met.
pub(super) const REQUESTS: [(&str, IsOn); 9] = [
    ("doyen.token-file = /t", HAS_LOGINS),
    (
        "access-control { provider = spark.jobserver.auth.ShiroAccessControl, shiro.config.path = /s }",
        HAS_LOGINS,
    ),
    (
        r#"doyen.access.oidc { issuer = "https://sso.example", audience = a }"#,
        HAS_LOGINS,
    ),
    (
        "doyen.tls { certificate-file = /c, key-file = /k }",
        HAS_HTTPS,
    ),
    (
        "akka.http.server { ssl-encryption = on, keystore = /k, keystorePW = p }",
        HAS_HTTPS,
    ),
    (
        "doyen.cluster-tls { mode = required, ca-file = /a, certificate-file = /c, key-file = /k }",
        |it| it.security.tls.cluster.is_some(),
    ),
    ("doyen.engine-user = jobs", |it| {
        it.security.access.engine_user.is_some()
    }),
    ("doyen.callbacks.secret-file = /s", |it| {
        it.jobs.callbacks.secret_file.is_some()
    }),
    ("doyen.access.audit-log = /l", |it| {
        it.security.access.audit_log.is_some()
    }),
];

/// Whatever stands around a request for protection, the request is met, or the configuration is
/// refused, or a warning names the request's line.
///
/// The first byte chooses the request. A form feed in the rest marks its place.
pub fn access_settings(bytes: &[u8]) {
    let Some((choice, rest)) = bytes.split_first() else {
        return;
    };
    let (request, is_on) = REQUESTS[usize::from(*choice) % REQUESTS.len()];
    let text = Encoding::Utf8.decode(rest);
    let (before, after) = text.split_once('\x0c').unwrap_or((&text, ""));
    // The request may be a part of a multi-line string, and not a setting.
    if !before.contains(r#"""""#) {
        assert_met_or_reported(before, request, after, is_on);
    }
}

pub(super) fn assert_met_or_reported(before: &str, request: &str, after: &str, is_on: IsOn) {
    let text = format!("{before}\n{request}\n{after}");
    let snapshot = Snapshot::of_text("site.conf", &text);
    let input = Input::Snapshot(&snapshot);
    let (read, report) = Configuration::inspect(input, &[], BTreeMap::new(), Scope::Nothing);
    let Some(read) = read.filter(|_| report.errors.is_empty()) else {
        return assert!(!report.errors.is_empty(), "{text}");
    };
    let place = format!("site.conf:{}:", before.matches('\n').count() + 2);
    let is_reported = report.warnings().iter().any(|it| it.starts_with(&place));
    assert!(is_on(&read) || is_reported, "silently open:\n{text}");
}
