//! Decides which requests a server works on, before anything is read or written (rules A2 to A5, A10).
//!
//! | a request is | until |
//! | --- | --- |
//! | waiting, in the flow of its user and class | it gets a seat, is refused, or its client leaves |
//! | seated | it is answered, or has had time for [`SEAT_ROUND_TRIPS`] store operations |
//!
//! # Rules
//!
//! **A2** A request takes a *seat* before its server reads or writes anything for it. The seats are
//! a limit (A1) with a target of 160 ms. A seat is free again with the answer, or after eight
//! response times of the store. A request that takes longer waits for a job or a context, which
//! costs the store little.
//!
//! **A3** Requests without a seat wait in one *flow* for each user and class. The classes are
//! stops, reads, Livy's reads, and writes. A free seat goes to the flow that holds the fewest. Four
//! seats beyond the limit are reserved for flows that hold less than four seats or less than an
//! equal share, and four more for such flows of stops.
//!
//! **A4** A request is refused on arrival if its flow has had a queue for a second, and at that
//! flow's rate the request would wait for more than 2 s. While a flow has such refusals, 400 ms
//! replaces the 2 s. From the fourth refusal on, its requests that have waited for 500 ms are
//! refused too. Any request is refused after 4 s. A9 and A10 lengthen the second and the 4 s.
//!
//! When 1,024 requests wait, the longest flow loses its newest. A request whose client has gone
//! leaves the queue, unless a part of its body is still unread, which hides the end of the
//! connection.
//!
//! The HTTP layer does two more things, which are not simulated. A user's polls of Livy's objects
//! enter their flow one at a time, and again after a refusal, until their deadline. A synchronous
//! job without a callback is dropped if its client has gone and the reads before its first write
//! have taken a second.
//!
//! **A5** A store that has responded to nothing for `store-timeout` is unavailable, not overloaded.
//! A read without a seat then gets a stale answer (B3) at once, or waits for `short-timeout` if
//! there is none. Livy's requests wait until their deadline, and others for `operation-timeout`.
//! During the outage a flow with four seats gets no more, because a paused store later works off
//! every retry.
//!
//! When the store is back, the requests that waited get the seats that their flow's newer requests
//! leave. If a client of the flow has hung up, the newest go first. Those that get no seat in time
//! fail as in the outage, or as overloaded after 4 s if their flow floods the server. While some of
//! them wait, the first refusal of their flow on arrival (A4) needs more than 16 newer ones.
//!
//! **A10** The queue of a flow without refusals is a *stall*, not a flood, in two cases. None of
//! its requests is refused on arrival, and they wait four times as long.
//!
//! | case | once a waiting client has hung up |
//! | --- | --- |
//! | Over the oldest one's wait, or its newer half, requests have arrived at no more than twice a rate that the server has kept up with for their class within `operation-timeout`. | it holds while 256 seats would carry that rate, until the store is *full*: a second decrease has shortened responses while it was congested |
//! | The server is not overloaded, and has seen a new epoch within 12 s, or an interruption within 4 s: a quick failure of a store operation, or no response for 400 ms beyond the baseline, before any flow had a delay of a second. | it ends |
//!
//! While a stall has a delay of 500 ms and the store is not known to be full, seats below their
//! target grow by at least a fifth in a round, which soon shows whether it is.

use super::flow::{Class, EntryId, Flow};
use super::limit::{Access, Limit, MAX, Scope, Target};
use super::response_time::ResponseTime;
use super::throughput::Throughput;
use crate::config::Times;
use crate::planted::planted;
use crate::records::singleton::Epoch;
use crate::time::Time;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// A short synchronous job needs about as many store operations in sequence.
const SEAT_ROUND_TRIPS: u32 = 8;
/// Waiting requests fill the seats before a distant store within so many round trips.
const PACE_ROUND_TRIPS: u32 = 4;
/// The limit grows from its initial value to its maximum within so many.
const GRACE_ROUND_TRIPS: u32 = 12;
/// A load that needs half of the most seats is served at any distance. This is a quarter more,
/// because a queue shows its rate only roughly.
const MODEST_SEATS: u128 = MAX as u128 / 2 * 5 / 4;
/// A request needs some time to reach the store, however fast that is.
const SEAT_TIME_MIN: Duration = Duration::from_millis(10);
/// Seats beyond the limit, for flows that hold less than an equal share. Flows that stop work may
/// take twice as many. So no request waits for the seats that a flood took before the limit fell.
const RESERVE_SEATS: usize = 4;
/// Waiting requests of all users together.
pub(super) const WAITING_MAX: usize = 1_024;
/// So many refusals show that a queue is from a flood that goes on, not from a burst.
const FLOOD_REFUSALS: usize = 4;
/// A request waits so many times longer for a stall to end than for its turn in an overload.
const STALL_FACTOR: u32 = 4;
/// How often the timeouts of waiting requests are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// A server counts as overloaded for this long after a refusal.
const OVERLOADED_FOR: Duration = Duration::from_secs(10);
/// The drivers of a lost server have moved to the others within this time.
const FAILOVER_WORK: Duration = Duration::from_secs(12);

