//! Carries a session to one server while the name servers are slow or down.
//!
//! The crate takes neither a resolver nor a socket, and checks a certificate against the name that
//! it dials. So it dials a port on loopback, behind which this module looks the name up and does
//! the TLS. Other processes are refused there, since they would act with our certificate.

use super::Tls;
use doyen_support::named_file;
use doyen_support::net::dial;
use doyen_support::net::tls::{pem, provider};
use procfs::process::{FDTarget, Process};
use rustls::client::WebPkiServerVerifier;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateRevocationListDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinSet, spawn_blocking};
use tokio_rustls::TlsConnector;
use zookeeper_client::Client;

/// The crate usually times out earlier.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The server behind a bridge.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) address_age_max: Duration,
    pub(super) tls: Option<TlsConnector>,
}

/// Closes its port and its connection when it is dropped.
pub(super) struct Bridge {
    pub(super) address: SocketAddr,
    _task: JoinSet<Infallible>,
}

impl Bridge {
    pub(super) async fn open(target: Target) -> std::io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let mut task = JoinSet::new();
        task.spawn(serve(listener, address, target));
        Ok(Self {
            address,
            _task: task,
        })
    }

    /// Keeps the port for as long as the crate may dial it, so that no other process can take it.
    pub(super) fn keep_for(self, client: &Client) {
        let mut session = client.state_watcher();
        tokio::spawn(async move {
            while !session.state().is_terminated() {
                session.changed().await;
            }
            drop(self);
        });
    }
}

async fn serve(listener: TcpListener, address: SocketAddr, target: Target) -> Infallible {
    let mut connection = JoinSet::new();
    loop {
        let Ok((client, from)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        if let Ok(Some(true)) = spawn_blocking(move || is_own(from, address)).await {
            // The crate has abandoned the previous connection.
            connection.shutdown().await;
            let target = target.clone();
            connection.spawn(async move {
                if let Err(error) = target.carry(client).await {
                    tracing::debug!(%error, "a connection to ZooKeeper has ended");
                }
            });
        }
    }
}

/// Whether this process has the socket that connects `from` to `to`.
fn is_own(from: SocketAddr, to: SocketAddr) -> Option<bool> {
    // The kernel can skip a line of this table while other sockets close.
    let mut sockets = (0..3).flat_map(|_| procfs::net::tcp().unwrap_or_default());
    let socket =
        sockets.find(|socket| (socket.local_address, socket.remote_address) == (from, to))?;
    let mut files = Process::myself().ok()?.fd().ok()?.flatten();
    Some(files.any(|file| matches!(file.target, FDTarget::Socket(inode) if inode == socket.inode)))
}

impl Target {
    async fn carry(self, mut client: TcpStream) -> anyhow::Result<()> {
        let addresses = dial::look_up_recent(&self.host, self.port, self.address_age_max).await?;
        let mut server = dial::connect_to(&self.host, &addresses, CONNECT_TIMEOUT).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        match self.tls {
            Some(tls) => {
                let name = ServerName::try_from(self.host)?;
                copy_bidirectional(&mut client, &mut tls.connect(name, server).await?).await?
            }
            None => copy_bidirectional(&mut client, &mut server).await?,
        };
        Ok(())
    }
}

impl Tls {
    /// Checks what the crate checks: the chain, the name and the revocation lists.
    pub(super) fn connector(&self) -> anyhow::Result<TlsConnector> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(pem::certificates(&self.ca)?);
        let text = pem::decode(&named_file::read(&self.ca)?);
        let lists = CertificateRevocationListDer::pem_slice_iter(text.as_bytes());
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider())
            .with_crls(lists.collect::<Result<Vec<_>, _>>()?)
            .build()?;
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .with_webpki_verifier(verifier);
        let config = match &self.identity {
            Some((certificate, key)) => {
                builder.with_client_auth_cert(pem::certificates(certificate)?, pem::key(key)?)?
            }
            None => builder.with_no_client_auth(),
        };
        Ok(Arc::new(config).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[tokio::test]
    async fn only_this_process_gets_through() {
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = Target {
            host: "127.0.0.1".to_owned(),
            port: server.local_addr().unwrap().port(),
            address_age_max: Duration::MAX,
            tls: None,
        };
        tokio::spawn(async move {
            while let Ok((mut client, _)) = server.accept().await {
                client.write_all(b"x").await.unwrap();
            }
        });
        let bridge = Bridge::open(target).await.unwrap();
        let script = format!("cat </dev/tcp/127.0.0.1/{}", bridge.address.port());
        let run = move || {
            std::process::Command::new("bash")
                .args(["-c", &script])
                .output()
        };
        let other = spawn_blocking(run).await.unwrap().unwrap();
        assert!(
            other.status.success() && other.stdout.is_empty(),
            "{other:?}"
        );
        let mut own = TcpStream::connect(bridge.address).await.unwrap();
        assert_eq!(own.read_u8().await.unwrap(), b'x');
    }
}
