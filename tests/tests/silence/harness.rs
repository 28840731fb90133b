//! Silences a client at every message of every operation, and checks what that does to others.
//!
//! The messages are not listed: the cut moves on until the operation completes before it. Each cut
//! has a client of its own, and the clients stay silent together, so that their timeouts overlap.

use super::gate::{Cut, Gate, Part};
use super::operations::{Attempt, Client};
use doyen_tests::fixtures::SOON;
use doyen_tests::wait;
use futures_util::{StreamExt, stream};
use std::future::poll_fn;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;
use tokio::time::sleep;

const SILENT_CLIENTS_MAX: usize = 64;
/// Half of the stores' timeouts: others must go on before the silent client is disconnected.
const PROMPT: Duration = Duration::from_secs(5);
/// The time for a server to act on the last message, and between two looks at it.
const PAUSE: Duration = Duration::from_millis(250);

/// How long a promise took to come true.
type Verdict = Result<Duration, String>;

pub(super) type Operation<S> = <<S as Site>::Client as Client>::Operation;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Silent,
    Other,
}

/// A running store, and what it promises.
pub(super) trait Site {
    type Client: Client;
    /// How long a client may wait that uses the same record or object as the silent one.
    const RIVAL_WAIT: Duration = Duration::ZERO;
    /// What a busy machine may add to each limit.
    const SLACK: Duration = Duration::from_secs(20);

    /// A new client behind this gate, for the record or object named `subject`.
    fn open(&self, gate: &mut Gate, role: Role, subject: &str) -> Self::Client;

    fn skips(&self, _operation: <Self::Client as Client>::Operation) -> bool {
        false
    }

    /// When the server has closed the connection; `None` if it may keep it as an idle one.
    fn closes_within(&self, cut: &Cut) -> Option<Duration>;

    /// Fails if the server still keeps something that a client had begun by then.
    async fn has_released(&self, _silenced: Instant) -> Attempt {
        Ok(())
    }
}

struct SilentClient {
    subject: String,
    cut: Arc<Cut>,
    at: Instant,
    _gate: Gate,
}

/// Panics with every cut at which the store breaks its promise.
pub(super) async fn check(name: &str, site: &impl Site) {
    let failures = enumerate(name, site).await;
    assert!(failures.is_empty(), "{name}:\n{}", failures.join("\n"));
}

pub(super) async fn enumerate<S: Site>(name: &str, site: &S) -> Vec<String> {
    work(site, "first", "a first client works", SOON)
        .await
        .unwrap();
    let (sender, mut silenced) = mpsc::channel(1);
    let produce = async move {
        let operations = S::Client::OPERATIONS
            .iter()
            .map(|(operation, _)| *operation);
        for operation in operations.filter(|operation| !site.skips(*operation)) {
            for part in [Part::Whole, Part::AllButLastByte, Part::FirstByte] {
                let mut messages = 0;
                while let Some(client) = silence(site, operation, messages, part, 0).await {
                    sender
                        .send(((operation, messages, part), client))
                        .await
                        .unwrap();
                    messages += 1;
                }
                assert!(messages > 0, "{name}: {operation:?} did not pass the gate");
            }
        }
    };
    let verdicts = stream::poll_fn(|context| silenced.poll_recv(context))
        .map(|(place, client)| async move { (place, judge(site, client).await) })
        .buffer_unordered(SILENT_CLIENTS_MAX);
    let ((), verdicts) = tokio::join!(Box::pin(produce), verdicts.collect::<Vec<_>>());
    let longest = |index: usize| {
        let times = verdicts
            .iter()
            .filter_map(|(_, verdict)| verdict[index].as_ref().ok());
        times.max().copied().unwrap_or_default()
    };
    let [others, rivals, closed, released] = [0, 1, 2, 3].map(longest);
    eprintln!(
        "{name}: {} cuts; others took up to {others:.1?}, rivals {rivals:.1?}; closed after \
         {closed:.1?}, released after {released:.1?}",
        verdicts.len()
    );
    let all = verdicts.iter().flat_map(|(_, verdict)| verdict.clone());
    let mut failures: Vec<String> = all.filter_map(Result::err).collect();
    for (place, [other, rival, ..]) in verdicts {
        let was_slow = other.is_ok_and(|time| time > PROMPT)
            || rival.is_ok_and(|time| time > S::RIVAL_WAIT + PROMPT);
        if was_slow && always_stalls(site, place).await {
            failures.push(format!("{place:?}: others wait for a timeout"));
            break;
        }
    }
    failures
}