/// What becomes of a request.
pub type Decision = Result<(), Refusal>;

/// Why a request is not served. Nothing was read or written for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refusal {
    /// Its user sends more than their share of what the store can carry.
    Delay,
    /// The queue is full, and its user has the most requests in it.
    QueueFull,
    /// The store does not respond, or did not for a part of its wait.
    StoreUnavailable,
}

/// The state of a server's admission, for operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// How many requests may use the store at once.
    pub limit: usize,
    /// The requests that wait.
    pub waiting: usize,
    /// How long the oldest of them has waited, unless through an outage.
    pub delay: Duration,
    /// The moving average of the store's response time.
    pub response_time: Duration,
    /// A request was refused for load within the last ten seconds.
    pub is_overloaded: bool,
}

type FlowKey = (Class, Arc<str>);

/// The admission of one server, as a state machine without I/O.
///
/// Report every store operation of the process to it. After each call, drain
/// [`poll_decision`](Self::poll_decision), and call [`step`](Self::step) at
/// [`deadline`](Self::deadline).
#[derive(Clone, Debug)]
pub struct Admission {
    store_timeout: Duration,
    outage_timeout: Duration,
    limit: Limit,
    store: ResponseTime,
    throughput: BTreeMap<Class, Throughput>,
    /// The flows with a seat or a waiting request.
    flows: BTreeMap<FlowKey, Flow>,
    waiting: BTreeMap<EntryId, FlowKey>,
    /// The newest requests that were admitted and have no answer yet, with or without a seat.
    admitted: BTreeMap<EntryId, (FlowKey, Time)>,
    /// Oldest first.
    seats: VecDeque<Seat>,
    /// How many of the seats are reserve seats.
    reserve_taken: usize,
    decisions: VecDeque<(EntryId, Decision)>,
    /// Counts arrivals and admissions.
    sequence: u64,
    checked: Time,
    /// The store's highest average response time after a step, since no request waited.
    slowest_response: Duration,
    /// When the next waiting request may be admitted to a distant store.
    paced_until: Time,
    /// Until when a queue may be the backlog of an interruption.
    recovering_until: Time,
    epoch: Option<Epoch>,
    refused: Option<Time>,
}

#[derive(Clone, Debug)]
struct Seat {
    id: EntryId,
    flow: FlowKey,
    taken: Time,
    is_reserve: bool,
}

impl Admission {
    /// The admission of an idle server.
    #[must_use]
    pub fn new(times: &Times) -> Self {
        Self {
            store_timeout: times.store_timeout(),
            outage_timeout: times.operation_timeout(),
            limit: Limit::default(),
            store: ResponseTime::default(),
            throughput: BTreeMap::new(),
            flows: BTreeMap::new(),
            waiting: BTreeMap::new(),
            admitted: BTreeMap::new(),
            seats: VecDeque::new(),
            decisions: VecDeque::new(),
            reserve_taken: 0,
            sequence: 0,
            checked: Time::ZERO,
            slowest_response: Duration::ZERO,
            paced_until: Time::ZERO,
            recovering_until: Time::ZERO,
            epoch: None,
            refused: None,
        }
    }

