//! Builds a picture from the flight recordings of real servers.
//!
//! A recording knows less than a simulation: no faults, no drivers, and of a transaction only what the
//! store answered. Times are those of each server's own wall clock.

use super::{IN_FLIGHT_MAX, LaneState, Recorder};
use crate::explain::picture::{ItemKind, Lane, Picture, Tenure};
use crate::oracle::Violation;
use crate::recording::track::{End, Track};
use crate::recording::{Event, words};
use crate::trace::describe;
use crate::trace::observation::{NodeId, Written};
use doyen_core::identity::{Address, Identity, Role};
use doyen_core::input::{Input, RequestId, Ticket};
use doyen_core::output::Output;
use doyen_core::recording::{Ending, Step};
use doyen_core::store::model::StoreModel;
use doyen_core::store::transaction::{CommitOutcome, Operation, Transaction};
use doyen_core::time::{Stamp, Time};
use doyen_core::wire::Message;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// A server's view is drawn again at each event, and otherwise after so many microseconds.
const VIEW_INTERVAL: u64 = 100_000;
/// A message that seems to arrive up to so many microseconds before it is sent is still matched: the
/// clocks of two machines differ.
const SKEW_MAX: u64 = 500_000;

/// Listens to the replay of recordings and draws it.
#[derive(Debug, Default)]
pub(crate) struct FlightPicture {
    recorder: Recorder,
    /// The wall-clock time at the left edge.
    origin: Option<Duration>,
    nodes: BTreeMap<Address, NodeId>,
    /// The incarnations that have begun, and when their view was last drawn.
    viewed: BTreeMap<Identity, u64>,
    transactions: BTreeMap<(Identity, Ticket), Transaction>,
    /// Messages that arrived and were not sent yet: when, from which lane, and at which.
    early: VecDeque<(u64, usize, usize, Message)>,
    divergence: Option<Violation>,
}

impl FlightPicture {
    pub(crate) fn new(tracks: &[Track]) -> Self {
        let mut drawing = Self::default();
        let recorded: BTreeSet<_> = tracks.iter().map(|track| track.replay.identity()).collect();
        for identity in recorded {
            let (_, lane) = drawing.place(identity);
            describe::role(Role::Server).clone_into(&mut drawing.recorder.picture.lanes[lane].role);
        }
        drawing
    }

    pub(crate) fn add(&mut self, track: &Track, event: Event<'_>) {
        let identity = track.replay.identity();
        if track.steps_read() == 0 && matches!(event, Event::End(End::BeyondWindow)) {
            return;
        }
        let origin = *self.origin.get_or_insert(track.wall());
        let at = micros(track.wall().saturating_sub(origin));
        // A wall clock may step back; the picture's time does not.
        self.recorder.now = self.recorder.now.max(at);
        let (node, lane) = self.place(identity);
        if !self.viewed.contains_key(identity) {
            self.recorder.began(node, "", identity, Role::Server);
            self.view(track);
        }
        match event {
            Event::Step(step) => self.step(track, step),
            Event::End(end) => self.end(lane, end),
        }
    }

    /// The picture and the wall-clock time of its start; `None` if nothing was added.
    pub(crate) fn finish(self) -> Option<(Picture, Duration)> {
        let origin = self.origin?;
        let mut picture = self.recorder.finish(self.divergence.as_ref());
        for item in &mut picture.items {
            let lines: Vec<_> = item.detail.lines().map(words::readable).collect();
            item.detail = lines.join("\n");
            item.text = words::readable(&item.text);
        }
        Some((picture, origin))
    }

    /// The node and lane of a server. One without a recording gets a lane when it is first named.
    fn place(&mut self, identity: &Identity) -> (NodeId, usize) {
        let recorder = &mut self.recorder;
        let next = NodeId(u16::try_from(self.nodes.len()).unwrap_or(u16::MAX));
        let node = *self.nodes.entry(identity.address.clone()).or_insert(next);
        let lane = *recorder.lanes.entry(node).or_insert_with(|| {
            recorder.states.push(LaneState::default());
            recorder.picture.lanes.push(Lane {
                name: describe::name(&identity.address),
                role: "server, not recorded".to_owned(),
                ..Lane::default()
            });
            recorder.picture.lanes.len() - 1
        });
        recorder.places.entry(identity.clone()).or_insert(lane);
        (node, lane)
    }

    fn step(&mut self, track: &Track, step: &Step) {
        let identity = track.replay.identity();
        let now = self.recorder.now;
        let (_, lane) = self.place(identity);
        if let Some(pause) = track.pause {
            let pauses = &mut self.recorder.picture.lanes[lane].pauses;
            pauses.push((now.saturating_sub(micros(pause)), now));
            self.recorder
                .act(lane, ItemKind::Event, words::pause(pause), String::new());
        }
        if let Some(input) = &step.input {
            self.input(identity, input);
        }
        for output in &step.outputs {
            self.output(identity, output);
        }
        let has_event = step
            .outputs
            .iter()
            .any(|output| matches!(output, Output::Event(_)));
        let is_due = |viewed: &u64| now >= viewed.saturating_add(VIEW_INTERVAL);
        // After a divergence its view is not known.
        if track.rest.is_none() && (has_event || self.viewed.get(identity).is_none_or(is_due)) {
            self.view(track);
        }
    }

