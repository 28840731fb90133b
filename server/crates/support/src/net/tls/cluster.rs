//! TLS 1.3 on the cluster port. It is mutual, except from a driver that has only the credential of
//! its attempt.

use super::flaw::{Flaw, refusal};
use super::provider;
use super::reload::Reloader;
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
    /// `None` for such a driver.
    pub identity: Option<Identity>,
    pub trust: Trust,
    pub is_required: bool,
}

struct Sides {
    client: TlsConnector,
    server: Option<Acceptors>,
}

struct Acceptors {
    of_members: TlsAcceptor,
    of_attempts: TlsAcceptor,
}

struct ClusterTls {
    sides: Reloader<Sides>,
    is_required: bool,
}

impl ClusterTlsSettings {
    pub fn open(&self) -> anyhow::Result<Arc<dyn Encryption>> {
        let mut files: Vec<_> = self.identity.iter().flat_map(Identity::files).collect();
        files.push(self.trust.file().to_owned());
        let settings = self.clone();
        let sides = Reloader::new(files, move || settings.sides())?;
        Ok(Arc::new(ClusterTls {
            sides,
            is_required: self.is_required,
        }))
    }

    fn sides(&self) -> anyhow::Result<Sides> {
        let own = self.identity.as_ref().map(Identity::load).transpose()?;
        let roots = self.trust.load()?;
        let client = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])?
            .with_root_certificates(Arc::clone(&roots));
        let Some(own) = own else {
            let client = Arc::new(client.with_no_client_auth()).into();
            return Ok(Sides {
                client,
                server: None,
            });
        };
        let acceptor = |clients| -> anyhow::Result<TlsAcceptor> {
            let mut server = ServerConfig::builder_with_provider(provider())
                .with_protocol_versions(&[&TLS13])?
                .with_client_cert_verifier(clients)
                .with_cert_resolver(Arc::clone(&own) as _);
            // A resumed session would skip the check of a certificate that has expired since.
            server.send_tls13_tickets = 0;
            Ok(Arc::new(server).into())
        };
        let members = WebPkiClientVerifier::builder_with_provider(roots, provider());
        let server = Some(Acceptors {
            of_members: acceptor(members.build()?)?,
            of_attempts: acceptor(WebPkiClientVerifier::no_client_auth())?,
        });
        let client = Arc::new(client.with_client_cert_resolver(own)).into();
        Ok(Sides { client, server })
    }
}

impl Sides {
    fn acceptors(&self) -> io::Result<&Acceptors> {
        self.server
            .as_ref()
            .ok_or_else(|| io::Error::other("this process has no certificate"))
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
        let connected = self.sides.get().client.connect(name, stream);
        Ok(Box::new(connected.await.map_err(explained)?))
    }

    async fn accept(&self, stream: Box<dyn Stream>) -> io::Result<Box<dyn Stream>> {
        let accepted = self.sides.get().acceptors()?.of_members.accept(stream);
        Ok(Box::new(accepted.await.map_err(explained)?))
    }

    async fn accept_attempt(&self, stream: Box<dyn Stream>) -> io::Result<Box<dyn Stream>> {
        let accepted = self.sides.get().acceptors()?.of_attempts.accept(stream);
        Ok(Box::new(accepted.await.map_err(explained)?))
    }
}

/// Puts a refused certificate into plain words. The error keeps its kind.
pub fn explained(error: io::Error) -> io::Error {
    let message = match (Flaw::behind(&error), refusal(&error)) {
        (Some(flaw), _) => flaw.of_peer(),
        (None, Some(refusal)) => format!("{refusal} ({error})"),
        (None, None) => return error,
    };
    io::Error::new(error.kind(), message)
}
