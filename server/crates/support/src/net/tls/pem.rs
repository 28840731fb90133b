//! Certificates and keys in PEM files.

use crate::{encoding, named_file};
use anyhow::{anyhow, bail};
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::path::Path;

pub(super) fn read(file: &Path) -> anyhow::Result<Vec<u8>> {
    named_file::read(file).map_err(|error| anyhow!("cannot read {}: {error}", file.display()))
}

/// The text of a PEM file without byte order marks, and without the indentation that pasting adds.
pub fn decode(bytes: &[u8]) -> String {
    let text = encoding::text(bytes);
    let lines = encoding::trimmed_lines(&text);
    lines.flat_map(|line| [line, "\n"]).collect()
}

fn text(file: &Path) -> anyhow::Result<String> {
    Ok(decode(&read(file)?))
}

/// All certificates of a file; at least one.
pub fn certificates(file: &Path) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    let shown = file.display();
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text(file)?.as_bytes()).collect();
    match found {
        Ok(found) if found.is_empty() => Err(anyhow!(
            "{shown} has no `BEGIN CERTIFICATE` block; convert a DER file to PEM with `openssl x509 -inform der -in {shown}`"
        )),
        Ok(found) => Ok(found),
        Err(error) => Err(anyhow!("{shown} is not valid PEM: {error}")),
    }
}

/// The same, as authorities for an HTTP client to trust.
#[cfg(feature = "server")]
pub fn authorities(file: &Path) -> anyhow::Result<Vec<reqwest::Certificate>> {
    let found = certificates(file)?;
    roots(file, found.clone())?;
    let converted = found.iter().map(|der| reqwest::Certificate::from_der(der));
    converted
        .collect::<Result<_, _>>()
        .map_err(|error| anyhow!("{} has an invalid certificate: {error}", file.display()))
}

/// A client certificate and its key for an HTTP client, from one file or two.
#[cfg(feature = "server")]
pub fn identity(first: &Path, second: Option<&Path>) -> anyhow::Result<reqwest::Identity> {
    let pem = text(first)? + &second.map(text).transpose()?.unwrap_or_default();
    reqwest::Identity::from_pem(pem.as_bytes()).map_err(|_| {
        let second = second.map(|file| format!(" and {}", file.display()));
        let first = first.display();
        let second = second.unwrap_or_default();
        anyhow!("{first}{second}: expected a PEM certificate and its unencrypted key")
    })
}

pub fn key(file: &Path) -> anyhow::Result<PrivateKeyDer<'static>> {
    let text = text(file)?;
    let shown = file.display();
    if text.contains("ENCRYPTED") {
        bail!("{shown} is encrypted; write the plain key with `openssl pkey -in {shown}`");
    }
    // The parser's own message may quote a line of the key.
    PrivateKeyDer::from_pem_slice(text.as_bytes())
        .map_err(|_| anyhow!("{shown} has no valid `PRIVATE KEY` block"))
}

/// The authorities that the system trusts; possibly none.
pub fn system_roots() -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    roots
}

/// The certificates of a file as trust anchors.
pub fn read_roots(file: &Path) -> anyhow::Result<RootCertStore> {
    roots(file, certificates(file)?)
}

/// The same for certificates that were already read from `file`.
pub(super) fn roots(
    file: &Path,
    certificates: Vec<CertificateDer<'static>>,
) -> anyhow::Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates {
        let added = roots.add(certificate);
        added.map_err(|error| anyhow!("{} has an invalid certificate: {error}", file.display()))?;
    }
    Ok(roots)
}

#[cfg(all(test, feature = "server"))]
mod tests {
    use super::*;

    /// It needs its key.
    #[test]
    fn identity_from_pasted_files() {
        let made = rcgen::generate_simple_self_signed(["a".to_owned()]).unwrap();
        let folder = tempfile::tempdir().unwrap();
        let pasted = |name: &str, pem: String| {
            let text = format!("\u{feff}{}", pem.trim().replace('\n', "\r\n  "));
            std::fs::write(folder.path().join(name), text).unwrap();
            folder.path().join(name)
        };
        let certificate = pasted("a.pem", made.cert.pem());
        let key = pasted("a.key", made.signing_key.serialize_pem());
        assert_eq!(read_roots(&certificate).unwrap().len(), 1);
        identity(&certificate, Some(&key)).unwrap();
        let error = identity(&certificate, None).unwrap_err().to_string();
        assert!(error.contains("a.pem: expected"), "{error}");
    }
}
