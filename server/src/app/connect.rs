//! The ports of Spark Connect and Spark's UI in a server, and of their relay in a driver.

use super::DriverArgs;
use doyen_api::connect::Port;
use doyen_config::Configuration;
use doyen_config::features::{connect, spark_ui};
use doyen_core::records::cluster::Secret;
use doyen_engine::observed::relay::Relay;
use doyen_runtime::transport::Encryption;
use doyen_support::exit::Failure;
use doyen_support::net::port;
use doyen_support::net::tls::cluster::ClusterTlsSettings;
use doyen_support::net::tls::https::Https;
use doyen_support::net::tunnel::ServerTls;
use std::sync::Arc;

/// Those that are turned on.
pub(super) struct Ports {
    pub(super) connect: Option<Port>,
    pub(super) spark_ui: Option<Port>,
}

pub(super) async fn listen(config: &Configuration) -> Result<Ports, Failure> {
    let port = config.api.connect.as_ref().map(|connect| connect.port);
    let connect = open(config, port, "Spark Connect", connect::PORT, b"h2").await?;
    let ui = &config.api.spark_ui;
    let open_ui = |port| open(config, port, "Spark UI", spark_ui::PORT, b"http/1.1");
    let spark_ui = match open_ui(ui.port).await {
        // Another server of this host may have it.
        Err(_) if ui.is_port_a_preference => open_ui(Some(0)).await?,
        opened => opened?,
    };
    Ok(Ports { connect, spark_ui })
}

async fn open(
    config: &Configuration,
    port: Option<u16>,
    what: &str,
    key: &str,
    protocol: &'static [u8],
) -> Result<Option<Port>, Failure> {
    let Some(port) = port else {
        return Ok(None);
    };
    let bind = &config.api.http.bind;
    let listener = port::listen((bind.as_str(), port)).await;
    let listener = listener.map_err(|error| {
        Failure::failed(format!(
            "cannot listen on {bind}:{port} for {what}: {error}; set `{key}` to a free port"
        ))
    })?;
    let address = listener.local_addr().map_err(Failure::failed)?;
    let https = config.security.tls.https.as_ref();
    let https = https.map(|https| Https::open_for(https, protocol));
    tracing::info!(%address, "listening for {what} clients");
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

/// `None` if both ports are off.
pub(super) fn relay(
    config: &Configuration,
    args: &DriverArgs,
    attempt_secret: Option<Secret>,
) -> Result<Option<Relay>, Failure> {
    let serves_connect = config.api.connect.is_some();
    if !serves_connect && config.api.spark_ui.port.is_none() {
        return Ok(None);
    }
    let member = &config.cluster.member;
    // The seed nodes show this host's address even while its server is the only member.
    let servers = std::iter::once(&member.address).chain(&args.servers);
    Ok(Some(Relay {
        driver: args.incarnation,
        servers: servers.chain(&member.seeds).cloned().collect(),
        serves_connect,
        ports: config.api.driver_ports.clone(),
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
