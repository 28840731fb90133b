//! The measures of one run, computed from its [`Timeline`]. `doyen-sim compare --help` defines them
//! for users.

use super::timeline::{Change, Exit, ServerIndex, Singleton, Timeline};
use doyen_core::time::Time;
use std::collections::BTreeSet;
use std::time::Duration;

/// What a run cost, from its first fault to the end of its schedule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Measures {
    /// No server served context operations, though one was running and reached the store.
    pub(crate) no_singleton: Duration,
    /// No server was running and reached the store, so no protocol could have served.
    pub(crate) no_server: Duration,
    /// Two running servers believed that they held the singleton.
    pub(crate) two_believe: Duration,
    /// Two of those also reached the store, and it accepted the writes of both.
    pub(crate) two_write: Duration,
    /// The server of each live process that was downed, in order.
    pub(crate) downed: Vec<ServerIndex>,
    /// Downings that made the largest fully connected group of members smaller.
    pub(crate) needless: u32,
    /// How often the last member stopped because it was downed.
    pub(crate) clusters_lost: u32,
    /// At the end every live server is a member, and exactly one holds the singleton and serves. A
    /// run may end in the second between a downed server's exit and its restart.
    pub(crate) recovered: bool,
}

impl Measures {
    pub(crate) fn of(timeline: &Timeline) -> Self {
        let mut measures = Self::default();
        let mut cluster = Cluster::new(timeline.servers);
        let mut since = timeline.from;
        let changes = timeline.changes.iter();
        for &(at, change) in changes.take_while(|(at, _)| *at <= timeline.until) {
            if at >= timeline.from {
                measures.pass(&cluster, since, at);
                measures.count(&cluster, change);
                since = at;
            }
            cluster.apply(change);
        }
        measures.pass(&cluster, since, timeline.until);
        measures.recovered = cluster.is_united();
        measures
    }

    /// Adds a span of time in which the cluster did not change.
    fn pass(&mut self, cluster: &Cluster, from: Time, until: Time) {
        let span = until.since(from);
        if cluster.count(|server| cluster.is_able(server)) == 0 {
            self.no_server += span;
        } else if cluster.count(|server| cluster.serves(server)) == 0 {
            self.no_singleton += span;
        }
        if cluster.count(|server| cluster.believes(server)) > 1 {
            self.two_believe += span;
        }
        if cluster.count(|server| cluster.writes(server)) > 1 {
            self.two_write += span;
        }
    }

    /// Counts a change that is about to be applied.
    fn count(&mut self, cluster: &Cluster, change: Change) {
        let (Change::Downed(server) | Change::Stopped(server, Exit::Downed)) = change else {
            return;
        };
        let process = cluster.processes[server];
        if process.is_member() {
            self.downed.push(server);
            self.needless += u32::from(cluster.needs(server));
        }
        let is_last = process.joined && cluster.count(|other| cluster.processes[other].joined) == 1;
        if is_last && matches!(change, Change::Stopped(..)) {
            self.clusters_lost += 1;
        }
    }
}

/// The state of the cluster at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Snapshot {
    /// Some server serves context operations.
    pub(crate) serves: bool,
    /// Every link between two members works.
    pub(crate) connected: bool,
    /// Every server is a member, and exactly one holds the singleton and serves.
    pub(crate) whole: bool,
}

