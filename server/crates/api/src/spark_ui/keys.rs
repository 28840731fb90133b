//! What binds a pass to one browser.
//!
//! A script can read its page's address, and carry it away by a navigation. So a browser's pass needs
//! one of two keys, which no script can read.

use crate::http::browser;
use axum::http::HeaderMap;
use doyen_auth::seal::{Seal, Sealed};
use serde::{Deserialize, Serialize};

/// Servers of 0.4 know this cookie, and ask for it only for a kill.
pub(super) const COOKIE: &str = "doyen-kill";
/// `sandbox.js` sets it.
const HEADER: &str = "doyen-ui-key";

/// The cookie for this pass. A sandboxed page sends it only when it navigates.
#[derive(Serialize, Deserialize)]
pub(super) struct BrowserKey(pub(super) String);

impl Sealed for BrowserKey {
    const PURPOSE: &str = "spark-ui-kill";
}

/// The header for this pass, on the requests of a page's scripts.
#[derive(Serialize, Deserialize)]
struct ScriptKey(String);

impl Sealed for ScriptKey {
    const PURPOSE: &str = "spark-ui-script";
}

/// What a request shows beside its pass.
pub(super) enum Proof {
    /// A navigation. No script can read its response, so only that may have the key for the header.
    Cookie {
        script_key: String,
    },
    Header,
    Missing,
}

impl Proof {
    pub(super) fn of(seal: &Seal, headers: &HeaderMap, pass: &str) -> Self {
        let header = headers
            .get(HEADER)
            .and_then(|it| seal.open(it.to_str().ok()?));
        let cookie = browser::cookie(headers, COOKIE).and_then(|it| seal.open(it));
        match (header, cookie) {
            (Some(ScriptKey(of)), _) if of == pass => Self::Header,
            (_, Some(BrowserKey(of))) if of == pass => Self::Cookie {
                script_key: seal.close(&ScriptKey(of)),
            },
            _ => Self::Missing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_core::records::cluster::Secret;

    #[test]
    fn key_needs_place_and_pass() {
        let seal = Seal::of(&Secret("a".to_owned()));
        let proof = |name: &'static str, value: &str, pass| {
            let mut headers = HeaderMap::new();
            headers.insert(name, value.parse().unwrap());
            Proof::of(&seal, &headers, pass)
        };
        let cookie = format!("{COOKIE}={}", seal.close(&BrowserKey("P".to_owned())));
        let Proof::Cookie { script_key } = proof("cookie", &cookie, "P") else {
            panic!("the cookie does not count");
        };
        assert!(matches!(proof(HEADER, &script_key, "P"), Proof::Header));
        for refused in [
            proof("cookie", &cookie, "Q"),
            proof(HEADER, &script_key, "Q"),
            proof("cookie", &format!("{COOKIE}={script_key}"), "P"),
        ] {
            assert!(matches!(refused, Proof::Missing));
        }
    }
}
