//! Keeps a ZooKeeper client connected, and its watches set.
//!
//! The crate reconnects by itself and keeps its session, but it loses persistent watches, and
//! ZooKeeper does not report what happened meanwhile. So after each reconnect or new session the
//! watches are set again, and watchers get [`Change::Everything`]. A reconnect that takes longer
//! than [`RECONNECT_MAX`] is abandoned for a new client: nothing of ours depends on a session, and
//! the crate's backoff grows to seconds.

use super::batch::Batcher;
use super::children::Children;
use super::clock::{StoreClock, stamp};
use super::node::{CLOCK, Root, STORE};
use super::view::{Events, View};
use super::watchers::Watchers;
use super::{Login, RECONNECT_MAX, ZooKeeperOptions};
use crate::refusal::Refusal;
use anyhow::{anyhow, bail};
use doyen_core::store::transaction::Change;
use doyen_support::net::dial::{DialError, Step};
use doyen_support::retry::RetryPolicy;
use hashlink::LruCache;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until, timeout};
use zookeeper_client::{
    Acls, Client, CreateMode, Error, EventType, Permission, SessionState, WatchedEvent,
};

/// The client moves to another server after this long without a response. The timeout grows with
/// each failed attempt, so that a slow ensemble is reached in the end.
const SILENCE: RetryPolicy = RetryPolicy::backoff(Duration::from_secs(1), Duration::from_secs(4));
/// The timeout of one attempt as a whole. Each of its steps, such as a look-up, has a shorter one.
const CONNECT_MAX: Duration = Duration::from_secs(90);
/// The timeout of setting up a new session.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(15);
const RECONNECT: RetryPolicy =
    RetryPolicy::backoff(Duration::from_millis(50), Duration::from_millis(500));
/// How often the store's time is refreshed if this process writes nothing.
const CLOCK_EVERY: Duration = Duration::from_secs(30);
/// How many folders are cached as existing. A miss costs a request that changes nothing.
const FOLDERS_MAX: usize = 4_096;
/// The format of the store that this release reads and writes.
const FORMAT: u32 = 1;
/// How often the file of a `digest` login is read, to log in again when it has changed.
const LOGIN_INTERVAL: Duration = Duration::from_secs(2);

const CREDENTIALS: &str = "the credentials were refused: check `doyen.zookeeper.login-file`";
pub(super) const OTHER_USER: &str = "its ACL is for another user or another password; put the \
     `user:password` that it was created with into `doyen.zookeeper.login-file`";
pub(super) const QUOTA: &str = "its quota is used up: raise it (`setquota` in zkCli.sh)";

/// The state of the connection.
#[derive(Clone)]
pub(super) enum State {
    /// The store is unavailable.
    Unavailable {
        /// The reason, for users.
        reason: String,
    },
    /// Connected, and the watches are set.
    Connected(Arc<Link>),
}

/// A connected client, with the state that its operations need.
pub(super) struct Link {
    pub(super) client: Client,
    pub(super) root: Arc<Root>,
    pub(super) store_id: String,
    pub(super) clock: Arc<StoreClock>,
    pub(super) folders: Arc<Folders>,
    pub(super) refusal: Arc<Refusal>,
    pub(super) view: Arc<View>,
    pub(super) batcher: Batcher,
    pub(super) children: Children,
    is_closed: bool,
}

impl Link {
    /// The ACLs of every node that we create.
    pub(super) const fn acls(&self) -> Acls<'static> {
        acls(self.is_closed)
    }
}

const fn acls(is_closed: bool) -> Acls<'static> {
    if is_closed {
        Acls::creator_all()
    } else {
        Acls::anyone_all()
    }
}

/// Folders that were seen; they may be gone since.
#[derive(Debug)]
pub(super) struct Folders(Mutex<LruCache<String, ()>>);

impl Default for Folders {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(FOLDERS_MAX)))
    }
}

impl Folders {
    pub(super) fn knows(&self, path: &str) -> bool {
        self.set().get(path).is_some()
    }

    pub(super) fn learn(&self, path: &str) {
        self.set().insert(path.to_owned(), ());
    }

    pub(super) fn forget(&self, paths: &BTreeSet<String>) {
        let mut set = self.set();
        for path in paths {
            set.remove(path);
        }
    }

