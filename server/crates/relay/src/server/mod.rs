//! A server's side: one task owns core's [`Relay`], and each connection has a task of its own.

mod connection;
mod objects;

use connection::{DriverRequest, Peer, Respond};
use doyen_core::config::Times;
use doyen_core::input::Ticket;
use doyen_core::jobs::relay::{AttemptId, NamedFiles, Relay, RelayOutput, Response};
use doyen_core::records::layout::Layout;
use doyen_core::records::ownership::UploadPolicy;
use doyen_core::store::transaction::{Change, CommitOutcome, ReadOutcome};
use doyen_runtime::clock::Clock;
use doyen_runtime::host::watch_store;
use doyen_runtime::store::{BinaryDao, MetaDataDao};
use doyen_runtime::transport::Quiet;
use doyen_runtime::transport::attempts::Accepted;
use futures_util::FutureExt;
use objects::Objects;
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Of one attempt: its records, its objects, and some that it has just replaced.
const CONNECTIONS_MAX: usize = 4 * crate::wire::TRANSFERS_PER_DRIVER;
/// Requests and changes that wait for the relay. Beyond this their senders wait.
const WAITING_MAX: usize = 256;

/// What the relay needs of its server.
pub struct Setup {
    pub metadata: Arc<dyn MetaDataDao>,
    pub binaries: Arc<dyn BinaryDao>,
    pub times: Times,
    pub uploads: UploadPolicy,
    /// Where a driver's object lies until all of it has arrived.
    pub spool_dir: PathBuf,
}

/// The result of a task.
enum Completion {
    Commit(Ticket, CommitOutcome),
    Read(Ticket, ReadOutcome),
    Scan(Ticket, NamedFiles),
    Connection(AttemptId),
}

struct Host {
    relay: Relay,
    layout: Layout,
    clock: Clock,
    metadata: Arc<dyn MetaDataDao>,
    store_timeout: Duration,
    objects: Arc<Objects>,
    /// With the number of each one's connections.
    peers: BTreeMap<AttemptId, (Arc<Peer>, usize)>,
    waiting: BTreeMap<Ticket, (AttemptId, Respond)>,
    requests: mpsc::Sender<DriverRequest>,
    tasks: JoinSet<Completion>,
    quiet: Quiet,
}

/// Serves the `first` connection and all later ones, until the cluster port is closed.
pub async fn serve(setup: Setup, first: Accepted, mut later: mpsc::Receiver<Accepted>) {
    let layout = Layout::new(&first.cluster);
    let (requests, mut incoming) = mpsc::channel(WAITING_MAX);
    let (changes, mut changed) = mpsc::channel::<Change>(WAITING_MAX);
    tokio::spawn(watch_store(Arc::clone(&setup.metadata), changes));
    let mut host = Host {
        relay: Relay::new(layout.clone(), &setup.times, setup.uploads),
        layout,
        clock: Clock::start(),
        metadata: setup.metadata,
        store_timeout: setup.times.store_timeout(),
        objects: Arc::new(Objects::new(setup.binaries, setup.spool_dir)),
        peers: BTreeMap::new(),
        waiting: BTreeMap::new(),
        requests,
        tasks: JoinSet::new(),
        quiet: Quiet::default(),
    };
    host.accept(first);
    loop {
        let pause = host.relay.deadline().map(|at| at.since(host.clock.now()));
        tokio::select! {
            biased;
            Some(done) = host.tasks.join_next() => host.done(done.expect("no store's client panics")),
            Some(change) = changed.recv() => host.relay.changed(host.clock.now(), &change),
            accepted = later.recv() => match accepted {
                Some(accepted) => host.accept(accepted),
                None => return,
            },
            Some(request) = incoming.recv() => host.on_request(request),
            () = sleep(pause.unwrap_or_default()), if pause.is_some() => {
                host.relay.step(host.clock.now());
            }
        }
        while let Some(output) = host.relay.poll_output() {
            host.carry_out(output);
        }
    }
}

