//! Records and removes the owner of a file that was uploaded for an application.

use super::{ChangeError, Changed, Decide, Decision, Edit};
use crate::records::layout::Layout;
use crate::records::uploads::UploadsRecord;
use crate::store::decode;
use crate::store::own::encode;
use crate::store::transaction::{Query, Snapshot, Transaction};
use crate::time::Stamp;

#[derive(Debug)]
struct Addition {
    user: String,
    hash: String,
    bytes: u64,
}

#[derive(Debug)]
struct Removal {
    user: String,
    hash: String,
    /// The time of the upload that it tries to remove.
    uploaded: Stamp,
    is_in_doubt: bool,
}

impl Edit {
    /// Removes a file from a user's uploads. Its object stays: a job or another user may have that
    /// content.
    #[must_use]
    pub fn delete_application_file(user: String, hash: String) -> Self {
        Self(Box::new(Removal {
            user,
            hash,
            uploaded: Stamp(0),
            is_in_doubt: false,
        }))
    }

    /// Makes a user an owner of the stored object with this hash. Idempotent.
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

impl Decide for Removal {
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
        let stored = found.records.get(&key).ok_or(ChangeError::NotFound)?;
        let mut record = decode::<UploadsRecord>(&key, "a user's uploads", stored)?.value;
        let file = record
            .current(found.stamp)
            .find(|file| file.hash == self.hash);
        let uploaded = file.map(|file| file.uploaded);
        // A file with another time is a new upload, which stays.
        if self.is_in_doubt && uploaded != Some(self.uploaded) {
            return Ok(Decision::Done(Changed::default()));
        }
        self.uploaded = uploaded.ok_or(ChangeError::NotFound)?;
        record.files.retain(|file| file.hash != self.hash);
        let transaction = transaction.put(key, encode(&record), stored.version);
        Ok(Decision::Commit(transaction, Changed::default()))
    }

    fn doubt(&mut self) {
        self.is_in_doubt = true;
    }
}
