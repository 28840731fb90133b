//! TLS 1.2 and 1.3 on the HTTP port and the Spark Connect port.

use super::provider;
use super::reload::Reloader;
use super::source::{Identity, Trust};
use rustls::ServerConfig;
use rustls::server::WebPkiClientVerifier;
use std::io;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// The settings of the port.
#[derive(Clone, Debug)]
pub struct HttpsSettings {
    pub identity: Identity,
    /// Who signs client certificates; without it clients are not asked for one.
    pub clients: Option<Trust>,
    pub requires_client_certificate: bool,
}

/// The verified certificate of a client; an extension of each of its requests.
#[derive(Clone, Debug)]
pub struct ClientCertificate {
    /// Empty if the subject has none.
    pub common_name: String,
}

/// Accepts TLS connections.
#[derive(Clone)]
pub struct Https(Arc<Reloader<ServerConfig>>);

impl Https {
    pub fn open(settings: &HttpsSettings) -> anyhow::Result<Self> {
        Self::open_for(settings, b"http/1.1")
    }

    /// The same for a port that speaks this protocol, by its name in ALPN.
    pub fn open_for(settings: &HttpsSettings, protocol: &'static [u8]) -> anyhow::Result<Self> {
        let mut files = settings.identity.files();
        files.extend(settings.clients.iter().map(|trust| trust.file().to_owned()));
        let settings = settings.clone();
        Reloader::new(files, move || config(&settings, protocol))
            .map(|config| Self(Arc::new(config)))
    }

    pub async fn accept(
        &self,
        stream: TcpStream,
    ) -> io::Result<(TlsStream<TcpStream>, Option<ClientCertificate>)> {
        let stream = TlsAcceptor::from(self.0.get()).accept(stream).await?;
        let own = stream
            .get_ref()
            .1
            .peer_certificates()
            .and_then(<[_]>::first);
        let client = own.and_then(|certificate| {
            let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
            let name = parsed.subject().iter_common_name().last();
            Some(ClientCertificate {
                common_name: name
                    .and_then(|name| name.as_str().ok())
                    .unwrap_or_default()
                    .to_owned(),
            })
        });
        Ok((stream, client))
    }
}

fn config(settings: &HttpsSettings, protocol: &[u8]) -> anyhow::Result<ServerConfig> {
    let verifier = match &settings.clients {
        None => WebPkiClientVerifier::no_client_auth(),
        Some(trust) => {
            let mut builder =
                WebPkiClientVerifier::builder_with_provider(trust.load()?, provider());
            if !settings.requires_client_certificate {
                builder = builder.allow_unauthenticated();
            }
            builder.build()?
        }
    };
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(settings.identity.load()?);
    config.alpn_protocols = vec![protocol.to_vec()];
    Ok(config)
}
