//! Ctrl-C, and the signal with which schedulers cancel a command.

use crate::client::error::Error;
use doyen_support::{exit, text};
use tokio::signal::unix::{Signal, SignalKind, signal};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Interrupt {
    CtrlC,
    Terminate,
}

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
        self.race(std::future::pending::<()>()).await;
    }

    /// The result of `work`; `None` if a signal comes first.
    pub(super) async fn race<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        self.until(work).await.ok()
    }

    /// The result of `work`, or the signal that comes first.
    pub(super) async fn until<T>(&mut self, work: impl Future<Output = T>) -> Result<T, Interrupt> {
        let [interrupt, terminate] = &mut self.0;
        tokio::select! {
            biased;
            _ = interrupt.recv() => Err(Interrupt::CtrlC),
            _ = terminate.recv() => Err(Interrupt::Terminate),
            done = work => Ok(done),
        }
    }

    /// Lets a signal end the process again, also while a full pipe blocks the calling thread.
    pub(super) fn exit_at_next(mut self, message: String) {
        std::thread::spawn(move || {
            match tokio::runtime::Builder::new_current_thread()
                .enable_io()
                .build()
            {
                Ok(runtime) => runtime.block_on(self.next()),
                Err(error) => {
                    return text::error(&format!("doyen: cannot handle signals: {error}"));
                }
            }
            text::error(&format!("doyen: {}", Error::Interrupted(message)));
            std::process::exit(exit::INTERRUPTED.into());
        });
    }
}
