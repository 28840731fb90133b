//! Opens outgoing TCP connections. Each step has its own timeout, and an error names its step.

use super::tls::provider;
use futures_util::stream::FuturesUnordered;
use futures_util::{Stream, StreamExt};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_rustls::TlsConnector;

pub use doyen_runtime::dial::{
    DialError, LOOKUP_TIMEOUT, LookupProblem, Resolver, SITE_NAMES, Step, USER_NAMES,
};

/// Unless TLS verifies the host, a password is not sent to an older address, which may belong to
/// somebody else by now.
pub const PASSWORD_ADDRESS_AGE_MAX: Duration = Duration::from_secs(60);
/// How long one address or host is awaited while another could be used.
const HEAD_START: Duration = Duration::from_millis(250);
/// Short, since a probe delays the next attempt and only improves a message.
const PROBE_TIMEOUT: Duration = Duration::from_millis(300);
const PROBE_TLS_TIMEOUT: Duration = Duration::from_secs(1);

/// The addresses of a host of the site, within [`LOOKUP_TIMEOUT`]. A name that was looked up
/// recently does not wait for a slow name server.
pub async fn look_up(host: &str, port: u16) -> Result<Vec<SocketAddr>, DialError> {
    look_up_in(&SITE_NAMES, host, port).await
}

/// The same with a choice of the resolver.
pub async fn look_up_in(
    names: &Resolver,
    host: &str,
    port: u16,
) -> Result<Vec<SocketAddr>, DialError> {
    let found = names.look_up(host, port).await;
    found.map_err(|error| DialError::new(Step::LookUp, host, error))
}

/// As [`look_up`], but waits or fails rather than return addresses that are older than `age_max`.
pub async fn look_up_recent(
    host: &str,
    port: u16,
    age_max: Duration,
) -> Result<Vec<SocketAddr>, DialError> {
    let found = SITE_NAMES.look_up_recent(host, port, age_max).await;
    found.map_err(|error| DialError::new(Step::LookUp, host, error))
}

/// The hosts of the site whose look-ups are slow or unanswered in this process.
pub fn lookup_problems() -> Vec<LookupProblem> {
    SITE_NAMES.problems()
}

/// Connects to a host of the site. `limit` does not include the look-up.
pub async fn connect(host: &str, port: u16, limit: Duration) -> Result<TcpStream, DialError> {
    connect_to(host, &look_up(host, port).await?, limit).await
}

/// Connects to the first address of `host` that accepts. A silent one does not hide the next.
pub async fn connect_to(
    host: &str,
    addresses: &[SocketAddr],
    limit: Duration,
) -> Result<TcpStream, DialError> {
    let peer = peer(host, addresses.first().map_or(0, SocketAddr::port));
    let share = limit / u32::try_from(addresses.len().max(1)).unwrap_or(u32::MAX);
    match timeout(limit, race(addresses, share.min(HEAD_START))).await {
        Ok(connected) => connected.map_err(|error| DialError::new(Step::Connect, peer, error)),
        Err(_) => Err(DialError::timed_out(Step::Connect, peer, limit)),
    }
}

async fn race(mut addresses: &[SocketAddr], head_start: Duration) -> io::Result<TcpStream> {
    let mut attempts = FuturesUnordered::new();
    let mut failure: Option<io::Error> = None;
    loop {
        if let Some(address) = addresses.split_off_first() {
            attempts.push(TcpStream::connect(*address));
        }
        tokio::select! {
            biased;
            attempt = attempts.next() => match attempt {
                Some(Ok(stream)) => return Ok(stream),
                // The resolver sorts the usable addresses first.
                Some(Err(error)) => failure = failure.or(Some(error)),
                None => return Err(failure.unwrap_or_else(|| io::Error::other("no address"))),
            },
            () = sleep(head_start), if !addresses.is_empty() => {}
        }
    }
}

fn peer(host: &str, port: u16) -> String {
    match host.contains(':') && !host.starts_with('[') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    }
}

/// The first success of attempts at several hosts, and those that follow it closely. Empty if all
/// have failed.
pub async fn first_successes<T>(
    attempts: &mut (impl Stream<Item = Result<T, DialError>> + Unpin),
    failures: &mut Vec<DialError>,
) -> Vec<T> {
    let mut successes = Vec::new();
    let mut deadline = None;
    loop {
        let next = match deadline {
            Some(deadline) => timeout_at(deadline, attempts.next()).await.ok().flatten(),
            None => attempts.next().await,
        };
        match next {
            Some(Ok(success)) => {
                deadline = deadline.or(Some(Instant::now() + HEAD_START));
                successes.push(success);
            }
            Some(Err(error)) => failures.push(error),
            None => return successes,
        }
    }
}

/// Several failures in one line, which does not depend on their order.
pub fn describe_all(failures: &[DialError]) -> String {
    let mut messages: Vec<String> = failures.iter().map(ToString::to_string).collect();
    messages.sort();
    messages.join("; ")
}

/// Finds the step at which a library failed, if it does not report that, by repeating the steps
/// before the request. If they all succeed, the response has failed.
pub async fn diagnose(names: &Resolver, host: &str, port: u16, has_tls: bool) -> DialError {
    let timed_out = |step| DialError::new(step, peer(host, port), ErrorKind::TimedOut.into());
    let addresses = match timeout(PROBE_TIMEOUT, look_up_in(names, host, port)).await {
        Ok(Ok(addresses)) => addresses,
        Ok(Err(error)) => return error,
        Err(_) => return DialError::new(Step::LookUp, host, ErrorKind::TimedOut.into()),
    };
    let stream = match connect_to(host, &addresses, PROBE_TIMEOUT).await {
        Ok(stream) => stream,
        Err(error) if error.kind() == ErrorKind::TimedOut => return timed_out(Step::Connect),
        Err(error) => return error,
    };
    if has_tls
        && timeout(PROBE_TLS_TIMEOUT, greet(host, stream))
            .await
            .is_err()
    {
        return timed_out(Step::Tls);
    }
    let cause = io::Error::other("it accepts connections, but has not served the request");
    DialError::new(Step::Response, peer(host, port), cause)
}

/// Ends when the peer answers TLS's first message. It trusts nobody, so it sends no data.
async fn greet(host: &str, stream: TcpStream) -> anyhow::Result<()> {
    let config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())?;
    TlsConnector::from(Arc::new(config))
        .connect(name, stream)
        .await?;
    Ok(())
}
