//! A queueing model of a site: servers with an admission, a driver with a window, and one store.
//! Times are in milliseconds.

use crate::config::Times;
use crate::input::Ticket;
use crate::load::{Access, Admission, Class, EntryId, Window};
use crate::time::Time;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_millis(800);
/// The site is idle before this time.
pub(super) const BEGIN: u64 = 5_000;
pub(super) const END: u64 = 45_000;
/// The store operations of a request, in sequence.
const STEPS: [(Sender, Access); 6] = [
    (Sender::Server, Access::Read),
    (Sender::Server, Access::Commit),
    (Sender::Server, Access::Read),
    (Sender::Driver, Access::Commit),
    (Sender::Driver, Access::Commit),
    (Sender::Server, Access::Read),
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Sender {
    Server,
    Driver,
}

/// The store and the load from a time on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Phase {
    pub(super) from: u64,
    /// Requests a second: those that are sent, and those that the store can carry (0 in a pause).
    pub(super) rate: u64,
    pub(super) capacity: u64,
    pub(super) distance: u64,
    pub(super) jitter: u64,
    /// What a commit takes more than a read.
    pub(super) flush: u64,
    /// A process sends its commits in batches, at most one in this time while another is in flight.
    pub(super) batch_interval: u64,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) sent: u64,
    pub(super) served: u64,
    pub(super) refused: u64,
    pub(super) timed_out: u64,
    pub(super) last_refusal: u64,
}

#[derive(Clone, Copy)]
struct Request {
    server: usize,
    id: EntryId,
    step: usize,
}

enum Event {
    Arrival,
    Tick,
    HangUp(usize, EntryId),
    /// The outcome of an operation that was sent then: a request's, or a server's heartbeat.
    Outcome(Request, Time, Ticket),
    Heartbeat(usize, Access, Time),
}

/// The newest batch of a process's commits.
#[derive(Clone, Copy, Default)]
struct Batch {
    sent: Time,
    answered: Time,
}

#[derive(Default)]
pub(super) struct Site {
    phases: Vec<Phase>,
    patience: Vec<u64>,
    random: u64,
    now: Time,
    sequence: u64,
    events: BTreeMap<(Time, u64), Event>,
    servers: Vec<Admission>,
    /// The requests whose clients wait, and whether each is admitted.
    open: BTreeMap<(usize, EntryId), bool>,
    window: Window,
    commits: VecDeque<(Time, Request)>,
    store_free: Time,
    /// By server; `None` is the driver.
    batches: BTreeMap<Option<usize>, Batch>,
    counts: Counts,
}

impl Site {
    /// Runs the phases with clients that hang up after each `patience` in turn.
    pub(super) fn run(servers: usize, phases: &[Phase], patience: &[u64], seed: u64) -> Counts {
        let mut site = Self {
            phases: phases.to_vec(),
            patience: patience.to_vec(),
            random: seed,
            servers: vec![Admission::new(&Times::default()); servers],
            ..Self::default()
        };
        site.plan(Duration::ZERO, Event::Tick);
        site.plan(Duration::from_millis(BEGIN), Event::Arrival);
        while let Some(((at, _), event)) = site.events.pop_first()
            && (at.as_millis() < END || !site.open.is_empty())
        {
            site.now = at;
            site.handle(&event);
            site.carry_out();
        }
        site.counts
    }

    fn handle(&mut self, event: &Event) {
        let now = self.now;
        match *event {
            Event::Arrival if now.as_millis() >= END => {}
            Event::Arrival => {
                let gap = self.below(2_000_000 / self.phase().rate);
                self.plan(Duration::from_micros(gap), Event::Arrival);
                let server = usize::try_from(self.below(1 << 16)).unwrap() % self.servers.len();
                let id = self.servers[server].arrive(now, "user", Class::Write);
                self.open.insert((server, id), false);
                self.patience.rotate_left(1);
                self.plan(
                    Duration::from_millis(self.patience[0]),
                    Event::HangUp(server, id),
                );
                self.counts.sent += 1;
            }
            Event::Tick => {
                self.plan(Duration::from_millis(50), Event::Tick);
                for server in 0..self.servers.len() {
                    self.servers[server].step(now);
                    if now.as_millis().is_multiple_of(2_000) {
                        let access = match now.as_millis() % 4_000 {
                            0 => Access::Commit,
                            _ => Access::Read,
                        };
                        self.servers[server].store_called(now);
                        let heartbeat = Event::Heartbeat(server, access, now);
                        self.call_store(Some(server), access, heartbeat);
                    }
                }
            }
            Event::HangUp(server, id) => {
                let is_admitted = self.open.remove(&(server, id));
                self.counts.timed_out += u64::from(is_admitted.is_some());
                if is_admitted == Some(false) {
                    self.servers[server].leave(now, id);
                }
            }
            Event::Heartbeat(server, access, sent) => self.report(server, access, sent),
            Event::Outcome(mut request, sent, ticket) => {
                let has_responded = now.since(sent) < TIMEOUT;
                let (sender, access) = STEPS[request.step];
                match sender {
                    Sender::Server => self.report(request.server, access, sent),
                    Sender::Driver => self.window.ended(now, ticket, has_responded, TIMEOUT),
                }
                // The store carries out a late operation too, so the model repeats none.
                request.step += 1;
                self.advance(request);
            }
        }
    }

