//! A certificate authority for tests of TLS.

use anyhow::Result;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use std::path::{Path, PathBuf};
use std::time::Duration;
use time::OffsetDateTime;

/// An authority whose files lie in one folder.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    ca_file: PathBuf,
}

/// A certificate for `localhost` and 127.0.0.1 with its key, valid for servers and clients.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CertificateFiles {
    /// The certificate, as PEM.
    pub certificate_file: PathBuf,
    /// Its key, as PEM.
    pub key_file: PathBuf,
}

impl Authority {
    /// Makes one, and writes its certificate to `NAME.crt`.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn new(folder: &Path, name: &str) -> Result<Self> {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate()?;
        let ca_file = folder.join(format!("{name}.crt"));
        std::fs::write(&ca_file, params.self_signed(&key)?.pem())?;
        Ok(Self {
            issuer: Issuer::new(params, key),
            ca_file,
        })
    }

    /// Its own certificate, as PEM.
    #[must_use]
    pub fn ca_file(&self) -> &Path {
        &self.ca_file
    }

    /// Writes `NAME.crt` and `NAME.key` for this common name.
    ///
    /// # Errors
    /// The files cannot be written.
    pub fn issue(&self, name: &str) -> Result<CertificateFiles> {
        self.issue_until(name, 2200)
    }

    /// The same with a certificate that has expired.
    ///
    /// # Errors
    /// The files cannot be written.
    pub fn issue_expired(&self, name: &str) -> Result<CertificateFiles> {
        self.issue_until(name, 2020)
    }

    /// Replaces `NAME.crt` atomically with a certificate for the same key that expires after `lifetime`.
    ///
    /// # Errors
    /// None was issued for this name, or the file cannot be written.
    pub fn renew(&self, name: &str, lifetime: Duration) -> Result<()> {
        let file = |ending: &str| self.ca_file.with_file_name(format!("{name}.{ending}"));
        let key = KeyPair::from_pem(&std::fs::read_to_string(file("key"))?)?;
        std::fs::write(
            file("new"),
            self.sign(name, &key, OffsetDateTime::now_utc() + lifetime)?,
        )?;
        std::fs::rename(file("new"), file("crt"))?;
        Ok(())
    }

    fn sign(&self, name: &str, key: &KeyPair, not_after: OffsetDateTime) -> Result<String> {
        let hosts = ["localhost".to_owned(), "127.0.0.1".to_owned()];
        let mut params = CertificateParams::new(hosts)?;
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_after = not_after;
        Ok(params.signed_by(key, &self.issuer)?.pem())
    }

    fn issue_until(&self, name: &str, year: i32) -> Result<CertificateFiles> {
        let key = KeyPair::generate()?;
        let certificate = self.sign(name, &key, date_time_ymd(year, 1, 1))?;
        let issued = CertificateFiles {
            certificate_file: self.ca_file.with_file_name(format!("{name}.crt")),
            key_file: self.ca_file.with_file_name(format!("{name}.key")),
        };
        std::fs::write(&issued.certificate_file, certificate)?;
        std::fs::write(&issued.key_file, key.serialize_pem())?;
        Ok(issued)
    }
}

impl CertificateFiles {
    /// The configuration that gives the HTTP port this certificate.
    #[must_use]
    pub fn https_settings(&self) -> String {
        self.settings("doyen.tls")
    }

    /// The keys `certificate-file` and `key-file` in this block.
    #[must_use]
    pub fn settings(&self, block: &str) -> String {
        let certificate = self.certificate_file.display();
        let key = self.key_file.display();
        format!("{block} {{ certificate-file = \"{certificate}\", key-file = \"{key}\" }}\n")
    }
}
