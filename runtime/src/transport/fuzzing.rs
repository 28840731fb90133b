//! The entry point for the fuzz target of the handshake. Not a stable API.

use super::handshake::{accept, dial};
use super::hello::Lane;
use super::me::Me;
use doyen_core::identity::{Address, ClusterId, Identity, Incarnation, Role};
use doyen_core::output::Credentials;
use doyen_core::records::cluster::Secret;
use tokio::io::sink;

/// Runs both sides of a handshake against a peer that sends these bytes.
///
/// # Panics
///
/// If the peer is admitted. It cannot know the proof, which covers a fresh nonce.
pub fn handshake(bytes: &[u8]) {
    let me = Me {
        edition: 1,
        attempt: None,
        tls: Default::default(),
        cluster_name: "c".to_owned(),
        store_id: Some("s".to_owned()),
        identity: Identity::new(Address::new("h", 1), Incarnation(1)),
        role: Role::Server,
        credentials: Some(Credentials {
            cluster: ClusterId::new("id"),
            secret: Secret("secret".to_owned()),
        }),
    };
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().build().expect("a runtime");
    runtime.block_on(async {
        let peer = Address::new("h", 2);
        assert!(accept((bytes, sink()), &me).await.is_err());
        assert!(dial((bytes, sink()), &me, &peer, Lane::Main).await.is_err());
    });
}
