//! Builds a picture from the observations of a run.

pub(crate) mod flight;

use super::item_limit::Items;
use super::picture::{
    FaultBand, IncarnationSpan, Item, ItemId, ItemKind, Lane, Picture, Tenure, ViewSample,
    ViolationMark,
};
use crate::oracle::Violation;
use crate::schedule::format;
use crate::schedule::model::{Fault, Request, Schedule};
use crate::story;
use crate::trace::describe;
use crate::trace::observation::{
    Ended, NodeId, Observation, PerformedEffect, Phase, Sink, Written,
};
use doyen_core::identity::{Identity, Role};
use doyen_core::input::{Input, RequestId, Ticket};
use doyen_core::output::{Answer, Output};
use doyen_core::process::ClusterView;
use doyen_core::records::singleton::SingletonRecord;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{CommitOutcome, ReadOutcome, Snapshot, TransactionId};
use doyen_core::time::Time;
use doyen_core::wire::Message;
use std::collections::{BTreeMap, VecDeque};

/// The maximum number of messages in flight on one path, including lost ones.
const IN_FLIGHT_MAX: usize = 1_000;
/// How many transactions are remembered. The store may commit one long after its sender timed out.
const TRANSACTIONS_MAX: usize = 10_000;
/// How many of the latest writes count as the causes of a read.
const READ_CAUSES_MAX: usize = 3;

