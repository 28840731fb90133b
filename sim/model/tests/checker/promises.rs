//! The properties. They are stated over history variables, which record events and which no step reads.

use crate::cluster::Cluster;
use crate::state::{Cache, Kind, Process, Request, State, Status, accepts};
use doyen_model::{Record, Step};
use stateright::Property;

/// The book's page says what each one means.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Promise {
    NoSplitBrain,
    NoResurrection,
    DownedServersDecideNothing,
    OneHolderPerEpoch,
    SingleEffectiveSingleton,
    HolderIsMember,
    ResponsiveHolderStays,
    SilentHolderIsReplaceable,
    LiveClusterStays,
    AnswersCount,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Membership {
    #[default]
    Never,
    Member,
    Removed,
}

/// What has really happened to one incarnation, whatever it knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct History {
    pub(crate) membership: Membership,
    /// No holder has written a store heartbeat since its acknowledged challenge.
    pub(crate) awaits_answer: bool,
    /// A holder has written a store heartbeat since this starting server last looked.
    has_missed_holder: bool,
    /// Another server has announced its side since this one last looked.
    has_missed_announcement: bool,
}

impl History {
    pub(crate) fn has_read(&mut self, record: Record) {
        self.has_missed_holder &= record != Record::Pulse;
        self.has_missed_announcement &= record != Record::Split;
    }

    pub(crate) fn has_read_all(&mut self) {
        self.has_missed_holder = false;
        self.has_missed_announcement = false;
    }

    pub(crate) fn has_exited(&mut self) {
        self.has_read_all();
        self.awaits_answer = false;
    }
}

impl Request {
    /// A store heartbeat, or a new holder.
    fn shows_live_holder(&self) -> bool {
        self.kind == Kind::Heartbeat || self.transaction.singleton.is_some()
    }

    fn refutes(&self, late: &Self) -> bool {
        match late.kind {
            Kind::Rebootstrap | Kind::TakeFromSilent => self.shows_live_holder(),
            Kind::RemoveUnlessAnswered => self.kind == Kind::Announce && self.writer != late.writer,
            Kind::Heartbeat | Kind::Decide | Kind::HandOver => self.transaction.singleton.is_some(),
            _ => false,
        }
    }
}

impl State {
    /// Whether the reason for a step is already untrue when it is taken.
    pub(crate) fn refutes(&self, writer: &Process, kind: Kind) -> bool {
        match kind {
            Kind::Rebootstrap => writer.history.has_missed_holder,
            Kind::TakeFromSilent => !writer.history.awaits_answer,
            Kind::RemoveUnlessAnswered => writer.history.has_missed_announcement,
            Kind::Heartbeat | Kind::Decide | Kind::HandOver => !self.is_holder(writer),
            _ => false,
        }
    }

    /// Called before a commit changes the store.
    pub(crate) fn record_history(&mut self, request: &Request) {
        self.judge(request);
        for late in &mut self.late {
            late.is_refuted |= request.refutes(late);
        }
        for (index, Process { id, history, .. }) in self.processes.iter_mut().enumerate() {
            if let Some(roster) = &request.transaction.roster {
                match (history.membership, roster.members.contains(id)) {
                    (Membership::Never, true) => history.membership = Membership::Member,
                    (Membership::Member, false) => history.membership = Membership::Removed,
                    (Membership::Removed, true) => self.broken.push(Promise::NoResurrection),
                    _ => {}
                }
            }
            history.awaits_answer &= !request.shows_live_holder();
            history.has_missed_holder |= request.shows_live_holder();
            history.has_missed_holder &= history.membership == Membership::Never;
            history.has_missed_announcement |=
                request.kind == Kind::Announce && index != request.writer;
        }
    }

    fn judge(&mut self, request: &Request) {
        let Some(store) = &self.store else {
            return;
        };
        // Until a promise is broken, the store has the highest generation and epoch ever used.
        let roster = request.transaction.roster.as_ref();
        if roster.is_some_and(|new| new.generation <= store.roster.generation) {
            self.broken.push(Promise::NoSplitBrain);
        }
        let singleton = request.transaction.singleton;
        if singleton.is_some_and(|new| new.epoch <= store.singleton.epoch) {
            self.broken.push(Promise::OneHolderPerEpoch);
        }
        // A challenge decides nothing. The last server to leave has no successor to fence it.
        let is_harmless = match request.kind {
            Kind::Challenge => true,
            Kind::Heartbeat | Kind::Decide => store.roster.members.is_empty(),
            _ => false,
        };
        if self.processes[request.writer].history.membership == Membership::Removed && !is_harmless
        {
            self.broken.push(Promise::DownedServersDecideNothing);
        }
        if request.is_refuted {
            self.broken.push(match request.kind {
                Kind::Rebootstrap => Promise::LiveClusterStays,
                Kind::TakeFromSilent => Promise::ResponsiveHolderStays,
                Kind::RemoveUnlessAnswered => Promise::AnswersCount,
                _ => Promise::SingleEffectiveSingleton,
            });
        }
    }