    /// Takes a request. It gets one decision, unless it leaves before that.
    pub fn arrive(&mut self, now: Time, user: &str, class: Class) -> EntryId {
        planted!(AdmitsInArrivalOrder => let user = "");
        self.step(now);
        self.sequence += 1;
        let id = EntryId(self.sequence);
        let key = (class, Arc::from(user));
        let held = self.flows.get(&key).map_or(0, |flow| flow.seats);
        // A paused store works off every retry of a seated request before it serves anybody.
        let must_wait = held >= RESERVE_SEATS && (self.is_outage(now) || now < self.paced_until);
        let has_seat = !must_wait && self.has_seat_for(class, held);
        planted!(AdmitsEverything => let has_seat = true);
        if has_seat {
            self.seat(now, id, key);
        } else if let Some(refusal) = self.refusal_on_arrival(now, &key) {
            self.refuse(now, id, refusal);
        } else {
            self.enqueue(now, id, key);
        }
        id
    }

    /// A request was answered, or its client has gone.
    pub fn leave(&mut self, now: Time, id: EntryId) {
        self.count_answer(now, id);
        if let Some(key) = self.waiting.remove(&id) {
            self.change_flow(&key, |flow| flow.remove(id, now));
        } else if let Some(index) = self.seats.iter().position(|seat| seat.id == id) {
            self.free_seat(index);
        }
        self.step(now);
    }

    /// The singleton's epoch, as the server knows it. Requests wait for the work of a failover.
    pub fn see_epoch(&mut self, now: Time, epoch: Epoch) {
        if self.epoch.is_some_and(|known| known < epoch) {
            self.recovering_until = self.recovering_until.max(now.after(FAILOVER_WORK));
        }
        self.epoch = self.epoch.max(Some(epoch));
    }

    /// The process has sent a store operation.
    pub fn store_called(&mut self, now: Time) {
        self.store.sent(now);
    }

    /// The store has responded to an operation that was `sent` then.
    pub fn store_responded(&mut self, now: Time, access: Access, sent: Time) {
        // The outage ends here, also for requests that have arrived since the last check.
        if self.is_outage(now) {
            self.flows.values_mut().for_each(Flow::defer);
        }
        // A full store responds steadily, so a gap shows a pause of the store or of this host.
        if self.store.silence(now) >= self.store_timeout / 2 + self.limit.distance() {
            self.note_interruption(now);
        }
        self.store.succeeded(now, access, sent);
        self.limit.measure(access, now.since(sent), self.target());
        self.adjust(now);
    }

    /// An operation has failed, or has timed out.
    pub fn store_failed(&mut self, now: Time, access: Access, sent: Time) {
        self.store.ended();
        // A quick failure is no sign of spare capacity.
        if now.since(sent) > self.target().near() {
            self.limit.timed_out(access);
            self.adjust(now);
        } else {
            self.note_interruption(now);
        }
    }

    /// Frees the seats whose time is over, and decides about waiting requests.
    pub fn step(&mut self, now: Time) {
        #[cfg(debug_assertions)]
        self.check_invariants();
        while self.next_free_seat(now).is_some_and(|at| at <= now) {
            self.free_seat(0);
        }
        if self.waiting.is_empty() {
            return;
        }
        self.limit.reached();
        if now.since(self.checked) >= CHECK_INTERVAL {
            self.checked = now;
            self.check_timeouts(now);
        }
        while let Some(key) = self.next_flow(now).filter(|_| !self.is_outage(now)) {
            let id = self.flows.get_mut(&key).and_then(Flow::pop_next);
            let id = id.expect("the next flow has a waiting request");
            self.waiting.remove(&id);
            self.seat(now, id, key);
            self.pace(now);
        }
    }

    /// The next request that is admitted or refused.
    pub fn poll_decision(&mut self) -> Option<(EntryId, Decision)> {
        self.decisions.pop_front()
    }

    /// When [`Self::step`] is due; `None` while no request waits.
    #[must_use]
    pub fn deadline(&self, now: Time) -> Option<Time> {
        let check = now.after(CHECK_INTERVAL);
        let seat = self.next_free_seat(now).unwrap_or(check);
        (!self.waiting.is_empty()).then(|| seat.clamp(now.after(SEAT_TIME_MIN / 10), check))
    }

    /// The figures for operators.
    #[must_use]
    pub fn status(&self, now: Time) -> Status {
        let delays = self.flows.values().map(|flow| flow.delay(now));
        Status {
            limit: self.limit.get(),
            waiting: self.waiting.len(),
            delay: delays.max().unwrap_or_default(),
            response_time: self.store.smoothed(),
            is_overloaded: self.is_overloaded(now),
        }
    }

