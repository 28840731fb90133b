//! Remembers the driver of each Spark Connect session, so that its client learns when that is gone.
//!
//! A client chooses the id of its session, and Spark begins an empty session for any id that it does not
//! know. So a gateway binds each session to its driver before it passes on the first request.
//!
//! The bindings lie in 256 records that are never deleted. Each keeps its newest 128, so a site
//! remembers about its last 30,000 sessions.

use super::{ChangeError, Changed, Decide, Decision, Edit};
use crate::identity::Incarnation;
use crate::records::Rest;
use crate::records::layout::Layout;
use crate::store::decode;
use crate::store::key::Key;
use crate::store::own::encode;
use crate::store::transaction::{Query, Snapshot, Transaction};
use serde::{Deserialize, Serialize};

const BINDINGS_MAX: usize = 128;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct BindingsRecord {
    /// The digest of each session with its driver, newest first.
    sessions: Vec<(String, Incarnation)>,
    #[serde(flatten)]
    rest: Rest,
}

#[derive(Debug)]
struct Binding {
    session: String,
    driver: Option<Incarnation>,
}

impl Edit {
    /// Binds a session, given as a hexadecimal digest, to the driver that runs now. Without a driver it
    /// only checks. It ends with [`ChangeError::NotFound`] if the session began in another driver.
    #[doc(hidden)]
    #[must_use]
    pub fn bind_connect_session(session: String, driver: Option<Incarnation>) -> Self {
        Self(Box::new(Binding { session, driver }))
    }
}

impl Binding {
    /// Among the reports, where every release leaves a record that it does not know.
    fn key(&self, layout: &Layout) -> Key {
        layout.report("connect-session", self.session.get(..2).unwrap_or_default())
    }
}

impl Decide for Binding {
    fn query(&self, layout: &Layout) -> Query {
        Query::keys([self.key(layout)])
    }

    fn decide(
        &mut self,
        layout: &Layout,
        found: &Snapshot,
        transaction: Transaction,
    ) -> Result<Decision, ChangeError> {
        let key = self.key(layout);
        let stored = found.records.get(&key);
        let mut record = match stored {
            Some(stored) => decode::<BindingsRecord>(&key, "Spark Connect sessions", stored)?.value,
            None => BindingsRecord::default(),
        };
        let known = record.sessions.iter().find(|(id, _)| *id == self.session);
        let driver = match (known.map(|(_, driver)| *driver), self.driver) {
            (None, Some(driver)) => driver,
            (known, driver) if known == driver => return Ok(Decision::Done(Changed::default())),
            _ => return Err(ChangeError::NotFound),
        };
        record.sessions.insert(0, (self.session.clone(), driver));
        record.sessions.truncate(BINDINGS_MAX);
        let transaction = match stored {
            Some(stored) => transaction.put(key, encode(&record), stored.version),
            None => transaction.create(key, encode(&record)),
        };
        Ok(Decision::Commit(transaction, Changed::default()))
    }
}
