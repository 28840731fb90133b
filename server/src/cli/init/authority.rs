//! The certificate authority of a site.

use super::site::Host;
use doyen_support::hex::hex;
use ipnet::IpNet;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::KeyUsagePurpose::{CrlSign, DigitalSignature, KeyCertSign};
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, DistinguishedName, DnType, GeneralSubtree,
    IsCa, Issuer, KeyIdMethod, KeyPair, NameConstraints, PKCS_ECDSA_P256_SHA256,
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
    /// Whoever steals its key cannot pose as other web sites to a browser that trusts it. A kind of
    /// name with an empty list is not constrained.
    pub(super) fn generate(
        domains: Vec<String>,
        networks: &[IpNet],
    ) -> Result<Issued, rcgen::Error> {
        let key = new_key()?;
        let mut params = own_params(&key);
        let subnet =
            |network: &IpNet| CidrSubnet::from_addr_prefix(network.network(), network.prefix_len());
        let networks = networks.iter().map(subnet).map(GeneralSubtree::IpAddress);
        let domains = domains.into_iter().map(GeneralSubtree::DnsName);
        params.name_constraints = Some(NameConstraints {
            permitted_subtrees: domains.chain(networks).collect(),
            excluded_subtrees: Vec::new(),
        });
        // Nor can they sign mail or programs.
        params.extended_key_usages = vec![ServerAuth, ClientAuth];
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
        params.distinguished_name = common_name("Doyen server");
        params.not_before = OffsetDateTime::now_utc() - BACKDATING;
        params.not_after = until;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![DigitalSignature];
        params.extended_key_usages = vec![ServerAuth, ClientAuth];
        // Python 3.13 requires it.
        params.use_authority_key_identifier_extension = true;
        let key = new_key()?;
        Ok(Issued {
            certificate: params.signed_by(&key, &self.0)?.pem(),
            key: key.serialize_pem(),
        })
    }
}

/// In TLS 1.2 a client must list the certificate's curve, and some list no other than this one.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

fn common_name(name: &str) -> DistinguishedName {
    let mut subject = DistinguishedName::new();
    subject.push(DnType::CommonName, name);
    subject
}

/// Name and identifier follow from the key, so that two sites' authorities differ. Existing sites can
/// renew only as long as this rule stays.
fn own_params(key: &KeyPair) -> CertificateParams {
    let name = format!(
        "Doyen CA {}",
        hex(&Sha256::digest(key.public_key_raw())[..6])
    );
    let mut params = CertificateParams::default();
    params.distinguished_name = common_name(&name);
    params.key_identifier_method = KeyIdMethod::Sha256;
    params.not_before = OffsetDateTime::now_utc() - BACKDATING;
    params.not_after = params.not_before + LIFETIME;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyCertSign, CrlSign];
    params
}
