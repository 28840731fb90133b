//! The connection from a server to the Spark Connect service or the Spark UI of a driver.
//!
//! ```text
//! server                                          driver
//!   Hello { nonce, tls_name, purpose }     ──►
//!   ═══════ TLS, if the cluster has it ══════
//!                                          ◄──    Challenge { nonce, proof }
//!   proof                                  ──►
//!                                          ◄──    Offer, or why there is none
//!   HTTP, relayed to the JVM               ◄─►
//! ```
//!
//! Both sides prove a key that belongs to one driver, and neither sends it. So a process that has
//! taken over the port of an ended driver gets no request and learns nothing.
//!
//! The server dials, but it is the TLS server as on the cluster port. A driver on a worker has no
//! certificate for its own host.

use super::dial::{DialError, Step, connect_to};
use crate::hex::random_secret;
use aws_lc_rs::hmac::{self, HMAC_SHA256, Key};
use doyen_core::identity::{ContextId, Incarnation};
use doyen_core::records::cluster::Secret;
use doyen_runtime::transport::{Encryption, Stream};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// How long either side waits for the other's proof.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// A connection whose other side has proved the key.
pub type Tunnel = Box<dyn Stream>;

/// The key of one driver. It is derived from the cluster's secret, and stored nowhere.
pub struct TunnelKey {
    key: Key,
    /// Whether the driver has the certificate of a member, if there is TLS.
    is_member: bool,
}

/// The cluster's TLS, as a server uses it.
#[derive(Clone)]
pub struct ServerTls {
    pub encryption: Arc<dyn Encryption>,
    /// The host that this server's certificate names.
    pub host: String,
}

/// What a server needs for calls to the JVM. No `Debug`: it holds a secret.
#[derive(Clone, Serialize, Deserialize)]
pub struct Offer {
    /// The JVM's port on loopback refuses a call without it.
    pub token: String,
    /// The largest request message that Spark accepts.
    pub message_bytes_max: u32,
}

/// What a server wants of a driver.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Purpose {
    /// The driver replies with a `Result<Offer, String>`.
    #[default]
    Connect,
    /// The driver replies with a `Result<(), NoUi>`.
    Ui,
    /// The driver replies with `()`. The server sends a [`Stop`], and the driver whether it found that.
    Stop,
}

/// Ends a session of Spark Connect, or one of its queries.
#[derive(Serialize, Deserialize)]
pub struct Stop {
    pub user: String,
    pub session: String,
    pub query: Option<String>,
}

impl Purpose {
    fn is_connect(&self) -> bool {
        *self == Self::Connect
    }
}

/// Why a driver does not relay its UI.
#[derive(Clone, Debug, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "kebab-case")]
pub enum NoUi {
    #[error("Spark has not started yet, or has stopped")]
    NoSpark,
    #[error("it is off: create the context with spark.ui.enabled = true")]
    Off,
    #[error("it uses TLS: create the context with spark.ssl.ui.enabled = false")]
    Encrypted,
    #[error("it has too many open requests")]
    Busy,
    #[error("it is at {0}")]
    Elsewhere(String),
}

#[derive(Serialize, Deserialize)]
struct Hello {
    nonce: String,
    tls_name: Option<String>,
    /// The proofs cover this message, so for Spark Connect it is as in protocol 1.
    #[serde(default, skip_serializing_if = "Purpose::is_connect")]
    purpose: Purpose,
}

#[derive(Serialize, Deserialize)]
struct Challenge {
    nonce: String,
    proof: Vec<u8>,
}

impl TunnelKey {
    pub fn derive(cluster: &Secret, context: &ContextId, driver: Incarnation) -> Self {
        let cluster = Key::new(HMAC_SHA256, cluster.0.as_bytes());
        let purpose = format!("spark-connect {context} {driver}");
        let derived = hmac::sign(&cluster, purpose.as_bytes());
        Self {
            key: Key::new(HMAC_SHA256, derived.as_ref()),
            is_member: true,
        }
    }

    /// The key of a driver that has only the secret of its attempt.
    pub fn of_attempt(secret: &Secret, context: &ContextId, driver: Incarnation) -> Self {
        Self {
            is_member: false,
            ..Self::derive(secret, context, driver)
        }
    }

    fn prove(&self, role: &str, hello: &Hello, nonce: &str) -> Vec<u8> {
        let tag = hmac::sign(&self.key, &transcript(role, hello, nonce));
        tag.as_ref().to_vec()
    }

    fn verify(&self, role: &str, hello: &Hello, nonce: &str, proof: &[u8]) -> io::Result<()> {
        hmac::verify(&self.key, &transcript(role, hello, nonce), proof)
            .map_err(|_| io::Error::other(format!("the peer is not the expected {role}")))
    }
}

fn transcript(role: &str, hello: &Hello, nonce: &str) -> Vec<u8> {
    serde_json::to_vec(&(role, hello, nonce)).unwrap_or_default()
}

