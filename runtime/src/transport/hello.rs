//! The hello that each side of a connection sends, and the reasons to refuse one.

use super::me::Me;
use doyen_core::identity::{Address, ContextId, Identity, Incarnation, Role};
use doyen_core::jobs::relay::AttemptId;
use doyen_core::records::context::IntentNumber;
use std::io;
use std::time::Duration;

/// The timeout of a whole handshake.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
const NONCE_BYTES: usize = 32;

/// What a connection carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    /// Messages, both ways.
    Main,
    /// Heartbeats, from the dialler.
    Beat,
    /// The store access of an attempt.
    Store,
}

/// Why a handshake failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// One side refused the other; the reason names both.
    #[error("{0}")]
    Rejected(String),
    /// One side is starting, and has not read the `cluster` record yet. A later dial succeeds.
    #[error("{0}")]
    TooEarly(String),
    /// The peer does not speak this protocol.
    #[error("what is there speaks no Doyen protocol (it began with {0:?})")]
    Stranger(String),
    /// The connection ended before the peer sent anything. The peer may be dying.
    #[error("the connection ended before the peer said anything")]
    Unanswered,
    /// The connection broke.
    #[error("the connection broke during the handshake: {0}")]
    Broken(#[from] io::Error),
    /// A step of the dial failed, which the error names.
    #[error("{0}")]
    Dial(io::Error),
    /// The handshake timed out.
    #[error("the handshake took longer than {} s", HANDSHAKE_TIMEOUT.as_secs())]
    TooLate,
}

impl Failure {
    pub(crate) const fn is_too_early(&self) -> bool {
        matches!(self, Self::TooEarly(_))
    }