    /// The response time of the store above which fewer requests are admitted.
    const fn target(&self) -> Target {
        Target {
            timeout: self.store_timeout,
            scope: Scope::Seats,
        }
    }

    fn is_overloaded(&self, now: Time) -> bool {
        self.refused
            .is_some_and(|at| now.since(at) < OVERLOADED_FOR)
    }

    /// How much longer a round trip is than that to a store that is near.
    fn beyond_near(&self, round_trip: Duration) -> Duration {
        round_trip.saturating_sub(self.target().near() / 2)
    }

    /// Spreads a queue's admissions over some round trips. Together they would make a distant store
    /// time out, and return together for each of their operations.
    fn pace(&mut self, now: Time) {
        let seats = u32::try_from(self.limit.get()).unwrap_or(u32::MAX);
        let from = self.paced_until.clamp(now.before(CHECK_INTERVAL), now);
        let distance = self.beyond_near(self.limit.distance());
        self.paced_until = from.after(distance * PACE_ROUND_TRIPS / seats);
    }

    /// The distance that the present queues may stem from, or zero if they show a flood even at that
    /// distance. The baseline follows a longer distance only when a queue has formed, and a shorter
    /// one before that queue has drained.
    fn suspected_distance(&self, now: Time) -> Duration {
        let delay = self.status(now).delay.as_millis().max(1);
        let explains_queues = |round_trip: &Duration| {
            let seat_time = round_trip.saturating_mul(SEAT_ROUND_TRIPS);
            self.waiting.len() as u128 * seat_time.as_millis() / delay <= MODEST_SEATS
        };
        let candidates = [self.slowest_response, self.limit.level_time()].into_iter();
        candidates.filter(explains_queues).max().unwrap_or_default()
    }

    /// The time that the limit needs to open for a store at this distance. It does not count as a
    /// wait.
    fn grace(&self, now: Time, distance: Duration) -> Duration {
        if self.is_overloaded(now) || self.limit.is_store_full(now) {
            return Duration::ZERO;
        }
        distance.min(self.beyond_near(distance) * 2) * GRACE_ROUND_TRIPS
    }

    /// Whether a flow's queue has another cause than its demand (A10).
    fn is_stalled(&self, now: Time, class: Class, flow: &Flow) -> bool {
        let recent = self.throughput.get(&class);
        let is_usual = recent.is_some_and(|recent| flow.has_usual_rate(now, recent));
        let is_recovering = now < self.recovering_until && !self.is_overloaded(now);
        let seat_time = self.store.smoothed().saturating_mul(SEAT_ROUND_TRIPS);
        let fits_seats = flow.arrivals_in(seat_time, now) <= MAX as u128;
        // Clients hang up before a late store as they do before a full one.
        let may_wait = match flow.hung_up {
            None => is_usual || is_recovering,
            Some(_) => is_usual && fits_seats && !self.limit.is_store_full(now),
        };
        may_wait && flow.refused.is_none()
    }

    /// An interruption does not excuse a queue that existed before it: a flood may cause
    /// interruptions.
    fn note_interruption(&mut self, now: Time) {
        let began = self.store.silent_since().unwrap_or(now);
        if self.status(began).delay < self.wait_max() / 2 {
            self.recovering_until = self.recovering_until.max(now.after(self.wait_max() * 2));
        }
    }

    fn count_answer(&mut self, now: Time, id: EntryId) {
        let Some((key, admitted)) = self.admitted.remove(&id) else {
            return;
        };
        // A rate that leaves a standing queue is the store's capacity, not the usual demand.
        let keeps_up = self
            .flows
            .get(&key)
            .is_none_or(|flow| flow.delay(now) < self.store_timeout / 2);
        if keeps_up && !self.is_overloaded(now) {
            let throughput = self.throughput.entry(key.0).or_default();
            throughput.answered(now, admitted, self.outage_timeout);
        }
    }

    /// A request is refused at once if it would wait for longer, and after twice this time anyway.
    fn wait_max(&self) -> Duration {
        self.store_timeout * 5 / 2
    }

    /// An overloaded store responds to some operations; an unavailable one to none.
    fn is_outage(&self, now: Time) -> bool {
        planted!(OutageIsOverload => return false);
        self.store.silence(now) >= self.store_timeout
    }

    fn adjust(&mut self, now: Time) {
        let in_use = self.seats.len() - self.reserve_taken;
        self.limit.adjust(now, self.target(), in_use);
        self.step(now);
    }

