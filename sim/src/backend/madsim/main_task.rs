//! The main task of a run. It owns the environment, gives it the notes of the processes, and handles
//! its events as madsim's time passes.

use super::adapters::{Mailbox, Note};
use super::machines::{Machines, Simulation};
use super::recording::Recording;
use crate::backend::{HarnessFault, Ran};
use crate::env::events::Pid;
use crate::env::executor::Executor;
use crate::env::outputs::CrashPoint;
use crate::env::phases::PHASES;
use crate::env::process::MakeMember;
use crate::env::random::{Purpose, Streams};
use crate::schedule::model::Schedule;
use crate::trace::observation::{Ended, NodeId, Observation, Sink};
use doyen_core::input::{Input, Ticket};
use doyen_core::output::{Output, StopReason};
use doyen_core::time::Time;
use doyen_runtime::simulated::{Net, sleep_until};
use madsim::runtime::Runtime;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub(super) fn run(
    schedule: &Schedule,
    service: Option<Arc<dyn MakeMember>>,
    sink: &mut dyn Sink,
    records: bool,
) -> Result<(Ran, Recording), HarnessFault> {
    simulate(schedule, service, sink, records, async |mut env| {
        for phase in PHASES {
            if let Some(until) = env.enter(phase) {
                env.run_until(until).await;
            }
        }
        for id in env.nodes.ids() {
            env.release(id, &Ended::Killed);
        }
        env.executor.mailbox.net.stop();
        // The tasks of a killed node are dropped in a turn of their own.
        madsim::time::sleep(Duration::from_millis(1)).await;
        let ran = Ran {
            events: env.events,
            simulated: env.now.since(Time::ZERO),
            store: env.store.model,
        };
        (ran, env.executor.recording.unwrap_or_default())
    })
}

/// Runs `main` as the main task of a new madsim runtime, with the environment of a schedule.
pub(super) fn simulate<S: Sink, T>(
    schedule: &Schedule,
    service: Option<Arc<dyn MakeMember>>,
    sink: S,
    records: bool,
    main: impl AsyncFnOnce(Simulation<S>) -> T,
) -> Result<T, HarnessFault> {
    let streams = Streams::new(schedule.seed, &schedule.seeds);
    let seed = |purpose| streams.stream(purpose, u64::MAX, u64::MAX).next();
    let runtime = Runtime::with_seed_and_config(seed(Purpose::Host), madsim::Config::default());
    runtime.add_simulator::<Net>();
    runtime.block_on(async {
        let net = Net::current();
        net.seed(seed(Purpose::Latency));
        madsim::task::spawn(net.clone().pump());
        let machines = Machines {
            mailbox: Arc::new(Mailbox::new(net)),
            requests: BTreeMap::new(),
            recording: records.then(Recording::default),
        };
        Ok(main(Simulation::new(schedule, service, machines, sink)?).await)
    })
}

/// Messages that reached a crash point.
type Reached = Vec<(Pid, Output, CrashPoint)>;

impl<S: Sink> Simulation<S> {
    /// Lets time pass up to `until`, unless the phase ends earlier.
    pub(super) async fn run_until(&mut self, until: Time) {
        let mailbox = self.executor.mailbox.clone();
        loop {
            let now = mailbox.now().min(until);
            // No task runs during this turn. The notes come first, because they have happened
            // already, while an event could still kill their process.
            self.read_notes(now);
            self.advance(now);
            for node in self.nodes.iter() {
                if let Some(process) = &node.runtime.process {
                    process.port.shared().crash_points = node.crash_points.clone();
                }
            }
            if now >= until || self.is_phase_over() {
                return;
            }
            let next = self.queue.next_at().map_or(until, |next| next.min(until));
            tokio::select! {
                biased;
                () = mailbox.urgent.notified() => {}
                () = sleep_until(next.as_nanos()) => {}
            }
        }
    }

    fn read_notes(&mut self, now: Time) {
        let mut reached = Reached::new();
        for (at, id, note) in self.executor.mailbox.take() {
            // Each turn of a task takes some nanoseconds, so an event may be slightly overdue.
            let next_event = self.queue.next_at().unwrap_or(now);
            self.now = self.now.max(at.min(now).min(next_event));
            self.events = self.events.saturating_add(1);
            self.read_note(id, note, &mut reached);
        }
        for (pid, output, point) in reached {
            if self.is_living(pid) {
                self.trigger(pid.node, output, point);
            }
        }
    }