impl Host {
    fn accept(&mut self, accepted: Accepted) {
        let attempt = accepted.attempt.clone();
        let new = || {
            (
                Arc::new(Peer::new(attempt.clone(), self.requests.clone())),
                0,
            )
        };
        let (peer, connections) = self.peers.entry(attempt.clone()).or_insert_with(new);
        if *connections >= CONNECTIONS_MAX {
            return self.warn(&attempt, "it has too many connections");
        }
        *connections += 1;
        self.relay.open(&attempt);
        let serve = connection::serve(
            accepted,
            Arc::clone(peer),
            Arc::clone(&self.objects),
            self.metadata.losses(),
        );
        self.tasks.spawn(async move {
            if let Ok(Err(error)) = AssertUnwindSafe(serve).catch_unwind().await {
                tracing::debug!(context = %attempt.context, %error, "a driver's connection ended");
            }
            Completion::Connection(attempt)
        });
    }

    fn on_request(&mut self, incoming: DriverRequest) {
        // Its connection may have ended meanwhile.
        if self.peers.contains_key(&incoming.attempt) {
            let ticket = self
                .relay
                .request(self.clock.now(), &incoming.attempt, incoming.request);
            self.waiting
                .insert(ticket, (incoming.attempt, incoming.respond));
        }
    }

    fn done(&mut self, done: Completion) {
        let now = self.clock.now();
        match done {
            Completion::Commit(ticket, outcome) => self.relay.committed(now, ticket, outcome),
            Completion::Read(ticket, outcome) => self.relay.was_read(now, ticket, outcome),
            Completion::Scan(ticket, named) => self.relay.scanned(now, ticket, named),
            Completion::Connection(attempt) => {
                self.relay.close(&attempt);
                if let Some((peer, connections @ 2..)) = self.peers.remove(&attempt) {
                    self.peers.insert(attempt, (peer, connections - 1));
                }
            }
        }
    }

    fn carry_out(&mut self, output: RelayOutput) {
        let store = Arc::clone(&self.metadata);
        let limit = self.store_timeout;
        match output {
            RelayOutput::Commit(ticket, transaction) => {
                self.tasks.spawn(async move {
                    let outcome = timeout(limit, store.commit(transaction)).await;
                    Completion::Commit(ticket, outcome.unwrap_or(CommitOutcome::Unknown))
                });
            }
            RelayOutput::Read(ticket, query) => {
                self.tasks.spawn(async move {
                    let outcome = timeout(limit, store.read(query)).await;
                    let late = |_| ReadOutcome::Failed {
                        reason: "the store did not respond in time".to_owned(),
                    };
                    Completion::Read(ticket, outcome.unwrap_or_else(late))
                });
            }
            RelayOutput::Scan(ticket, name) => {
                let objects = Arc::clone(&self.objects);
                let layout = self.layout.clone();
                let scan =
                    async move { Completion::Scan(ticket, objects.scan(&layout, &name).await) };
                self.tasks.spawn(scan);
            }
            RelayOutput::Respond(ticket, response) => {
                if let Some((attempt, respond)) = self.waiting.remove(&ticket) {
                    if let Response::Denied(why) = &response {
                        self.warn(&attempt, why);
                    }
                    respond(response);
                }
            }
            RelayOutput::Notify(attempt, change) => {
                if let Some((peer, _)) = self.peers.get(&attempt) {
                    peer.notify(change);
                }
            }
            _ => unreachable!("an output that this server does not know"),
        }
    }

    fn warn(&self, attempt: &AttemptId, why: &str) {
        if let Some(left_out) = self.quiet.admit(attempt.context.as_str()) {
            tracing::warn!(
                event = "driver-denied",
                context = %attempt.context,
                driver = %attempt.driver,
                left_out,
                "denied a driver's request: {why}"
            );
        }
    }
}
