//! The ports of Spark Connect: the gateway's in a server, and the relay's in a driver.

use super::DriverArgs;
use doyen_api::connect::Port;
use doyen_config::Configuration;
use doyen_core::records::cluster::Secret;
use doyen_engine::observed::relay::Relay;
use doyen_runtime::transport::Encryption;
use doyen_support::exit::Failure;
use doyen_support::net::tls::cluster::ClusterTlsSettings;
use doyen_support::net::tls::https::Https;
use doyen_support::net::tunnel::ServerTls;
use std::sync::Arc;
use tokio::net::TcpListener;

/// `None` if the gateway is off.
pub(super) async fn listen(config: &Configuration) -> Result<Option<Port>, Failure> {
    let Some(connect) = &config.api.connect else {
        return Ok(None);
    };
    let (bind, port) = (&config.api.http.bind, connect.port);
    let listener = TcpListener::bind((bind.as_str(), port)).await;
    let listener = listener.map_err(|error| {
        Failure::failed(format!(
            "cannot listen on {bind}:{port} for Spark Connect: {error}; set `doyen.connect.port` \
             to a free port"
        ))
    })?;
    let address = listener.local_addr().map_err(Failure::failed)?;
    let https = config.security.tls.https.as_ref();
    let https = https.map(|https| Https::open_for(https, b"h2"));
    tracing::info!(%address, "listening for Spark Connect clients");
    Ok(Some(Port {
        listener,
        address,
        https: https.transpose().map_err(Failure::usage)?,
        cluster_tls: cluster_tls(config)?.map(|encryption| ServerTls {
            encryption,
            host: config.cluster.member.address.host().to_owned(),
        }),
    }))
}

/// `None` if the gateway is off.
pub(super) fn relay(
    config: &Configuration,
    args: &DriverArgs,
    attempt_secret: Option<Secret>,
) -> Result<Option<Relay>, Failure> {
    let Some(connect) = &config.api.connect else {
        return Ok(None);
    };
    let launcher = std::iter::once(&config.cluster.member.address);
    Ok(Some(Relay {
        driver: args.incarnation,
        servers: launcher.chain(&args.servers).cloned().collect(),
        ports: connect.driver_ports.clone(),
        tls: cluster_tls(config)?,
        attempt_secret,
    }))
}

pub(super) fn cluster_tls(config: &Configuration) -> Result<Option<Arc<dyn Encryption>>, Failure> {
    let tls = config
        .security
        .tls
        .cluster
        .as_ref()
        .map(ClusterTlsSettings::open);
    tls.transpose().map_err(Failure::usage)
}
