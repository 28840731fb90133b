//! Recognises a cluster port, which closes an HTTP connection just as a stopping server does.

use doyen_support::net::dial;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use url::Url;

const MAGIC: &[u8] = b"DOYEN";
/// No release speaks version 0, so each answers with its own preface and a refusal.
const PREFACE: &[u8] = b"DOYEN\0\0\0\0";
const TIMEOUT: Duration = Duration::from_secs(1);

/// False also for a cluster port that requires TLS.
pub(super) async fn is_cluster_port(server: &Url) -> bool {
    let greet = async {
        let stream = dial::connect(server.host_str()?, server.port()?, TIMEOUT).await;
        let mut stream = stream.ok()?;
        stream.write_all(PREFACE).await.ok()?;
        let mut answer = [0; MAGIC.len()];
        stream.read_exact(&mut answer).await.ok()?;
        Some(answer == MAGIC)
    };
    tokio::time::timeout(TIMEOUT, greet).await == Ok(Some(true))
}