/// Distinguishes a cut that blocks others from a busy machine: it blocks them each time, also
/// alone.
async fn always_stalls<S: Site>(
    site: &S,
    (operation, messages, part): (Operation<S>, usize, Part),
) -> bool {
    for round in 1..=3 {
        let Some(client) = silence(site, operation, messages, part, round).await else {
            return false;
        };
        sleep(PAUSE).await;
        if let (Ok(_), Ok(_)) = others_work(site, &client.subject, PROMPT).await {
            return false;
        }
    }
    true
}

/// One client with a subject of its own, and a rival for this one.
async fn others_work<S: Site>(site: &S, subject: &str, limit: Duration) -> (Verdict, Verdict) {
    let unrelated = format!("beside-{subject}");
    tokio::join!(
        work(site, &unrelated, "another client goes on", limit),
        work(site, subject, "a rival goes on", S::RIVAL_WAIT + limit),
    )
}

/// `None` if the operation has no more than so many messages.
async fn silence<S: Site>(
    site: &S,
    operation: Operation<S>,
    messages: usize,
    part: Part,
    round: u8,
) -> Option<SilentClient> {
    let subject = format!("{operation:?}-{messages}-{part:?}-{round}");
    let connect = S::Client::OPERATIONS[0].0;
    let mut gate = Gate::new();
    let cut = as_process(async {
        if operation == connect {
            gate.arm(messages, part);
        }
        let client = site.open(&mut gate, Role::Silent, &subject);
        if operation != connect {
            let prepare = async || {
                client.run(connect).await?;
                client.prepare(operation).await
            };
            wait::until(&subject, SOON, prepare).await.unwrap();
            gate.arm(messages, part);
        }
        tokio::select! {
            biased;
            cut = gate.silenced() => Some(cut),
            done = wait::until(&subject, SOON, async || client.run(operation).await) => {
                done.unwrap();
                None
            }
        }
    })
    .await?;
    Some(SilentClient {
        subject,
        cut,
        at: Instant::now(),
        _gate: gate,
    })
}

async fn judge<S: Site>(site: &S, client: SilentClient) -> [Verdict; 4] {
    let SilentClient {
        subject, cut, at, ..
    } = &client;
    sleep(PAUSE).await;
    let timeout = site.closes_within(cut);
    let limit = timeout.unwrap_or_default() + S::SLACK;
    let is_closed = async || {
        let is_closed = timeout.is_none() || cut.is_closed();
        is_closed
            .then_some(())
            .ok_or_else(|| "it is open".to_owned())
    };
    let ((other, rival), closed, released) = tokio::join!(
        others_work(site, subject, S::SLACK),
        timed("the connection is closed", limit, is_closed),
        timed("everything is released", limit, async || site
            .has_released(*at)
            .await),
    );
    let explain = |error| format!("{subject} at `{}`: {error}", cut.message.escape_ascii());
    [other, rival, closed, released].map(|verdict| verdict.map_err(explain))
}

/// A new client connects and works.
async fn work(site: &impl Site, subject: &str, what: &str, limit: Duration) -> Verdict {
    let mut gate = Gate::new();
    as_process(async {
        let client = site.open(&mut gate, Role::Other, subject);
        timed(what, limit, async || client.work().await).await
    })
    .await
}

async fn timed(what: &str, limit: Duration, attempt: impl AsyncFn() -> Attempt) -> Verdict {
    let began = Instant::now();
    let paced = async || {
        let outcome = attempt().await;
        if outcome.is_err() {
            sleep(PAUSE).await;
        }
        outcome
    };
    let outcome = wait::until(what, limit, paced).await;
    outcome
        .map(|()| began.elapsed())
        .map_err(|error| format!("{error:#}"))
}

/// Runs a client whose background tasks end with it, so that none dials its gate's port again.
fn as_process<T>(client: impl Future<Output = T>) -> impl Future<Output = T> {
    struct Tasks(Option<Runtime>);

    impl Drop for Tasks {
        fn drop(&mut self) {
            self.0.take().unwrap().shutdown_background();
        }
    }

    let runtime = Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build();
    let tasks = Tasks(Some(runtime.unwrap()));
    let mut client = Box::pin(client);
    poll_fn(move |context| {
        let _entered = tasks.0.as_ref().map(Runtime::enter);
        client.as_mut().poll(context)
    })
}
