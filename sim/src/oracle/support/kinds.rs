//! Kinds of observations, as bits by which an oracle subscribes.

use crate::trace::observation::Observation;
use doyen_core::input::Input;
use doyen_core::output::Output;

/// A phase began.
pub const PHASE: u32 = 1;
/// A process started, ended, was paused or resumed.
pub const LIFECYCLE: u32 = 1 << 1;
/// A process got a heartbeat.
pub const HEARTBEAT: u32 = 1 << 2;
/// A process got a message.
pub const MESSAGE: u32 = 1 << 3;
/// A process learned that a link changed.
pub const LINK: u32 = 1 << 4;
/// A process's timer fired.
pub const TIMEOUT: u32 = 1 << 5;
/// A process got a command.
pub const COMMAND: u32 = 1 << 6;
/// A process got the outcome of a commit.
pub const COMMITTED: u32 = 1 << 7;
/// A process got the result of a read.
pub const SNAPSHOT: u32 = 1 << 8;
/// A process was notified of a change in the store.
pub const CHANGED: u32 = 1 << 9;
/// A process got the report of an effect.
pub const REPORT: u32 = 1 << 10;
/// A process sent a message.
pub const SEND: u32 = 1 << 11;
/// A process commits.
pub const COMMIT: u32 = 1 << 12;
/// A process reads.
pub const READ: u32 = 1 << 13;
/// A process requests an effect.
pub const EFFECT: u32 = 1 << 14;
/// A process answers a request.
pub const ANSWER: u32 = 1 << 15;
/// A process emits an event.
pub const EVENT: u32 = 1 << 16;
/// A process stops.
pub const STOP: u32 = 1 << 17;
/// Any other output: dials, heartbeats, credentials.
pub const PLAN: u32 = 1 << 18;
/// An output was never carried out.
pub const LOST: u32 = 1 << 19;
/// The store handled a transaction.
pub const STORE: u32 = 1 << 20;
/// An effect took place: a launch, a kill, an engine or a job.
pub const PERFORMED: u32 = 1 << 21;
/// A client sent a request, got an answer, or read.
pub const CLIENT: u32 = 1 << 22;
/// A fault began or ended.
pub const FAULT: u32 = 1 << 23;
/// The views of all processes were sampled.
pub const VIEWS: u32 = 1 << 24;
/// A process spins or panicked.
pub const BROKEN: u32 = 1 << 25;
/// Every input of a process.
pub const INPUTS: u32 =
    HEARTBEAT | MESSAGE | LINK | TIMEOUT | COMMAND | COMMITTED | SNAPSHOT | CHANGED | REPORT;

/// The kind of an observation.
#[must_use]
pub const fn of(observation: &Observation<'_>) -> u32 {
    match observation {
        Observation::Phase(_) => PHASE,
        Observation::Began { .. } | Observation::Ended { .. } | Observation::Paused { .. } => {
            LIFECYCLE
        }
        Observation::Input { input, .. } => match input {
            Input::Beat(_) => HEARTBEAT,
            Input::Message { .. } => MESSAGE,
            Input::Link(_) => LINK,
            Input::Timeout => TIMEOUT,
            Input::Command(_) => COMMAND,
            Input::Committed { .. } => COMMITTED,
            Input::Read { .. } => SNAPSHOT,
            Input::StoreChanged(_) => CHANGED,
            Input::EffectReport(_) => REPORT,
        },
        Observation::Output { output, .. } => match output {
            Output::Send { .. } => SEND,
            Output::Commit { .. } => COMMIT,
            Output::Read { .. } => READ,
            Output::Effect(_) => EFFECT,
            Output::Answer { .. } => ANSWER,
            Output::Event(_) => EVENT,
            Output::Stop(_) => STOP,
            Output::Dial { .. } | Output::Credentials(_) | Output::Beat(_) => PLAN,
        },
        Observation::Lost { .. } => LOST,
        Observation::Store(_) => STORE,
        Observation::Deed { .. } => PERFORMED,
        Observation::Asked { .. } | Observation::Answered { .. } | Observation::Read { .. } => {
            CLIENT
        }
        Observation::Fault { .. } => FAULT,
        Observation::Views { .. } => VIEWS,
        Observation::Spins { .. } | Observation::Panicked { .. } => BROKEN,
    }
}

#[doc(hidden)]
pub use {HEARTBEAT as BEAT, LIFECYCLE as LIFE, PERFORMED as DEED};
