//! Checks of a server's certificate that libpq and curl have, and rustls does not.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{DigitallySignedStruct, RootCertStore, SignatureScheme};

/// Checks the certificate of a server as far as the user has asked for.
#[derive(Debug)]
pub struct Verifier {
    /// Without them, every certificate passes.
    pub roots: Option<RootCertStore>,
    pub checks_name: bool,
    /// Trusted as they are. `openssl req -x509` marks them as authorities, which rustls refuses for a server.
    pub self_signed: Vec<CertificateDer<'static>>,
}

fn algorithms() -> WebPkiSupportedAlgorithms {
    super::provider().signature_verification_algorithms
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if let Some(roots) = &self.roots {
            let is_trusted = self.self_signed.contains(own);
            let own = ParsedCertificate::try_from(own)?;
            if !is_trusted {
                verify_server_cert_signed_by_trust_anchor(
                    &own,
                    roots,
                    intermediates,
                    now,
                    algorithms().all,
                )?;
            }
            if self.checks_name {
                verify_server_name(&own, name)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &algorithms())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

    /// It passes only if it is listed and has the name.
    #[test]
    fn self_signed_certificate() {
        let [listed, other] = [(); 2].map(|()| {
            let mut params = CertificateParams::new(["mirror".to_owned()]).unwrap();
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            params
                .self_signed(&KeyPair::generate().unwrap())
                .unwrap()
                .der()
                .clone()
        });
        let verifier = Verifier {
            roots: Some(RootCertStore::empty()),
            checks_name: true,
            self_signed: vec![listed.clone()],
        };
        let passes = |own, name: &'static str| {
            let name = ServerName::try_from(name).unwrap();
            verifier
                .verify_server_cert(own, &[], &name, &[], UnixTime::now())
                .is_ok()
        };
        assert!(passes(&listed, "mirror"));
        assert!(!passes(&listed, "another") && !passes(&other, "mirror"));
    }
}
