//! A driver's side: the server that its store operations go through, and when it moves to another
//! (rule V5).
//!
//! # Rules
//!
//! **V5** A driver uses one server, and prefers those that confirm its heartbeats (E8). An
//! operation times out after twice `store-timeout`. The driver moves to another server when the
//! connection ends, when all its reads or all its commits have failed for that long, or when it
//! sends that server heartbeats and only others confirm them. If no server helps, the time between
//! moves for failures grows to four times as long.
//!
//! A commit in flight then has an unknown outcome. A read is sent again, and the new watch begins
//! by reporting that anything may have changed (B1). A driver that has no operation to send waits
//! 0.1 to 0.9 s before it moves, and an idle one (E21) up to 3.3 s. A driver exits if a server
//! reports that PostgreSQL has lost commits since the driver's first connection.

use super::messages::{Request, Response};
use crate::config::Times;
use crate::identity::{Address, Incarnation};
use crate::input::Ticket;
use crate::jobs::driver::cadence::STRETCH_MAX;
use crate::planted::planted;
use crate::store::transaction::CommitOutcome;
use crate::time::Time;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// A server is left once another has confirmed heartbeats for this many intervals longer.
const MISSED_HEARTBEATS: u32 = 2;
/// An idle driver waits for this long and up to the spread longer before it replaces a connection, so
/// that a server's drivers do not all move during a failover. Any driver does after it has tried
/// all servers.
const PAUSE_MS: u64 = 100;
const SPREAD_MS: u64 = 800;
/// If no server helps, the store is unavailable, and the time between moves grows to this multiple.
const FAILURE_TIMEOUT_FACTOR_MAX: u32 = 4;

/// One connection to a server. What the host reports of an earlier one is ignored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinkId(u64);

/// What the host of a [`Route`] does.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RouteOutput {
    /// Drop the connection, and make this one. Call [`Route::connected`] or [`Route::closed`]
    /// within a limit.
    Connect(LinkId, Address),
    /// Send a request over the connection.
    Send(Ticket, Request),
    /// The one outcome of a request.
    Complete(Ticket, Response),
    /// The watch is set again: anything may have changed.
    Watching,
}

/// The store access of one driver, as a state machine without I/O.
///
/// After each call, drain [`poll_output`](Self::poll_output), and call [`step`](Self::step) at
/// [`deadline`](Self::deadline).
#[derive(Clone, Debug)]
pub struct Route {
    driver: Incarnation,
    timeout: Duration,
    heartbeat_interval: Duration,
    silence_max: Duration,
    /// The first confirmation after a time without any, as between an idle driver's heartbeats.
    resumed: Time,
    /// The heartbeat intervals between its server's last two confirmations. Widens the spread (E21).
    stretch: u32,
    /// Servers of the launch and the configuration, for when no member is left.
    seeds: BTreeSet<Address>,
    /// With the time of each one's last confirmation of a heartbeat.
    members: BTreeMap<Address, Option<Time>>,
    /// The servers that have failed in this round.
    tried: BTreeSet<Address>,
    /// The rounds since the store last responded.
    rounds: u32,
    link: LinkId,
    state: State,
    /// Why the last server was left.
    cause: String,
    /// The oldest first. Their callers wait for them, which limits their number.
    requests: BTreeMap<Ticket, PendingRequest>,
    /// Of reads and of commits: a server may manage only one kind.
    health: [Health; 2],
    outputs: VecDeque<RouteOutput>,
    last_ticket: u64,
}

#[derive(Clone, Debug)]
enum State {
    /// With `is_idle`, a request ends the wait.
    Waiting { until: Time, is_idle: bool },
    Using {
        server: Address,
        since: Time,
        is_up: bool,
    },
}

#[derive(Clone, Debug)]
struct PendingRequest {
    request: Request,
    deadline: Time,
    /// When it was sent over the current connection.
    sent: Option<Time>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Health {
    succeeded: Option<Time>,
    /// When the first request was sent that has failed since.
    failing: Option<Time>,
}

impl Route {
    /// The route of a starting driver. Its first output waits to be polled.
    #[must_use]
    pub fn new(
        driver: Incarnation,
        times: &Times,
        members: &[Address],
        seeds: &[Address],
        now: Time,
    ) -> Self {
        let mut route = Self {
            driver,
            timeout: Self::timeout(times),
            silence_max: (times.driver_heartbeat_interval() * MISSED_HEARTBEATS)
                .max(Self::timeout(times)),
            heartbeat_interval: times.driver_heartbeat_interval(),
            resumed: now,
            stretch: 1,
            seeds: members.iter().chain(seeds).cloned().collect(),
            members: members
                .iter()
                .map(|member| (member.clone(), None))
                .collect(),
            tried: BTreeSet::new(),
            rounds: 0,
            link: LinkId::default(),
            state: State::Waiting {
                until: now,
                is_idle: true,
            },
            cause: "not connected yet".to_owned(),
            requests: BTreeMap::new(),
            health: Default::default(),
            outputs: VecDeque::new(),
            last_ticket: 0,
        };
        route.step(now);
        route
    }

