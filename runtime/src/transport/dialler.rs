//! Keeps a connection to one address: dials at once after a disconnect, then with backoff.
//!
//! A server redials quickly, because a refused connection proves that its peer is dead. A driver
//! needs no such proof, and a thousand drivers that dial at once would starve the servers that are
//! failing over.

use super::connection::{Connection, run};
use super::encryption::{Dialler, Tls};
use super::handshake::dial;
use super::hello::{Failure, HANDSHAKE_TIMEOUT, Lane};
use super::hub::Hub;
use super::me::Me;
use super::socket::connect;
use super::table::Direction;
use crate::dial::Step;
use crate::platform::{CloseFirst, sleep, timeout};
use doyen_core::identity::{Address, Identity};
use doyen_core::input::{Input, LinkEvent};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// A connection that lasted this long resets the backoff.
const GOOD_AFTER: Duration = Duration::from_millis(100);
/// A dying process may keep its listener for a moment, or die in the handshake. It is redialled
/// after 1, 2, 4 and 8 ms before that counts as an attempt, so that the backoff does not delay the
/// proof of death.
const DYING_PAUSE: Duration = Duration::from_millis(1);
const DYING_ATTEMPTS_MAX: u32 = 4;
/// A driver's minimum pause after a disconnect. Up to the spread is added to it.
const DRIVER_PAUSE_MS: u64 = 100;
const DRIVER_SPREAD_MS: u64 = 800;

/// The backoff between attempts.
#[derive(Debug)]
pub(crate) struct Pause {
    next: Duration,
    at_once: Option<Instant>,
    /// For a driver: how long it waits after losing a connection that had lasted.
    patience: Option<Duration>,
}

impl Pause {
    /// The first pause.
    pub(crate) const fn new() -> Self {
        Self {
            next: PAUSE_MIN,
            at_once: None,
            patience: None,
        }
    }

    /// The first pause of this process. Incarnations are random, so drivers dial at different times.
    fn of(me: &Identity) -> Self {
        let ms = DRIVER_PAUSE_MS + me.incarnation.0 % DRIVER_SPREAD_MS;
        Self {
            patience: is_driver(me).then_some(Duration::from_millis(ms)),
            ..Self::new()
        }
    }

    /// Returns the current pause, and doubles the next one, up to a second.
    pub(crate) fn next(&mut self) -> Duration {
        let pause = self.next;
        self.next = pause.saturating_mul(2).min(PAUSE_MAX);
        pause
    }

    /// Returns whether to redial at once after a connection, opened at `made`, broke. A peer that
    /// keeps accepting and dropping connections is redialled at once at most ten times a second.
    pub(crate) fn after_break(&mut self, made: Instant, now: Instant) -> bool {
        if now.saturating_duration_since(made) >= GOOD_AFTER {
            self.next = self.patience.unwrap_or(PAUSE_MIN);
        }
        if self.patience.is_some() {
            return false;
        }
        let again = |last| now.saturating_duration_since(last) >= GOOD_AFTER;
        let at_once = self.at_once.is_none_or(again);
        if at_once {
            self.at_once = Some(now);
        }
        at_once
    }
}

/// A driver does not listen.
pub(super) fn is_driver(process: &Identity) -> bool {
    process.address.port() == 0
}

/// Whether a proof of death waits for the end of such a connection (S4).
pub(super) fn is_server_link(dialler: &Identity, lane: Lane) -> bool {
    lane == Lane::Main && !is_driver(dialler)
}

/// Why an attempt failed.
pub(crate) enum DialError {
    /// The peer's machine refused the connection.
    Refused,
    /// No response, or none that is conclusive.
    Silent(String),
    /// The peer is not a member of this cluster, or not yet.
    Rejected(String),
}

/// Where an address was last reached, so that a redial needs no name service.
#[derive(Debug, Default)]
pub(crate) struct Hint(Option<SocketAddr>);