    fn set(&self) -> MutexGuard<'_, LruCache<String, ()>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The content of the node of the store's id.
#[derive(Debug, Serialize, Deserialize)]
struct StoreMark {
    id: String,
    format: u32,
}

/// Keeps the store connected while it has users.
pub(super) struct Session {
    pub(super) options: ZooKeeperOptions,
    pub(super) root: Arc<Root>,
    pub state: watch::Sender<State>,
    pub(super) changes: broadcast::Sender<Change>,
    pub(super) clock: Arc<StoreClock>,
    pub(super) folders: Arc<Folders>,
    pub(super) refusal: Arc<Refusal>,
}

impl Session {
    /// Connects and reconnects until the last sender of `users` is dropped. Nothing is ever sent on
    /// that channel.
    pub(super) async fn run(self, mut users: mpsc::Receiver<()>) {
        let mut retry = RECONNECT.start();
        let mut silence = SILENCE.start();
        loop {
            let login = self.digest_users();
            let connected = tokio::select! {
                biased;
                _ = users.recv() => return,
                connected = timeout(CONNECT_MAX, self.connect(silence.next_pause())) => connected,
            };
            let reason = match connected {
                Ok(Ok((client, watchers, store_id))) => {
                    (retry, silence) = (RECONNECT.start(), SILENCE.start());
                    // A session that ends counts as a failed attempt.
                    silence.next_pause();
                    let ended = tokio::select! {
                        biased;
                        ended = self.serve(client, watchers, store_id, &mut users) => ended,
                        () = self.login_changes(login) => Some("the login file changed; logging in again".to_owned()),
                    };
                    match ended {
                        Some(reason) => reason,
                        None => return,
                    }
                }
                Ok(Err(error)) => error.to_string(),
                Err(_) => format!(
                    "ZooKeeper at {} does not answer within {} s",
                    self.options.servers,
                    CONNECT_MAX.as_secs()
                ),
            };
            self.set_unavailable(reason);
            tokio::select! {
                biased;
                _ = users.recv() => return,
                () = tokio::time::sleep(retry.next_pause()) => {}
            }
        }
    }

    fn digest_users(&self) -> Option<Vec<(String, String)>> {
        self.options.login.as_ref().and_then(Login::digest_users)
    }

    /// Resolves when the file of a `digest` login changes. A session that kept the old password
    /// would go on creating nodes that the new one cannot read.
    async fn login_changes(&self, in_use: Option<Vec<(String, String)>>) {
        if in_use.is_none() {
            return std::future::pending().await;
        }
        while self.digest_users().is_none_or(|now| Some(now) == in_use) {
            tokio::time::sleep(LOGIN_INTERVAL).await;
        }
    }

    /// Marks the store unavailable, and logs the reason if it changed.
    fn set_unavailable(&self, reason: String) {
        let is_news = !matches!(&*self.state.borrow(), State::Unavailable { reason: said } if *said == reason);
        if is_news {
            tracing::warn!("the ZooKeeper store is unavailable: {reason}");
            self.state.send_replace(State::Unavailable { reason });
        }
    }

    /// Marks the store connected, and returns the cache that this connection's events keep current.
    fn set_connected(&self, client: &Client, store_id: &str, events: &Events) -> Arc<View> {
        let watched = self.options.watched.clone();
        let view = Arc::new(View::new(events.clone(), watched));
        let link = Link {
            view: Arc::clone(&view),
            client: client.clone(),
            root: Arc::clone(&self.root),
            store_id: store_id.to_owned(),
            clock: Arc::clone(&self.clock),
            folders: Arc::clone(&self.folders),
            refusal: Arc::clone(&self.refusal),
            batcher: Batcher::default(),
            children: Children::default(),
            is_closed: self.options.login.is_some(),
        };
        if matches!(&*self.state.borrow(), State::Unavailable { .. }) {
            tracing::info!(session = %client.session_id(), "connected to ZooKeeper");
        }
        self.state.send_replace(State::Connected(Arc::new(link)));
        self.changed(Change::Everything);
        view
    }

    /// Notifies watchers, if there are any.
    fn changed(&self, change: Change) {
        let _ = self.changes.send(change);
    }