    fn next_free_seat(&self, now: Time) -> Option<Time> {
        let seat_time = self.store.expected(now).saturating_mul(SEAT_ROUND_TRIPS);
        let oldest = self.seats.front()?;
        Some(oldest.taken.after(seat_time.max(SEAT_TIME_MIN)))
    }

    fn is_full(&self) -> bool {
        self.seats.len() - self.reserve_taken >= self.limit.get()
    }

    /// Whether a flow that holds `held` seats gets one more.
    fn has_seat_for(&self, class: Class, held: usize) -> bool {
        let reserve = match class {
            Class::Stop => 2 * RESERVE_SEATS,
            Class::Read | Class::PatientRead | Class::Write => RESERVE_SEATS,
        };
        let share = self.limit.get().div_ceil(self.flows.len().max(1));
        // A server's limit may be at its minimum while other servers fill the store.
        let share = share.max(RESERVE_SEATS);
        !self.is_full() || (held < share && self.reserve_taken < reserve)
    }

    /// The flow with the fewest seats goes next, so that costly requests gain a user nothing.
    fn next_flow(&self, now: Time) -> Option<FlowKey> {
        let ready = self.flows.iter().filter(|((class, _), flow)| {
            let is_due = now >= self.paced_until || flow.seats < RESERVE_SEATS;
            flow.waiting() > 0 && is_due && self.has_seat_for(*class, flow.seats)
        });
        let next = ready.min_by_key(|(_, flow)| (flow.seats, flow.turn));
        next.map(|(key, _)| key.clone())
    }

    fn refusal_on_arrival(&mut self, now: Time, key: &FlowKey) -> Option<Refusal> {
        if self.is_outage(now) {
            return (key.0 == Class::Read).then_some(Refusal::StoreUnavailable);
        }
        let wait_max = self.wait_max();
        let flow = self.flows.get(key)?;
        let grace = self.grace(now, self.limit.distance().max(self.suspected_distance(now)));
        let is_stalled = self.is_stalled(now, key.0, flow);
        // Only the time in which the store responded counts: its silence may become an outage.
        let now = self.store.silent_since().unwrap_or(now);
        let flow = self.flows.get_mut(key)?;
        // Hang-ups keep the delay short, so it might never reach the end of the grace.
        let grace = if flow.impatient_for(now) > grace * 2 || flow.waiting() > MAX {
            Duration::ZERO
        } else {
            grace
        };
        let allowed = if flow.refused.is_some_and(|at| now.since(at) < wait_max / 2) {
            // A long queue would serve no more requests, and impatient clients would leave it.
            wait_max / 5
        } else if flow.delay(now) >= wait_max / 2 + grace && !is_stalled {
            flow.refusals = 0;
            wait_max
        } else {
            // A shorter delay may be a burst, and says little about the rate.
            return None;
        };
        if flow.expected_wait(now) <= allowed {
            return None;
        }
        flow.refused = Some(now);
        flow.refusals += 1;
        Some(Refusal::Delay)
    }

    fn enqueue(&mut self, now: Time, id: EntryId, key: FlowKey) {
        if self.waiting.is_empty() {
            self.slowest_response = Duration::ZERO;
        }
        let flow = self.flows.entry(key.clone()).or_default();
        if flow.waiting() == 0 {
            flow.turn = self.sequence;
        }
        flow.push(id, now);
        self.waiting.insert(id, key);
        if self.waiting.len() <= WAITING_MAX {
            return;
        }
        let longest = self
            .flows
            .iter()
            .max_by_key(|(_, flow)| (flow.waiting(), flow.turn));
        if let Some(key) = longest.map(|(key, _)| key.clone())
            && let Some(evicted) = self.change_flow(&key, Flow::pop_newest)
        {
            self.refuse(now, evicted, Refusal::QueueFull);
        }
    }