/// One attempt to connect and complete the handshake.
pub(crate) async fn attempt(
    me: &Me,
    address: &Address,
    lane: Lane,
    hint: &mut Hint,
) -> Result<Connection, DialError> {
    let mut dying = 0;
    loop {
        let mut attempted = attempt_once(me, &me.tls, address, lane, hint).await;
        if matches!(&attempted, Err(Attempt::Failed(failure)) if me.tls.falls_back(failure)) {
            attempted = attempt_once(me, &Tls::default(), address, lane, hint).await;
        }
        let failure = match attempted {
            Err(Attempt::Refused) => return Err(DialError::Refused),
            Err(Attempt::Failed(failure)) => failure,
            Ok(connection) => return Ok(connection),
        };
        if dying < DYING_ATTEMPTS_MAX && failure.is_a_break() && !is_driver(&me.identity) {
            sleep(DYING_PAUSE.saturating_mul(1 << dying)).await;
            dying += 1;
            continue;
        }
        // Another process answered there: the name may resolve to a different address by now.
        hint.0 = None;
        return Err(match failure {
            // A process that knows no cluster yet is refused until it has read the record. That is
            // normal.
            Failure::Rejected(reason) if me.credentials.is_none() => DialError::Silent(reason),
            Failure::Rejected(_) | Failure::Stranger(_) => {
                DialError::Rejected(format!("{address}: {failure}"))
            }
            Failure::TooEarly(reason) => DialError::Silent(reason),
            Failure::Unanswered | Failure::Broken(_) | Failure::Dial(_) | Failure::TooLate => {
                DialError::Silent(failure.to_string())
            }
        });
    }
}

enum Attempt {
    Refused,
    Failed(Failure),
}

async fn attempt_once(
    me: &Me,
    tls: &Tls,
    address: &Address,
    lane: Lane,
    hint: &mut Hint,
) -> Result<Connection, Attempt> {
    let stream = match connect(address, hint.0.take()).await {
        Ok(stream) => stream,
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            return Err(Attempt::Refused);
        }
        Err(error) => return Err(Attempt::Failed(Failure::Dial(error))),
    };
    hint.0 = stream.peer_addr().ok();
    let dialler = match me.attempt {
        Some(_) => Dialler::Attempt,
        None => Dialler::Anybody,
    };
    let close_first = is_server_link(&me.identity, lane).then(|| CloseFirst::link(&stream));
    let mut step = Step::Tls;
    let shake = async {
        let halves = tls.dialled(address.host(), stream, dialler).await?;
        step = Step::Response;
        dial(halves, me, address, lane).await
    };
    let shaken = timeout(HANDSHAKE_TIMEOUT, shake).await;
    let late = || crate::dial::DialError::timed_out(step, address, HANDSHAKE_TIMEOUT);
    let mut connection = shaken
        .unwrap_or_else(|_| Err(Failure::Dial(late().into())))
        .map_err(Attempt::Failed)?;
    connection.close_first = close_first;
    Ok(connection)
}

/// Keeps a connection to `address` until `token` is cancelled.
pub(crate) async fn keep_dialled(
    hub: Arc<Hub>,
    address: Address,
    token: CancellationToken,
    wake: Arc<Notify>,
) {
    let mut pause = Pause::of(&hub.me().identity);
    let mut hint = Hint::default();
    while !token.is_cancelled() && !hub.closing.is_cancelled() {
        if dial_once(&hub, &address, &token, &wake, &mut pause, &mut hint).await {
            continue;
        }
        tokio::select! {
            biased;
            () = token.cancelled() => {}
            () = hub.closing.cancelled() => {}
            () = wake.notified() => {}
            () = sleep(pause.next()) => {}
        }
    }
}