    /// Every request has its outcome within this time: one `store-timeout` for the server's queue,
    /// and one for the store.
    #[must_use]
    pub fn timeout(times: &Times) -> Duration {
        times.store_timeout() * 2
    }

    /// The servers to which the driver sends heartbeats.
    pub fn set_members(&mut self, members: &BTreeSet<Address>) {
        self.members.retain(|known, _| members.contains(known));
        for member in members {
            self.members.entry(member.clone()).or_default();
        }
    }

    /// A server has confirmed a heartbeat. So an idle driver notices that its own server hangs.
    pub fn confirmed(&mut self, now: Time, by: &Address) {
        let gap = now.since(self.last_confirmation());
        let Some(last) = self.members.get_mut(by) else {
            return;
        };
        // However long the last gap was, a server has missed no heartbeat before its end (E21).
        let missed = now.since(self.resumed);
        if gap > self.heartbeat_interval * 3 / 2 {
            self.resumed = now;
        }
        // After a pause of this driver, one confirmation must be the first.
        let previous = last.replace(now);
        if let Some(previous) = previous.filter(|_| self.server() == Some(by)) {
            let rounded = now.since(previous) + self.heartbeat_interval / 2;
            let fits = |factor: &u32| self.heartbeat_interval * *factor <= rounded;
            self.stretch = (2..=STRETCH_MAX).rfind(fits).unwrap_or(1);
        }
        let previous = previous.unwrap_or_default();
        // Only members get heartbeats, so the silence of any other server proves nothing.
        if let State::Using { server, since, .. } = &self.state
            && let Some(own) = self.members.get(server)
        {
            let silence = previous.since(own.unwrap_or_default().max(*since));
            if silence.min(missed) >= self.silence_max {
                self.tried.remove(by);
                self.leave(now, "it confirms no heartbeats");
            }
        }
        self.step(now);
    }

    /// Takes a request. The ticket names its outcome.
    pub fn request(&mut self, now: Time, request: Request) -> Ticket {
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        let sent = self.server().map(|_| now);
        if sent.is_some() {
            self.outputs
                .push_back(RouteOutput::Send(ticket, request.clone()));
        }
        let pending = PendingRequest {
            request,
            deadline: now.after(self.timeout),
            sent,
        };
        self.requests.insert(ticket, pending);
        self.step(now);
        ticket
    }

    /// A connection is ready.
    pub fn connected(&mut self, now: Time, link: LinkId) {
        self.step(now);
        if let State::Using { is_up, .. } = &mut self.state
            && link == self.link
        {
            *is_up = true;
            self.outputs.push_back(RouteOutput::Watching);
            for (ticket, pending) in &mut self.requests {
                pending.sent = Some(now);
                self.outputs
                    .push_back(RouteOutput::Send(*ticket, pending.request.clone()));
            }
        }
    }

    /// A connection has failed or ended.
    pub fn closed(&mut self, now: Time, link: LinkId, cause: &str) {
        if link == self.link {
            self.leave(now, cause);
        }
        self.step(now);
    }

    /// A server has responded.
    pub fn responded(&mut self, now: Time, link: LinkId, ticket: Ticket, response: Response) {
        if link == self.link {
            self.complete(now, ticket, response);
        }
        self.step(now);
    }

    /// Ends the requests whose time is over, and connects if that is due.
    pub fn step(&mut self, now: Time) {
        while let Some((ticket, pending)) = self.requests.first_key_value()
            && pending.deadline <= now
        {
            let outcome = match (&pending.request, self.server()) {
                (Request::Commit(_), Some(_)) => Response::Commit(CommitOutcome::Unknown),
                (_, Some(server)) => {
                    Response::Unavailable(format!("{server} did not respond in time"))
                }
                (_, None) => {
                    Response::Unavailable(format!("no server is reachable ({})", self.cause))
                }
            };
            planted!(RouteTimeoutIsUnsent => let outcome = Response::Unavailable(String::new()));
            self.complete(now, *ticket, outcome);
        }
        if let State::Waiting { until, is_idle } = self.state
            && (until <= now || (is_idle && !self.requests.is_empty()))
        {
            self.connect(now);
        }
        #[cfg(debug_assertions)]
        self.check_invariants(now);
    }

    /// The next thing to do.
    pub fn poll_output(&mut self) -> Option<RouteOutput> {
        self.outputs.pop_front()
    }

    /// When [`Self::step`] is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        let oldest = self
            .requests
            .values()
            .next()
            .map(|pending| pending.deadline);
        match self.state {
            State::Waiting { until, .. } => Some(oldest.map_or(until, |oldest| oldest.min(until))),
            State::Using { .. } => oldest,
        }
    }

    /// The server that is connected.
    #[must_use]
    pub const fn server(&self) -> Option<&Address> {
        match &self.state {
            State::Using {
                server,
                is_up: true,
                ..
            } => Some(server),
            State::Using { .. } | State::Waiting { .. } => None,
        }
    }

    /// The last server that was left, and why.
    #[must_use]
    pub fn cause(&self) -> &str {
        &self.cause
    }

