//! The model for Stateright: any server may take any step at any time.
//!
//! The store starts empty.
//!
//! | fault | in the model |
//! | --- | --- |
//! | stale cache | A server stops reading but still writes. It may refresh single records, since reads need not be atomic. |
//! | lost response | A transaction commits, and its writer does not learn of it. |
//! | late commit | A transaction commits at any later time, also after its writer has exited. A `Join` stays in the network for ever. |
//! | crash, restart | An incarnation may stop acting at any point. A new one may start at its address, even while the old one runs. |

use crate::promises::{Membership, promises, situations};
use crate::state::{Cache, Kind, Process, Request, State, Status, accepts};
use doyen_model::{Baseline, Join, Record, Server, Step, Transaction};
use stateright::{Model, Property};
use std::collections::BTreeMap;
use std::sync::Mutex;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Size {
    pub(crate) servers: usize,
    /// Further incarnations, at any addresses.
    pub(crate) restarts: usize,
    /// Stale caches and late transactions at one time.
    pub(crate) delays: usize,
}

/// A part of the protocol that is removed, to show what it is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Without {
    Guard(Kind, Record),
    Write(Kind, Record),
    /// F2: a `Join` is valid only in the generation that it names.
    JoinGeneration,
    /// F2: a server whose attempt may have succeeded retries as a new incarnation.
    NewIncarnation,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Acknowledged,
    AnswerLost,
    Late,
}

/// Each has the index of a process, except for `CommitLate`. A refused transaction changes nothing,
/// so it is no action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    StopReading(usize),
    /// A read of several records need not be atomic.
    Read(usize, Record),
    CatchUp(usize),
    SendJoin(usize),
    Send(usize, Step, Outcome),
    CommitLate(usize),
}

#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) size: Size,
    without: Vec<Without>,
    /// Turns off two simplifications that save states but add runs: [`State::renumber`], and that an
    /// attempt to bootstrap counts as a `Join` too.
    pub(crate) is_exact: bool,
    /// Each kind of step that was committed, with its guards.
    pub(crate) taken: Mutex<BTreeMap<Kind, &'static [Record]>>,
}

impl Cluster {
    pub(crate) fn new(size: Size, without: &[Without]) -> Self {
        Self {
            size,
            without: without.to_vec(),
            is_exact: false,
            taken: Mutex::default(),
        }
    }

    /// Every step with every argument. [`Step::transaction`] says which are allowed.
    fn steps(&self, state: &State, process: &Process) -> Vec<Step> {
        let Some(cache) = state.cache(process) else {
            return vec![Step::Bootstrap];
        };
        let mut steps = vec![
            Step::Rebootstrap,
            Step::StepIn,
            Step::Announce,
            Step::Challenge,
            Step::TakeFromDead,
            Step::Heartbeat,
            Step::Decide,
        ];
        steps.extend(process.baseline.map(Step::TakeFromSilent));
        let members = &cache.roster.members;
        steps.extend(members.iter().copied().map(Step::HandOver));
        for subset in 1..1_u32 << members.len() {
            let indices = (0..members.len()).filter(|index| subset & (1 << index) != 0);
            let gone: Vec<_> = indices.map(|index| members[index]).collect();
            steps.extend([Step::Remove(gone.clone()), Step::RemoveUnlessAnswered(gone)]);
        }
        let mut admissions: Vec<Vec<Join>> = vec![Vec::new()];
        for other in state
            .processes
            .iter()
            .filter(|it| !members.contains(&it.id))
        {
            let Some(mut generation) = other.applied_in.filter(|_| !other.has_only_bootstrapped)
            else {
                continue;
            };
            if self.without.contains(&Without::JoinGeneration) {
                generation = cache.roster.generation;
            }
            let join = [Join {
                joiner: other.id,
                generation,
            }];
            for joins in admissions.clone() {
                let insert = |at| [&joins[..at], &join, &joins[at..]].concat();
                admissions.extend((0..=joins.len()).map(insert));
            }
        }
        steps.extend(admissions.into_iter().map(Step::Admit));
        steps
    }

    /// The step's transaction, if it is allowed and the store would accept it.
    fn transaction(&self, state: &State, writer: &Process, step: &Step) -> Option<Transaction> {
        let mut transaction = step.transaction(writer.id, state.cache(writer))?;
        for without in &self.without {
            match *without {
                Without::Guard(kind, record) if kind == Kind::of(step) => {
                    transaction.guards[record as usize] = None;
                }
                Without::Write(kind, record) if kind == Kind::of(step) => match record {
                    Record::Cluster => transaction.roster = None,
                    Record::Singleton => transaction.singleton = None,
                    Record::Pulse => transaction.pulse = None,
                    Record::Challenge => transaction.challenge = None,
                    Record::Split => transaction.split = None,
                },
                _ => {}
            }
        }
        accepts(state.store.as_ref(), &transaction).then_some(transaction)
    }