    /// Whether the peer closed or reset the connection, before or during the handshake. It may be
    /// dying then.
    pub(crate) fn is_a_break(&self) -> bool {
        match self {
            Self::Unanswered => true,
            Self::Broken(error) | Self::Dial(error) => matches!(
                error.kind(),
                io::ErrorKind::UnexpectedEof
                    | io::ErrorKind::ConnectionReset
                    | io::ErrorKind::ConnectionAborted
                    | io::ErrorKind::BrokenPipe
                    // The error of a socket that was reset before its first use.
                    | io::ErrorKind::NotConnected
            ),
            Self::Rejected(_) | Self::TooEarly(_) | Self::Stranger(_) | Self::TooLate => false,
        }
    }
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Hello {
    #[prost(string, tag = "1")]
    pub(super) cluster_name: String,
    #[prost(string, tag = "2")]
    pub(super) store_id: String,
    #[prost(string, optional, tag = "3")]
    pub(super) cluster_id: Option<String>,
    #[prost(string, tag = "4")]
    pub(super) host: String,
    #[prost(uint32, tag = "5")]
    pub(super) port: u32,
    #[prost(fixed64, tag = "6")]
    pub(super) incarnation: u64,
    /// 1 server, 2 driver.
    #[prost(uint32, tag = "7")]
    pub(super) role: u32,
    /// The dialler's name for the acceptor, HOST:PORT.
    #[prost(string, optional, tag = "8")]
    pub(super) dialled_as: Option<String>,
    /// 1 main, 2 heartbeat, 3 store.
    #[prost(uint32, tag = "9")]
    pub(super) lane: u32,
    #[prost(bytes = "vec", tag = "10")]
    pub(super) nonce: Vec<u8>,
    /// The arbiter of partitions. Only 0, the store, is defined.
    #[prost(uint32, tag = "11")]
    pub(super) arbitration: u32,
    /// Only from a driver that proves the credential of its attempt: its context and intent.
    #[prost(string, optional, tag = "12")]
    pub(super) context: Option<String>,
    #[prost(uint64, tag = "13")]
    pub(super) intent: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Frame {
    #[prost(message, optional, tag = "1")]
    pub(super) hello: Option<Hello>,
    /// Empty when neither side knows a cluster.
    #[prost(bytes = "vec", optional, tag = "2")]
    pub(super) proof: Option<Vec<u8>>,
    #[prost(string, optional, tag = "3")]
    pub(super) refusal: Option<String>,
    /// The refusal is a [`Failure::TooEarly`]. Releases before 0.3.0 neither send nor read this.
    #[prost(bool, tag = "4")]
    pub(super) too_early: bool,
}

impl Hello {
    pub(super) fn of(
        me: &Me,
        store_id: &str,
        lane: Lane,
        dialled_as: Option<&Address>,
    ) -> io::Result<Self> {
        let mut nonce = vec![0; NONCE_BYTES];
        getrandom::fill(&mut nonce).map_err(io::Error::other)?;
        Ok(Self {
            cluster_name: me.cluster_name.clone(),
            store_id: store_id.to_owned(),
            cluster_id: me.credentials.as_ref().map(|c| c.cluster.to_string()),
            host: me.identity.address.host().to_owned(),
            port: me.identity.address.port().into(),
            incarnation: me.identity.incarnation.0,
            role: match me.role {
                Role::Server => 1,
                Role::Driver => 2,
            },
            dialled_as: dialled_as.map(ToString::to_string),
            lane: match lane {
                Lane::Main => 1,
                Lane::Beat => 2,
                Lane::Store => 3,
            },
            nonce,
            arbitration: 0,
            context: me
                .attempt
                .as_ref()
                .map(|attempt| attempt.context.to_string()),
            intent: me.attempt.as_ref().map_or(0, |attempt| attempt.intent.0),
        })
    }

    /// The attempt that it claims to be.
    pub(super) fn attempt(&self) -> Option<AttemptId> {
        let context = ContextId::new(self.context.as_deref()?);
        let driver = Incarnation(self.incarnation);
        Some(AttemptId::new(context, IntentNumber(self.intent), driver))
    }

    pub(super) fn identity(&self) -> Result<Identity, Failure> {
        let port = u16::try_from(self.port)
            .map_err(|_| Failure::Rejected(format!("{} is not a port", self.port)))?;
        let address = Address::new(self.host.clone(), port);
        // A driver does not listen: its port is 0, also in its text.
        if address.to_string().parse::<Address>().is_err() {
            return Err(Failure::Rejected(format!("`{address}` is not an address")));
        }
        Ok(Identity::new(address, Incarnation(self.incarnation)))
    }
}

/// Checks a peer's hello against our own (F7). The refusal names both sides.
pub(super) fn check(ours: &Hello, theirs: &Hello) -> Result<(), Failure> {
    let refuse = |reason: String| Err(Failure::Rejected(reason));
    let us = ours.identity()?;
    let them = theirs.identity()?;
    let name = ("cluster name", &ours.cluster_name, &theirs.cluster_name);
    // A driver with an attempt's credential has no store id of its own.
    let have_stores = ours.context.is_none() && theirs.context.is_none();
    let store = have_stores.then_some(("store", &ours.store_id, &theirs.store_id));
    for (what, our, their) in std::iter::once(name).chain(store) {
        if our != their {
            return refuse(format!(
                "{them} has the {what} `{their}`, but {us} has `{our}`"
            ));
        }
    }
    if ours.arbitration != theirs.arbitration {
        return refuse(format!(
            "{them} settles splits in another way than {us}: give both the same release and \
             configuration"
        ));
    }
    match (&ours.cluster_id, &theirs.cluster_id) {
        (Some(our), Some(their)) if our != their => {
            return refuse(format!(
                "{them} is of the cluster `{their}`, but {us} is of `{our}`"
            ));
        }
        (Some(our), None) => {
            return Err(Failure::TooEarly(format!(
                "{us} is of the cluster `{our}` and {them} knows none: \
                 read the cluster record first"
            )));
        }
        (None, Some(their)) => {
            return Err(Failure::TooEarly(format!(
                "{them} is of the cluster `{their}` and {us} knows none: \
                 {us} must read the cluster record first"
            )));
        }
        (Some(_), Some(_)) | (None, None) => {}
    }
    if them == us {
        return refuse(format!("{us} dialled itself"));
    }
    if them.address == us.address {
        return refuse(format!(
            "{them} claims the address of {us}: each server needs an \
             `akka.remote.netty.tcp.port` or `akka.remote.netty.tcp.hostname` of its own"
        ));
    }
    if theirs.nonce.len() != NONCE_BYTES || theirs.nonce == ours.nonce {
        return refuse(format!("the nonce of {them} is invalid"));
    }
    Ok(())
}

pub(super) fn check_dialled_as(dialled: &str, acceptor: &Identity) -> Result<(), Failure> {
    if dialled == acceptor.address.to_string() {
        return Ok(());
    }
    Err(Failure::Rejected(format!(
        "{acceptor} was dialled as `{dialled}`: `ha.masters` and \
         `akka.remote.netty.tcp.hostname` must name a server alike"
    )))
}
