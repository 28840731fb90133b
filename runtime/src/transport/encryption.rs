//! The seam for TLS on the cluster port. TLS runs below the handshake, so the protocol is the same
//! with and without it.

use super::hello::Failure;
use crate::platform::TcpStream;
use async_trait::async_trait;
use std::fmt;
use std::io::{self, Cursor};
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The first byte of a TLS handshake. The plain protocol starts with `D`.
const TLS_HANDSHAKE: u8 = 0x16;
/// Precedes the TLS handshake of a driver that has no certificate (rule V1).
const WITHOUT_CERTIFICATE: u8 = b'A';

pub(crate) type ReadHalf = Box<dyn AsyncRead + Send + Unpin>;
pub(crate) type WriteHalf = Box<dyn AsyncWrite + Send + Unpin>;

/// A byte stream in both directions.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// Runs the TLS handshakes of cluster connections, and verifies the peers' certificates.
#[async_trait]
pub trait Encryption: Send + Sync + 'static {
    /// Whether plain connections are refused. If not, they are accepted, and a peer that does not speak
    /// TLS is dialled again without it; so a running cluster can turn TLS on one server at a time.
    fn is_required(&self) -> bool;

    /// The client's side, towards a server whose certificate must name `host`.
    async fn connect(&self, host: &str, stream: Box<dyn Stream>) -> io::Result<Box<dyn Stream>>;

    /// The server's side.
    async fn accept(&self, stream: Box<dyn Stream>) -> io::Result<Box<dyn Stream>>;

    /// The server's side towards a driver without a certificate, which then proves the credential
    /// of its attempt. By default such drivers are refused.
    async fn accept_attempt(&self, stream: Box<dyn Stream>) -> io::Result<Box<dyn Stream>> {
        self.accept(stream).await
    }
}

/// What the dialler of a connection may authenticate as.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialler {
    Anybody,
    /// It shows no certificate.
    Attempt,
}

/// The encryption of a process, if it has any.
#[derive(Clone, Default)]
pub(crate) struct Tls(pub(crate) Option<Arc<dyn Encryption>>);

impl Tls {
    /// Whether a failed handshake is followed by a plain connection.
    pub(super) fn falls_back(&self, failure: &Failure) -> bool {
        failure.is_a_break() && self.0.as_ref().is_some_and(|tls| !tls.is_required())
    }

    pub(super) async fn dialled(
        &self,
        host: &str,
        stream: TcpStream,
        dialler: Dialler,
    ) -> Result<(ReadHalf, WriteHalf), Failure> {
        let (read, mut write) = stream.into_split();
        let Some(tls) = &self.0 else {
            return Ok((Box::new(read), Box::new(write)));
        };
        if dialler == Dialler::Attempt {
            write.write_all(&[WITHOUT_CERTIFICATE]).await?;
        }
        let stream = Box::new(tokio::io::join(read, write));
        halves(tls.connect(host, stream).await)
    }

    pub(super) async fn accepted(
        &self,
        stream: TcpStream,
    ) -> Result<((ReadHalf, WriteHalf), Dialler), Failure> {
        // With a long backlog, signing for peers that have already timed out would delay all the
        // others.
        if self.0.is_some() && crate::platform::is_abandoned(&stream).await {
            return Err(Failure::Unanswered);
        }
        let (mut read, write) = stream.into_split();
        let Some(tls) = &self.0 else {
            return Ok(((Box::new(read), Box::new(write)), Dialler::Anybody));
        };
        let first = read.read_u8().await.map_err(|_| Failure::Unanswered)?;
        if first == WITHOUT_CERTIFICATE {
            let stream = Box::new(tokio::io::join(read, write));
            return Ok((halves(tls.accept_attempt(stream).await)?, Dialler::Attempt));
        }
        let read = Cursor::new([first]).chain(read);
        if first == TLS_HANDSHAKE {
            let stream = Box::new(tokio::io::join(read, write));
            Ok((halves(tls.accept(stream).await)?, Dialler::Anybody))
        } else if tls.is_required() {
            Err(Failure::Rejected(
                "it does not use TLS, which doyen.cluster-tls.mode requires".to_owned(),
            ))
        } else {
            Ok(((Box::new(read), Box::new(write)), Dialler::Anybody))
        }
    }
}

fn halves(handshake: io::Result<Box<dyn Stream>>) -> Result<(ReadHalf, WriteHalf), Failure> {
    match handshake {
        Ok(stream) => {
            let (read, write) = tokio::io::split(stream);
            Ok((Box::new(read), Box::new(write)))
        }
        // An invalid certificate, as opposed to a broken connection.
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            Err(Failure::Rejected(format!("TLS: {error}")))
        }
        Err(error) => Err(error.into()),
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "TLS" } else { "plain" })
    }
}

/// A process keeps the encryption that it started with.
impl PartialEq for Tls {
    fn eq(&self, other: &Self) -> bool {
        self.0.is_some() == other.0.is_some()
    }
}

impl Eq for Tls {}
