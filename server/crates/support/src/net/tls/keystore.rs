//! Certificates and keys in PKCS#12 files, as spark-jobserver's keystore and truststore.

use super::pem;
use anyhow::{anyhow, bail};
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12ImportPolicy};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use std::fmt;
use std::path::PathBuf;

/// How Java's own formats begin: JKS and JCEKS.
const JAVA_MAGIC: [[u8; 4]; 2] = [[0xfe, 0xed, 0xfe, 0xed], [0xce; 4]];

/// A PKCS#12 file and its password.
#[derive(Clone)]
pub struct Keystore {
    pub file: PathBuf,
    pub password: String,
}

impl Keystore {
    /// The first key, with its chain of certificates.
    pub(super) fn identity(
        &self,
    ) -> anyhow::Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)> {
        let store = self.open(Pkcs12ImportPolicy::Strict)?;
        let Some((_, entry)) = store.private_key_chain() else {
            bail!(
                "{} has no private key with a certificate",
                self.file.display()
            );
        };
        let chain = entry
            .certs()
            .iter()
            .map(|certificate| certificate.as_der().to_vec().into());
        let key = PrivatePkcs8KeyDer::from(entry.key().as_der().to_vec());
        Ok((chain.collect(), key.into()))
    }

    /// Every certificate in it.
    pub(super) fn certificates(&self) -> anyhow::Result<Vec<CertificateDer<'static>>> {
        let store = self.open(Pkcs12ImportPolicy::Raw)?;
        let all = store.entries().flat_map(|(_, entry)| match entry {
            KeyStoreEntry::Certificate(certificate) => std::slice::from_ref(certificate),
            KeyStoreEntry::PrivateKeyChain(chain) => chain.certs(),
            KeyStoreEntry::Secret(_) => &[],
        });
        let all: Vec<_> = all
            .map(|certificate| certificate.as_der().to_vec().into())
            .collect();
        if all.is_empty() {
            bail!("{} has no certificate", self.file.display());
        }
        Ok(all)
    }

    fn open(&self, policy: Pkcs12ImportPolicy) -> anyhow::Result<KeyStore> {
        let bytes = pem::read(&self.file)?;
        let shown = self.file.display();
        if JAVA_MAGIC.iter().any(|magic| bytes.starts_with(magic)) {
            let converted = self.file.with_extension("p12");
            bail!(
                "{shown} is a JKS file; convert it with `keytool -importkeystore -srckeystore {shown} \
                 -destkeystore {} -deststoretype PKCS12`",
                converted.display()
            );
        }
        KeyStore::from_pkcs12(&bytes, &self.password, policy)
            .map_err(|error| anyhow!("{shown}: wrong password, or not a PKCS#12 file ({error})"))
    }
}

impl fmt::Debug for Keystore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.file.fmt(f)
    }
}
