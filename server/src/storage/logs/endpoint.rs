//! The stored address at which a driver accepts Spark Connect calls from servers.

use doyen_core::identity::{ContextId, Incarnation};
use doyen_core::records::context::IntentNumber;
use doyen_core::records::layout::Layout;
use doyen_core::store::key::Key;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

pub(crate) fn endpoint_key(layout: &Layout, context: &ContextId) -> Key {
    layout.report(context.as_str(), "connect")
}

/// It holds no secret, and outlives its driver: [`crate::net::tunnel`] verifies who listens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EndpointRecord {
    pub(crate) attempt: IntentNumber,
    pub(crate) driver: Incarnation,
    /// Or why the driver cannot listen.
    pub(crate) address: Result<SocketAddr, String>,
    pub(crate) has_tls: bool,
}