impl Snapshot {
    /// The state just before the changes of this time.
    pub(crate) fn before(timeline: &Timeline, time: Time) -> Self {
        let mut cluster = Cluster::new(timeline.servers);
        for (_, change) in timeline.changes.iter().take_while(|(at, _)| *at < time) {
            cluster.apply(*change);
        }
        let is_member = |server: &ServerIndex| cluster.processes[*server].is_member();
        let mut broken = cluster.broken_links.iter();
        Self {
            serves: cluster.count(|server| cluster.serves(server)) > 0,
            connected: !broken.any(|(from, to)| is_member(from) && is_member(to)),
            whole: cluster.is_united()
                && cluster.count(|server| is_member(&server)) == timeline.servers,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Running {
    #[default]
    No,
    Paused,
    Yes,
}

/// A server's current process; the default if there is none.
#[derive(Clone, Copy, Debug, Default)]
struct Process {
    running: Running,
    joined: bool,
    downed: bool,
    holds_fence: bool,
    singleton: Singleton,
}

impl Process {
    const fn is_member(self) -> bool {
        self.joined && !self.downed
    }
}

/// The servers at one moment.
struct Cluster {
    processes: Vec<Process>,
    is_fenced: bool,
    broken_links: BTreeSet<(ServerIndex, ServerIndex)>,
    has_store: Vec<bool>,
}

impl Cluster {
    fn new(servers: usize) -> Self {
        Self {
            processes: vec![Process::default(); servers],
            is_fenced: false,
            broken_links: BTreeSet::new(),
            has_store: vec![true; servers],
        }
    }

    fn apply(&mut self, change: Change) {
        match change {
            Change::Started(server) => {
                self.processes[server] = Process {
                    running: Running::Yes,
                    ..Process::default()
                };
            }
            Change::Stopped(server, _) => self.processes[server] = Process::default(),
            Change::Paused(server, paused) => self.change_live(server, |process| {
                process.running = if paused {
                    Running::Paused
                } else {
                    Running::Yes
                };
            }),
            Change::Joined(server) => self.change_live(server, |process| process.joined = true),
            Change::Downed(server) => self.change_live(server, |process| process.downed = true),
            Change::Believes(server, singleton) => {
                self.change_live(server, |process| process.singleton = singleton);
            }
            Change::Fenced(holder) => {
                self.is_fenced = true;
                for (server, process) in self.processes.iter_mut().enumerate() {
                    process.holds_fence = holder == Some(server);
                }
            }
            Change::Link { from, to, works } => {
                if works {
                    self.broken_links.remove(&(from, to));
                } else {
                    self.broken_links.insert((from, to));
                }
            }
            Change::Store(server, works) => self.has_store[server] = works,
        }
    }

    fn change_live(&mut self, server: ServerIndex, change: impl FnOnce(&mut Process)) {
        let process = &mut self.processes[server];
        if process.running != Running::No {
            change(process);
        }
    }

    fn count(&self, test: impl Fn(ServerIndex) -> bool) -> usize {
        let servers = 0..self.processes.len();
        servers.filter(|server| test(*server)).count()
    }

    fn runs(&self, server: ServerIndex) -> bool {
        self.processes[server].running == Running::Yes
    }

    fn is_able(&self, server: ServerIndex) -> bool {
        self.runs(server) && self.has_store[server]
    }

    fn believes(&self, server: ServerIndex) -> bool {
        self.runs(server) && self.processes[server].singleton != Singleton::NotHeld
    }

    fn writes(&self, server: ServerIndex) -> bool {
        let is_accepted = !self.is_fenced || self.processes[server].holds_fence;
        self.believes(server) && self.has_store[server] && is_accepted
    }

    fn serves(&self, server: ServerIndex) -> bool {
        self.writes(server) && self.processes[server].singleton == Singleton::Serving
    }

    fn is_united(&self) -> bool {
        let mut processes = self.processes.iter();
        processes.all(|process| process.running == Running::No || process.is_member())
            && self.count(|server| self.believes(server)) == 1
            && self.count(|server| self.serves(server)) == 1
    }

    /// Whether every largest fully connected group of running members includes this one. A member
    /// without the store belongs to no group, unless no member has the store.
    fn needs(&self, server: ServerIndex) -> bool {
        let mut members: Vec<ServerIndex> = (0..self.processes.len())
            .filter(|member| self.runs(*member) && self.processes[*member].is_member())
            .collect();
        if members.iter().any(|member| self.has_store[*member]) {
            members.retain(|member| self.has_store[*member]);
        }
        let with = self.largest_group(&members);
        members.retain(|member| *member != server);
        self.largest_group(&members) < with
    }

    /// The size of the largest clique. It branches only on broken links, which are few or regular.
    fn largest_group(&self, members: &[ServerIndex]) -> usize {
        let Some((&first, others)) = members.split_first() else {
            return 0;
        };
        let is_connected = |other: &ServerIndex| {
            let links = [(first, *other), (*other, first)];
            !links.iter().any(|link| self.broken_links.contains(link))
        };
        let neighbours: Vec<ServerIndex> = others.iter().copied().filter(is_connected).collect();
        let with = 1 + self.largest_group(&neighbours);
        if neighbours.len() == others.len() {
            return with;
        }
        with.max(self.largest_group(others))
    }
}

#[cfg(test)]
mod tests;
