//! When the certificates of a port expire.

use super::reload::Reloader;
use super::source::{Identity, Trust};
use crate::exit::Failure;
use rustls::pki_types::CertificateDer;
use time::OffsetDateTime;

/// Follows the files as the port does, so a half-finished renewal does not hide the old date.
pub struct Expiry(Reloader<Option<OffsetDateTime>>);

impl Expiry {
    pub fn open(identity: Identity, trust: Option<Trust>) -> Result<Self, Failure> {
        let mut files = identity.files();
        files.extend(trust.iter().map(|trust| trust.file().to_owned()));
        let dates = Reloader::new(files, move || {
            let chain = identity.certified_key()?.cert;
            let authorities = trust.as_ref().map(Trust::certificates).transpose()?;
            // A bundle keeps an old authority beside its successor.
            let authority = authorities.iter().flatten().filter_map(not_after).max();
            Ok(chain.iter().filter_map(not_after).chain(authority).min())
        });
        dates.map(Self).map_err(Failure::usage)
    }

    /// The first expiry in the port's chain, or that of its last authority. It may read the files.
    pub fn get(&self) -> Option<OffsetDateTime> {
        *self.0.get()
    }
}

fn not_after(certificate: &CertificateDer<'_>) -> Option<OffsetDateTime> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    Some(parsed.validity().not_after.to_datetime())
}
