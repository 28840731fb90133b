//! The state of the store and the servers, and how reads and commits change it.

use crate::promises::{History, Promise};
use doyen_model::{Baseline, Guard, Record, Records, Server, Step, Transaction};

/// A [`Step`] without its arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Kind {
    Bootstrap,
    Rebootstrap,
    Admit,
    Remove,
    RemoveUnlessAnswered,
    Announce,
    Challenge,
    TakeFromSilent,
    TakeFromDead,
    HandOver,
    Heartbeat,
    Decide,
}

impl Kind {
    pub(crate) const fn of(step: &Step) -> Self {
        match step {
            Step::Bootstrap => Self::Bootstrap,
            Step::Rebootstrap | Step::StepIn => Self::Rebootstrap,
            Step::Admit(_) => Self::Admit,
            Step::Remove(_) => Self::Remove,
            Step::RemoveUnlessAnswered(_) => Self::RemoveUnlessAnswered,
            Step::Announce => Self::Announce,
            Step::Challenge => Self::Challenge,
            Step::TakeFromSilent(_) => Self::TakeFromSilent,
            Step::TakeFromDead => Self::TakeFromDead,
            Step::HandOver(_) => Self::HandOver,
            Step::Heartbeat => Self::Heartbeat,
            Step::Decide => Self::Decide,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Status {
    Starting,
    Up,
    Exited,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Cache {
    /// The server reads after every commit.
    Current,
    Stale(Option<Records>),
}

/// One incarnation. It need never act, so each may start late and crash at any point.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Process {
    pub(crate) id: Server,
    pub(crate) status: Status,
    pub(crate) cache: Cache,
    /// The generation in which it tried to join or bootstrap. Its `Join` stays in the network for ever.
    pub(crate) applied_in: Option<u64>,
    /// It has sent no `Join` for that generation.
    pub(crate) has_only_bootstrapped: bool,
    pub(crate) baseline: Option<Baseline>,
    pub(crate) history: History,
}

impl Process {
    pub(crate) fn new(id: Server) -> Self {
        Self {
            id,
            status: Status::Starting,
            cache: Cache::Current,
            applied_in: None,
            has_only_bootstrapped: false,
            baseline: None,
            history: History::default(),
        }
    }

    /// Copies one record into a stale cache. An empty cache gets all.
    pub(crate) fn refresh(&mut self, record: Record, store: &Records) {
        let Cache::Stale(cache) = &mut self.cache else {
            return;
        };
        let cache = cache.get_or_insert_with(|| store.clone());
        cache.versions[record as usize] = store.versions[record as usize];
        match record {
            Record::Cluster => cache.roster = store.roster.clone(),
            Record::Singleton => cache.singleton = store.singleton,
            Record::Pulse | Record::Challenge | Record::Split => {}
        }
    }

    /// Acts on what it has read: it is admitted, exits (R6, F2), or drops a void challenge (S5).
    pub(crate) fn react(&mut self, store: &Records, keeps_incarnation: bool) {
        let cache = match &self.cache {
            _ if self.status == Status::Exited => return self.exit(),
            Cache::Stale(None) => return,
            Cache::Stale(Some(cache)) => cache,
            Cache::Current => {
                self.history.has_read_all();
                store
            }
        };
        self.baseline
            .take_if(|baseline| baseline.epoch != cache.singleton.epoch);
        let is_passed_over = self
            .applied_in
            .is_some_and(|it| it < cache.roster.generation);
        if cache.roster.members.contains(&self.id) {
            self.status = Status::Up;
        } else if self.status == Status::Up || (is_passed_over && !keeps_incarnation) {
            self.exit();
        } else if is_passed_over {
            self.applied_in = None;
        }
    }

    fn exit(&mut self) {
        self.status = Status::Exited;
        self.cache = Cache::Current;
        self.baseline = None;
        self.history.has_exited();
    }
}

/// A transaction on its way to the store.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Request {
    /// The index of its process.
    pub(crate) writer: usize,
    pub(crate) kind: Kind,
    pub(crate) transaction: Transaction,
    /// A history variable: an event has refuted the reason for it.
    pub(crate) is_refuted: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct State {
    pub(crate) store: Option<Records>,
    pub(crate) processes: Vec<Process>,
    /// Transactions whose writers have timed out or crashed, and which may still commit.
    pub(crate) late: Vec<Request>,
    /// The promises that the last commit broke.
    pub(crate) broken: Vec<Promise>,
}

impl State {
    pub(crate) fn cache<'a>(&'a self, process: &'a Process) -> Option<&'a Records> {
        match &process.cache {
            Cache::Current => self.store.as_ref(),
            Cache::Stale(cache) => cache.as_ref(),
        }
    }

    /// The number of stale caches and late transactions.
    pub(crate) fn delays(&self) -> usize {
        let is_stale = |process: &&Process| process.cache != Cache::Current;
        self.processes.iter().filter(is_stale).count() + self.late.len()
    }

    /// Applies a transaction that the store accepts.
    pub(crate) fn commit(&mut self, request: &Request) {
        self.record_history(request);
        let transaction = &request.transaction;
        let store = self.store.get_or_insert_with(|| Records {
            versions: [0; 5],
            roster: transaction.roster.clone().expect("a bootstrap"),
            singleton: transaction.singleton.expect("a bootstrap"),
        });
        if let Some(roster) = &transaction.roster {
            store.roster = roster.clone();
        }
        store.singleton = transaction.singleton.unwrap_or(store.singleton);
        for record in Record::ALL {
            store.versions[record as usize] += u32::from(transaction.writes(record));
        }
        // Versions only rise, so a transaction that would be refused now will always be.
        self.late
            .retain(|late| accepts(Some(store), &late.transaction));
    }

    /// Renumbers versions, generations and epochs: the store's become 1, and all older ones 0. This
    /// makes the states finite for runs of any length. It loses no run: two old numbers that become
    /// equal only allow more steps.
    pub(crate) fn renumber(&mut self) {
        let Some(store) = &mut self.store else {
            return;
        };
        let versions = store.versions.map(|version| version - 1);
        let generations = store.roster.generation.saturating_sub(1);
        let epochs = store.singleton.epoch.saturating_sub(1);
        let version = |it: &mut u32, record: usize| *it = it.saturating_sub(versions[record]);
        let generation = |it: &mut u64| *it = it.saturating_sub(generations);
        let epoch = |it: &mut u64| *it = it.saturating_sub(epochs);
        let records = |records: &mut Records| {
            for (record, number) in records.versions.iter_mut().enumerate() {
                version(number, record);
            }
            generation(&mut records.roster.generation);
            epoch(&mut records.singleton.epoch);
        };
        records(store);
        for process in &mut self.processes {
            if let Cache::Stale(Some(cache)) = &mut process.cache {
                records(cache);
            }
            process.applied_in.iter_mut().for_each(generation);
            if let Some(baseline) = &mut process.baseline {
                epoch(&mut baseline.epoch);
                version(&mut baseline.pulse, Record::Pulse as usize);
            }
        }
        // The records that guard a remaining transaction have not changed.
        for late in &mut self.late {
            if let Some(roster) = &mut late.transaction.roster {
                generation(&mut roster.generation);
            }
            if let Some(singleton) = &mut late.transaction.singleton {
                epoch(&mut singleton.epoch);
            }
        }
    }
}

/// Whether all guards hold.
pub(crate) fn accepts(store: Option<&Records>, transaction: &Transaction) -> bool {
    let holds = |record: Record| match transaction.guards[record as usize] {
        None => true,
        // Each bootstrap creates the other records under its own cluster id.
        Some(Guard::Absent) => store.is_none() || record != Record::Cluster,
        Some(Guard::Version(version)) => {
            store.is_some_and(|store| store.versions[record as usize] == version)
        }
    };
    Record::ALL.into_iter().all(holds)
}