    async fn connect(&self, silence: Duration) -> anyhow::Result<(Client, Watchers, String)> {
        let connector = Client::connector()
            .with_session_timeout(self.options.session_timeout)
            .with_connection_timeout(silence)
            .with_fail_eagerly();
        let client = self.options.connect(connector).await?;
        let late = |_| DialError::timed_out(Step::Response, &self.options.servers, PREPARE_TIMEOUT);
        let prepared = timeout(PREPARE_TIMEOUT, self.prepare(&client)).await;
        let (watchers, store_id) = prepared.map_err(late)??;
        timeout(PREPARE_TIMEOUT, self.warn_if_open(&client))
            .await
            .map_err(late)?;
        Ok((client, watchers, store_id))
    }

    /// A login protects only the nodes that are created with it, not older ones.
    async fn warn_if_open(&self, client: &Client) {
        if self.options.login.is_some()
            && let Ok((acl, _)) = client.get_acl(&self.root.own(STORE)).await
            && acl
                .iter()
                .any(|entry| entry.scheme() == "world" && entry.permission().has(Permission::WRITE))
        {
            let dir = self.root.path();
            tracing::warn!(
                "{dir} in ZooKeeper was created without a login and is open to every client: log in \
                 with zkCli.sh and run `setAcl -R {dir} auth::cdrwa`, as the manual's ZooKeeper page shows"
            );
        }
    }

    /// Sets the watches, creates missing nodes, and gets the store's id and time. That takes a
    /// write, so no new connection reads from a deposed leader, which would look like a rollback
    /// (F9).
    async fn prepare(&self, client: &Client) -> anyhow::Result<(Watchers, String)> {
        let watchers = Watchers::set(client, &self.options.watched, &self.root);
        let watchers = watchers.await.map_err(|error| match error {
            Error::Unimplemented => anyhow!(
                "ZooKeeper at {} is older than 3.6: it has no recursive watches, which Doyen \
                     needs; upgrade it to 3.6 or later",
                self.options.servers
            ),
            other => anyhow!(self.trouble("watching", &other)),
        })?;
        if self.root.path() != "/" {
            let options = CreateMode::Persistent.with_acls(acls(self.options.login.is_some()));
            let made = match client.mkdir(self.root.path(), &options).await {
                // A client that may not create it may still use an existing one.
                Err(Error::NoAuth)
                    if matches!(client.check_stat(self.root.path()).await, Ok(Some(_))) =>
                {
                    Ok(())
                }
                made => made,
            };
            made.map_err(|error| match error {
                Error::NoNode => anyhow!(
                    "the chroot of `{}` does not exist in ZooKeeper: create it, or correct \
                     `spark.jobserver.zookeeperdao.connection-string`",
                    self.options.servers
                ),
                other => anyhow!(self.trouble("creating", &other)),
            })?;
        }
        let store_id = self.store_id(client).await?;
        self.refresh_time(client)
            .await
            .map_err(|error| anyhow!(self.trouble("writing into", &error)))?;
        Ok((watchers, store_id))
    }

    fn trouble(&self, doing: &str, error: &Error) -> String {
        let dir = self.root.path();
        let servers = &self.options.servers;
        match error {
            Error::NoAuth => {
                format!("{doing} {dir} in ZooKeeper at {servers} is denied: {OTHER_USER}")
            }
            Error::QuotaExceeded => {
                format!("{doing} {dir} in ZooKeeper at {servers}: {QUOTA}")
            }
            other => format!("{doing} {dir} in ZooKeeper at {servers}: {other}"),
        }
    }

    /// Reads the store's id. The first process creates it.
    async fn store_id(&self, client: &Client) -> anyhow::Result<String> {
        let path = self.root.own(STORE);
        let data = match client.get_data(&path).await {
            Err(Error::NoNode) => {
                let mark = StoreMark {
                    id: format!("zookeeper-{}", uuid::Uuid::new_v4().simple()),
                    format: FORMAT,
                };
                let text = serde_json::to_vec(&mark).unwrap_or_default();
                let options = CreateMode::Persistent.with_acls(acls(self.options.login.is_some()));
                match client.create(&path, &text, &options).await {
                    Ok(_) => Ok((text, None)),
                    Err(Error::NodeExists) => client
                        .get_data(&path)
                        .await
                        .map(|(data, stat)| (data, Some(stat))),
                    Err(error) => Err(error),
                }
            }
            other => other.map(|(data, stat)| (data, Some(stat))),
        };
        let (data, _) = data.map_err(|error| anyhow!(self.trouble("reading", &error)))?;
        let mark: StoreMark = serde_json::from_slice(&data)
            .map_err(|error| anyhow!("node {path} of ZooKeeper is not Doyen's: {error}"))?;
        if mark.format > FORMAT {
            bail!(
                "the store in {} of ZooKeeper has format {}, and this release knows formats up to \
                 {FORMAT}: run the release that made it, or a newer one",
                self.root.path(),
                mark.format
            );
        }
        Ok(mark.id)
    }

