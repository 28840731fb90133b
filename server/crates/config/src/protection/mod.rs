//! Finds requests for logins, TLS and other protection that would have no effect.
//!
//! | the key is | found by | outcome |
//! | --- | --- | --- |
//! | one of spark-jobserver or Akka that Doyen does not read | [`foreign`] | error |
//! | one of [`GUARDS`], misspelt or in a wrong block | [`misplaced`] | error; a warning if the right key is set too |
//! | written, and then dropped by HOCON or left empty | [`lost`] | warning |

mod foreign;
mod lost;
mod misplaced;
#[cfg(test)]
mod tests;

use super::hocon::value::Located;
use super::hocon::{Assignment, Document};
use super::report::Report;
use doyen_core::config::switch;

/// A key without which a server, or its connection to a store, is less protected.
struct Guard {
    key: &'static str,
    /// How many of its last parts distinguish it from the keys of other programs.
    telling: usize,
}

const fn guard(key: &'static str, telling: usize) -> Guard {
    Guard { key, telling }
}

const GUARDS: &[Guard] = &[
    guard("access-control.provider", 2),
    guard("access-control.shiro.use-as-proxy-user", 1),
    guard("akka.http.server.ssl-encryption", 2),
    guard("doyen.access.audit-log", 1),
    guard("doyen.access.client-certificates", 1),
    guard("doyen.access.oidc.issuer", 2),
    guard("doyen.access.protect-metrics", 1),
    guard("doyen.access.spnego-keytab", 1),
    guard("doyen.access.stored-tokens", 1),
    guard("doyen.access.uploads", 1),
    guard("doyen.callbacks.allowed-hosts", 2),
    guard("doyen.callbacks.secret-file", 2),
    guard("doyen.cluster-tls.ca-file", 2),
    guard("doyen.cluster-tls.certificate-file", 2),
    guard("doyen.cluster-tls.key-file", 2),
    guard("doyen.cluster-tls.mode", 2),
    guard("doyen.driver-access", 1),
    guard("doyen.engine-user", 1),
    guard("doyen.host-names", 1),
    guard("doyen.tls.certificate-file", 2),
    guard("doyen.tls.client-ca-file", 1),
    guard("doyen.tls.client-certificate", 1),
    guard("doyen.tls.key-file", 2),
    guard("doyen.token-file", 1),
    guard("doyen.zookeeper.login-file", 2),
    guard("doyen.zookeeper.tls.ca-file", 3),
];

impl Guard {
    fn parts(&self) -> Vec<&'static str> {
        self.key.split('.').collect()
    }

    fn telling_parts(&self) -> Vec<&'static str> {
        let mut parts = self.parts();
        parts.split_off(parts.len() - self.telling)
    }

    /// Whether a path is this key, or this key inside other blocks.
    fn is_end_of(&self, path: &[&str]) -> bool {
        let mut path = path.iter().rev();
        self.key.rsplit('.').all(|part| path.next() == Some(&part))
    }

    fn value<'a>(&self, document: &'a Document) -> Option<&'a Located> {
        let value = document.root.get(&self.parts());
        value.filter(|value| !value.is_null())
    }
}

/// Whether a value asks for no protection.
fn is_off(text: &str) -> bool {
    switch(text) == Some(false)
        || matches!(text, "optional" | "direct")
        || text.starts_with("spark.jobserver.auth.AllowAll")
}

/// Whether an assignment to a key with this last part may be about protection.
pub(super) fn concerns(name: &str) -> bool {
    let mut parts = GUARDS.iter().flat_map(|guard| guard.key.split('.'));
    matches!(name, "shiro" | "authentication") || parts.any(|part| part == name)
}

/// `assignments` are those that [`concerns`] chose.
pub(super) fn check(document: &Document, assignments: &[Assignment], report: &mut Report) {
    foreign::check(document, report);
    misplaced::check(document, report);
    lost::check(document, assignments, report);
}