    /// The connected server, and then the other members.
    pub fn servers(&self) -> impl Iterator<Item = &Address> {
        let others = self.members.keys();
        self.server()
            .into_iter()
            .chain(others.filter(|other| Some(*other) != self.server()))
    }

    fn complete(&mut self, now: Time, ticket: Ticket, response: Response) {
        let Some(pending) = self.requests.remove(&ticket) else {
            return;
        };
        let has_failed = match &response {
            Response::Commit(outcome) => !outcome.is_response(),
            Response::Unavailable(_) => true,
            Response::Snapshot(_) | Response::Allowed { .. } | Response::Denied(_) => false,
        };
        self.outputs
            .push_back(RouteOutput::Complete(ticket, response));
        let health = &mut self.health[usize::from(matches!(pending.request, Request::Commit(_)))];
        if !has_failed {
            health.succeeded = Some(now);
            health.failing = None;
            self.rounds = 0;
            self.tried.clear();
        } else if let Some(sent) = pending.sent.filter(|sent| health.succeeded <= Some(*sent)) {
            planted!(RouteStaysWithServer => return);
            let failure_timeout = self.timeout
                * self
                    .rounds
                    .saturating_add(1)
                    .min(FAILURE_TIMEOUT_FACTOR_MAX);
            if now.since(*health.failing.get_or_insert(sent)) >= failure_timeout {
                self.leave(now, "it does not respond, or does not reach the store");
            }
        }
    }

    /// A commit that was sent may still be carried out, so it is not sent again (W4). A read is.
    fn leave(&mut self, now: Time, cause: &str) {
        let State::Using { server, is_up, .. } = &self.state else {
            return;
        };
        self.cause = format!("{server}: {cause}");
        self.tried.insert(server.clone());
        let is_round_over = self.candidates().next().is_none();
        let stretch = if is_round_over { 1 } else { self.stretch };
        let spread_ms = SPREAD_MS * u64::from(stretch);
        let pause = Duration::from_millis(PAUSE_MS + self.driver.0 % spread_ms);
        self.state = State::Waiting {
            until: if *is_up || is_round_over {
                now.after(pause)
            } else {
                now
            },
            is_idle: !is_round_over,
        };
        self.link.0 += 1;
        self.health = Default::default();
        self.requests.retain(|ticket, pending| {
            let was_sent = pending.sent.take().is_some();
            let is_unknown = was_sent && matches!(pending.request, Request::Commit(_));
            planted!(RouteResendsCommit => let is_unknown = false);
            if is_unknown {
                let outcome = Response::Commit(CommitOutcome::Unknown);
                self.outputs
                    .push_back(RouteOutput::Complete(*ticket, outcome));
            }
            !is_unknown
        });
    }

    fn last_confirmation(&self) -> Time {
        self.members
            .values()
            .flatten()
            .copied()
            .max()
            .unwrap_or_default()
    }

    fn candidates(&self) -> impl Iterator<Item = &Address> {
        let seeds = self.seeds.iter();
        let seeds = seeds.filter(|seed| !self.members.contains_key(seed));
        self.members
            .keys()
            .chain(seeds)
            .filter(|server| !self.tried.contains(server))
    }

    /// Prefers a member that confirms heartbeats, then any member. Drivers spread over equal ones.
    fn connect(&mut self, now: Time) {
        if self.candidates().next().is_none() {
            self.tried.clear();
            self.rounds = self.rounds.saturating_add(1);
        }
        let latest = self.last_confirmation();
        let rank = |server: &Address| {
            let confirmed = self.members.get(server)?;
            Some(confirmed.is_some_and(|at| latest.since(at) < self.silence_max))
        };
        let best = self.candidates().map(rank).max().flatten();
        let equals: Vec<_> = self
            .candidates()
            .filter(|server| rank(server) == best)
            .collect();
        // The link's number varies the choice, so that no two servers take turns forever.
        let draw = crate::splitmix::mix(self.driver.0.wrapping_add(self.link.0));
        let index = draw.checked_rem(equals.len() as u64);
        let server = index.and_then(|index| equals.get(usize::try_from(index).ok()?));
        let server = server.copied();
        planted!(RouteKnowsOneServer => let server = self.seeds.first());
        self.state = match server.cloned() {
            Some(server) => {
                self.outputs
                    .push_back(RouteOutput::Connect(self.link, server.clone()));
                State::Using {
                    server,
                    since: now,
                    is_up: false,
                }
            }
            None => State::Waiting {
                until: now.after(self.timeout),
                is_idle: false,
            },
        };
    }
}

#[cfg(debug_assertions)]
impl Route {
    fn check_invariants(&self, now: Time) {
        assert!(
            self.deadline().is_none_or(|at| at > now) || self.timeout.is_zero(),
            "nothing is overdue"
        );
        if let Some((_, newest)) = self.requests.last_key_value() {
            assert_eq!(newest.sent.is_some(), self.server().is_some(), "V5");
            assert!(!matches!(self.state, State::Waiting { is_idle: true, .. }));
        }
    }
}
