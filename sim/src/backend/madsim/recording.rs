//! The conformance check. The inputs of each incarnation are replayed into a bare core, which must give
//! the same outputs; and each output was carried out once, or lost with its process.

use crate::env::lifecycle::ProcessSpec;
use crate::trace::observation::NodeId;
use doyen_core::identity::Identity;
use doyen_core::input::{Input, RequestId};
use doyen_core::output::{Answer, Output};
use doyen_core::time::Time;
use doyen_core::wire::Message;
use std::collections::BTreeMap;
use std::time::Duration;

/// One input of a process, or its start, and the outputs that followed.
#[derive(Clone, Debug)]
struct Step {
    clock: Time,
    input: Option<Input>,
    outputs: Vec<Output>,
}

#[derive(Clone, Debug)]
struct RecordedProcess {
    spec: ProcessSpec,
    steps: Vec<Step>,
    carried_out: Vec<Output>,
    lost: Vec<Output>,
    /// What the runtime never began, though it had the time.
    forgotten: Vec<Output>,
    /// The number of operations that were carried out without an output of core.
    unwanted: u64,
    ended: bool,
}

/// All inputs and outputs of the processes of a run.
#[derive(Clone, Debug, Default)]
pub struct Recording {
    processes: Vec<RecordedProcess>,
    current: BTreeMap<NodeId, usize>,
    answered: Vec<(RequestId, Answer)>,
}

/// Why a recording does not conform.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mismatch {
    /// A bare core gives other outputs.
    #[error("{0}")]
    Differs(String),
    /// An output was carried out twice, was neither carried out nor lost, or did not come from
    /// core.
    #[error("not accounted for: {0}")]
    Unaccounted(String),
}

/// The totals of a conforming recording.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Conformance {
    /// Incarnations replayed.
    pub lives: u64,
    /// Inputs replayed.
    pub inputs: u64,
    /// Outputs that were equal.
    pub outputs: u64,
    /// Commits, reads and effects carried out once.
    pub carried_out: u64,
    /// Those that were lost with their process.
    pub lost: u64,
    /// Messages received, each of them sent once.
    pub messages: u64,
    /// Answers that clients got, each of them given once.
    pub answers: u64,
    /// The max delay of a timer. The timers of a paused process fire late.
    pub latest_wake: Duration,
}

impl Recording {
    pub(super) fn created(&mut self, node: NodeId, spec: ProcessSpec, clock: Time) {
        let first = Step {
            clock,
            input: None,
            outputs: Vec::new(),
        };
        self.current.insert(node, self.processes.len());
        self.processes.push(RecordedProcess {
            spec,
            steps: vec![first],
            carried_out: Vec::new(),
            lost: Vec::new(),
            forgotten: Vec::new(),
            unwanted: 0,
            ended: false,
        });
    }

    fn process(&mut self, node: NodeId) -> Option<&mut RecordedProcess> {
        self.processes.get_mut(*self.current.get(&node)?)
    }

    pub(super) fn input(&mut self, node: NodeId, clock: Time, input: &Input) {
        if let Some(process) = self.process(node) {
            process.steps.push(Step {
                clock,
                input: Some(input.clone()),
                outputs: Vec::new(),
            });
        }
    }

    pub(super) fn output(&mut self, node: NodeId, output: &Output) {
        if let Some(step) = self
            .process(node)
            .and_then(|process| process.steps.last_mut())
        {
            step.outputs.push(output.clone());
        }
    }

    pub(super) fn carried_out(&mut self, node: NodeId, output: Option<&Output>) {
        if let Some(process) = self.process(node) {
            match output {
                Some(output) => process.carried_out.push(output.clone()),
                None => process.unwanted = process.unwanted.saturating_add(1),
            }
        }
    }

    pub(super) fn lost(&mut self, node: NodeId, output: &Output) {
        if let Some(process) = self.process(node) {
            process.lost.push(output.clone());
        }
    }

    pub(super) fn forgotten(&mut self, node: NodeId, output: &Output) {
        if let Some(process) = self.process(node) {
            process.forgotten.push(output.clone());
        }
    }

    pub(super) fn ended(&mut self, node: NodeId) {
        if let Some(process) = self.process(node) {
            process.ended = true;
        }
        self.current.remove(&node);
    }

    pub(super) fn answered(&mut self, request: RequestId, answer: &Answer) {
        self.answered.push((request, answer.clone()));
    }

    /// Replays every incarnation into a bare core and accounts for everything.
    ///
    /// # Errors
    /// The first difference, in words.
    pub fn check(&self) -> Result<Conformance, Mismatch> {
        let mut found = Conformance::default();
        for process in &self.processes {
            process.replay(&mut found)?;
            process.account(&mut found)?;
        }
        self.check_messages(&mut found)?;
        self.check_answers(&mut found)?;
        Ok(found)
    }