    /// Writes the clock's node, to get the write's timestamp.
    async fn refresh_time(&self, client: &Client) -> Result<(), Error> {
        let path = self.root.own(CLOCK);
        let stat = match client.set_data(&path, b"", None).await {
            Err(Error::NoNode) => {
                let options = CreateMode::Persistent.with_acls(acls(self.options.login.is_some()));
                match client.create(&path, b"", &options).await {
                    Ok(_) | Err(Error::NodeExists) => {}
                    Err(error) => return Err(error),
                }
                client.set_data(&path, b"", None).await?
            }
            other => other?,
        };
        self.clock.stamped(stamp(stat.mtime));
        Ok(())
    }

    /// Serves one client until it is unusable, and returns the reason. `None` if the store was
    /// dropped.
    async fn serve(
        &self,
        client: Client,
        mut watchers: Watchers,
        store_id: String,
        users: &mut mpsc::Receiver<()>,
    ) -> Option<String> {
        let (events, mut request) = mpsc::unbounded_channel();
        let mut view = self.set_connected(&client, &store_id, &events);
        // The readers that wait until all earlier events have been processed.
        let mut waiters: Vec<oneshot::Sender<()>> = Vec::new();
        let mut clock_at = Instant::now() + CLOCK_EVERY;
        // The deadline of a reconnect in progress.
        let mut reconnect_deadline = None;
        loop {
            let end = reconnect_deadline.unwrap_or_else(|| Instant::now() + CLOCK_EVERY);
            tokio::select! {
                biased;
                _ = users.recv() => return None,
                event = watchers.changed() => match self.on_event(&event, &view) {
                    Transition::Nothing => {}
                    Transition::Lost => {
                        view.end();
                        reconnect_deadline.get_or_insert(Instant::now() + RECONNECT_MAX);
                        self.set_unavailable("the connection to ZooKeeper broke".to_owned());
                    }
                    Transition::Back => match timeout(RECONNECT_MAX, self.prepare(&client)).await {
                        Ok(Ok((again, id))) => {
                            // The old watchers are dropped after the new ones are set, so that the
                            // crate does not remove the watches from the server.
                            watchers = again;
                            reconnect_deadline = None;
                            view.end();
                            view = self.set_connected(&client, &id, &events);
                        }
                        Ok(Err(error)) => return Some(error.to_string()),
                        Err(_) => return Some("ZooKeeper has not answered since the reconnect".to_owned()),
                    },
                    Transition::Over(reason) => return Some(reason),
                },
                // No event is pending, so all events from before these requests have been
                // processed.
                () = std::future::ready(()), if !waiters.is_empty() => {
                    for waiter in waiters.drain(..) {
                        let _ = waiter.send(());
                    }
                }
                Some(waiter) = request.recv() => waiters.push(waiter),
                () = sleep_until(end), if reconnect_deadline.is_some() => {
                    return Some("reconnecting to ZooKeeper takes too long".to_owned());
                }
                () = sleep_until(clock_at) => {
                    clock_at = Instant::now() + CLOCK_EVERY;
                    // Other operations report the same failure.
                    let _ = timeout(RECONNECT_MAX, self.refresh_time(&client)).await;
                }
            }
        }
    }

    fn on_event(&self, event: &WatchedEvent, view: &View) -> Transition {
        if event.event_type != EventType::Session {
            if let Some(key) = self.root.key(&event.path) {
                view.changed(&key);
                self.changed(Change::Record(key));
            }
            return Transition::Nothing;
        }
        match event.session_state {
            SessionState::Disconnected => Transition::Lost,
            SessionState::SyncConnected | SessionState::ConnectedReadOnly => Transition::Back,
            SessionState::Expired => Transition::Over("the session expired".to_owned()),
            SessionState::AuthFailed => Transition::Over(CREDENTIALS.to_owned()),
            SessionState::Closed => Transition::Over("the session was closed".to_owned()),
        }
    }
}

/// What an event means for the connection.
enum Transition {
    Nothing,
    Lost,
    Back,
    Over(String),
}
