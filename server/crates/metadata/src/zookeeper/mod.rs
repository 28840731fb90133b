//! Records in ZooKeeper 3.6 or later, through the crate `zookeeper-client`.
//!
//! ```text
//! <chroot of the connection string>/<dir>/
//!   doyen-store            the store's id and format
//!   doyen-clock            empty; written when a process wants the store's time
//!   =cluster               the record `cluster`
//!   c/<id>/=singleton      the record `c/<id>/singleton`
//!   c/<id>/context/=<id>   the record `c/<id>/context/<id>`
//! ```
//!
//! A node whose name begins with `=` is a record: its first line is a mark and the id of the
//! transaction that wrote it (W4), the rest its content. All other nodes are folders: containers,
//! which ZooKeeper itself removes when they are empty.
//!
//! | what ZooKeeper or the crate does | what is done here |
//! | --- | --- |
//! | persistent watches are lost at every reconnect, without a word | `session.rs`: armed again at each, then `Everything` |
//! | the session expires, or a reconnect takes long | a new client, then `Everything` |
//! | a hung server is noticed late, calls wait | every call ends within the time of a store call |
//! | calls wait in a queue without bound | a bounded number is let in, and counted until it is answered |
//! | a lost answer | `Unknown`; who asked reads again and finds its own id or not |
//! | a request costs far more than an operation in it | `together.rs`: what waits together goes out together |
//! | a folder on the way is missing | made ahead of the transaction, on the same connection |

mod access;
mod bridge;
mod children;
mod client;
mod clock;
mod dial;
mod listing;
mod multi;
mod node;
mod read;
mod session;
mod together;
mod view;
mod watchers;

pub use super::watched::Watched;
pub use access::{Login, Scheme, Tls};
pub use client::ZooKeeperStore;

use doyen_core::store::content::Content;
use doyen_core::store::key::Key;
use doyen_core::time::Stamp;
use doyen_support::net::host::is_loopback;
use std::path::PathBuf;
use std::time::Duration;

/// A reconnect that takes longer is ended for a new client; a session must last longer.
pub const RECONNECT_MAX: Duration = Duration::from_secs(2);

/// How the store is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZooKeeperOptions {
    /// Its servers: `HOST:PORT`, with commas, and a chroot behind the last one if wanted.
    pub servers: String,
    /// The folder of everything of this cluster, below the chroot; made when it is not there.
    pub dir: String,
    /// Who we are; `None`: everything that is made here is open to everybody.
    pub login: Option<Login>,
    /// Without it, everything goes in the clear.
    pub tls: Option<Tls>,
    /// The session's time, negotiated with the server.
    pub session_timeout: Duration,
    /// The timeout of one store operation.
    pub store_call: Duration,
    /// What this process is told of.
    pub watched: Watched,
}

impl ZooKeeperOptions {
    /// Whether only processes of this host reach its servers.
    #[must_use]
    pub fn is_on_loopback(&self) -> bool {
        let servers = self.servers.split('/').next().unwrap_or_default();
        let hosts = servers.split(',').map(|server| {
            let host = server.rsplit_once(':').map_or(server, |(host, _)| host);
            host.trim_matches(['[', ']'])
        });
        let is_own = |host: &str| is_loopback(host);
        hosts.into_iter().all(is_own)
    }

    /// The warning for a store whose nodes are created with the ACL `world:anyone`, unless only this
    /// host reaches it and no client certificate suggests that it is meant to be protected.
    #[doc(hidden)]
    pub fn access_warning(&self) -> Option<&'static str> {
        let has_certificate = self.tls.as_ref().is_some_and(|tls| tls.identity.is_some());
        match (&self.login, has_certificate) {
            (Some(_), _) => None,
            (None, true) => Some(
                "records in ZooKeeper are open to every client (world:anyone) despite the client \
                 certificate, and anyone who writes them can run code: set \
                 `doyen.zookeeper.login-scheme = x509`, or doyen.zookeeper.login-file",
            ),
            (None, false) => (!self.is_on_loopback()).then_some(
                "records in ZooKeeper are open to every client (world:anyone), and anyone who \
                 writes them can run code: set doyen.zookeeper.login-file",
            ),
        }
    }

    /// Reads one record and the time of its last change, in a session of its own. Unlike the store,
    /// this creates nothing.
    #[doc(hidden)]
    pub async fn read_once(&self, key: &Key) -> anyhow::Result<Option<(Content, Stamp)>> {
        let connector = zookeeper_client::Client::connector().with_fail_eagerly();
        let client = self.connect(connector).await?;
        match client
            .get_data(&node::Root::new(&self.dir)?.record(key))
            .await
        {
            Ok((data, stat)) => Ok(Some((
                node::decode(data).1.into(),
                Stamp(stat.mtime.unsigned_abs()),
            ))),
            Err(zookeeper_client::Error::NoNode) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// The store at these servers, in this folder, with the usual times.
    #[must_use]
    pub fn new(servers: &str, dir: &str) -> Self {
        Self {
            servers: servers.to_owned(),
            dir: dir.to_owned(),
            login: None,
            tls: None,
            session_timeout: Duration::from_secs(10),
            store_call: Duration::from_millis(800),
            watched: Watched::All,
        }
    }

    /// Finds what cannot be meant, without asking ZooKeeper.
    ///
    /// # Errors
    /// The first thing that is wrong.
    pub fn check(&self) -> Result<(), ZooKeeperError> {
        client::check_servers(&self.servers)?;
        node::Root::new(&self.dir)?;
        if let Some(login) = &self.login {
            login.check()?;
        }
        self.tls.as_ref().map_or(Ok(()), Tls::check)
    }
}

/// Why a store in ZooKeeper cannot be opened at all. Nothing was asked yet.
#[derive(Debug, thiserror::Error)]
pub enum ZooKeeperError {
    /// The servers cannot be understood.
    #[error(
        "`{servers}` is not a ZooKeeper connection string ({reason}): write HOST:PORT, separated \
         by commas, with an optional chroot at the end, e.g. \
         `z1:2181,z2:2181,z3:2181/site`"
    )]
    Servers {
        /// What was written.
        servers: String,
        /// What is wrong.
        reason: String,
    },
    /// The folder cannot be understood.
    #[error("`{dir}` is not a ZooKeeper path ({reason}): write a path such as `jobserver/db`")]
    Dir {
        /// What was written.
        dir: String,
        /// What is wrong.
        reason: &'static str,
    },
    /// A file cannot be read.
    #[error("cannot read {file}: {source}")]
    File {
        /// Which one.
        file: PathBuf,
        /// What the system said.
        source: std::io::Error,
    },
    /// The credentials cannot be understood.
    #[error(
        "{file} must hold a line of the form user:password; only the scheme digest takes several"
    )]
    Login {
        /// Where they are.
        file: PathBuf,
    },
    /// This build cannot log in with Kerberos.
    #[error(
        "this build has no Kerberos for ZooKeeper: build one with `cargo build --release --features \
         kerberos`, or use a client certificate (`doyen.zookeeper.login-scheme = x509`)"
    )]
    NoKerberos,
    /// The session's own thread cannot be had.
    #[error("cannot start the thread of the ZooKeeper client: {0}")]
    Thread(std::io::Error),
    /// A certificate or key cannot be understood.
    #[error("{file} holds no usable PEM certificate or key: {reason}")]
    Certificate {
        /// Where it is.
        file: PathBuf,
        /// What is wrong.
        reason: String,
    },
}
