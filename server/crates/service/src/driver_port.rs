//! The port at which a running driver accepts tunnels.

use crate::{Error, Service};
use doyen_core::identity::{ContextId, Incarnation};
use doyen_core::jobs::relay::AttemptId;
use doyen_core::records::cluster::{ClusterRecord, Secret};
use doyen_core::records::layout::cluster_key;
use doyen_core::store::transaction::Query;
use doyen_runtime::transport::attempts::attempt_secret;
use doyen_stores::logs::endpoint::{EndpointRecord, endpoint_key};
use doyen_stores::records::record;
use doyen_support::net::dial::{DialError, Step};
use doyen_support::net::tunnel::{self, Purpose, ServerTls, Tunnel, TunnelKey};
use serde::de::DeserializeOwned;
use std::io;
use std::time::Duration;
use tokio::time::timeout;

/// Spark Connect's service starts at the first connection, in a few seconds.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct DriverPort {
    pub(crate) endpoint: EndpointRecord,
    key: TunnelKey,
}

impl DriverPort {
    /// The port that a driver of this context has stored last.
    pub(crate) async fn last(
        service: &Service,
        context: &ContextId,
    ) -> Result<Option<Self>, Error> {
        let key = endpoint_key(&service.layout()?, context);
        let snapshot = service
            .read(Query::keys([key.clone(), cluster_key()]))
            .await?;
        let cluster = record::<ClusterRecord>(&snapshot, &cluster_key(), "the cluster");
        let cluster = cluster.ok_or_else(|| Error::unavailable("the store has no cluster"))?;
        let endpoint = record::<EndpointRecord>(&snapshot, &key, "a driver's port");
        Ok(endpoint.map(|endpoint| Self {
            key: key_of(&cluster.value.secret, context, &endpoint.value),
            endpoint: endpoint.value,
        }))
    }

    pub(crate) fn is_of(&self, driver: Option<Incarnation>) -> bool {
        Some(self.endpoint.driver) == driver
    }

    /// A tunnel to the context `name`, and the driver's reply.
    pub(crate) async fn dial<T: DeserializeOwned>(
        &self,
        name: &str,
        purpose: Purpose,
        tls: Option<&ServerTls>,
    ) -> Result<(Tunnel, T), Error> {
        let address = self.endpoint.address.as_ref();
        let address = address.map_err(|why| refused(name, purpose, why))?;
        if !self.endpoint.has_tls && tls.is_some_and(|tls| tls.encryption.is_required()) {
            let why =
                "its driver has no TLS, which doyen.cluster-tls.mode requires; create it again";
            return Err(refused(name, purpose, why));
        }
        let tls = tls.filter(|_| self.endpoint.has_tls);
        let late = |_| DialError::timed_out(Step::Response, address, REPLY_TIMEOUT);
        let opened = async {
            let mut tunnel = tunnel::dial(*address, &self.key, tls, purpose).await?;
            let reply = timeout(REPLY_TIMEOUT, tunnel::receive(&mut tunnel)).await;
            let reply = reply.map_err(late)??;
            io::Result::Ok((tunnel, reply))
        };
        opened.await.map_err(|error| {
            Error::unavailable(format!(
                "cannot reach the driver of context {name} at {address}: {error}"
            ))
        })
    }
}

fn key_of(cluster: &Secret, context: &ContextId, endpoint: &EndpointRecord) -> TunnelKey {
    if !endpoint.has_attempt_secret {
        return TunnelKey::derive(cluster, context, endpoint.driver);
    }
    let attempt = AttemptId::new(context.clone(), endpoint.attempt, endpoint.driver);
    TunnelKey::of_attempt(&attempt_secret(cluster, &attempt), context, endpoint.driver)
}

pub(crate) fn refused(name: &str, purpose: Purpose, why: &str) -> Error {
    let what = match purpose {
        Purpose::Connect | Purpose::Stop => "Spark Connect",
        Purpose::Ui => "Spark's UI",
    };
    Error::Invalid(format!("context {name} cannot serve {what}: {why}"))
}
