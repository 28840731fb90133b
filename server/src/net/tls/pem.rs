//! Certificates and keys in PEM files.

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::path::Path;

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

pub(super) fn read(file: &Path) -> Result<Vec<u8>, String> {
    crate::support::named_file::read(file)
        .map_err(|error| format!("cannot read {}: {error}", file.display()))
}

/// The text without byte order marks, which also stand in the middle of concatenated files, and without
/// the indentation that comes with pasting.
fn text(file: &Path) -> Result<Vec<u8>, String> {
    let bytes = read(file)?;
    let lines = bytes.split(|byte| *byte == b'\n');
    let lines = lines.map(|line| {
        line.strip_prefix(BYTE_ORDER_MARK)
            .unwrap_or(line)
            .trim_ascii()
    });
    Ok(lines.collect::<Vec<_>>().join(&b'\n'))
}

/// All certificates of a file; at least one.
pub(crate) fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let shown = file.display();
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text(file)?).collect();
    match found {
        Ok(found) if found.is_empty() => Err(format!(
            "{shown} has no `BEGIN CERTIFICATE` block; convert a DER file to PEM with `openssl x509 -inform der -in {shown}`"
        )),
        Ok(found) => Ok(found),
        Err(error) => Err(format!("{shown} is not valid PEM: {error}")),
    }
}

/// The same, as authorities for an HTTP client to trust.
#[cfg(feature = "server")]
pub(crate) fn authorities(file: &Path) -> Result<Vec<reqwest::Certificate>, String> {
    let found = certificates(file)?;
    roots(file, found.clone())?;
    let converted = found.iter().map(|der| reqwest::Certificate::from_der(der));
    converted
        .collect::<Result<_, _>>()
        .map_err(|error| format!("{} has an invalid certificate: {error}", file.display()))
}

pub(crate) fn key(file: &Path) -> Result<PrivateKeyDer<'static>, String> {
    let (text, shown) = (text(file)?, file.display());
    if String::from_utf8_lossy(&text).contains("ENCRYPTED") {
        return Err(format!(
            "{shown} is encrypted; write the plain key with `openssl pkey -in {shown}`"
        ));
    }
    // The parser's own message may quote a line of the key.
    PrivateKeyDer::from_pem_slice(&text)
        .map_err(|_| format!("{shown} has no valid `PRIVATE KEY` block"))
}

/// The certificates of `file` as trust anchors.
pub(crate) fn roots(
    file: &Path,
    certificates: Vec<CertificateDer<'static>>,
) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates {
        let added = roots.add(certificate);
        added.map_err(|error| format!("{} has an invalid certificate: {error}", file.display()))?;
    }
    Ok(roots)
}
