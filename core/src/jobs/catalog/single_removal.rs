//! Deletes one data file by its name. Of several concurrent deletions only one may report success.

use super::{ChangeError, Decide, Decision, Edit};
use crate::records::layout::Layout;
use crate::store::key::Key;
use crate::store::transaction::{Query, Snapshot, Transaction};

impl Edit {
    /// Like [`Self::delete_data_files`] for one file, but it fails with [`ChangeError::NotFound`]
    /// if another change has deleted the file.
    #[must_use]
    pub fn delete_data_file(key: Key, object: String) -> Self {
        Self(Box::new(SingleRemoval {
            removal: Self::delete_data_files(vec![(key, object)]),
            is_in_doubt: false,
        }))
    }
}

#[derive(Debug)]
struct SingleRemoval {
    removal: Edit,
    /// A commit had an unknown outcome, so this change itself may have deleted a missing file.
    is_in_doubt: bool,
}

impl Decide for SingleRemoval {
    fn query(&self, layout: &Layout) -> Query {
        self.removal.0.query(layout)
    }

    fn decide(
        &mut self,
        layout: &Layout,
        found: &Snapshot,
        transaction: Transaction,
    ) -> Result<Decision, ChangeError> {
        let decision = self.removal.0.decide(layout, found, transaction)?;
        if matches!(decision, Decision::Done(_)) && !self.is_in_doubt {
            return Err(ChangeError::NotFound);
        }
        Ok(decision)
    }

    fn doubt(&mut self) {
        self.is_in_doubt = true;
        self.removal.0.doubt();
    }
}