/// Makes one attempt, and runs the connection until it ends. Returns whether to dial again at once.
async fn dial_once(
    hub: &Hub,
    address: &Address,
    token: &CancellationToken,
    wake: &Notify,
    pause: &mut Pause,
    hint: &mut Hint,
) -> bool {
    let mut changes = hub.me.subscribe();
    let me = changes.borrow_and_update().clone();
    if me.store_id.is_none() {
        // This process has nothing yet that a peer could verify.
        tokio::select! {
            biased;
            () = token.cancelled() => {}
            () = hub.closing.cancelled() => {}
            _ = changes.changed() => {}
        }
        return true;
    }
    // This attempt serves every wake-up so far.
    std::pin::pin!(wake.notified()).enable();
    let connection = tokio::select! {
        biased;
        () = token.cancelled() => return true,
        // The identity or credentials changed: redial at once with the new ones.
        _ = changes.changed() => return true,
        attempted = attempt(&me, address, Lane::Main, hint) => attempted,
    };
    let incarnation = me.identity.incarnation;
    let event = match connection {
        Ok(connection) => {
            let peer = connection.peer.clone();
            let proved = connection.proved;
            let held = hub
                .enter(&peer, Direction::Dialled, proved, me.edition, token)
                .await;
            let Some(held) = held else { return true };
            let made = Instant::now();
            run(hub, connection, held).await;
            let changed = changes.has_changed().unwrap_or(true);
            return pause.after_break(made, Instant::now()) || changed;
        }
        Err(DialError::Refused) => {
            tokio::select! {
                biased;
                // The peer has connected meanwhile: the refusal must not prove its new
                // incarnation dead (S4).
                () = wake.notified() => return true,
                () = hub.wait_until_gone(address) => {}
            }
            LinkEvent::Refused {
                address: address.clone(),
            }
        }
        Err(DialError::Silent(reason)) => {
            tracing::debug!(%address, reason, "dial not answered");
            LinkEvent::Silent {
                address: address.clone(),
            }
        }
        Err(DialError::Rejected(reason)) => LinkEvent::Rejected {
            address: address.clone(),
            reason,
        },
    };
    hub.report(incarnation, Input::Link(event)).await;
    false
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use crate::transport::handshake::tests::me;
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn incoming_connection_suppresses_refusal() {
        let closed = tokio::net::TcpSocket::new_v4().unwrap();
        closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let mut peer = me(2).identity;
        peer.address = Address::new("127.0.0.1", closed.local_addr().unwrap().port());
        let (sender, mut events) = tokio::sync::mpsc::channel(8);
        let hub = Hub::new(me(1), None, sender);
        let stale_link = hub.enter(
            &peer,
            Direction::Accepted,
            true,
            hub.me().edition,
            &hub.root,
        );
        let _stale_link = stale_link.await.unwrap();
        events.recv().await.unwrap();
        let wake = Notify::new();
        let mut pause = Pause::of(&peer);
        let mut hint = Hint::default();
        for connects in [false, true] {
            wake.notify_one();
            let dial = dial_once(&hub, &peer.address, &hub.root, &wake, &mut pause, &mut hint);
            let connect = async { connects.then(|| wake.notify_one()) };
            let (dials_again, _) = tokio::join!(biased; dial, connect);
            assert_eq!(
                (dials_again, events.try_recv().is_err()),
                (connects, connects)
            );
        }
    }

    /// A server moved, and another process took its address.
    #[tokio::test]
    async fn wrong_peer_forces_a_look_up() {
        let other = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let there = other.local_addr().unwrap();
        tokio::spawn(async move { while other.accept().await.is_ok() {} });
        let mut hint = Hint(Some(there));
        let address = Address::new("127.0.0.1", there.port());
        let made = attempt(&me(1), &address, Lane::Main, &mut hint).await;
        assert!(made.is_err() && hint.0.is_none());
    }

    #[test]
    fn backoff_doubles_and_resets() {
        let mut pause = Pause::new();
        let made: Vec<u128> = (0..8).map(|_| pause.next().as_millis()).collect();
        assert_eq!(made, [20, 40, 80, 160, 320, 640, 1_000, 1_000]);
        let start = Instant::now();
        pause.after_break(start, start + Duration::from_millis(99));
        assert_eq!(pause.next(), PAUSE_MAX);
        pause.after_break(start, start + Duration::from_millis(100));
        assert_eq!(pause.next(), PAUSE_MIN);
    }

    #[test]
    fn immediate_redial_is_rate_limited() {
        let mut pause = Pause::new();
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        assert!(pause.after_break(at(0), at(5)));
        assert!(!pause.after_break(at(6), at(10)));
        assert!(pause.after_break(at(30), at(200)));
    }

    #[test]
    fn drivers_redial_later_and_spread() {
        let made = Instant::now();
        let first_pause = |address: &str, incarnation| {
            let mut pause = Pause::of(&Identity {
                address: address.parse().unwrap(),
                incarnation: doyen_core::identity::Incarnation(incarnation),
            });
            assert_eq!(pause.next(), PAUSE_MIN, "a start is not delayed");
            let at_once = pause.after_break(made, made + GOOD_AFTER);
            (!at_once).then(|| pause.next().as_millis())
        };
        assert_eq!(first_pause("host:2552", 7), None);
        assert_eq!(first_pause("host:0", 7), Some(107));
        assert_eq!(first_pause("host:0", 1_599), Some(899));
    }
}
