//! Starts a keeper's children so that adopted ones can be distinguished from them without a scan of
//! `/proc`.
//!
//! Most kernels list a process's children. On the others, a second thread starts them. Linux gives
//! an orphan to the first live thread of its subreaper (`find_new_reaper` in `kernel/exit.c`), so
//! every child of the main thread is then an adopted one.

use crate::process_table::{has_child, own_children};
use rustix::process::WaitIdOptions;
use std::io;
use std::process::{Child, Command};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

/// `__WNOTHREAD` of `wait(2)`: excludes the children of other threads.
const OF_THIS_THREAD: WaitIdOptions = WaitIdOptions::from_bits_retain(0x2000_0000);

/// Use it only on the thread that created it.
pub(super) enum Spawner {
    ThisThread,
    SecondThread(SyncSender<Command>, Receiver<io::Result<Child>>),
}

impl Spawner {
    pub(super) fn new() -> io::Result<Self> {
        let is_main_thread = rustix::thread::gettid() == rustix::process::getpid();
        if own_children().is_some() || !is_main_thread {
            return Ok(Self::ThisThread);
        }
        let (commands, queue) = sync_channel::<Command>(1);
        let (spawned, children) = sync_channel(1);
        std::thread::Builder::new().spawn(move || {
            for command in queue {
                let _ = spawned.send(Self::ThisThread.spawn(command));
            }
        })?;
        Ok(Self::SecondThread(commands, children))
    }

    /// Drops the command, and with it our copies of the child's pipes: else its output never ends.
    pub(super) fn spawn(&self, mut command: Command) -> io::Result<Child> {
        match self {
            Self::ThisThread => command.spawn(),
            Self::SecondThread(commands, children) => {
                commands.send(command).map_err(io::Error::other)?;
                children.recv().map_err(io::Error::other)?
            }
        }
    }

    /// Whether this process may have a child that it did not start.
    pub(super) fn has_adopted(&self, is_started: impl Fn(&u32) -> bool) -> bool {
        match self {
            Self::ThisThread => !own_children().is_some_and(|all| all.iter().all(is_started)),
            Self::SecondThread(..) => has_child(OF_THIS_THREAD),
        }
    }
}
