//! Why TLS refuses a certificate, in words that an operator can act on.

use crate::errors::causes;
use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError};
use std::error::Error;
use time::OffsetDateTime;

/// What makes a certificate unusable. Each message continues "the certificate …".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Flaw {
    /// With the name that rustls has for it.
    #[error("is from an authority that is not trusted ({0})")]
    Untrusted(&'static str),
    #[error("is an authority's (CA:TRUE), as `openssl req -x509` makes it by default")]
    IsAuthority,
    #[error("has no subject alternative name, and a common name does not count")]
    Nameless,
    #[error("is not valid for name {expected}, only for {presented}")]
    WrongName { expected: String, presented: String },
    #[error("or an intermediate does not allow {0} in its extended key usage")]
    WrongPurpose(String),
    #[error("does not allow digitalSignature in its key usage")]
    CannotSign,
    #[error("or an intermediate expired on {0}")]
    Expired(String),
    #[error("or an intermediate is not valid before {0}")]
    NotYetValid(String),
    #[error("or an intermediate is signed with an unsupported algorithm, such as SHA-1")]
    UnsupportedSignature,
    #[error("or an intermediate is not X.509 version 3")]
    OldVersion,
    #[error("or an intermediate has an unknown critical extension")]
    CriticalExtension,
    #[error("is signed by a certificate that may not sign it (CA:FALSE, or pathlen)")]
    IssuerMayNotSign,
    #[error("has a name that the name constraints of its authority exclude")]
    ExcludedName,
    #[error("is invalid ({0})")]
    Other(String),
}

impl Flaw {
    /// The flaw behind an error, if it is about a certificate that this process has checked.
    pub fn behind(error: &(dyn Error + 'static)) -> Option<Self> {
        match causes(error).find_map(|cause| cause.downcast_ref::<rustls::Error>())? {
            rustls::Error::InvalidCertificate(error) => Some(Self::of(error)),
            _ => None,
        }
    }

    fn of(error: &CertificateError) -> Self {
        use CertificateError as E;
        match error {
            E::UnknownIssuer => Self::Untrusted("UnknownIssuer"),
            // A trusted authority has the same name, such as `localhost`.
            E::BadSignature | E::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
                Self::Untrusted("BadSignature")
            }
            E::NotValidForNameContext { presented, .. } if presented.is_empty() => Self::Nameless,
            E::NotValidForNameContext {
                expected,
                presented,
            } => Self::WrongName {
                expected: expected.to_str().into_owned(),
                presented: Vec::from_iter(presented.iter().map(|name| bare(name))).join(", "),
            },
            E::InvalidPurposeContext { required, .. } => Self::WrongPurpose(required.to_string()),
            E::ExpiredContext { not_after, .. } => Self::Expired(date(*not_after)),
            E::NotValidYetContext { not_before, .. } => Self::NotYetValid(date(*not_before)),
            E::UnsupportedSignatureAlgorithmContext { .. } => Self::UnsupportedSignature,
            E::Other(other) => match other.0.downcast_ref::<webpki::Error>() {
                Some(webpki::Error::CaUsedAsEndEntity) => Self::IsAuthority,
                Some(webpki::Error::UnsupportedCertVersion) => Self::OldVersion,
                Some(webpki::Error::UnsupportedCriticalExtension) => Self::CriticalExtension,
                Some(webpki::Error::NameConstraintViolation) => Self::ExcludedName,
                Some(
                    webpki::Error::EndEntityUsedAsCa | webpki::Error::PathLenConstraintViolated,
                ) => Self::IssuerMayNotSign,
                // The verifier of the system's authorities does not export this type.
                None if format!("{:?}", other.0) == "EkuError" => {
                    Self::WrongPurpose("server authentication".to_owned())
                }
                _ => Self::Other(other.to_string()),
            },
            other => Self::Other(other.to_string()),
        }
    }

    pub const fn remedy(&self) -> &'static str {
        match self {
            Self::Untrusted(_) => {
                "add its authority to the CA file, and its intermediates to its own file"
            }
            Self::IsAuthority => "reissue it with basicConstraints=CA:FALSE",
            Self::Nameless | Self::OldVersion => "reissue it with subjectAltName=DNS:HOST",
            Self::WrongName { .. } => {
                "use a name that it has, or add this one to its subjectAltName"
            }
            Self::WrongPurpose(_) => "reissue it with extendedKeyUsage=serverAuth,clientAuth",
            Self::CannotSign => "reissue it with keyUsage=digitalSignature",
            Self::Expired(_) => "renew it",
            Self::NotYetValid(_) => "check this host's clock",
            Self::UnsupportedSignature => "have it signed with SHA-256",
            Self::CriticalExtension => "reissue it without marking that extension critical",
            Self::IssuerMayNotSign | Self::ExcludedName => "have another authority sign it",
            Self::Other(_) => "inspect it with `openssl x509 -text`, and reissue it",
        }
    }

    /// The message for a peer's certificate.
    pub fn of_peer(&self) -> String {
        format!("invalid peer certificate: it {self}; {}", self.remedy())
    }
}

/// Why the peer has refused this process's certificate, as far as its alert shows.
pub fn refusal(error: &(dyn Error + 'static)) -> Option<&'static str> {
    use AlertDescription as A;
    let error = causes(error).find_map(|cause| cause.downcast_ref::<rustls::Error>())?;
    let rustls::Error::AlertReceived(alert) = error else {
        return None;
    };
    Some(match alert {
        A::CertificateRequired => "the peer requires a client certificate",
        A::UnknownCA => "the peer does not trust the authority of our certificate",
        A::DecryptError => "the peer cannot verify the signature of our certificate",
        A::CertificateExpired => {
            "by the peer's clock, our certificate has expired or is not valid yet"
        }
        A::UnsupportedCertificate => "the peer refuses our certificate for its extended key usage",
        A::BadCertificate | A::CertificateUnknown => "the peer refuses our certificate",
        _ => return None,
    })
}

/// `a` for `DnsName("a")`. The peer chose it, so control characters are escaped.
fn bare(name: &str) -> String {
    let inner = ["DnsName(", "IpAddress("]
        .iter()
        .find_map(|kind| name.strip_prefix(kind)?.strip_suffix(')'));
    inner
        .unwrap_or(name)
        .trim_matches('"')
        .escape_debug()
        .to_string()
}

fn date(time: UnixTime) -> String {
    let since = time::Duration::seconds(time.as_secs().cast_signed());
    let time = OffsetDateTime::UNIX_EPOCH.saturating_add(since);
    format!(
        "{} {:02}:{:02} UTC",
        time.date(),
        time.hour(),
        time.minute()
    )
}