    fn check_messages(&self, found: &mut Conformance) -> Result<(), Mismatch> {
        let mut sent: BTreeMap<(Identity, Identity), Vec<&Message>> = BTreeMap::new();
        for process in &self.processes {
            for output in process.steps.iter().flat_map(|step| &step.outputs) {
                if let Output::Send { to, message } = output {
                    let way = (process.spec.identity().clone(), to.clone());
                    sent.entry(way).or_default().push(message);
                }
            }
        }
        for process in &self.processes {
            for input in process.steps.iter().filter_map(|step| step.input.as_ref()) {
                let Input::Message { from, message } = input else {
                    continue;
                };
                let to = process.spec.identity();
                let on_the_way = sent.get_mut(&(from.clone(), to.clone()));
                let taken = on_the_way.and_then(|messages| {
                    let at = messages.iter().position(|sent| *sent == message)?;
                    Some(messages.remove(at))
                });
                if taken.is_none() {
                    return Err(Mismatch::Unaccounted(format!(
                        "{to} received a message from {from} that was not sent, or received it \
                         twice: {message:?}"
                    )));
                }
                found.messages = found.messages.saturating_add(1);
            }
        }
        Ok(())
    }

    fn check_answers(&self, found: &mut Conformance) -> Result<(), Mismatch> {
        let mut given: BTreeMap<RequestId, &Answer> = BTreeMap::new();
        let outputs = self.processes.iter().flat_map(|process| &process.steps);
        for output in outputs.flat_map(|step| &step.outputs) {
            if let Output::Answer { request, answer } = output
                && given.insert(*request, answer).is_some()
            {
                return Err(Mismatch::Unaccounted(format!(
                    "{request:?} was answered twice"
                )));
            }
        }
        for (request, answer) in &self.answered {
            match given.remove(request) {
                Some(given) if given == answer => {
                    found.answers = found.answers.saturating_add(1);
                }
                Some(given) => {
                    return Err(Mismatch::Unaccounted(format!(
                        "{request:?}: core answered {given:?}, but the client got {answer:?}"
                    )));
                }
                // The host itself answers 503 when its process stops.
                None if matches!(answer, Answer::NotReady { .. }) => {}
                None => {
                    return Err(Mismatch::Unaccounted(format!(
                        "{request:?} got the answer {answer:?}, which core never gave"
                    )));
                }
            }
        }
        Ok(())
    }
}

impl RecordedProcess {
    fn replay(&self, found: &mut Conformance) -> Result<(), Mismatch> {
        let mut bare = self.spec.clone().build(self.steps[0].clock);
        let who = self.spec.identity();
        let last = self.steps.len().saturating_sub(1);
        for (at, step) in self.steps.iter().enumerate() {
            if let Some(input) = &step.input {
                if *input == Input::Timeout {
                    let due = bare.poll_timeout().filter(|due| *due <= step.clock);
                    let due = due.ok_or_else(|| {
                        Mismatch::Differs(format!(
                            "{who} got a timeout at {}, though none was due",
                            step.clock
                        ))
                    })?;
                    found.latest_wake = found.latest_wake.max(step.clock.since(due));
                }
                bare.handle(step.clock, input.clone());
                found.inputs = found.inputs.saturating_add(1);
            }
            let outputs: Vec<Output> = std::iter::from_fn(|| bare.poll_output()).collect();
            // A process that died in the middle of its outputs has emitted only the first of them.
            let died = self.ended && at == last && outputs.starts_with(&step.outputs);
            if outputs != step.outputs && !died {
                return Err(Mismatch::Differs(format!(
                    "{who}, step {at} at {}, input {:?}: a bare core outputs {outputs:?}, but \
                     under the runtime it output {:?}",
                    step.clock, step.input, step.outputs
                )));
            }
            let equal = u64::try_from(step.outputs.len()).unwrap_or(u64::MAX);
            found.outputs = found.outputs.saturating_add(equal);
        }
        found.lives = found.lives.saturating_add(1);
        Ok(())
    }

    fn account(&self, found: &mut Conformance) -> Result<(), Mismatch> {
        let who = self.spec.identity();
        if self.unwanted > 0 {
            return Err(Mismatch::Unaccounted(format!(
                "{who}: {} commits or effects were carried out twice, or without an output of core",
                self.unwanted
            )));
        }
        if let Some(first) = self.forgotten.first() {
            let count = self.forgotten.len();
            return Err(Mismatch::Unaccounted(format!(
                "{who}: the runtime never began {count} operations, such as {first:?}"
            )));
        }
        let is_act = |output: &&Output| {
            matches!(
                output,
                Output::Commit { .. } | Output::Read { .. } | Output::Effect(_)
            )
        };
        let outputs = self.steps.iter().flat_map(|step| &step.outputs);
        let wanted = outputs.filter(is_act).count();
        let done = self.carried_out.len().saturating_add(self.lost.len());
        if wanted != done {
            return Err(Mismatch::Unaccounted(format!(
                "{who}: core requested {wanted} operations, but {done} were carried out or lost"
            )));
        }
        let count = |n: usize| u64::try_from(n).unwrap_or(u64::MAX);
        found.carried_out = found
            .carried_out
            .saturating_add(count(self.carried_out.len()));
        found.lost = found.lost.saturating_add(count(self.lost.len()));
        Ok(())
    }
}