    fn report(&mut self, server: usize, access: Access, sent: Time) {
        match self.now.since(sent) < TIMEOUT {
            true => self.servers[server].store_responded(self.now, access, sent),
            false => self.servers[server].store_failed(self.now, access, sent),
        }
    }

    fn carry_out(&mut self) {
        for server in 0..self.servers.len() {
            while let Some((id, decision)) = self.servers[server].poll_decision() {
                // In place of rule A8.
                let is_busy = self.commits.front().is_some_and(|(since, _)| {
                    self.now.since(*since) > TIMEOUT.max(self.window.distance() * 4) * 2
                });
                if decision.is_ok() && !is_busy {
                    self.open.insert((server, id), true);
                    self.advance(Request {
                        server,
                        id,
                        step: 0,
                    });
                } else {
                    self.servers[server].leave(self.now, id);
                    self.open.remove(&(server, id));
                    self.counts.refused += 1;
                    self.counts.last_refusal = self.now.as_millis();
                }
            }
        }
        while let Some((_, request)) = self.commits.pop_front_if(|_| self.window.has_room()) {
            let ticket = Ticket(self.sequence);
            self.window.sent(self.now, ticket, Access::Commit);
            let outcome = Event::Outcome(request, self.now, ticket);
            self.call_store(None, Access::Commit, outcome);
        }
    }

    fn advance(&mut self, request: Request) {
        let Request { server, id, step } = request;
        match STEPS.get(step) {
            Some((Sender::Driver, _)) => self.commits.push_back((self.now, request)),
            Some((Sender::Server, access)) => {
                self.servers[server].store_called(self.now);
                let outcome = Event::Outcome(request, self.now, Ticket(0));
                self.call_store(Some(server), *access, outcome);
            }
            None => {
                self.servers[server].leave(self.now, id);
                self.counts.served += u64::from(self.open.remove(&(server, id)).is_some());
            }
        }
    }

    fn call_store(&mut self, server: Option<usize>, access: Access, outcome: Event) {
        let mut phase = self.phase();
        if phase.capacity == 0 {
            phase = *self
                .phases
                .iter()
                .find(|next| next.from > phase.from)
                .unwrap();
            self.store_free = self.store_free.max(Time::from_millis(phase.from));
        }
        let cost = Duration::from_micros(1_000_000 / phase.capacity / STEPS.len() as u64);
        self.store_free = self.store_free.max(self.now).after(cost);
        let flush = phase.flush * u64::from(access == Access::Commit);
        let delay = Duration::from_millis(phase.distance + flush + self.below(phase.jitter + 1));
        let mut answered = self.store_free.after(delay);
        if access == Access::Commit && phase.batch_interval > 0 {
            let batch = self.batches.entry(server).or_default();
            if batch.sent <= self.now {
                let due = batch
                    .sent
                    .after(Duration::from_millis(phase.batch_interval));
                batch.sent = due.min(batch.answered).max(self.now);
                batch.answered = batch.sent.after(delay);
            }
            answered = answered.max(batch.answered);
        }
        self.plan(answered.since(self.now), outcome);
    }

    fn phase(&self) -> Phase {
        let has_begun = |phase: &&Phase| phase.from <= self.now.as_millis();
        *self.phases.iter().rfind(has_begun).unwrap()
    }

    fn plan(&mut self, after: Duration, event: Event) {
        self.sequence += 1;
        self.events
            .insert((self.now.after(after), self.sequence), event);
    }

    /// A linear congruential generator.
    fn below(&mut self, limit: u64) -> u64 {
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.random >> 33) % limit
    }
}
