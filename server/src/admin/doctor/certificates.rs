//! Checks the certificates of this server's ports, and how long they last.

use crate::admin::certificates::{Certificate, examine};
use crate::admin::finding::{Finding, Verdict};
use doyen_config::Configuration;
use doyen_support::net::tls::expiry::Expiry;
use time::{Duration, OffsetDateTime};

pub(super) const CHECK: &str = "certificate";
/// As the alert `DoyenCredentialExpiring`.
const NOTICE: Duration = Duration::days(7);

pub(super) fn check(configuration: &Configuration) -> Vec<Finding> {
    let mut findings = Vec::new();
    for certificate in examine(configuration) {
        let verdict = match certificate.is_of_cluster() {
            true => Verdict::Fail,
            false => Verdict::Warn,
        };
        for flaw in &certificate.flaws {
            let evidence = format!("{} {flaw}", certificate.title());
            findings.push(Finding::new(verdict, CHECK, evidence, flaw.remedy()));
        }
        if certificate.flaws.is_empty() {
            findings.extend(expiry(certificate));
        }
    }
    findings
}

fn expiry(certificate: Certificate) -> Option<Finding> {
    let title = certificate.title();
    let end = Expiry::open(certificate.identity, certificate.trust)
        .ok()?
        .get()?;
    if end - OffsetDateTime::now_utc() > NOTICE {
        return Some(Finding::ok(
            CHECK,
            format!("{title} is valid until {}", end.date()),
        ));
    }
    let evidence = format!(
        "{title}, or its authority, is valid only until {}",
        end.date()
    );
    let remedy = "renew it; `doyen init renew` does that for a site of `doyen init`";
    Some(Finding::warning(CHECK, evidence, remedy))
}
