//! The recorder's part in the host's task: it copies each step into a bounded queue.

use doyen_core::cluster::Watermark;
use doyen_core::input::{Command, Input};
use doyen_core::jobs::server::ServerProcess;
use doyen_core::output::Output;
use doyen_core::process::ClusterView;
use doyen_core::recording::{Ending, Step};
use doyen_core::records::call::CallOperation;
use doyen_core::records::job::INLINE_BYTES_MAX;
use doyen_core::records::silent_drivers::SilentDrivers;
use doyen_core::store::transaction::ReadOutcome;
use doyen_core::time::Time;
use doyen_runtime::host::Decider;
use doyen_support::lock::lock;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, UNIX_EPOCH};

/// The memory of steps that wait for the writer. Beyond it the recording ends.
const QUEUE_BYTES_MAX: usize = 64 << 20;
/// About what an input or an output takes without records and payloads.
const ITEM_BYTES: usize = 512;

/// A server's state machine, and its recording if there is one.
pub struct RecordedServer {
    process: ServerProcess,
    queue: Option<Arc<Queue>>,
    /// The step whose outputs are being drained.
    step: Option<Step>,
}

impl RecordedServer {
    pub(super) fn new(process: ServerProcess, tap: Option<(Arc<Queue>, Step)>) -> Self {
        let (queue, step) = tap.unzip();
        Self {
            process,
            queue,
            step,
        }
    }

    pub const fn watermark(&self) -> &Watermark {
        self.process.watermark()
    }

    pub fn silent_drivers(&self) -> Option<&SilentDrivers> {
        self.process.silent_drivers()
    }

    fn finish_step(&mut self) {
        if let (Some(step), Some(queue)) = (self.step.take(), &self.queue)
            && !queue.push(step)
        {
            self.queue = None;
        }
    }
}

impl Decider for RecordedServer {
    fn handle(&mut self, now: Time, input: Input) {
        if self.queue.is_some() {
            self.step = Some(Step::new(now, wall_clock(), Some(input.clone())));
        }
        self.process.handle(now, input);
    }

    fn poll_output(&mut self) -> Option<Output> {
        let output = self.process.poll_output();
        match (&mut self.step, &output) {
            (Some(step), Some(output)) => step.outputs.push(output.clone()),
            (Some(_), None) => self.finish_step(),
            (None, _) => {}
        }
        output
    }

    fn poll_timeout(&self) -> Option<Time> {
        self.process.poll_timeout()
    }

    fn view(&self, now: Time) -> ClusterView {
        self.process.view(now)
    }
}

impl Drop for RecordedServer {
    fn drop(&mut self) {
        // The host drains every step, so one is left only after a panic. Its input matters most.
        if let Some(step) = &mut self.step {
            step.is_interrupted = true;
        }
        self.finish_step();
        if let Some(queue) = &self.queue {
            queue.close();
        }
    }
}

pub(super) fn wall_clock() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// Steps on their way to a file. The lock is never held during I/O.
pub(super) struct Queue {
    path: PathBuf,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    steps: Vec<Step>,
    bytes: usize,
    /// Once it is set, no step is taken any more: a recording has no gaps.
    ending: Option<Ending>,
}

impl Queue {
    pub(super) fn new(path: PathBuf) -> Self {
        let state = Mutex::default();
        Self { path, state }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// False if the recording has ended.
    pub(super) fn push(&self, step: Step) -> bool {
        let bytes = weight(&step);
        let mut state = self.state();
        if state.ending.is_some() {
            return false;
        }
        state.bytes = state.bytes.saturating_add(bytes);
        if state.bytes > QUEUE_BYTES_MAX {
            state.ending = Some(Ending::SlowDisk);
            drop(state);
            // The writer may hang forever, so it cannot be left to say this.
            self.warn("the disk does not keep up; set doyen.recorder.dir to a faster one");
            return false;
        }
        state.steps.push(step);
        true
    }

    /// The waiting steps, and the ending if no further ones follow.
    pub(super) fn take(&self) -> (Vec<Step>, Option<Ending>) {
        let mut state = self.state();
        state.bytes = 0;
        (std::mem::take(&mut state.steps), state.ending)
    }

    pub(super) fn close(&self) {
        self.state().ending.get_or_insert(Ending::Closed);
    }

    /// Ends the recording before its incarnation ends.
    pub(super) fn fail(&self, why: &str) {
        self.close();
        self.take();
        self.warn(why);
    }

    fn warn(&self, why: &str) {
        let event = "recording-ended";
        let file = self.path.display();
        tracing::warn!(event, %file, why, "the flight recording has ended; the server continues");
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

/// About how much memory a step keeps alive.
fn weight(step: &Step) -> usize {
    let input = match &step.input {
        Some(Input::Read {
            outcome: ReadOutcome::Snapshot(snapshot),
            ..
        }) => {
            let records = snapshot.records.values();
            records.map(|stored| stored.value.len() + ITEM_BYTES).sum()
        }
        Some(Input::Command(command)) => match command.unpinned() {
            Command::Call { call, .. } => match &call.operation {
                CallOperation::CreateContext { settings, .. } => settings.len(),
                CallOperation::DeleteContext { .. } => 0,
            },
            Command::Submit { job, .. } => {
                INLINE_BYTES_MAX + job.adhoc.as_ref().map_or(0, |adhoc| adhoc.settings.len())
            }
            _ => 0,
        },
        _ => 0,
    };
    let outputs = step.outputs.iter().map(|output| match output {
        Output::Commit { transaction, .. } => ITEM_BYTES + transaction.encoded_bytes(),
        _ => ITEM_BYTES,
    });
    ITEM_BYTES + input + outputs.sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_core::cluster::Founding;
    use doyen_core::config::Config;
    use doyen_core::identity::{Address, ClusterId, Identity, Incarnation};
    use doyen_core::records::cluster::Secret;

    #[test]
    fn unfinished_step_keeps_its_input() {
        let config = Config::new(Vec::new()).validate().unwrap();
        let me = Identity::new(Address::new("h", 1), Incarnation(1));
        let cluster = ClusterId::new("k");
        let secret = Secret("s".into());
        let server = ServerProcess::new(config, me, Founding { cluster, secret }, Time::ZERO);
        let queue = Arc::new(Queue::new(PathBuf::new()));
        let tap = (queue.clone(), Step::new(Time::ZERO, Duration::ZERO, None));
        let mut recorded = RecordedServer::new(server, Some(tap));
        while recorded.poll_output().is_some() {}
        recorded.handle(Time::ZERO, Input::Timeout);
        drop(recorded);
        let (steps, ending) = queue.take();
        let steps: Vec<_> = steps
            .into_iter()
            .map(|s| (s.input, s.is_interrupted))
            .collect();
        assert_eq!(steps, [(None, false), (Some(Input::Timeout), true)]);
        assert_eq!(ending, Some(Ending::Closed));
    }

    #[test]
    fn hung_writer_leaves_no_gap() {
        let queue = Queue::new(PathBuf::new());
        let step = || Step::new(Time::ZERO, Duration::ZERO, Some(Input::Timeout));
        let taken = (0..).take_while(|_| queue.push(step())).count();
        assert_eq!(taken, QUEUE_BYTES_MAX / ITEM_BYTES);
        let (steps, ending) = queue.take();
        assert_eq!((steps.len(), ending), (taken, Some(Ending::SlowDisk)));
        assert!(!queue.push(step()), "also when there is room again");
    }
}
