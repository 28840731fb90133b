//! Mutual TLS 1.3 on the cluster port, between servers and from drivers.

use super::provider;
use super::reload::Reloading;
use super::source::{Identity, Trust};
use async_trait::async_trait;
use doyen_runtime::transport::{Encryption, Stream};
use rustls::pki_types::ServerName;
use rustls::server::WebPkiClientVerifier;
use rustls::version::TLS13;
use rustls::{ClientConfig, ServerConfig};
use std::io;
use std::sync::Arc;
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The settings of the port. One certificate serves as that of a server and of a client.
#[derive(Clone, Debug)]
pub struct ClusterTlsSettings {
    pub identity: Identity,
    pub trust: Trust,
    pub is_required: bool,
}

struct ClusterTls {
    sides: Reloading<(TlsConnector, TlsAcceptor)>,
    is_required: bool,
}

impl ClusterTlsSettings {
    pub fn open(&self) -> anyhow::Result<Arc<dyn Encryption>> {
        let mut files = self.identity.files();
        files.push(self.trust.file().to_owned());
        let settings = self.clone();
        let sides = Reloading::new(files, move || settings.sides())?;
        Ok(Arc::new(ClusterTls {
            sides,
            is_required: self.is_required,
        }))
    }

    fn sides(&self) -> anyhow::Result<(TlsConnector, TlsAcceptor)> {
        let (own, roots) = (self.identity.load()?, self.trust.load()?);
        let clients = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider());
        let clients = clients.build()?;
        let client = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])?
            .with_root_certificates(roots)
            .with_client_cert_resolver(Arc::clone(&own) as _);
        let mut server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(clients)
            .with_cert_resolver(own);
        // A resumed session would skip the check of a certificate that has expired since.
        server.send_tls13_tickets = 0;
        Ok((Arc::new(client).into(), Arc::new(server).into()))
    }
}

#[async_trait]
impl Encryption for ClusterTls {
    fn is_required(&self) -> bool {
        self.is_required
    }

    async fn connect(&self, host: &str, stream: Box<dyn Stream>) -> io::Result<Box<dyn Stream>> {
        let name = ServerName::try_from(host.to_owned());
        let name = name.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        Ok(Box::new(self.sides.get().0.connect(name, stream).await?))
    }

    async fn accept(&self, stream: Box<dyn Stream>) -> io::Result<Box<dyn Stream>> {
        Ok(Box::new(self.sides.get().1.accept(stream).await?))
    }
}