    fn input(&mut self, identity: &Identity, input: &Input) {
        let (node, lane) = self.place(identity);
        match input {
            Input::Committed { ticket, outcome } => self.committed(identity, *ticket, outcome),
            Input::Message { from, message } if is_server(from) => {
                let (_, sender) = self.place(from);
                if let Some(sent) = self.recorder.arrives(from, lane, message) {
                    self.recorder.states[lane].causes = vec![sent];
                    return;
                }
                if self.early.len() >= IN_FLIGHT_MAX {
                    self.early.pop_front();
                }
                self.early
                    .push_back((self.recorder.now, sender, lane, message.clone()));
            }
            _ => {}
        }
        let recorder = &mut self.recorder;
        recorder.input(node, input);
        if let Some(text) = words::notable_input(input) {
            recorder.states[lane].causes.clear();
            let id = recorder.act(lane, ItemKind::Event, text, describe::detail(input));
            recorder.states[lane].causes = vec![id];
        }
        if let Input::Command(command) = input
            && let Some(text) = words::request(command)
            && let Some(request) = command.request()
        {
            recorder.states[lane].causes.clear();
            let id = recorder.act(lane, ItemKind::Call, text, describe::detail(command));
            recorder.asked.insert(unique(request, node), id);
            recorder.states[lane].causes = vec![id];
        }
    }

    fn output(&mut self, identity: &Identity, output: &Output) {
        let (node, lane) = self.place(identity);
        match output {
            Output::Send { to, message } if is_server(to) => self.sends(identity, to, message),
            Output::Commit {
                ticket,
                transaction,
            } => {
                self.recorder.commits(lane, *ticket, &transaction.id);
                self.transactions
                    .insert((identity.clone(), *ticket), transaction.clone());
            }
            Output::Answer { request, answer } => {
                let request = unique(*request, node);
                self.recorder.answers(node, request, Some(answer));
                self.recorder.asked.remove(&request);
            }
            _ => {
                if let Some(text) = words::notable_output(output) {
                    let kind = match output {
                        Output::Effect(_) => ItemKind::Deed,
                        _ => ItemKind::Event,
                    };
                    self.recorder
                        .act(lane, kind, text, describe::detail(output));
                }
            }
        }
    }

    fn sends(&mut self, from: &Identity, to: &Identity, message: &Message) {
        let (_, sender) = self.place(from);
        let (_, receiver) = self.place(to);
        self.recorder.sends(sender, to, message);
        let oldest = self.recorder.now.saturating_sub(SKEW_MAX);
        self.early.retain(|(at, ..)| *at >= oldest);
        let mut early = self.early.iter();
        let found =
            early.position(|(_, a, b, early)| (*a, *b, early) == (sender, receiver, message));
        if let Some(index) = found {
            self.early.remove(index);
            self.recorder.arrives(from, receiver, message);
        }
    }

    fn committed(&mut self, by: &Identity, ticket: Ticket, outcome: &CommitOutcome) {
        let Some(transaction) = self.transactions.remove(&(by.clone(), ticket)) else {
            return;
        };
        let is_guard = |operation: &&Operation| {
            matches!(
                operation,
                Operation::Check { .. } | Operation::CheckAbsent { .. }
            )
        };
        let writes = transaction.operations.iter().filter(|each| !is_guard(each));
        self.recorder.stored(&Written {
            by,
            transaction: &transaction,
            outcome,
            told: true,
            changed: &writes.map(|write| write.key().clone()).collect(),
            store: &StoreModel::new(),
            stamp: Stamp(0),
        });
    }

    /// Draws a server's view. A tenure begins when the first server knows of its epoch.
    fn view(&mut self, track: &Track) {
        let view = track.replay.view();
        let now = self.recorder.now;
        self.viewed.insert(view.identity.clone(), now);
        for member in view.members.iter().filter(|m| m.role == Role::Server) {
            self.place(&member.identity);
        }
        let holder = view.holder.as_ref().map(|holder| self.place(holder).1);
        let tenures = &mut self.recorder.picture.tenures;
        if holder.is_some() && tenures.last().is_none_or(|last| last.epoch < view.epoch.0) {
            if let Some(last) = tenures.last_mut() {
                last.to = now;
            }
            tenures.push(Tenure {
                epoch: view.epoch.0,
                lane: holder,
                from: now,
                to: now,
            });
        }
        let (node, _) = self.place(&view.identity);
        self.recorder.views(&[(node, view)]);
    }

    fn end(&mut self, lane: usize, end: &End) {
        let now = self.recorder.now;
        let recorder = &mut self.recorder;
        let (kind, label) = match end {
            End::BeyondWindow => return,
            End::Ended(Ending::Closed) => (ItemKind::Event, "stopped"),
            End::Ended(_) => (ItemKind::Event, "recording ended"),
            End::CutShort => (ItemKind::Event, "recording cut short"),
            End::Damaged(_) => (ItemKind::Event, "recording damaged"),
            End::Panicked(_) => (ItemKind::Broken, "panicked"),
            End::Diverged(_) => (ItemKind::Broken, "replay diverged"),
        };
        let text = end.text();
        let (text, detail) = text.split_once('\n').unwrap_or((&text, ""));
        recorder.act(lane, kind, text.to_owned(), detail.to_owned());
        let lane = &mut recorder.picture.lanes[lane];
        if let Some(span) = lane.lives.last_mut() {
            (span.to, span.ended) = (now, label.to_owned());
        }
        if matches!(end, End::Diverged(_)) {
            self.divergence.get_or_insert(Violation {
                oracle: "divergence",
                at: Time::from_nanos(now.saturating_mul(1_000)),
                what: format!("{} {text}", lane.name),
                fingerprint: String::new(),
            });
        }
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// Drivers listen on no port.
const fn is_server(identity: &Identity) -> bool {
    identity.address.port() != 0
}

/// Each server numbers its own requests.
fn unique(request: RequestId, node: NodeId) -> RequestId {
    RequestId(request.0.wrapping_shl(16) | u64::from(node.0))
}
