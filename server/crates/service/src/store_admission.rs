//! Drives core's [`Admission`]: a request waits here until the store has capacity for it (rules A).
//!
//! Idle drivers and servers also use the store, and are never refused. Each server admits the first
//! seconds of a flood before it learns that the context is busy, so with many servers on a slow
//! store, goodput can need 10 s to return. With 256 seats of up to eight round trips each, a server
//! whose store is 200 ms away carries at least 160 requests a second.
//!
//! A job holds its slot for two round trips beside its own time, or three under a restart policy.
//! So with a round trip of 600 ms, such a context with 8 slots runs at most 4 jobs a second.

use super::{Error, Overload, Service};
use doyen_auth::caller::Caller;
use doyen_core::config::Times;
use doyen_core::load::{Access, Admission, Class, Decision, EntryId, Refusal, Status};
use doyen_core::records::singleton::Epoch;
use doyen_core::time::Time;
use doyen_support::lock::lock;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

/// About the time in which a full queue is served.
const RETRY_AFTER_SECONDS: u32 = 2;
const POLL_RETRY_PAUSE: Duration = Duration::from_millis(50);

pub struct StoreAdmission {
    started: Instant,
    state: Mutex<State>,
}

struct State {
    admission: Admission,
    waiting: BTreeMap<EntryId, oneshot::Sender<Decision>>,
    /// A task steps the admission. It runs only while requests wait.
    has_timer: bool,
}

/// A request's place in the queue, and then its right to use the store.
pub struct Seat {
    admission: Arc<StoreAdmission>,
    id: EntryId,
}

/// A store operation in flight. It counts as failed if its caller's timeout drops it.
pub struct StoreCall<'a> {
    admission: &'a StoreAdmission,
    access: Access,
    sent: Time,
    pub has_responded: bool,
}

impl StoreAdmission {
    pub fn new(times: &Times) -> Self {
        Self {
            started: Instant::now(),
            state: Mutex::new(State {
                admission: Admission::new(times),
                waiting: BTreeMap::new(),
                has_timer: false,
            }),
        }
    }

    pub fn store_call(&self, access: Access) -> StoreCall<'_> {
        let sent = self.change(|state, now| {
            state.admission.store_called(now);
            now
        });
        StoreCall {
            admission: self,
            access,
            sent,
            has_responded: false,
        }
    }

    pub fn see_epoch(&self, epoch: Epoch) {
        self.change(|state, now| state.admission.see_epoch(now, epoch));
    }

    async fn enter(self: &Arc<Self>, user: &str, class: Class) -> Result<Seat, Refusal> {
        let (decide, decision) = oneshot::channel();
        let (id, needs_timer) = self.change(|state, now| {
            let id = state.admission.arrive(now, user, class);
            state.waiting.insert(id, decide);
            let needs_timer = !state.has_timer && state.admission.deadline(now).is_some();
            state.has_timer |= needs_timer;
            (id, needs_timer)
        });
        let admission = Arc::clone(self);
        let seat = Seat { admission, id };
        if needs_timer {
            tokio::spawn(Arc::clone(self).run_timer());
        }
        let decision = decision.await.expect("only the seat removes its sender");
        decision.map(|()| seat)
    }

    async fn run_timer(self: Arc<Self>) {
        while let Some(pause) = self.change(State::step) {
            tokio::time::sleep(pause).await;
        }
    }

    /// Calls the admission, and passes its decisions on.
    fn change<R>(&self, change: impl FnOnce(&mut State, Time) -> R) -> R {
        let mut state = lock(&self.state);
        let result = change(&mut state, Time::ZERO.after(self.started.elapsed()));
        while let Some((id, decision)) = state.admission.poll_decision() {
            if let Some(waiting) = state.waiting.remove(&id) {
                // A request that is being dropped gives its seat back itself.
                let _ = waiting.send(decision);
            }
        }
        result
    }
}

impl Default for StoreAdmission {
    fn default() -> Self {
        Self::new(&Times::default())
    }
}

impl State {
    /// Returns the time until the next step.
    fn step(&mut self, now: Time) -> Option<Duration> {
        self.admission.step(now);
        let deadline = self.admission.deadline(now);
        self.has_timer = deadline.is_some();
        deadline.map(|deadline| deadline.since(now))
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.admission.change(|state, now| {
            state.waiting.remove(&self.id);
            state.admission.leave(now, self.id);
        });
    }
}

impl Drop for StoreCall<'_> {
    fn drop(&mut self) {
        self.admission
            .change(|state, now| match self.has_responded {
                true => state.admission.store_responded(now, self.access, self.sent),
                false => state.admission.store_failed(now, self.access, self.sent),
            });
    }
}

impl Service {
    /// Waits for this caller's turn at the store. An API calls it before it reads or writes anything.
    pub async fn take_seat(&self, caller: &Caller, class: Class) -> Result<Seat, Error> {
        let entered = self.extras.admission.enter(caller.owner(), class).await;
        entered.map_err(|refusal| match refusal {
            Refusal::StoreUnavailable => {
                let cause = self.metadata.trouble();
                Error::StoreUnavailable(
                    cause.unwrap_or_else(|| "it did not respond in time".to_owned()),
                )
            }
            _ => Overload::Store.retry_after(RETRY_AFTER_SECONDS),
        })
    }

    /// The same for a poll of Livy's, which waits until its deadline, in an overload as in an outage.
    pub async fn wait_for_seat(&self, caller: &Caller) -> Result<Seat, Error> {
        let deadline = Instant::now() + self.settings.request_timeout * 9 / 10;
        let mut refusal = Overload::Store.retry_after(RETRY_AFTER_SECONDS);
        let waited = timeout_at(deadline, async {
            let _turn = self.limits.take_poll_turn(caller).await;
            loop {
                match self.take_seat(caller, Class::PatientRead).await {
                    Ok(seat) => return seat,
                    Err(error) => refusal = error,
                }
                tokio::time::sleep(POLL_RETRY_PAUSE).await;
            }
        });
        let seat = waited.await;
        seat.map_err(|_| {
            self.metadata
                .trouble()
                .map_or(refusal, Error::StoreUnavailable)
        })
    }

    pub fn admission_status(&self) -> Status {
        self.extras
            .admission
            .change(|state, now| state.admission.status(now))
    }

    /// For operators, while requests are refused because of the store's capacity.
    pub(super) fn store_overload_warning(&self) -> Option<String> {
        let status = self.admission_status();
        status.is_overloaded.then(|| {
            format!(
                "overloaded: this server refuses requests that the metadata store cannot carry; \
                 {} wait, and the store's last responses took {} ms",
                status.waiting,
                status.response_time.as_millis()
            )
        })
    }
}
