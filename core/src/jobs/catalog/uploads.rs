//! Records the owner of a file that was uploaded for an application.

use super::{ChangeError, Changed, Decide, Decision, Edit};
use crate::records::layout::Layout;
use crate::records::uploads::UploadsRecord;
use crate::store::transaction::{Query, Snapshot, Transaction};
use crate::store::{decode, encode};

#[derive(Debug)]
struct Addition {
    user: String,
    hash: String,
    bytes: u64,
}

impl Edit {
    /// Makes a user an owner of the stored object with this hash. A repeat does no harm.
    #[must_use]
    pub fn add_application_file(user: String, hash: String, bytes: u64) -> Self {
        Self(Box::new(Addition { user, hash, bytes }))
    }
}

impl Decide for Addition {
    fn query(&self, layout: &Layout) -> Query {
        Query::keys([layout.uploads_of(&self.user)])
    }

    fn decide(
        &mut self,
        layout: &Layout,
        found: &Snapshot,
        transaction: Transaction,
    ) -> Result<Decision, ChangeError> {
        let key = layout.uploads_of(&self.user);
        let stored = found.records.get(&key);
        let mut record = match stored {
            Some(stored) => decode::<UploadsRecord>(&key, "a user's uploads", stored)?.value,
            None => UploadsRecord::default(),
        };
        record.user.clone_from(&self.user);
        record.add(&self.hash, self.bytes, found.stamp);
        let transaction = match stored {
            Some(stored) => transaction.put(key, encode(&record), stored.version),
            None => transaction.create(key, encode(&record)),
        };
        Ok(Decision::Commit(transaction, Changed::default()))
    }
}
