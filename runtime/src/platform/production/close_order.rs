//! Makes the kernel close a dead server's listener and links before those of its drivers (rule S4).
//!
//! Linux releases the sockets of a dead process by their highest descriptor, from the top. Each
//! driver that it wakes first delays the proof of death. So these sockets get a duplicate above the
//! drivers' descriptors, which moves up as drivers connect.
//!
//! A fixed place at the limit of open files would not do: every child process gets a table that
//! reaches the highest open descriptor, at 8 bytes for each, and keeps it after `exec`.

use super::{TcpListener, TcpStream};
use rustix::io::fcntl_dupfd_cloexec;
use rustix::process::{Resource, getrlimit};
use std::collections::BTreeMap;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Descriptors that stay free below the duplicates after a move.
const GAP: RawFd = 128;
/// Room for the links of 16 servers and for all handshakes. The listener lies above it, so that
/// the dial after a broken link is refused.
const LINKS: RawFd = 128;

/// A process has one table of descriptors, however many transports it has.
static DUPLICATES: Mutex<Duplicates> = Mutex::new(Duplicates {
    floor: 0,
    last_id: 0,
    open: BTreeMap::new(),
});

/// While this exists, its socket stays open, and is among the first to close if the process dies.
/// Without a free descriptor it does nothing: the order affects only speed.
pub(crate) struct CloseFirst(u64);

impl CloseFirst {
    pub(crate) fn listener(listener: &TcpListener) -> Self {
        Self(duplicates().add(listener.as_fd(), LINKS))
    }

    /// Also moves all duplicates above the stream's own descriptor, where they stay.
    pub(crate) fn link(stream: &TcpStream) -> Self {
        Self(duplicates().add(stream.as_fd(), 0))
    }
}

impl Drop for CloseFirst {
    fn drop(&mut self) {
        duplicates().open.remove(&self.0);
    }
}

struct Duplicates {
    /// The lowest descriptor for a duplicate.
    floor: RawFd,
    last_id: u64,
    /// Each with its offset from the floor.
    open: BTreeMap<u64, (OwnedFd, RawFd)>,
}

impl Duplicates {
    fn add(&mut self, socket: BorrowedFd<'_>, offset: RawFd) -> u64 {
        if socket.as_raw_fd() >= self.floor {
            self.move_above(socket.as_raw_fd());
        }
        self.last_id += 1;
        if socket.as_raw_fd() < self.floor
            && let Ok(duplicate) = fcntl_dupfd_cloexec(socket, self.floor + offset)
        {
            self.open.insert(self.last_id, (duplicate, offset));
        }
        self.last_id
    }

    fn move_above(&mut self, used: RawFd) {
        let limit = getrlimit(Resource::Nofile).current;
        let limit = limit.and_then(|limit| RawFd::try_from(limit).ok());
        let floor_max = limit.unwrap_or(RawFd::MAX) - LINKS - 1;
        let floor = used.saturating_add(GAP).min(floor_max);
        if floor <= self.floor {
            return;
        }
        self.floor = floor;
        // The listener is the oldest, so it makes room before the links move.
        for (duplicate, offset) in self.open.values_mut() {
            if let Ok(higher) = fcntl_dupfd_cloexec(&*duplicate, floor + *offset) {
                *duplicate = higher;
            }
        }
    }
}

fn duplicates() -> MutexGuard<'static, Duplicates> {
    DUPLICATES.lock().unwrap_or_else(PoisonError::into_inner)
}
