//! The heartbeat thread, which repeats core's last heartbeat however busy the process is (S6).
//!
//! With both cores busy, a heartbeat from the main loop was over 700 ms late 111 times in ten
//! minutes, and one from a dedicated thread twice. So this thread does nothing else: it has one
//! connection for each target, and writes to it at the target's interval. Targets do not wait for
//! each other. If core has not renewed its heartbeat for 500 ms, the thread stops sending, since a
//! heartbeat would then only show that this thread is running.

use crate::clock::Clock;
use crate::platform::{Alarm, DedicatedThread, JoinSet, sleep, spawn, timeout, watch};
use crate::transport::{Hint, Lane, Me, Pause, ReadHalf, Transport, WriteHalf, attempt, codec};
use bytes::{Bytes, BytesMut};
use doyen_core::identity::Address;
use doyen_core::output::BeatPlan;
use doyen_core::time::Time;
use doyen_core::wire::FRAME_BYTES_MAX;
use doyen_core::wire::codec::encode_beat;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_util::codec::Encoder;
use tokio_util::sync::CancellationToken;

/// A heartbeat is no longer repeated once core has not renewed it for this long (S6).
pub const STALE_AFTER: Duration = Duration::from_millis(500);
/// A target that accepts no bytes for this long is dialled again.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// The thread that sends heartbeats. Dropping this stops it.
pub struct BeatThread {
    shared: Arc<Shared>,
    targets: watch::Sender<Arc<BTreeMap<Address, Duration>>>,
    end: CancellationToken,
    /// Joined on drop, after `end` is cancelled.
    _thread: DedicatedThread,
}

struct Shared {
    clock: Clock,
    plan: Mutex<Plan>,
}

#[derive(Default)]
struct Plan {
    plan: BeatPlan,
    renewed: Option<Time>,
    sequence: u64,
}

impl Shared {
    fn plan(&self) -> MutexGuard<'_, Plan> {
        self.plan.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The next heartbeat as a frame; `None` when core has not renewed it in time.
    fn next(&self) -> Option<Bytes> {
        let mut plan = self.plan();
        if self.clock.now().since(plan.renewed?) > STALE_AFTER {
            return None;
        }
        let sequence = plan.sequence.saturating_add(1);
        plan.sequence = sequence;
        let mut beat = plan.plan.beat.clone()?;
        drop(plan);
        beat.sequence = sequence;
        Some(Bytes::from(encode_beat(&beat)))
    }
}

impl BeatThread {
    /// Starts the thread. Its handshakes use the transport's identity and credentials.
    ///
    /// # Errors
    ///
    /// The thread or its event loop cannot be created.
    pub fn start(transport: &Transport) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            clock: Clock::start(),
            plan: Mutex::default(),
        });
        let targets = watch::Sender::new(Arc::default());
        let end = CancellationToken::new();
        let work = maintain_targets(
            shared.clone(),
            transport.me(),
            targets.subscribe(),
            end.clone(),
        );
        let thread = DedicatedThread::start("beat", work)?;
        Ok(Self {
            shared,
            targets,
            end,
            _thread: thread,
        })
    }

    /// Sets or renews the plan. Wakes the thread only if its targets changed.
    pub fn plan(&self, plan: BeatPlan) {
        let targets = plan.targets.clone();
        {
            let mut shared = self.shared.plan();
            shared.plan = plan;
            shared.renewed = Some(self.shared.clock.now());
        }
        self.targets.send_if_modified(|old| {
            let changed = *old != targets;
            *old = targets;
            changed
        });
    }

    /// Clears the plan. A new incarnation sets its own.
    pub fn forget(&self) {
        {
            let mut shared = self.shared.plan();
            shared.plan = BeatPlan::default();
            shared.renewed = None;
            shared.sequence = 0;
        }
        self.targets.send_replace(Arc::default());
    }
}

impl Drop for BeatThread {
    fn drop(&mut self) {
        // The join is short: cancelling `end` interrupts every wait of the thread.
        self.end.cancel();
    }
}

