//! The replay of one file, one step ahead of what is shown.

use super::{Event, words};
use crate::panics::caught;
use crate::trace::describe;
use doyen_core::output::Output;
use doyen_core::recording::{Ending, Replay, ReplayError, Step};
use std::io::Read;
use std::path::PathBuf;
use std::time::Duration;

/// An input that comes so long after a timer was due shows that the server did not run.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// One recording, and how far its replay has come.
pub(crate) struct Track {
    pub(crate) path: PathBuf,
    pub(crate) replay: Replay<Box<dyn Read>>,
    pub(crate) start: Duration,
    pub(crate) steps: u64,
    pub(crate) decisions: u64,
    /// How long the server was paused before the current step.
    pub(crate) pause: Option<Duration>,
    pub(crate) end: Option<End>,
    /// What follows a divergence.
    pub(crate) rest: Option<Rest>,
    wall: Duration,
    step: Option<Step>,
}

/// The steps from a divergence on. They are read, but not replayed, so only their inputs are known.
pub(crate) struct Rest {
    steps: u64,
    wall: Duration,
    /// The step that diverged, until it is shown.
    first: Option<Step>,
    end: Option<End>,
}

/// How the replay of a recording ended.
#[derive(Clone, Debug)]
pub(crate) enum End {
    /// The writer ended the recording.
    Ended(Ending),
    CutShort,
    /// The window ends before the recording does.
    BeyondWindow,
    /// The server panicked; with the message if the replay does too.
    Panicked(Option<String>),
    Diverged(String),
    Damaged(String),
}

impl Track {
    pub(crate) fn new(path: PathBuf, replay: Replay<Box<dyn Read>>) -> Self {
        Self {
            path,
            start: replay.wall(),
            wall: replay.wall(),
            replay,
            steps: 0,
            decisions: 0,
            pause: None,
            end: None,
            rest: None,
            step: None,
        }
    }

    /// The wall-clock time of the current event.
    pub(crate) fn wall(&self) -> Duration {
        self.rest.as_ref().map_or(self.wall, |rest| rest.wall)
    }

    /// The wall-clock time up to which it was replayed.
    pub(crate) const fn replayed_until(&self) -> Duration {
        self.wall
    }

    /// The number of steps that were read, replayed or not.
    pub(crate) fn steps_read(&self) -> u64 {
        self.steps + self.rest.as_ref().map_or(0, |rest| rest.steps)
    }

    /// Why nothing more is read. A divergence ends only the replay.
    pub(crate) fn last_end(&self) -> Option<&End> {
        self.rest
            .as_ref()
            .map_or(self.end.as_ref(), |rest| rest.end.as_ref())
    }

    /// The server's name in texts and on its lane.
    pub(crate) fn name(&self) -> String {
        describe::name(&self.replay.identity().address)
    }

    pub(super) fn event(&self) -> Option<Event<'_>> {
        let step = self.step.as_ref().map(Event::Step);
        step.or_else(|| self.last_end().or(self.end.as_ref()).map(Event::End))
    }

    pub(super) fn advance(&mut self, until: Duration) {
        let Some(rest) = &mut self.rest else {
            return self.replay_step(until);
        };
        (self.step, self.pause) = (rest.first.take(), None);
        if self.step.is_some() {
            return;
        }
        let result = self.replay.read_step();
        rest.wall = self.replay.wall().min(until);
        rest.end = Some(match result {
            _ if self.replay.wall() > until => End::BeyondWindow,
            Ok(Some(step)) => {
                rest.steps += 1;
                self.step = Some(step);
                return;
            }
            Ok(None) if self.replay.is_interrupted() => End::Panicked(None),
            Ok(None) => self.replay.ending().map_or(End::CutShort, End::Ended),
            Err(error) => End::Damaged(error.to_string()),
        });
    }

    fn replay_step(&mut self, until: Duration) {
        let last_input = self
            .step
            .as_ref()
            .map(|step| step.clock)
            .unwrap_or_default();
        let was_interrupted = self.step.take().is_some_and(|step| step.is_interrupted);
        // As in rule S5, no pause began before the last input.
        let due = self.replay.poll_timeout().map(|due| due.max(last_input));
        let result = caught(|| self.replay.next_step());
        self.wall = self.replay.wall().min(until);
        let mut first = None;
        self.end = Some(match result {
            _ if self.replay.wall() > until => End::BeyondWindow,
            _ if was_interrupted => End::Panicked(None),
            Ok(Ok(Some(step))) => {
                self.steps += 1;
                self.decisions += step.outputs.len() as u64;
                let late = due.map(|due| step.clock.since(due));
                self.pause = late.filter(|late| *late >= PAUSE_MIN);
                self.step = Some(step);
                return;
            }
            Ok(Ok(None)) => self.replay.ending().map_or(End::CutShort, End::Ended),
            Ok(Err(ReplayError::Diverged {
                mut step,
                difference,
                ..
            })) => {
                let how = self.divergence(&step, &difference);
                step.outputs.clear();
                first = Some(*step);
                End::Diverged(how)
            }
            Ok(Err(error)) => End::Damaged(error.to_string()),
            Err(panic) if self.replay.is_interrupted() => End::Panicked(Some(panic.to_string())),
            Err(panic) => End::Diverged(format!(
                "in step {} the replay panics, and the server did not: {panic}",
                self.steps + 1
            )),
        });
        if matches!(self.end, Some(End::Diverged(_))) {
            self.rest = Some(Rest {
                steps: 1,
                wall: self.wall,
                first,
                end: None,
            });
        }
    }

    fn divergence(&self, step: &Step, difference: &str) -> String {
        let input = step.input.as_ref();
        let input = input.map_or_else(|| "the start".to_owned(), words::input_kind);
        let mut text = format!("in step {}, after {input}: {difference}", self.steps + 1);
        let outputs = step.outputs.iter();
        for output in outputs.filter(|output| !matches!(output, Output::Beat(_))) {
            let detail = words::readable(&describe::detail(output));
            text = format!("{text}\n  replayed: {detail}");
        }
        text
    }
}

impl End {
    /// Its name in JSON.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Ended(Ending::SizeLimit) => "size-limit",
            Self::Ended(Ending::SlowDisk) => "slow-disk",
            Self::Ended(Ending::FullDisk) => "full-disk",
            Self::Ended(_) => "closed",
            Self::CutShort => "cut-short",
            Self::BeyondWindow => "beyond-window",
            Self::Panicked(_) => "panicked",
            Self::Diverged(_) => "diverged",
            Self::Damaged(_) => "damaged",
        }
    }

    /// A phrase that follows the server's name.
    pub(crate) fn text(&self) -> String {
        let ends = |why: &str| format!("ends its recording{why}");
        match self {
            Self::Ended(Ending::SizeLimit) => ends(" at doyen.recorder.max-file-size"),
            Self::Ended(Ending::SlowDisk) => ends(": the disk does not keep up"),
            Self::Ended(Ending::FullDisk) => ends(": the disk is nearly full"),
            Self::Ended(_) => ends(""),
            Self::CutShort => "has a recording that is cut short here: it was killed, could not \
                               write, or was still running"
                .to_owned(),
            Self::BeyondWindow => "has a recording that continues after --to".to_owned(),
            Self::Panicked(Some(panic)) => format!("panics, and so does the replay: {panic}"),
            Self::Panicked(None) => "panics, but the replay does not; see its log".to_owned(),
            Self::Diverged(how) => format!("DIVERGES {how}"),
            Self::Damaged(how) => format!("has a recording that cannot be read further: {how}"),
        }
    }
}
