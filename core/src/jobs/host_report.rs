//! Stores whether a server finds its own host broken, so that no work has to fail there first (rule E10).

use crate::identity::Identity;
use crate::jobs::drain::{drains_in, write_drains};
use crate::jobs::task::{Reply, Step, Task};
use crate::records::host_fault::HostFault;
use crate::records::layout::Layout;
use crate::store::key::Key;
use crate::store::transaction::{
    CommitOutcome, Query, ReadOutcome, Snapshot, Transaction, TransactionId,
};
use crate::time::Time;
use std::convert::Infallible;
use std::time::Duration;

/// How often a server checks its host. This is also the rate of retries.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A late commit or a repair may have changed the record.
const REREAD_INTERVAL: Duration = Duration::from_secs(60);

/// Asks for the result of the host's latest check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckHost;

/// The task of one server. It never ends, and writes nothing while the host stays well.
#[derive(Debug)]
pub struct HostReport {
    key: Key,
    server: Identity,
    fault: Option<HostFault>,
    /// Until then, the record counts as up to date.
    reread_at: Time,
    commits: u64,
}

impl HostReport {
    /// The task of this server.
    #[must_use]
    pub fn new(layout: &Layout, server: Identity) -> Self {
        Self {
            key: layout.drains(),
            server,
            fault: None,
            reread_at: Time::ZERO,
            commits: 0,
        }
    }

    /// `None` if the record is up to date, damaged or full.
    fn correction(&mut self, found: &Snapshot) -> Option<Transaction> {
        let mut record = drains_in(found, &self.key).ok()?;
        let address = self.server.address.to_string();
        if record.broken.remove(&address) == self.fault {
            return None;
        }
        record
            .broken
            .extend(self.fault.map(|fault| (address, fault)));
        self.commits += 1;
        let id = format!("{}/host/{}", self.server.incarnation, self.commits);
        write_drains(found, &self.key, &record, TransactionId(id)).ok()
    }
}

impl Task for HostReport {
    type Request = CheckHost;
    type Response = Option<HostFault>;
    type Outcome = Infallible;

    fn next(&mut self, now: Time, reply: Reply<Self::Response>) -> Step<CheckHost, Infallible> {
        match reply {
            Reply::Resumed => return Step::Request(CheckHost),
            Reply::Response(fault) if fault != self.fault || now >= self.reread_at => {
                (self.fault, self.reread_at) = (fault, now);
                return Step::Read(Query::keys([self.key.clone()]));
            }
            Reply::Read(ReadOutcome::Snapshot(found)) => match self.correction(&found) {
                Some(transaction) => return Step::Commit(transaction),
                None => self.reread_at = now.after(REREAD_INTERVAL),
            },
            Reply::Committed(CommitOutcome::Committed { .. }) => {
                self.reread_at = now.after(REREAD_INTERVAL);
            }
            Reply::Response(_) | Reply::Read(_) | Reply::Committed(_) => {}
        }
        Step::Wait(CHECK_INTERVAL)
    }
}