    fn keeps(&self, promise: Promise) -> bool {
        let is_member = |process: &Process| process.history.membership == Membership::Member;
        match promise {
            Promise::HolderIsMember => {
                !self.any(is_member) || self.any(|it| is_member(it) && self.is_holder(it))
            }
            Promise::SilentHolderIsReplaceable => {
                !self.any(|it| is_member(it) && it.history.awaits_answer && !self.can_take_over(it))
            }
            _ => !self.broken.contains(&promise),
        }
    }

    /// Whether a challenger's take-over would commit after a read.
    fn can_take_over(&self, process: &Process) -> bool {
        let store = self.store.as_ref();
        let step = process.baseline.map(Step::TakeFromSilent);
        let transaction = step.and_then(|step| step.transaction(process.id, store));
        transaction.is_some_and(|transaction| accepts(store, &transaction))
    }

    fn any(&self, condition: impl Fn(&Process) -> bool) -> bool {
        self.processes.iter().any(condition)
    }

    fn is_holder(&self, process: &Process) -> bool {
        self.store
            .as_ref()
            .is_some_and(|store| store.singleton.holder == process.id)
    }

    fn acts_as_holder(&self, process: &Process) -> bool {
        let holder = self.cache(process).map(|cache| cache.singleton.holder);
        process.status == Status::Up && holder == Some(process.id)
    }
}

pub(crate) fn promises() -> Vec<Property<Cluster>> {
    macro_rules! always {
        ($($name:ident),+) => {
            vec![$(Property::always(stringify!($name), |_, state: &State| state.keeps(Promise::$name))),+]
        };
    }
    always!(
        NoSplitBrain,
        NoResurrection,
        DownedServersDecideNothing,
        OneHolderPerEpoch,
        SingleEffectiveSingleton,
        HolderIsMember,
        ResponsiveHolderStays,
        SilentHolderIsReplaceable,
        LiveClusterStays,
        AnswersCount
    )
}

/// The situations that must arise, or the promises would be vacuous.
pub(crate) fn situations() -> Vec<Property<Cluster>> {
    let sometimes = Property::<Cluster>::sometimes;
    vec![
        sometimes("all servers are up, after all restarts", |model, state| {
            let has = |membership| {
                let all = state.processes.iter();
                all.filter(|it| it.history.membership == membership).count()
            };
            has(Membership::Member) == model.size.servers && has(Membership::Never) == 0
        }),
        sometimes("two servers act as the holder", |_, state| {
            state
                .processes
                .iter()
                .filter(|it| state.acts_as_holder(it))
                .count()
                > 1
        }),
        sometimes("a downed server is still up", |_, state| {
            state.any(|it| it.status == Status::Up && it.history.membership == Membership::Removed)
        }),
        sometimes("a joiner was admitted and removed unawares", |_, state| {
            state.any(|it| {
                it.status == Status::Starting && it.history.membership == Membership::Removed
            })
        }),
        sometimes("the answer to a bootstrap is lost", |_, state| {
            state.any(|it| it.cache == Cache::Stale(None) && state.is_holder(it))
        }),
        sometimes("a transaction outlives its writer", |_, state| {
            state
                .late
                .iter()
                .any(|late| state.processes[late.writer].status == Status::Exited)
        }),
        sometimes("a challenge is open", |_, state| {
            state.any(|it| it.history.awaits_answer)
        }),
        sometimes("a challenge is answered", |_, state| {
            state.any(|it| it.baseline.is_some() && !it.history.awaits_answer)
        }),
        sometimes("a starting server misses a store heartbeat", |_, state| {
            state.any(|it| it.history.has_missed_holder)
        }),
        sometimes("a member misses an announcement", |_, state| {
            state.any(|it| it.status == Status::Up && it.history.has_missed_announcement)
        }),
    ]
}