    fn send(&self, state: &mut State, writer: usize, step: &Step, outcome: Outcome) -> Option<()> {
        let kind = Kind::of(step);
        let process = &state.processes[writer];
        let request = Request {
            writer,
            kind,
            transaction: self.transaction(state, process, step)?,
            is_refuted: state.refutes(process, kind),
        };
        let baseline = state.cache(process).map(|cache| Baseline {
            epoch: cache.singleton.epoch,
            pulse: cache.versions[Record::Pulse as usize],
        });
        if matches!(kind, Kind::Bootstrap | Kind::Rebootstrap) {
            let process = &mut state.processes[writer];
            process.has_only_bootstrapped |= self.is_exact && process.applied_in.is_none();
            apply_for_membership(state, writer);
        }
        if outcome == Outcome::Late {
            state.late.push(request);
            state.late.sort_by_key(|late| (late.writer, late.kind));
            return Some(());
        }
        self.taken
            .lock()
            .expect("no panic")
            .insert(kind, step.guarded());
        state.commit(&request);
        if outcome == Outcome::Acknowledged {
            let process = &mut state.processes[writer];
            // A writer knows a record's new version only if it knew the old one.
            for &record in step.guarded() {
                if request.transaction.writes(record) {
                    process.refresh(record, state.store.as_ref()?);
                }
            }
            if kind == Kind::Challenge {
                process.baseline = baseline;
                process.history.awaits_answer = true;
            }
        }
        Some(())
    }
}

fn apply_for_membership(state: &mut State, index: usize) {
    let cache = state.cache(&state.processes[index]);
    let generation = cache.map_or(0, |cache| cache.roster.generation);
    state.processes[index].applied_in.get_or_insert(generation);
}

impl Model for Cluster {
    type State = State;
    type Action = Action;

    /// An empty store, for each distribution of the restarts over the addresses.
    fn init_states(&self) -> Vec<State> {
        let servers = self.size.servers;
        let mut distributions = vec![vec![1_u64; servers]];
        for _ in 0..self.size.restarts {
            for counts in std::mem::take(&mut distributions) {
                distributions.extend((0..servers).map(|address| {
                    let mut counts = counts.clone();
                    counts[address] += 1;
                    counts
                }));
            }
        }
        distributions.sort();
        distributions.dedup();
        let processes = |(address, count)| {
            (0..count).map(move |incarnation| {
                Process::new(Server {
                    address,
                    incarnation,
                })
            })
        };
        let state = |counts: Vec<u64>| State {
            store: None,
            processes: counts.into_iter().enumerate().flat_map(processes).collect(),
            late: Vec::new(),
            broken: Vec::new(),
        };
        distributions.into_iter().map(state).collect()
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        if !state.broken.is_empty() {
            return;
        }
        let may_delay = state.delays() < self.size.delays;
        actions.extend((0..state.late.len()).map(Action::CommitLate));
        for (index, process) in state.processes.iter().enumerate() {
            if process.status == Status::Exited {
                continue;
            }
            let is_stale = process.cache != Cache::Current;
            if is_stale {
                actions.push(Action::CatchUp(index));
            } else if may_delay {
                actions.push(Action::StopReading(index));
            }
            if let (Some(cache), Some(store)) = (state.cache(process), &state.store) {
                let is_old =
                    |it: &Record| cache.versions[*it as usize] != store.versions[*it as usize];
                let old = Record::ALL.into_iter().filter(is_old);
                actions.extend(old.map(|record| Action::Read(index, record)));
                if process.applied_in.is_none() {
                    actions.push(Action::SendJoin(index));
                }
            }
            for step in self.steps(state, process) {
                if self.transaction(state, process, &step).is_none() {
                    continue;
                }
                if may_delay {
                    actions.push(Action::Send(index, step.clone(), Outcome::Late));
                }
                // A server with a current cache reads the outcome at once.
                if is_stale {
                    actions.push(Action::Send(index, step.clone(), Outcome::AnswerLost));
                }
                actions.push(Action::Send(index, step, Outcome::Acknowledged));
            }
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::StopReading(index) => {
                state.processes[index].cache = Cache::Stale(last.store.clone());
            }
            Action::Read(index, record) => {
                state.processes[index].refresh(record, last.store.as_ref()?);
                state.processes[index].history.has_read(record);
            }
            Action::CatchUp(index) => state.processes[index].cache = Cache::Current,
            Action::SendJoin(index) => apply_for_membership(&mut state, index),
            Action::Send(index, step, outcome) => self.send(&mut state, index, &step, outcome)?,
            Action::CommitLate(index) => {
                let request = state.late.remove(index);
                state.commit(&request);
            }
        }
        if let Some(store) = &state.store {
            for process in &mut state.processes {
                process.react(store, self.without.contains(&Without::NewIncarnation));
            }
        }
        if !self.is_exact {
            state.renumber();
        }
        Some(state)
    }

    /// Addresses are interchangeable, and so are the incarnations of one. Every run can be renamed so
    /// that they first become members in the order of their numbers.
    fn within_boundary(&self, state: &State) -> bool {
        let was_admitted = |process: &&Process| process.history.membership != Membership::Never;
        let admitted = || state.processes.iter().filter(was_admitted).map(|it| it.id);
        admitted().all(|mut previous| {
            match previous.incarnation {
                0 => previous.address = previous.address.saturating_sub(1),
                _ => previous.incarnation -= 1,
            }
            admitted().any(|server| server == previous)
        })
    }

    fn properties(&self) -> Vec<Property<Self>> {
        promises().into_iter().chain(situations()).collect()
    }
}