/// Keeps one task for each target.
async fn maintain_targets(
    shared: Arc<Shared>,
    me: watch::Receiver<Arc<Me>>,
    mut targets: watch::Receiver<Arc<BTreeMap<Address, Duration>>>,
    end: CancellationToken,
) {
    let mut running: BTreeMap<Address, (watch::Sender<Duration>, CancellationToken)> =
        BTreeMap::new();
    loop {
        let wanted = targets.borrow_and_update().clone();
        running.retain(|address, (interval, token)| {
            let Some(&new) = wanted.get(address) else {
                token.cancel();
                return false;
            };
            // The connection stays: a slow link may carry heartbeats, but no new handshake in time.
            interval.send_if_modified(|old| std::mem::replace(old, new) != new);
            true
        });
        for (address, interval) in &*wanted {
            running.entry(address.clone()).or_insert_with(|| {
                let token = end.child_token();
                let interval = watch::Sender::new(*interval);
                let target = Target {
                    shared: shared.clone(),
                    address: address.clone(),
                    interval: interval.subscribe(),
                };
                spawn(target.keep(me.clone(), token.clone()));
                (interval, token)
            });
        }
        tokio::select! {
            biased;
            () = end.cancelled() => return,
            changed = targets.changed() => if changed.is_err() { return },
        }
    }
}

struct Target {
    shared: Arc<Shared>,
    address: Address,
    interval: watch::Receiver<Duration>,
}

impl Target {
    /// Keeps a connection to the target, and sends heartbeats on it.
    async fn keep(self, mut me: watch::Receiver<Arc<Me>>, token: CancellationToken) {
        let mut pause = Pause::new();
        let mut hint = Hint::default();
        while !token.is_cancelled() {
            let current = me.borrow_and_update().clone();
            let once = self.connect_and_send(&current, &mut pause, &mut hint);
            let again = tokio::select! {
                biased;
                () = token.cancelled() => return,
                // The handshake's identity or credentials changed: reconnect with the new ones.
                changed = me.changed() => if changed.is_err() { return } else { true },
                again = once => again,
            };
            if again {
                continue;
            }
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                _ = me.changed() => {}
                () = sleep(pause.next()) => {}
            }
        }
    }

    /// Runs one connection until it ends. Returns whether to dial again at once.
    async fn connect_and_send(&self, me: &Me, pause: &mut Pause, hint: &mut Hint) -> bool {
        if me.store_id.is_none() || me.credentials.is_none() {
            // No peer accepts heartbeats without proof. `me` changes when credentials arrive.
            return std::future::pending().await;
        }
        let Ok(connection) = attempt(me, &self.address, Lane::Beat, hint).await else {
            // The main lane reports the reason. Here every failure just means no heartbeats.
            return false;
        };
        let made = Instant::now();
        let mut reader = connection.reader.into_inner();
        // A separate task, so that a heartbeat wakes nothing else: on an idle core that would cost
        // more than the heartbeat. Dropping the set ends it.
        let mut sending = JoinSet::new();
        sending.spawn(beat(
            self.shared.clone(),
            self.interval.clone(),
            connection.writer,
        ));
        tokio::select! {
            biased;
            () = closed(&mut reader) => {}
            _ = sending.join_next_with_id() => {}
        }
        pause.after_break(made, Instant::now())
    }
}

/// Sends heartbeats on one connection until a write fails.
async fn beat(
    shared: Arc<Shared>,
    mut interval: watch::Receiver<Duration>,
    mut writer: WriteHalf,
) -> io::Result<()> {
    let mut codec = codec(FRAME_BYTES_MAX);
    let mut bytes = BytesMut::new();
    let mut alarm = Alarm::new();
    loop {
        if let Some(frame) = shared.next() {
            bytes.clear();
            codec.encode(frame, &mut bytes)?;
            let send = async {
                writer.write_all(&bytes).await?;
                writer.flush().await
            };
            let sent = timeout(WRITE_TIMEOUT, send).await;
            sent.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))?;
        }
        let next = next_heartbeat(&shared.clock, *interval.borrow_and_update());
        tokio::select! {
            biased;
            changed = interval.changed() => if changed.is_err() { return Ok(()) },
            () = alarm.ring(next) => {}
        }
    }
}

/// The next multiple of the interval, so that targets with the same interval share a wake-up.
fn next_heartbeat(clock: &Clock, interval: Duration) -> u64 {
    let interval = interval.max(Duration::from_millis(1));
    clock.boot_nanos(clock.now().next(interval))
}

/// Returns when the peer closes the connection. Peers send nothing on this lane.
async fn closed(reader: &mut ReadHalf) {
    let mut scrap = [0; 64];
    while matches!(reader.read(&mut scrap).await, Ok(read) if read > 0) {}
}
