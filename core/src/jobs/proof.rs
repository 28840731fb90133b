//! Decides whether the evidence on a server's own host proves that an attempt is over (rule E3).
//!
//! The server collects the [`Evidence`]. Evidence that is missing, hidden or from another namespace
//! proves nothing, and leaves the decision to the lease.
//!
//! # Rules
//!
//! **E3** A driver signs the context's lock file with its incarnation. Driver, keeper, JVM and
//! executables hold that lock. Other processes need not, but all carry the attempt's *mark* in
//! their environment. The `owner` record names the driver's machine, boot and PID namespace. A
//! server proves the driver's death only if the lock that *this* driver signed is free, and one of
//! these holds:
//!
//! - The driver ran in the server's own PID namespace, and noted a clean end (E4), or no process
//!   there carries the mark or is in the driver's session.
//! - It ran in another container of this kernel, whose main process was a server of the same data
//!   directory and has exited. Such a server holds a lock under `containers/`.
//! - It ran on a machine with this one's id and name, in another boot, and not in a container.
//!
//! A lock file that is missing, unreadable or signed only by others proves nothing. Drivers of
//! 0.2.0 and earlier do not sign: their free lock counts only outside containers, on a host with
//! their machine id and name. The holder asks for this check every 5 s while a driver is
//! disconnected, or every second if it has a lease. It begins at most 64 checks in 100 ms, and
//! further ones wait in turn.

use crate::input::Verdict;

/// Where a driver ran, as seen from the server that checks it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Place {
    /// In this server's PID namespace, so the server sees all remaining processes of the attempt.
    Here,
    /// In another container on this kernel, whose main process has exited.
    EndedContainer,
    /// On a machine with this one's id and name, before its last boot, and not in a container.
    EarlierBoot,
    /// Anywhere else, or unknown.
    Elsewhere,
}

/// The context's lock file in this server's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Lock {
    /// A process holds it.
    Held,
    /// This driver took it, and nobody holds it now.
    Released,
    /// It is missing or unreadable, or only other drivers took it.
    Unrelated,
}

/// A server's observations about a driver that had taken its context.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Evidence {
    place: Place,
    lock: Lock,
    has_processes: bool,
}

impl Evidence {
    /// `has_processes`: the server sees a process that may belong to the attempt.
    #[must_use]
    pub const fn new(place: Place, lock: Lock, has_processes: bool) -> Self {
        Self {
            place,
            lock,
            has_processes,
        }
    }

    /// Judges the evidence. The lock covers driver, keeper and engine; the place covers the
    /// processes of jobs.
    #[must_use]
    pub const fn verdict(self) -> Verdict {
        if self.has_processes {
            return Verdict::Alive;
        }
        match (self.place, self.lock) {
            (Place::Here | Place::EndedContainer | Place::EarlierBoot, Lock::Released) => {
                Verdict::Dead
            }
            (Place::Here, Lock::Held) => Verdict::Alive,
            (Place::Elsewhere, _) | (_, Lock::Held | Lock::Unrelated) => Verdict::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn death_needs_lock_and_place() {
        let near = [Place::Here, Place::EndedContainer, Place::EarlierBoot];
        let mut proofs = Vec::new();
        for place in near.into_iter().chain([Place::Elsewhere]) {
            for lock in [Lock::Held, Lock::Released, Lock::Unrelated] {
                assert_eq!(Evidence::new(place, lock, true).verdict(), Verdict::Alive);
                if Evidence::new(place, lock, false).verdict() == Verdict::Dead {
                    proofs.push((place, lock));
                }
            }
        }
        assert_eq!(proofs, near.map(|place| (place, Lock::Released)));
    }
}
