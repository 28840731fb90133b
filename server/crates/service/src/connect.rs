//! Opens a tunnel to the Spark Connect service of a caller's context.

use super::contexts::names::{self, Usage};
use super::grants::GrantWatch;
use super::{Error, NAME_BYTES_MAX, Service};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::identity::ContextId;
use doyen_core::jobs::relay::AttemptId;
use doyen_core::load::Class;
use doyen_core::records::cluster::{ClusterRecord, Secret};
use doyen_core::records::context::ContextState;
use doyen_core::records::grants::Right;
use doyen_core::records::layout::cluster_key;
use doyen_core::store::transaction::Query;
use doyen_jobs::connect::unsuitable;
use doyen_runtime::transport::attempts::attempt_secret;
use doyen_stores::logs::endpoint::{EndpointRecord, endpoint_key};
use doyen_stores::records::record;
use doyen_support::net::tunnel::{self, HANDSHAKE_TIMEOUT, Offer, ServerTls, Tunnel, TunnelKey};
use doyen_support::retry::RetryPolicy;
use std::io;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A driver stores its port while Spark starts. After this long in `RUNNING` it has none.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);
/// Spark's service starts at the first connection, in a few seconds.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A tunnel to a driver.
pub struct Opened {
    pub tunnel: Tunnel,
    pub offer: Offer,
    /// If the caller relies on a grant: the door must close the tunnel when that is revoked.
    pub watch: Option<GrantWatch>,
}

/// Waits for up to `request_timeout` while the context starts or restarts.
pub async fn open(
    service: &Service,
    caller: &Caller,
    name: &str,
    tls: Option<&ServerTls>,
) -> Result<Opened, Error> {
    caller.require(Permission::SparkConnect)?;
    if name.len() > NAME_BYTES_MAX {
        return Err(Error::not_found("context of this name not found"));
    }
    service.wait_until_joined(false).await;
    let policy = RetryPolicy::every(POLL_INTERVAL).within(service.settings.request_timeout);
    let (mut retry, mut missing_since) = (policy.start(), None);
    loop {
        let since = missing_since.take();
        let opened = match locate(service, caller, name).await {
            Ok(Some((endpoint, key, watch))) => {
                let dialled = dial(name, endpoint, &key, tls).await;
                dialled.map(|(tunnel, offer)| Opened {
                    tunnel,
                    offer,
                    watch,
                })
            }
            Ok(None) => {
                let since = *missing_since.insert(since.unwrap_or_else(Instant::now));
                Err(without_port(name, since.elapsed()))
            }
            Err(error) => Err(error),
        };
        match opened {
            Err(error) if error.is_transient() && retry.wait().await => {}
            other => return other,
        }
    }
}

/// The port and key of the running driver; `None` if it has stored no port.
async fn locate(
    service: &Service,
    caller: &Caller,
    name: &str,
) -> Result<Option<(EndpointRecord, TunnelKey, Option<GrantWatch>)>, Error> {
    let _seat = service.take_seat(caller, Class::PatientRead).await?;
    let (context, status) = names::find_live(service, caller, name).await?;
    let state = context.state;
    if state == ContextState::Stopping {
        return Err(Usage::Write.not_found(name));
    }
    if let Some(why) = unsuitable(&context) {
        return Err(refused(name, why));
    }
    if state != ContextState::Running {
        let state = state.name();
        return Err(Error::unavailable(format!("context {name} is {state}")));
    }
    let key = endpoint_key(&service.layout()?, &context.id);
    let query = Query::keys([key.clone(), cluster_key()]);
    let found = service.read(query).await?;
    let cluster = record::<ClusterRecord>(&found, &cluster_key(), "the cluster");
    let cluster = cluster.ok_or_else(|| Error::unavailable("the store has no cluster"))?;
    let endpoint = record::<EndpointRecord>(&found, &key, "a driver's port");
    let driver = status.and_then(|status| status.driver);
    let current = endpoint.filter(|endpoint| Some(endpoint.value.driver) == driver);
    Ok(current.map(|endpoint| {
        let key = key_of(&cluster.value.secret, &context.id, &endpoint.value);
        let watch = GrantWatch::of_context(caller, &context, Right::Use);
        (endpoint.value, key, watch)
    }))
}

fn key_of(cluster: &Secret, context: &ContextId, endpoint: &EndpointRecord) -> TunnelKey {
    if !endpoint.has_attempt_secret {
        return TunnelKey::derive(cluster, context, endpoint.driver);
    }
    let attempt = AttemptId::new(context.clone(), endpoint.attempt, endpoint.driver);
    TunnelKey::of_attempt(&attempt_secret(cluster, &attempt), context, endpoint.driver)
}

async fn dial(
    name: &str,
    endpoint: EndpointRecord,
    key: &TunnelKey,
    tls: Option<&ServerTls>,
) -> Result<(Tunnel, Offer), Error> {
    let address = endpoint.address.map_err(|why| refused(name, &why))?;
    if !endpoint.has_tls && tls.is_some_and(|tls| tls.encryption.is_required()) {
        let why = "its driver has no TLS, which doyen.cluster-tls.mode requires; create it again";
        return Err(refused(name, why));
    }
    let tls = tls.filter(|_| endpoint.has_tls);
    let opened = async {
        let handshake = async { tunnel::open(TcpStream::connect(address).await?, key, tls).await };
        let mut tunnel = timeout(HANDSHAKE_TIMEOUT, handshake).await??;
        let offer: Result<Offer, String> =
            timeout(START_TIMEOUT, tunnel::receive(&mut tunnel)).await??;
        io::Result::Ok((tunnel, offer))
    };
    let (tunnel, offer) = opened.await.map_err(|error| {
        Error::unavailable(format!(
            "cannot reach the driver of context {name} at {address}: {error}"
        ))
    })?;
    Ok((tunnel, offer.map_err(|why| refused(name, &why))?))
}

fn without_port(name: &str, waited: Duration) -> Error {
    if waited < PUBLISH_TIMEOUT {
        return Error::unavailable(format!("context {name} has not reported its port yet"));
    }
    let why = "its driver was started without doyen.connect.port, or by an older release; create \
               the context again";
    refused(name, why)
}

fn refused(name: &str, why: &str) -> Error {
    Error::Invalid(format!("context {name} cannot serve Spark Connect: {why}"))
}
