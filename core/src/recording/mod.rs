//! Flight recordings: the inputs of one server's state machine, with a digest of each decision.
//!
//! An [`Encoder`] turns [`Step`]s into bytes, with placeholders for secrets and job payloads. A
//! [`Replay`] feeds those bytes to a new state machine and checks that it decides the same. Files,
//! threads and compression are left to the caller.
//!
//! ```
//! use doyen_core::cluster::Founding;
//! use doyen_core::config::Config;
//! use doyen_core::identity::{Address, ClusterId, Identity, Incarnation};
//! use doyen_core::jobs::server::ServerProcess;
//! use doyen_core::records::cluster::Secret;
//! use doyen_core::recording::{Encoder, Ending, Replay, Step};
//! use doyen_core::time::Time;
//! use std::time::Duration;
//!
//! let me = Identity::new(Address::new("host", 2552), Incarnation(1));
//! let config = Config::new(vec![me.address.clone()]).validate()?;
//! let founding = Founding { cluster: ClusterId::new("demo"), secret: Secret("hunter2".into()) };
//! let mut server = ServerProcess::new(config.clone(), me.clone(), founding.clone(), Time::ZERO);
//!
//! let mut start = Step::new(Time::ZERO, Duration::from_secs(1_800_000_000), None);
//! start.outputs.extend(std::iter::from_fn(|| server.poll_output()));
//! let mut encoder = Encoder::new(&config, &me, &founding, start.clock, start.wall);
//! encoder.step(&start);
//! let bytes = [encoder.take(), Encoder::end(Ending::Closed)].concat();
//!
//! let mut replay = Replay::open(bytes.as_slice())?;
//! assert_eq!(replay.next_step()?.map(|step| step.outputs), Some(start.outputs));
//! assert!(replay.next_step()?.is_none());
//! assert_eq!(replay.ending(), Some(Ending::Closed));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod decision;
mod encoder;
mod error;
mod frames;
mod header;
mod inputs;
mod redact;
mod replay;
mod shapes;
#[cfg(test)]
mod tests;

pub use encoder::Encoder;
pub use error::ReplayError;
pub use replay::Replay;

use crate::input::Input;
use crate::output::Output;
use crate::time::Time;
use std::time::Duration;

/// The bytes that every recording begins with. The number of its format follows.
pub const MAGIC: &[u8] = b"doyen-recording ";
/// The version of the rules: one more whenever equal inputs may lead to other decisions. Schedules
/// of the simulator carry the same number.
pub const RULES: u32 = 41;
/// The version of the format.
const FORMAT: u32 = 1;
/// The version of the program.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// One input of a server, and what it decided then.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Step {
    /// The time that the state machine was given.
    pub clock: Time,
    /// The wall-clock time, since the Unix epoch. No decision depends on it.
    pub wall: Duration,
    /// The input; `None` in the first step, where the state machine is created.
    pub input: Option<Input>,
    /// The outputs, in order.
    pub outputs: Vec<Output>,
    /// The server panicked in this step, so outputs may be missing.
    pub is_interrupted: bool,
}

impl Step {
    /// A step without outputs.
    #[must_use]
    pub const fn new(clock: Time, wall: Duration, input: Option<Input>) -> Self {
        Self {
            clock,
            wall,
            input,
            outputs: Vec::new(),
            is_interrupted: false,
        }
    }
}

/// Why the writer ended a recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ending {
    /// The incarnation ended.
    Closed,
    /// The file reached its size limit.
    SizeLimit,
    /// The disk did not keep up.
    SlowDisk,
    /// The disk was nearly full.
    FullDisk,
}
