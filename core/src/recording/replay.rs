//! Feeds a recording to a new state machine, and compares its decisions with the recorded ones.

use super::decision::decisions;
use super::frames::{Batch, Decision, Entry, ending_of, read_first_line, read_frame};
use super::header::{Header, Versions};
use super::inputs::InputCodec;
use super::{Ending, ReplayError, Step};
use crate::config::ValidConfig;
use crate::identity::Identity;
use crate::input::Input;
use crate::jobs::server::ServerProcess;
use crate::time::Time;
use crate::view::ClusterView;
use prost::Message as _;
use std::io::Read;
use std::time::Duration;

/// The replay of one recording. It holds one batch of steps at a time, however long the recording is.
///
/// The state machine runs in the caller's thread, so a panic of the recorded server happens again there.
#[derive(Debug)]
pub struct Replay<R> {
    source: R,
    header: Header,
    config: ValidConfig,
    server: ServerProcess,
    inputs: InputCodec,
    entries: std::vec::IntoIter<Entry>,
    clock: Time,
    wall: Duration,
    is_interrupted: bool,
    ending: Option<Ending>,
}

impl<R: Read> Replay<R> {
    /// Reads the header of a recording that this version wrote.
    ///
    /// # Errors
    /// It is no recording, has another format or version, or its header is incomplete or damaged.
    pub fn open(source: R) -> Result<Self, ReplayError> {
        Self::start(source, |versions| *versions == Versions::own())
    }

    /// The same for a recording of any version. A divergence may then come from changed rules.
    ///
    /// # Errors
    /// As [`open`](Self::open). [`ReplayError::Version`] means that the header has changed too much.
    pub fn open_any_version(source: R) -> Result<Self, ReplayError> {
        Self::start(source, |_| true)
    }

    fn start(mut source: R, accepts: fn(&Versions) -> bool) -> Result<Self, ReplayError> {
        read_first_line(&mut source)?;
        let bytes = read_frame(&mut source)?.ok_or(ReplayError::Empty)?;
        let versions: Versions = serde_json::from_slice(&bytes).map_err(ReplayError::damaged)?;
        let header = serde_json::from_slice::<Header>(&bytes);
        if !accepts(&versions) || (header.is_err() && versions != Versions::own()) {
            let Versions { version, rules } = versions;
            return Err(ReplayError::Version { version, rules });
        }
        let header = header.map_err(ReplayError::damaged)?;
        let config = header.valid_config().map_err(ReplayError::damaged)?;
        Ok(Self {
            source,
            server: header.server(config.clone()),
            config,
            inputs: InputCodec::default(),
            entries: Vec::new().into_iter(),
            clock: header.clock,
            wall: header.wall,
            header,
            is_interrupted: false,
            ending: None,
        })
    }

    /// Replays one step, which has placeholders in its input and outputs. `None` at the end.
    ///
    /// # Errors
    /// The recording is damaged, or the replay diverges. After a divergence,
    /// [`read_step`](Self::read_step) reads the remaining steps.
    pub fn next_step(&mut self) -> Result<Option<Step>, ReplayError> {
        let Some((mut step, recorded)) = self.decode_step()? else {
            return Ok(None);
        };
        let is_due = self
            .server
            .poll_timeout()
            .is_some_and(|due| due <= self.clock);
        // A host sends a timeout only when it is due.
        if step.input == Some(Input::Timeout) && !is_due {
            let difference = "the server's timer fired, but the replay has none that is due".into();
            let step = Box::new(step);
            return Err(ReplayError::Diverged { step, difference });
        }
        if let Some(input) = &step.input {
            self.server.handle(self.clock, input.clone());
        }
        step.outputs = std::iter::from_fn(|| self.server.poll_output()).collect();
        let mut replayed = decisions(&step.outputs);
        if step.is_interrupted {
            replayed.truncate(recorded.len());
        }
        if replayed == recorded {
            return Ok(Some(step));
        }
        Err(ReplayError::Diverged {
            step: Box::new(step),
            difference: difference(&recorded, &replayed),
        })
    }

    /// Reads one step without replaying it, so it has no outputs. `None` at the end. The state
    /// machine stays behind, and no later step can be replayed.
    ///
    /// # Errors
    /// The recording is damaged.
    pub fn read_step(&mut self) -> Result<Option<Step>, ReplayError> {
        Ok(self.decode_step()?.map(|(step, _)| step))
    }

    fn decode_step(&mut self) -> Result<Option<(Step, Vec<Decision>)>, ReplayError> {
        let Some(entry) = self.next_entry()? else {
            return Ok(None);
        };
        let after = Duration::from_nanos(entry.after_ns);
        let expected = self.wall.saturating_add(after);
        self.clock = self.clock.after(after);
        self.wall = entry.wall_us.map_or(expected, Duration::from_micros);
        self.is_interrupted = entry.is_interrupted;
        let input = entry.body.map(|body| self.inputs.decode(body));
        let mut step = Step::new(self.clock, self.wall, input.transpose()?);
        step.is_interrupted = entry.is_interrupted;
        Ok(Some((step, entry.decisions)))
    }

    fn next_entry(&mut self) -> Result<Option<Entry>, ReplayError> {
        while self.entries.len() == 0 && self.ending.is_none() {
            let Some(bytes) = read_frame(&mut self.source)? else {
                break;
            };
            let batch = Batch::decode(bytes.as_slice()).map_err(ReplayError::damaged)?;
            self.entries = batch.entries.into_iter();
            self.ending = ending_of(batch.ending);
        }
        Ok(self.entries.next())
    }

    /// The recorded server.
    #[must_use]
    pub const fn identity(&self) -> &Identity {
        &self.header.identity
    }

    /// The version of the program that wrote it, which repeats its decisions.
    #[must_use]
    pub fn version(&self) -> &str {
        &self.header.versions.version
    }

    /// The version of that program's [rules](super::RULES).
    #[must_use]
    pub const fn rules(&self) -> u32 {
        self.header.versions.rules
    }

    /// Its configuration.
    #[must_use]
    pub const fn config(&self) -> &ValidConfig {
        &self.config
    }

    /// The wall-clock time of the latest step, since the Unix epoch; at first that of the start.
    #[must_use]
    pub const fn wall(&self) -> Duration {
        self.wall
    }

    /// Whether the recorded server panicked in the latest step.
    #[must_use]
    pub const fn is_interrupted(&self) -> bool {
        self.is_interrupted
    }

    /// When the server's next timer was due after the latest step, by its own clock.
    #[must_use]
    pub const fn poll_timeout(&self) -> Option<Time> {
        self.server.poll_timeout()
    }

    /// What the server knew of the cluster after the latest step.
    #[must_use]
    pub fn view(&self) -> ClusterView {
        self.server.view(self.clock)
    }

    /// After the last step: why the recording ended. `None` if it is cut short.
    #[must_use]
    pub const fn ending(&self) -> Option<Ending> {
        self.ending
    }
}

fn difference(recorded: &[Decision], replayed: &[Decision]) -> String {
    let kinds = |decisions: &[Decision]| {
        let kinds: Vec<&str> = decisions.iter().map(|each| each.kind.as_str()).collect();
        format!("[{}]", kinds.join(", "))
    };
    let server = kinds(recorded);
    let replay = kinds(replayed);
    let differing = recorded.iter().zip(replayed).find(|(a, b)| a != b);
    match differing {
        Some((decision, _)) if server == replay => {
            let kind = &decision.kind;
            format!("the server and the replay both decided {server}, but `{kind}` differs")
        }
        _ => format!("the server decided {server}, the replay {replay}"),
    }
}
