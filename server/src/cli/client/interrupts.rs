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
pub(super) struct Interrupts {
    ctrl_c: Option<Signal>,
    terminate: Signal,
    /// Whether SIGTERM has come.
    pub(super) is_terminated: bool,
}

impl Interrupts {
    pub(super) fn listen() -> Result<Self, Error> {
        Ok(Self {
            ctrl_c: Some(listen(SignalKind::interrupt())?),
            terminate: listen(SignalKind::terminate())?,
            is_terminated: false,
        })
    }

    /// Leaves Ctrl-C ignored if it is, as a shell script has it for a command in the background.
    pub(super) fn listen_unless_ignored() -> Result<Self, Error> {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
        let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
        let bit = 1 << (SignalKind::interrupt().as_raw_value() - 1);
        if mask.is_none_or(|mask| mask & bit == 0) {
            return Self::listen();
        }
        Ok(Self {
            ctrl_c: None,
            terminate: listen(SignalKind::terminate())?,
            is_terminated: false,
        })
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
        let ctrl_c = &mut self.ctrl_c;
        tokio::select! {
            biased;
            Some(()) = async { ctrl_c.as_mut()?.recv().await } => Err(Interrupt::CtrlC),
            _ = self.terminate.recv() => {
                self.is_terminated = true;
                Err(Interrupt::Terminate)
            }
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

fn listen(kind: SignalKind) -> Result<Signal, Error> {
    signal(kind).map_err(|error| Error::Failed(format!("cannot handle signals: {error}")))
}
