//! The metadata store through a server: drives core's [`Route`].

use super::link;
use crate::wire::Event;
use async_trait::async_trait;
use doyen_core::identity::Address;
use doyen_core::input::Ticket;
use doyen_core::jobs::relay::{LinkId, Request, Response, Route, RouteOutput};
use doyen_core::store::transaction::{Change, CommitOutcome, Query, ReadOutcome, Transaction};
use doyen_core::time::Time;
use doyen_runtime::clock::Clock;
use doyen_runtime::store::{Changes, MetaDataDao};
use doyen_runtime::transport::Quiet;
use doyen_runtime::transport::attempts::StoreDialler;
use doyen_support::lock::lock;
use futures_util::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock};
use tokio::sync::{Notify, broadcast, mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::timeout;
use tokio_stream::wrappers::BroadcastStream;

/// Changes that wait for the driver, and requests that wait for the socket.
const WAITING_MAX: usize = 1_024;

/// Cheap to clone. It stays connected until the process ends.
#[derive(Clone)]
pub struct RelayedStore(Arc<StoreState>);

struct StoreState {
    dialler: StoreDialler,
    clock: Clock,
    state: Mutex<State>,
    changes: broadcast::Sender<Change>,
    /// The route is due before the timer fires.
    sooner: Notify,
    quiet: Quiet,
    /// The count of lost commits that the first server reported.
    losses: OnceLock<u64>,
    rolled_back: Notify,
}

struct State {
    route: Route,
    waiting: BTreeMap<Ticket, oneshot::Sender<Response>>,
    link: Option<(mpsc::Sender<(Ticket, Request)>, AbortHandle)>,
    timer: Option<Time>,
    /// The failures that were logged since the last connection was made.
    logged: BTreeSet<Address>,
    /// Only the end of the logs remains to be stored.
    has_ended: bool,
}

impl RelayedStore {
    /// Returns before a server is reached. `route` is made at the time that it is given.
    pub fn open(dialler: StoreDialler, route: impl FnOnce(Time) -> Route) -> Self {
        let clock = Clock::start();
        let store = Self(Arc::new(StoreState {
            dialler,
            clock,
            state: Mutex::new(State {
                route: route(clock.now()),
                waiting: BTreeMap::new(),
                link: None,
                timer: None,
                logged: BTreeSet::new(),
                has_ended: false,
            }),
            changes: broadcast::Sender::new(WAITING_MAX),
            sooner: Notify::new(),
            quiet: Quiet::default(),
            losses: OnceLock::new(),
            rolled_back: Notify::new(),
        }));
        tokio::spawn(store.clone().run_timer());
        store
    }

    /// Resolves if the store loses commits. The driver must exit then: versions have gone back.
    pub async fn rolled_back(self) -> String {
        self.0.rolled_back.notified().await;
        "the metadata store has lost acknowledged commits; see /readyz of a server".to_owned()
    }

    pub(super) fn set_members(&self, members: &BTreeSet<Address>) {
        self.change(|state, _| state.route.set_members(members));
    }

    pub(super) fn confirmed(&self, by: &Address) {
        self.change(|state, now| state.route.confirmed(now, by));
    }

    pub(super) fn note_end(&self) {
        lock(&self.0.state).has_ended = true;
    }

    pub(super) fn has_ended(&self) -> bool {
        lock(&self.0.state).has_ended
    }

    pub(super) fn servers(&self) -> Vec<Address> {
        lock(&self.0.state).route.servers().cloned().collect()
    }

    pub(super) fn dialler(&self) -> &StoreDialler {
        &self.0.dialler
    }

    async fn request(&self, request: Request) -> Response {
        let (complete, response) = oneshot::channel();
        self.change(|state, now| {
            let ticket = state.route.request(now, request);
            state.waiting.insert(ticket, complete);
        });
        let response = response.await.expect("the route completes every request");
        if let Response::Denied(why) = &response
            && self.0.quiet.admit(why).is_some()
        {
            tracing::warn!("the server denied a request: {why}");
        }
        response
    }

    async fn run_timer(self) {
        loop {
            let pause = self.change(|state, now| {
                state.route.step(now);
                state.timer = state.route.deadline();
                state.timer.map(|at| at.since(now))
            });
            match pause {
                Some(pause) => drop(timeout(pause, self.0.sooner.notified()).await),
                None => self.0.sooner.notified().await,
            }
        }
    }

    async fn run_link(
        self,
        id: LinkId,
        server: Address,
        requests: mpsc::Receiver<(Ticket, Request)>,
    ) {
        let received = |event| match event {
            Event::Ready { losses } if losses != *self.0.losses.get_or_init(|| losses) => {
                self.0.rolled_back.notify_one();
            }
            Event::Ready { .. } => self.change(|state, now| {
                let previous = state.route.cause();
                tracing::info!(%server, previous, "using the stores through a server");
                state.logged.clear();
                state.route.connected(now, id);
            }),
            Event::Response(ticket, response) => {
                self.change(|state, now| state.route.responded(now, id, ticket, response));
            }
            Event::Change(change) => drop(self.0.changes.send(change)),
        };
        let Err(error) = link::run(self.dialler(), &server, requests, received).await;
        self.change(|state, now| {
            if state.logged.insert(server.clone()) {
                tracing::warn!(%server, %error, "no access to the stores through this server");
            }
            state.route.closed(now, id, &error.to_string());
        });
    }

    /// Calls the route, and carries out what it wants.
    fn change<R>(&self, change: impl FnOnce(&mut State, Time) -> R) -> R {
        let mut state = lock(&self.0.state);
        let result = change(&mut state, self.0.clock.now());
        while let Some(output) = state.route.poll_output() {
            match output {
                RouteOutput::Connect(id, server) => {
                    let (sender, requests) = mpsc::channel(WAITING_MAX);
                    let task = tokio::spawn(self.clone().run_link(id, server, requests));
                    if let Some((_, old)) = state.link.replace((sender, task.abort_handle())) {
                        old.abort();
                    }
                }
                RouteOutput::Send(ticket, request) => {
                    if let Some((sender, _)) = &state.link {
                        // A request that does not fit reaches its timeout, like one that is lost.
                        let _ = sender.try_send((ticket, request));
                    }
                }
                RouteOutput::Complete(ticket, response) => {
                    if let Some(waiting) = state.waiting.remove(&ticket) {
                        let _ = waiting.send(response);
                    }
                }
                RouteOutput::Watching => drop(self.0.changes.send(Change::Everything)),
                _ => unreachable!("an output that this driver does not know"),
            }
        }
        if state
            .route
            .deadline()
            .is_some_and(|due| state.timer.is_none_or(|set| due < set))
        {
            self.0.sooner.notify_one();
        }
        result
    }
}

#[async_trait]
impl MetaDataDao for RelayedStore {
    async fn commit(&self, transaction: Transaction) -> CommitOutcome {
        self.request(Request::Commit(transaction))
            .await
            .into_commit()
    }

    async fn read(&self, query: Query) -> ReadOutcome {
        self.request(Request::Read(query)).await.into_read()
    }

    async fn watch(&self) -> Changes {
        let changes = BroadcastStream::new(self.0.changes.subscribe());
        let changes = changes.map(|change| change.unwrap_or(Change::Everything));
        stream::iter([Change::Everything]).chain(changes).boxed()
    }

    /// An attempt's handshake names no store: its credential belongs to one cluster.
    async fn store_id(&self) -> Option<String> {
        Some(String::new())
    }
}
