//! Where a port's own certificate and its trust anchors come from.

use super::flaw::Flaw;
pub use super::keystore::Keystore;
use super::{pem, provider};
use anyhow::{anyhow, bail};
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use x509_parser::time::ASN1Time;

/// A certificate with its private key.
#[derive(Clone, Debug)]
pub enum Identity {
    Pem { certificate: PathBuf, key: PathBuf },
    Keystore(Keystore),
}

/// The authorities whose certificates are accepted.
#[derive(Clone, Debug)]
pub enum Trust {
    Pem(PathBuf),
    Keystore(Keystore),
}

impl Identity {
    pub fn certificate_file(&self) -> &Path {
        match self {
            Self::Pem { certificate, .. } => certificate,
            Self::Keystore(keystore) => &keystore.file,
        }
    }

    pub(super) fn files(&self) -> Vec<PathBuf> {
        match self {
            Self::Pem { certificate, key } => vec![certificate.clone(), key.clone()],
            Self::Keystore(keystore) => vec![keystore.file.clone()],
        }
    }

    /// Reads it. A certificate that no peer would accept because of its dates is an error.
    pub(super) fn load(&self) -> anyhow::Result<Arc<SingleCertAndKey>> {
        Ok(Arc::new(self.certified_key()?.into()))
    }

    pub(super) fn certified_key(&self) -> anyhow::Result<CertifiedKey> {
        let file = self.certificate_file();
        let (chain, key) = match self {
            Self::Pem { certificate, key } => (pem::certificates(certificate)?, pem::key(key)?),
            Self::Keystore(keystore) => keystore.identity()?,
        };
        if let Some(own) = chain.first() {
            check_dates(file, own)?;
        }
        let shown = file.display();
        match CertifiedKey::from_der(chain, key, &provider()) {
            Ok(certified) => Ok(certified),
            Err(rustls::Error::InconsistentKeys(_)) => Err(anyhow!(
                "the private key does not belong to the first certificate of {shown}"
            )),
            Err(error) => Err(match Flaw::behind(&error) {
                Some(flaw) => anyhow!("the certificate in {shown} {flaw}; {}", flaw.remedy()),
                None => anyhow!(
                    "cannot use {shown} and its key: {error}; use RSA with 2048 to 8192 bits, or \
                     ECDSA with P-256 or P-384"
                ),
            }),
        }
    }
}

fn check_dates(file: &Path, certificate: &CertificateDer<'_>) -> anyhow::Result<()> {
    let shown = file.display();
    let parsed = x509_parser::parse_x509_certificate(certificate);
    let (_, parsed) =
        parsed.map_err(|error| anyhow!("{shown} has an invalid certificate: {error}"))?;
    let validity = parsed.validity();
    let now = ASN1Time::now();
    if now > validity.not_after {
        bail!(
            "the certificate in {shown} expired on {}; renew it",
            validity.not_after
        );
    }
    if now < validity.not_before {
        let from = validity.not_before;
        bail!("the certificate in {shown} is not valid before {from}; check this host's clock");
    }
    Ok(())
}

impl Trust {
    pub(super) fn file(&self) -> &Path {
        match self {
            Self::Pem(file) => file,
            Self::Keystore(keystore) => &keystore.file,
        }
    }

    pub(super) fn load(&self) -> anyhow::Result<Arc<RootCertStore>> {
        pem::roots(self.file(), self.certificates()?).map(Arc::new)
    }

    pub(super) fn certificates(&self) -> anyhow::Result<Vec<CertificateDer<'static>>> {
        match self {
            Self::Pem(file) => pem::certificates(file),
            Self::Keystore(keystore) => keystore.certificates(),
        }
    }
}