/// The sender's lane, the receiver's lane, and the kind of message.
type Path = (usize, usize, &'static str);

/// Listens to a run and draws it.
#[derive(Debug, Default)]
pub struct Recorder {
    picture: Picture,
    items: Items,
    /// The faults of the schedule, as they are drawn, and whether each lasts.
    faults: Vec<(FaultBand, bool)>,
    /// The nodes that each drawn fault hits. A node may get its lane later.
    hits: Vec<Vec<NodeId>>,
    lanes: BTreeMap<NodeId, usize>,
    places: BTreeMap<Identity, usize>,
    states: Vec<LaneState>,
    in_flight: BTreeMap<Path, VecDeque<(ItemId, Message)>>,
    transactions: BTreeMap<TransactionId, PendingTransaction>,
    /// The keys of `transactions`, the oldest first.
    sent: VecDeque<TransactionId>,
    writers: BTreeMap<Key, ItemId>,
    asked: BTreeMap<RequestId, ItemId>,
    open_faults: BTreeMap<usize, usize>,
    now: u64,
}

/// The state of a lane during recording.
#[derive(Debug, Default)]
struct LaneState {
    /// The causes of its next outputs.
    causes: Vec<ItemId>,
    /// Its last effect.
    decisive: Option<ItemId>,
    tickets: BTreeMap<Ticket, TransactionId>,
    paused: Option<u64>,
    effect: Option<ItemId>,
}

/// A transaction on its way.
#[derive(Debug)]
struct PendingTransaction {
    at: u64,
    causes: Vec<ItemId>,
    item: Option<ItemId>,
}

impl Recorder {
    /// A recorder for a run of this schedule on this backend.
    #[must_use]
    pub fn new(schedule: &Schedule, backend: &str) -> Self {
        let band = |fault: &Fault| FaultBand {
            what: story::fault_text(fault),
            kind: describe::fault_kind(&fault.kind),
            everybody: fault.kind.hits_everybody(),
            ..FaultBand::default()
        };
        let faults = schedule.faults.iter();
        Self {
            picture: Picture {
                name: schedule.name.clone(),
                story: schedule.story.clone(),
                schedule: format::write(schedule).unwrap_or_default(),
                engine: backend.to_owned(),
                ..Picture::default()
            },
            faults: faults.map(|fault| (band(fault), fault.lasts())).collect(),
            ..Self::default()
        }
    }

    /// The picture, with the violation and its causes.
    #[must_use]
    pub fn finish(mut self, violation: Option<&Violation>) -> Picture {
        let end = self.now;
        self.picture.end = end;
        for lane in &mut self.picture.lanes {
            if let Some(span) = lane.lives.last_mut().filter(|span| span.ended.is_empty()) {
                span.to = end;
            }
        }
        for (lane, state) in self.picture.lanes.iter_mut().zip(&self.states) {
            lane.pauses.extend(state.paused.map(|since| (since, end)));
        }
        for band in self.open_faults.values() {
            self.picture.faults[*band].to = end;
        }
        for (band, hits) in self.picture.faults.iter_mut().zip(&self.hits) {
            let lanes = hits.iter().filter_map(|node| self.lanes.get(node));
            band.lanes = lanes.copied().collect();
        }
        if let Some(tenure) = self.picture.tenures.last_mut() {
            tenure.to = end;
        }
        self.picture.violation = violation.map(|violation| ViolationMark {
            at: violation.at.as_nanos() / 1_000,
            oracle: violation.oracle.to_owned(),
            what: violation.what.clone(),
        });
        (self.picture.items, self.picture.left_out) = self.items.finish();
        super::slice::mark(&mut self.picture);
        super::item_limit::fit(&mut self.picture);
        super::detail_limit::thin_out(&mut self.picture.items);
        self.picture
    }

    fn lane(&self, node: NodeId) -> Option<usize> {
        self.lanes.get(&node).copied()
    }

    fn place(&self, identity: &Identity) -> Option<usize> {
        self.places.get(identity).copied()
    }

    /// Adds an action of a process, caused by its last input.
    fn act(&mut self, lane: usize, kind: ItemKind, text: String, detail: String) -> ItemId {
        let state = &self.states[lane];
        let item = Item {
            detail,
            causes: state.causes.clone(),
            ..Item::new(self.now, lane, kind, text)
        };
        let id = self.items.add(item);
        if kind != ItemKind::Message {
            self.states[lane].decisive = Some(id);
        }
        id
    }

    fn began(&mut self, node: NodeId, name: &str, identity: &Identity, role: Role) {
        let lane = *self.lanes.entry(node).or_insert_with(|| {
            self.states.push(LaneState::default());
            self.picture.lanes.push(Lane {
                name: name.to_owned(),
                role: describe::role(role).to_owned(),
                ..Lane::default()
            });
            self.picture.lanes.len().saturating_sub(1)
        });
        self.places.insert(identity.clone(), lane);
        let state = &mut self.states[lane];
        state.causes.clear();
        state.tickets.clear();
        self.picture.lanes[lane].lives.push(IncarnationSpan {
            incarnation: identity.incarnation.to_string(),
            from: self.now,
            to: self.now,
            ended: String::new(),
        });
    }

    fn ended(&mut self, node: NodeId, how: &Ended) {
        let Some(lane) = self.lane(node) else {
            return;
        };
        let now = self.now;
        if let Some(span) = self.picture.lanes[lane].lives.last_mut() {
            span.to = now;
            span.ended = describe::ended(how);
        }
        self.act(lane, ItemKind::Event, describe::ended(how), String::new());
        if let Some(since) = self.states[lane].paused.take() {
            self.picture.lanes[lane].pauses.push((since, now));
        }
    }

    fn input(&mut self, node: NodeId, input: &Input) {
        let Some(lane) = self.lane(node) else {
            return;
        };
        let direct = match input {
            Input::Message { from, message } => {
                let arrived = self.arrives(from, lane, message);
                arrived.into_iter().collect()
            }
            Input::Committed { ticket, .. } => {
                let transaction = self.states[lane].tickets.remove(ticket);
                let sent = transaction.and_then(|id| self.transactions.get(&id));
                sent.and_then(|sent| sent.item).into_iter().collect()
            }
            Input::Read {
                outcome: ReadOutcome::Snapshot(snapshot),
                ..
            } => self.read_causes(snapshot),
            Input::Command(command) => {
                let asked = command
                    .request()
                    .and_then(|request| self.asked.get(&request));
                asked.copied().into_iter().collect()
            }
            Input::EffectReport(_) => self.states[lane].effect.into_iter().collect(),
            Input::Beat(_) => {
                self.picture.beats = self.picture.beats.saturating_add(1);
                Vec::new()
            }
            Input::Read { .. } | Input::Link(_) | Input::Timeout | Input::StoreChanged(_) => {
                Vec::new()
            }
        };
        let state = &mut self.states[lane];
        state.causes = direct;
        if state.causes.is_empty() {
            state.causes.extend(state.decisive);
        }
    }

    /// Finds the message that arrives. Others that were sent before it may be lost.
    fn arrives(&mut self, from: &Identity, lane: usize, message: &Message) -> Option<ItemId> {
        let path = (self.place(from)?, lane, describe::message(message));
        let in_flight = self.in_flight.get_mut(&path)?;
        let place = in_flight.iter().rposition(|(_, sent)| sent == message)?;
        let (id, _) = in_flight.remove(place)?;
        if let Some(item) = self.items.get_mut(id) {
            item.until = Some(self.now);
        }
        Some(id)
    }

    /// A message is sent.
    fn sends(&mut self, lane: usize, to: &Identity, message: &Message) {
        let kind = describe::message(message);
        let to = self.place(to);
        let id = self.act(
            lane,
            ItemKind::Message,
            kind.to_owned(),
            describe::detail(message),
        );
        let Some(to) = to else {
            return;
        };
        if let Some(item) = self.items.get_mut(id) {
            item.to = Some(to);
        }
        let in_flight = self.in_flight.entry((lane, to, kind)).or_default();
        if in_flight.len() >= IN_FLIGHT_MAX {
            in_flight.pop_front();
        }
        in_flight.push_back((id, message.clone()));
    }

    /// A transaction is on its way to the store.
    fn commits(&mut self, lane: usize, ticket: Ticket, id: &TransactionId) {
        let state = &mut self.states[lane];
        let sent = PendingTransaction {
            at: self.now,
            causes: state.causes.clone(),
            item: None,
        };
        state.tickets.insert(ticket, id.clone());
        if self.transactions.insert(id.clone(), sent).is_none() {
            self.sent.push_back(id.clone());
        }
        if self.sent.len() > TRANSACTIONS_MAX
            && let Some(oldest) = self.sent.pop_front()
        {
            self.transactions.remove(&oldest);
        }
    }

    fn read_causes(&self, snapshot: &Snapshot) -> Vec<ItemId> {
        let keys = snapshot.records.keys();
        let mut causes: Vec<ItemId> = keys
            .filter_map(|key| self.writers.get(key).copied())
            .collect();
        causes.sort_unstable_by(|first, other| other.cmp(first));
        causes.dedup();
        causes.truncate(READ_CAUSES_MAX);
        causes
    }

    fn output(&mut self, node: NodeId, output: &Output) {
        let Some(lane) = self.lane(node) else {
            return;
        };
        match output {
            Output::Send { to, message } => self.sends(lane, to, message),
            Output::Commit {
                ticket,
                transaction,
            } => self.commits(lane, *ticket, &transaction.id),
            Output::Event(event) => {
                self.act(
                    lane,
                    ItemKind::Event,
                    describe::event(event),
                    describe::detail(event),
                );
            }
            Output::Dial { .. }
            | Output::Credentials(_)
            | Output::Beat(_)
            | Output::Read { .. }
            | Output::Effect(_)
            | Output::Answer { .. }
            | Output::Stop(_) => {}
        }
    }

    fn fault(&mut self, index: usize, begins: bool, hits: &[NodeId]) {
        if !begins {
            if let Some(band) = self.open_faults.remove(&index) {
                self.picture.faults[band].to = self.now;
            }
            return;
        }
        let (band, lasts) = self.faults.get(index).cloned().unwrap_or_default();
        if lasts {
            self.open_faults.insert(index, self.picture.faults.len());
        }
        self.hits.push(hits.to_vec());
        self.picture.faults.push(FaultBand {
            from: self.now,
            to: self.now,
            ..band
        });
    }

    fn views(&mut self, views: &[(NodeId, ClusterView)]) {
        for (node, view) in views {
            let Some(lane) = self.lane(*node) else {
                continue;
            };
            let own = view
                .members
                .iter()
                .find(|member| member.identity == view.identity);
            let silent = view.members.iter().filter(|member| !member.reachable);
            let sample = ViewSample {
                at: self.now,
                status: own
                    .map(|own| format!("{:?}", own.status))
                    .unwrap_or_default(),
                age: own.and_then(|own| own.age),
                epoch: view.epoch.0,
                holder: view.holder.as_ref().and_then(|holder| self.place(holder)),
                generation: view.generation.0,
                ready: view.ready,
                unreachable: silent
                    .filter_map(|member| self.place(&member.identity))
                    .collect(),
            };
            let thoughts = &mut self.picture.lanes[lane].thoughts;
            let same = thoughts.last().is_some_and(|last| {
                let at = last.at;
                *last
                    == ViewSample {
                        at,
                        ..sample.clone()
                    }
            });
            if !same {
                thoughts.push(sample);
            }
        }
    }

    fn paused(&mut self, node: NodeId, paused: bool) {
        let Some(lane) = self.lane(node) else {
            return;
        };
        let now = self.now;
        if paused {
            self.states[lane].paused.get_or_insert(now);
        } else if let Some(since) = self.states[lane].paused.take() {
            self.picture.lanes[lane].pauses.push((since, now));
        }
    }

    fn stored(&mut self, written: &Written<'_>) {
        let Some(lane) = self.place(written.by) else {
            return;
        };
        let accepted = matches!(written.outcome, CommitOutcome::Committed { .. });
        let kind = if accepted {
            ItemKind::Accepted
        } else {
            ItemKind::Refused
        };
        let sent = self.transactions.get(&written.transaction.id);
        let (at, mut causes) = sent.map_or((self.now, Vec::new()), |sent| {
            (sent.at, sent.causes.clone())
        });
        let operations = written.transaction.operations.iter();
        let earlier = operations.filter_map(|operation| self.writers.get(operation.key()).copied());
        causes.extend(earlier.take(READ_CAUSES_MAX));
        causes.sort_unstable();
        causes.dedup();
        let id = self.items.add(Item {
            detail: describe::operations(written),
            until: Some(at),
            causes,
            ..Item::new(self.now, lane, kind, describe::transaction(written))
        });
        if let Some(sent) = self.transactions.get_mut(&written.transaction.id) {
            sent.item = Some(id);
        }
        self.states[lane].decisive = Some(id);
        if accepted {
            for key in written.changed {
                self.writers.insert(key.clone(), id);
            }
        }
        self.tenure(written);
    }

    /// Notices a new epoch.
    fn tenure(&mut self, written: &Written<'_>) {
        let Some(key) = written.changed.iter().find(|key| key.name() == "singleton") else {
            return;
        };
        let found = written.store.records().find(|(other, _)| *other == key);
        let Some(record) =
            found.and_then(|(_, stored)| stored.value.read::<SingletonRecord>().ok())
        else {
            return;
        };
        let now = self.now;
        let lane = self.place(&record.holder);
        if let Some(last) = self.picture.tenures.last_mut() {
            last.to = now;
        }
        self.picture.tenures.push(Tenure {
            epoch: record.epoch.0,
            lane,
            from: now,
            to: now,
        });
    }

    fn performed_effect(&mut self, node: NodeId, effect: &PerformedEffect) {
        if let Some(lane) = self.lane(node) {
            let id = self.act(
                lane,
                ItemKind::Deed,
                describe::performed_effect(effect),
                describe::detail(effect),
            );
            self.states[lane].effect = Some(id);
        }
    }

    fn client_request(
        &mut self,
        node: NodeId,
        request: RequestId,
        what: &Request,
        key: Option<&str>,
    ) {
        if let Some(lane) = self.lane(node) {
            self.states[lane].causes.clear();
            let key = key
                .map(|key| format!(" with key {key}"))
                .unwrap_or_default();
            let text = format!("{}{key}", describe::request(what));
            let id = self.act(lane, ItemKind::Call, text, String::new());
            self.asked.insert(request, id);
        }
    }

    fn answers(&mut self, node: NodeId, request: RequestId, answer: Option<&Answer>) {
        let Some(lane) = self.lane(node) else {
            return;
        };
        let text = answer.map_or_else(
            || "no answer: the server is gone".to_owned(),
            describe::answer,
        );
        let detail = answer.map(describe::detail).unwrap_or_default();
        let id = self.act(lane, ItemKind::Answer, text, detail);
        self.came_from(id, request);
    }

    /// Makes a request a cause of its answer.
    fn came_from(&mut self, id: ItemId, request: RequestId) {
        if let (Some(item), Some(call)) = (self.items.get_mut(id), self.asked.get(&request)) {
            item.causes.push(*call);
        }
    }

    fn reads(&mut self, node: NodeId, request: RequestId, fresh: bool) {
        let Some(lane) = self.lane(node) else {
            return;
        };
        let text = if fresh {
            "read"
        } else {
            "read, stale or failed"
        };
        let id = self.act(lane, ItemKind::Answer, text.to_owned(), String::new());
        self.came_from(id, request);
    }

    fn broken(&mut self, node: NodeId, text: String) {
        if let Some(lane) = self.lane(node) {
            self.act(lane, ItemKind::Broken, text, String::new());
        }
    }
}

impl Sink for Recorder {
    fn seen(&mut self, at: Time, observation: &Observation<'_>) {
        self.now = at.as_nanos() / 1_000;
        match observation {
            Observation::Phase(phase) => {
                let name = match phase {
                    Phase::WarmUp => "warm-up",
                    Phase::Faults => "faults",
                    Phase::Converge => "converge",
                    Phase::Final => "final",
                };
                self.picture.phases.push((self.now, name.to_owned()));
            }
            Observation::Began {
                node,
                name,
                identity,
                role,
            } => self.began(*node, name, identity, *role),
            Observation::Ended { node, how, .. } => self.ended(*node, how),
            Observation::Paused { node, paused } => self.paused(*node, *paused),
            Observation::Input { node, input, .. } => self.input(*node, input),
            Observation::Output { node, output } => self.output(*node, output),
            Observation::Lost { node, output } => {
                if let Some(lane) = self.lane(*node) {
                    let text =
                        format!("dies before it can carry out: {}", describe::output(output));
                    self.act(lane, ItemKind::Lost, text, describe::detail(output));
                }
            }
            Observation::Store(written) => self.stored(written),
            Observation::Deed { node, deed: effect } => self.performed_effect(*node, effect),
            Observation::Asked {
                node,
                request,
                what,
                key,
                ..
            } => self.client_request(*node, *request, what, *key),
            Observation::Answered {
                node,
                request,
                answer,
            } => self.answers(*node, *request, *answer),
            Observation::Read {
                node,
                request,
                found,
                ..
            } => self.reads(*node, *request, found.is_some()),
            Observation::Fault {
                index,
                begins,
                hits,
            } => self.fault(*index, *begins, hits),
            Observation::Views { views } => self.views(views),
            Observation::Spins { node } => {
                self.broken(
                    *node,
                    "spins: its timer keeps firing without progress".to_owned(),
                );
            }
            Observation::Panicked { node, message } => {
                self.broken(*node, format!("panics: {message}"));
            }
        }
    }

    fn is_settled(&self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests;