/// The server's side of the handshake.
pub async fn open(
    stream: TcpStream,
    key: &TunnelKey,
    tls: Option<&ServerTls>,
    purpose: Purpose,
) -> io::Result<Tunnel> {
    stream.set_nodelay(true)?;
    let mut tunnel: Tunnel = Box::new(stream);
    let hello = Hello {
        nonce: random_secret()?,
        tls_name: tls.map(|tls| tls.host.clone()),
        purpose,
    };
    send(&mut tunnel, &hello).await?;
    if let Some(tls) = tls {
        tunnel = match key.is_member {
            true => tls.encryption.accept(tunnel).await?,
            false => tls.encryption.accept_attempt(tunnel).await?,
        };
    }
    let Challenge { nonce, proof } = receive(&mut tunnel).await?;
    key.verify("driver", &hello, &nonce, &proof)?;
    send(&mut tunnel, &key.prove("server", &hello, &nonce)).await?;
    Ok(tunnel)
}

/// Connects to a driver, and makes the server's side of the handshake.
pub async fn dial(
    address: SocketAddr,
    key: &TunnelKey,
    tls: Option<&ServerTls>,
    purpose: Purpose,
) -> io::Result<Tunnel> {
    let stream = connect_to(&address.ip().to_string(), &[address], HANDSHAKE_TIMEOUT).await?;
    let opened = tokio::time::timeout(HANDSHAKE_TIMEOUT, open(stream, key, tls, purpose)).await;
    opened.map_err(|_| DialError::timed_out(Step::Response, address, HANDSHAKE_TIMEOUT))?
}

/// The driver's side of the handshake.
pub async fn accept(
    stream: TcpStream,
    key: &TunnelKey,
    tls: Option<&Arc<dyn Encryption>>,
) -> io::Result<(Tunnel, Purpose)> {
    stream.set_nodelay(true)?;
    let mut tunnel: Tunnel = Box::new(stream);
    let hello: Hello = receive(&mut tunnel).await?;
    match (&hello.tls_name, tls) {
        (Some(host), Some(tls)) => tunnel = tls.connect(host, tunnel).await?,
        (None, tls) if tls.is_none_or(|tls| !tls.is_required()) => {}
        _ => return Err(io::Error::other("only one side uses TLS")),
    }
    let challenge = random_secret().map(|nonce| Challenge {
        proof: key.prove("driver", &hello, &nonce),
        nonce,
    })?;
    send(&mut tunnel, &challenge).await?;
    let proof: Vec<u8> = receive(&mut tunnel).await?;
    key.verify("server", &hello, &challenge.nonce, &proof)?;
    Ok((tunnel, hello.purpose))
}

/// One message: its length in two bytes, then JSON.
pub async fn send(tunnel: &mut Tunnel, message: &impl Serialize) -> io::Result<()> {
    let json = serde_json::to_vec(message)?;
    let length = u16::try_from(json.len()).map_err(io::Error::other)?;
    let bytes = [&length.to_be_bytes()[..], &json].concat();
    tunnel.write_all(&bytes).await?;
    tunnel.flush().await
}

pub async fn receive<T: DeserializeOwned>(tunnel: &mut Tunnel) -> io::Result<T> {
    let mut json = vec![0; tunnel.read_u16().await?.into()];
    tunnel.read_exact(&mut json).await?;
    // The parser's message may quote a secret.
    serde_json::from_slice(&json).map_err(|_| io::Error::other("the peer uses another protocol"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    fn key(secret: &str, context: &str, driver: u64) -> TunnelKey {
        let secret = Secret(secret.to_owned());
        TunnelKey::derive(&secret, &ContextId::new(context), Incarnation(driver))
    }

    async fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let dialled = TcpStream::connect(listener.local_addr().unwrap()).await;
        (dialled.unwrap(), listener.accept().await.unwrap().0)
    }

    #[tokio::test]
    async fn server_accepts_only_expected_driver() {
        let expected = key("s", "a", 1);
        for (found, is_same) in [
            (key("s", "a", 1), true),
            (key("s", "a", 2), false),
            (key("s", "b", 1), false),
            (key("t", "a", 1), false),
        ] {
            let (dialled, accepted) = pair().await;
            let (server, driver) = tokio::join!(
                open(dialled, &expected, None, Purpose::Ui),
                accept(accepted, &found, None)
            );
            assert_eq!((server.is_ok(), driver.is_ok()), (is_same, is_same));
        }
    }

    #[tokio::test]
    async fn driver_refuses_reflected_proof() {
        let (dialled, accepted) = pair().await;
        let echo = async {
            let mut tunnel: Tunnel = Box::new(dialled);
            let released = r#"{"nonce":"","tls_name":null}"#;
            let hello: Hello = serde_json::from_str(released).unwrap();
            assert_eq!(serde_json::to_string(&hello).unwrap(), released);
            send(&mut tunnel, &hello).await.unwrap();
            let challenge: Challenge = receive(&mut tunnel).await.unwrap();
            send(&mut tunnel, &challenge.proof).await.unwrap();
        };
        let key = key("s", "a", 1);
        let ((), driver) = tokio::join!(echo, accept(accepted, &key, None));
        let error = driver.err().unwrap().to_string();
        assert_eq!(error, "the peer is not the expected server");
    }
}
