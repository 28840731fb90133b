//! The certificate authority of a site.

use super::site::Host;
use doyen_support::hex::hex;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::KeyUsagePurpose::{CrlSign, DigitalSignature, KeyCertSign};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, GeneralSubtree, IsCa, Issuer, KeyPair,
    NameConstraints,
};
use sha2::{Digest, Sha256};
use time::{Duration, OffsetDateTime};

const LIFETIME: Duration = Duration::days(3_650);
/// Certificates begin this much earlier, for hosts whose clocks are behind.
const BACKDATING: Duration = Duration::days(1);

pub(super) struct Authority(Issuer<'static, KeyPair>);

/// A certificate and its key (ECDSA P-256), as PEM.
pub(super) struct Issued {
    pub(super) certificate: String,
    pub(super) key: String,
}

impl Authority {
    /// With `domains`, whoever steals its key cannot pose as other web sites to a browser that trusts it.
    pub(super) fn generate(domains: Option<Vec<String>>) -> Result<Issued, rcgen::Error> {
        let key = KeyPair::generate()?;
        let mut params = own_params(&key);
        params.name_constraints = domains.map(|domains| NameConstraints {
            permitted_subtrees: domains.into_iter().map(GeneralSubtree::DnsName).collect(),
            excluded_subtrees: Vec::new(),
        });
        Ok(Issued {
            certificate: params.self_signed(&key)?.pem(),
            key: key.serialize_pem(),
        })
    }

    pub(super) fn of_key(pem: &str) -> Result<Self, rcgen::Error> {
        let key = KeyPair::from_pem(pem)?;
        Ok(Self(Issuer::new(own_params(&key), key)))
    }

    /// One certificate serves all ports of a host, and the host as a client of the others.
    pub(super) fn issue(
        &self,
        names: &[&Host],
        until: OffsetDateTime,
    ) -> Result<Issued, rcgen::Error> {
        let names: Vec<_> = names.iter().map(ToString::to_string).collect();
        let mut params = CertificateParams::new(names)?;
        // A host's name may exceed the 64 characters of a common name.
        params
            .distinguished_name
            .push(DnType::CommonName, "Doyen server");
        params.not_before = OffsetDateTime::now_utc() - BACKDATING;
        params.not_after = until;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![DigitalSignature];
        params.extended_key_usages = vec![ServerAuth, ClientAuth];
        // Python 3.13 requires it.
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        Ok(Issued {
            certificate: params.signed_by(&key, &self.0)?.pem(),
            key: key.serialize_pem(),
        })
    }
}

/// The name follows from the key, so that two sites' authorities differ. Existing sites can renew only
/// as long as this rule stays.
fn own_params(key: &KeyPair) -> CertificateParams {
    let name = format!(
        "Doyen CA {}",
        hex(&Sha256::digest(key.public_key_raw())[..6])
    );
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = OffsetDateTime::now_utc() - BACKDATING;
    params.not_after = params.not_before + LIFETIME;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyCertSign, CrlSign];
    params
}