    fn check_timeouts(&mut self, now: Time) {
        let is_outage = self.is_outage(now);
        let wait_max = self.wait_max();
        if self.store.has_stepped(now) {
            let response_time = self.store.smoothed().max(self.limit.distance());
            self.slowest_response = self.slowest_response.max(response_time);
        }
        let suspected_grace = self.grace(now, self.suspected_distance(now));
        let grace = self.grace(now, self.limit.distance()).max(suspected_grace);
        let timeout = (wait_max * 2 + grace).min(self.outage_timeout);
        let responded = self.store.silent_since().unwrap_or(now);
        let mut expired = Vec::new();
        let mut flows = std::mem::take(&mut self.flows);
        for ((class, _), flow) in &mut flows {
            if is_outage {
                flow.defer();
            }
            let is_stalled = self.is_stalled(now, *class, flow);
            if (is_stalled || !suspected_grace.is_zero()) && flow.delay(now) >= wait_max / 4 {
                self.limit.probe(now);
            }
            let timeout = match is_stalled {
                true => (timeout * STALL_FACTOR).min(self.outage_timeout),
                false => timeout,
            };
            let is_flood = flow.refusals >= FLOOD_REFUSALS
                && flow.refused.is_some_and(|at| now.since(at) < wait_max / 2);
            let (deferred_timeout, cause) = match class {
                Class::Read if is_outage => (Duration::ZERO, Refusal::StoreUnavailable),
                // A flood leaves them no seat.
                _ if is_flood && !is_outage && flow.refusals >= flow.waiting() => {
                    (timeout, Refusal::Delay)
                }
                _ => (self.outage_timeout, Refusal::StoreUnavailable),
            };
            while is_flood && let Some(id) = flow.pop_surplus(responded, wait_max / 4) {
                expired.push((id, Refusal::Delay));
            }
            while let Some(id) = flow.pop_expired(now, timeout) {
                expired.push((id, Refusal::Delay));
            }
            while let Some(id) = flow.pop_expired_deferred(now, deferred_timeout) {
                expired.push((id, cause));
            }
        }
        flows.retain(|_, flow| flow.seats + flow.waiting() > 0);
        self.flows = flows;
        for (id, refusal) in expired {
            self.refuse(now, id, refusal);
        }
    }

    fn seat(&mut self, now: Time, id: EntryId, key: FlowKey) {
        self.sequence += 1;
        let flow = self.flows.entry(key.clone()).or_default();
        flow.seats += 1;
        flow.turn = self.sequence;
        self.admitted.insert(id, (key.clone(), now));
        if self.admitted.len() > WAITING_MAX {
            self.admitted.pop_first();
        }
        let is_reserve = self.is_full();
        self.reserve_taken += usize::from(is_reserve);
        self.seats.push_back(Seat {
            id,
            flow: key,
            taken: now,
            is_reserve,
        });
        self.decisions.push_back((id, Ok(())));
    }

    fn free_seat(&mut self, index: usize) {
        if let Some(seat) = self.seats.remove(index) {
            self.reserve_taken -= usize::from(seat.is_reserve);
            self.change_flow(&seat.flow, |flow| flow.seats -= 1);
        }
    }

    fn refuse(&mut self, now: Time, id: EntryId, refusal: Refusal) {
        self.waiting.remove(&id);
        if refusal != Refusal::StoreUnavailable {
            self.refused = Some(now);
        }
        self.decisions.push_back((id, Err(refusal)));
    }

    /// Changes a flow, and forgets it once it has nothing left.
    fn change_flow<R>(&mut self, key: &FlowKey, change: impl FnOnce(&mut Flow) -> R) -> R {
        let flow = self.flows.get_mut(key);
        let flow = flow.expect("a seat or a waiting request keeps its flow");
        let result = change(flow);
        if flow.seats + flow.waiting() == 0 {
            self.flows.remove(key);
        }
        result
    }
}

#[cfg(debug_assertions)]
impl Admission {
    fn check_invariants(&self) {
        assert!(self.waiting.len() <= WAITING_MAX);
        assert!(
            self.reserve_taken <= 2 * RESERVE_SEATS || crate::planted::is_on!(AdmitsEverything)
        );
        if self.flows.len() + self.seats.len() > crate::invariants::SCANNED_MAX {
            return;
        }
        let flows = || self.flows.values();
        assert!(flows().all(|flow| flow.seats + flow.waiting() > 0));
        assert_eq!(
            flows().map(|flow| flow.seats).sum::<usize>(),
            self.seats.len()
        );
        assert_eq!(
            flows().map(Flow::waiting).sum::<usize>(),
            self.waiting.len()
        );
        let reserve = self.seats.iter().filter(|seat| seat.is_reserve);
        assert_eq!(reserve.count(), self.reserve_taken);
    }
}