    fn read_note(&mut self, id: NodeId, note: Note, reached: &mut Reached) {
        let recording = self.executor.recording.as_mut();
        let node = &mut self.nodes[id];
        match (note, &mut node.runtime.process) {
            (Note::Answer(request, answer), _) => {
                if let (Some(recording), Some(answer)) = (recording, &answer) {
                    recording.answered(request, answer);
                }
                self.executor.requests.remove(&request);
                self.answered(request, answer.as_deref());
            }
            // Its process has panicked earlier in this batch.
            (_, None) => {}
            (Note::Created(spec, clock), _) => {
                if *spec.identity() != *node.identity {
                    self.stopped(id, StopReason::Reincarnate);
                    self.begin_incarnation(id, spec.identity().clone());
                }
                if let Some(recording) = &mut self.executor.recording {
                    recording.created(id, *spec, clock);
                }
            }
            (Note::Started(handle), Some(process)) => {
                process.handle = Some(handle);
                for command in std::mem::take(&mut process.early_commands) {
                    Machines::deliver(self, id, Input::Command(command));
                }
            }
            (Note::Input(clock, input), _) => self.note_input(id, clock, &input),
            (Note::Output(output), _) => self.note_output(id, *output, reached),
            (Note::Commit(transaction, caller), Some(process)) => {
                let decided = process.pending.begin(|output| {
                    matches!(output, Output::Commit { transaction: t, .. } if *t == transaction)
                });
                let ticket = ticket_of(decided.as_ref(), self.events);
                process.commits.insert(ticket, caller);
                self.begun(
                    id,
                    Output::Commit {
                        ticket,
                        transaction,
                    },
                    decided.is_some(),
                );
            }
            (Note::Read(query, caller), Some(process)) => {
                let is_it = |o: &Output| matches!(o, Output::Read { query: q, .. } if *q == query);
                let decided = process.pending.begin(is_it);
                let ticket = ticket_of(decided.as_ref(), self.events);
                process.reads.insert(ticket, caller);
                self.begun(id, Output::Read { ticket, query }, decided.is_some());
            }
            (Note::Effect(effect), Some(process)) => {
                let output = Output::Effect(*effect);
                let decided = process.pending.begin(|pending| *pending == output);
                self.begun(id, output, decided.is_some());
            }
            (Note::Watch(watcher), Some(process)) => process.watchers.push(watcher),
            (Note::StoreId(caller), _) => {
                let _ = caller.send(self.nodes[id].is_relayed() || self.store_is_open(id));
            }
            (Note::Stopped(reason), _) => self.stopped(id, reason),
            (Note::Panicked(message), _) => self.panicked(id, &message),
        }
    }

    fn note_input(&mut self, node: NodeId, clock: Time, input: &Input) {
        if let Some(recording) = &mut self.executor.recording {
            recording.input(node, clock, input);
        }
        if *input == Input::Timeout {
            self.count_wake(node);
        }
        self.route_sees_input(node, input);
        self.observe(&Observation::Input { node, clock, input });
    }

    fn note_output(&mut self, id: NodeId, output: Output, reached: &mut Reached) {
        if let Some(recording) = &mut self.executor.recording {
            recording.output(id, &output);
        }
        self.route_sees_output(id, &output);
        self.observe(&Observation::Output {
            node: id,
            output: &output,
        });
        let node = &mut self.nodes[id];
        match output {
            Output::Commit { .. } | Output::Read { .. } | Output::Effect(_) => {
                if let Some(process) = &mut node.runtime.process {
                    process.pending.push(self.now.as_nanos(), output);
                }
            }
            Output::Send { .. } => {
                if let Some(point) = node.crash_points.reached_by(&output) {
                    reached.push((node.pid, output, point));
                }
            }
            Output::Credentials(credentials) => {
                node.process.cluster = credentials.map(|credentials| credentials.cluster);
            }
            _ => {}
        }
    }

    /// The runtime has begun a store call or an effect: the environment carries it out.
    fn begun(&mut self, id: NodeId, output: Output, was_decided: bool) {
        if let Some(recording) = &mut self.executor.recording {
            recording.carried_out(id, was_decided.then_some(&output));
        }
        self.nodes[id].process.outputs.push_back(output);
        self.plan_carry_out(id, |_| Duration::ZERO);
    }
}

/// The ticket of a store call. One that core never asked for gets a ticket that core does not use.
fn ticket_of(decided: Option<&Output>, unique: u64) -> Ticket {
    match decided {
        Some(Output::Commit { ticket, .. } | Output::Read { ticket, .. }) => *ticket,
        _ => Ticket(u64::MAX - unique),
    }
}
