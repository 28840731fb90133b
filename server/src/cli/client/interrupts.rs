//! Ctrl-C, and the signal with which schedulers cancel a command.

use crate::client::error::Error;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Once it exists, these signals no longer end the process.
pub(super) struct Interrupts([Signal; 2]);

impl Interrupts {
    pub(super) fn listen() -> Result<Self, Error> {
        let listen = |kind| {
            signal(kind).map_err(|error| Error::Failed(format!("cannot handle signals: {error}")))
        };
        Ok(Self([
            listen(SignalKind::interrupt())?,
            listen(SignalKind::terminate())?,
        ]))
    }

    pub(super) async fn next(&mut self) {
        let [interrupt, terminate] = &mut self.0;
        tokio::select! {
            biased;
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }

    /// The result of `work`; `None` if a signal comes first.
    pub(super) async fn race<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.next() => None,
            done = work => Some(done),
        }
    }
}
