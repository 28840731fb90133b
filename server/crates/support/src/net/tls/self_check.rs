//! Checks a port's own certificate as its peers will, without a connection.

use super::flaw::Flaw;
use super::provider;
use super::source::{Identity, Trust};
use anyhow::Context as _;
use rustls::RootCertStore;
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use x509_parser::parse_x509_certificate;

/// RSA with MD5, RSA with SHA-1, and ECDSA with SHA-1.
const BROKEN_SIGNATURES: [&str; 3] = [
    "1.2.840.113549.1.1.4",
    "1.2.840.113549.1.1.5",
    "1.2.840.10045.4.1",
];

/// The flaws that peers with the same authorities would find, in its roles as the server `host` and
/// as a client.
pub fn of_member(identity: &Identity, trust: &Trust, host: &str) -> anyhow::Result<Vec<Flaw>> {
    let chain = identity.certified_key()?.cert;
    let (own, intermediates) = chain.split_first().context("there is no certificate")?;
    let roots = trust.load()?;
    let as_server = as_server(own, intermediates, &roots);
    let clients = WebPkiClientVerifier::builder_with_provider(roots, provider()).build()?;
    let as_client = flaw(clients.verify_client_cert(own, intermediates, UnixTime::now()));
    let found = [as_server.or(as_client), for_name(own, host)];
    Ok(found.into_iter().flatten().collect())
}

/// The flaws that clients would find, whichever authorities they trust. One of `names` must fit, if
/// there are any: the others may be a proxy's.
pub fn of_web_server(identity: &Identity, names: &[&str]) -> anyhow::Result<Vec<Flaw>> {
    let chain = identity.certified_key()?.cert;
    let (own, rest) = chain.split_first().context("there is no certificate")?;
    // Clients have their own copy of a root.
    let intermediates: Vec<_> = rest.iter().filter(|der| !is_root(der)).cloned().collect();
    let of_chain = as_server(own, &intermediates, &RootCertStore::empty());
    let (_, parsed) = parse_x509_certificate(own)?;
    let of_names = match parsed.subject_alternative_name() {
        Ok(None) => Some(Flaw::Nameless),
        _ if names.iter().any(|name| for_name(own, name).is_none()) => None,
        _ => names.first().and_then(|name| for_name(own, name)),
    };
    let usage = parsed.key_usage().ok().flatten();
    let cannot_sign = usage.is_some_and(|usage| !usage.value.digital_signature());
    let is_broken = has_broken_signature(own) || intermediates.iter().any(has_broken_signature);
    let found = [
        of_chain.filter(|flaw| !matches!(flaw, Flaw::Untrusted(_))),
        of_names,
        cannot_sign.then_some(Flaw::CannotSign),
        is_broken.then_some(Flaw::UnsupportedSignature),
    ];
    Ok(found.into_iter().flatten().collect())
}

fn as_server(
    own: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    roots: &RootCertStore,
) -> Option<Flaw> {
    let algorithms = provider().signature_verification_algorithms.all;
    flaw(ParsedCertificate::try_from(own).and_then(|own| {
        verify_server_cert_signed_by_trust_anchor(
            &own,
            roots,
            intermediates,
            UnixTime::now(),
            algorithms,
        )
    }))
}

fn for_name(own: &CertificateDer<'_>, host: &str) -> Option<Flaw> {
    let Ok(name) = ServerName::try_from(host.trim_matches(['[', ']'])) else {
        return Some(Flaw::Other(format!("no certificate can name {host}")));
    };
    flaw(ParsedCertificate::try_from(own).and_then(|own| verify_server_name(&own, &name)))
}

fn flaw<T>(verified: Result<T, rustls::Error>) -> Option<Flaw> {
    let error = verified.err()?;
    Some(Flaw::behind(&error).unwrap_or_else(|| Flaw::Other(error.to_string())))
}

fn is_root(certificate: &CertificateDer<'_>) -> bool {
    parse_x509_certificate(certificate)
        .is_ok_and(|(_, parsed)| parsed.subject().as_raw() == parsed.issuer().as_raw())
}

fn has_broken_signature(certificate: &CertificateDer<'_>) -> bool {
    parse_x509_certificate(certificate).is_ok_and(|(_, parsed)| {
        BROKEN_SIGNATURES.contains(&parsed.signature_algorithm.algorithm.to_id_string().as_str())
    })
}
