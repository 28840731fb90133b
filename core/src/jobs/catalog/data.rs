//! Uploads and deletions of data files.

use super::{ChangeError, Changed, Decide, Decision};
use crate::planted::planted;
use crate::records::data::{DataIndex, DataRecord};
use crate::records::layout::Layout;
use crate::store::decode;
use crate::store::key::Key;
use crate::store::transaction::{Query, Snapshot, Transaction};
use crate::time::Stamp;

#[derive(Debug)]
pub(super) struct Addition {
    /// The record, with only the prefix as its name.
    file: DataRecord,
    instant: fn(Stamp) -> String,
    /// The key that the last try wrote, and the index that it was based on.
    last: Option<(Key, DataIndex)>,
    /// The keys and indexes of the tries with an unknown outcome.
    in_doubt: Vec<(Key, DataIndex)>,
}

impl Addition {
    pub(super) const fn new(file: DataRecord, instant: fn(Stamp) -> String) -> Self {
        Self {
            file,
            instant,
            last: None,
            in_doubt: Vec::new(),
        }
    }
}

fn named(name: String) -> Changed {
    Changed {
        name: Some(name),
        ..Changed::default()
    }
}

impl Decide for Addition {
    fn query(&self, layout: &Layout) -> Query {
        let keys = self.in_doubt.iter().map(|(key, _)| key.clone());
        Query::keys(keys.chain([layout.data_index()]))
    }

    fn decide(
        &mut self,
        layout: &Layout,
        found: &Snapshot,
        mut transaction: Transaction,
    ) -> Result<Decision, ChangeError> {
        let index = DataIndex::read(layout, found)?;
        for (key, _) in &self.in_doubt {
            let Some(stored) = found.records.get(key) else {
                // A read is not a snapshot: it may show the index after a try, but not that try's
                // file.
                transaction = transaction.check_absent(key.clone());
                continue;
            };
            let file = decode::<DataRecord>(key, "a data file", stored)?.value;
            if file.object == self.file.object {
                return Ok(Decision::Done(named(file.name)));
            }
        }
        // The object of a deleted file is gone, so it must not be recorded again.
        let may_be_deleted = self
            .in_doubt
            .iter()
            .any(|(_, then)| index.may_have_deleted(then));
        planted!(RecordsDeletedFile => let may_be_deleted = false);
        if may_be_deleted {
            return Err(ChangeError::Uncommitted(
                "data files were deleted meanwhile".to_owned(),
            ));
        }
        let time = (self.instant)(index.next_upload().ok_or(ChangeError::Full)?).replace(':', "_");
        let mut file = self.file.clone();
        file.name = format!("{}-{time}.dat", file.name);
        let key = layout.data_file(&file.name).ok_or_else(|| {
            ChangeError::Unreadable(format!("its clock shows {time}, which is out of range"))
        })?;
        self.last = Some((key.clone(), index.clone()));
        Ok(Decision::Commit(
            index.add(transaction, key, &file),
            named(file.name),
        ))
    }

    fn doubt(&mut self) {
        planted!(AddsDataFileAgain => return);
        self.in_doubt.extend(self.last.take());
    }
}

/// The files by key and object.
#[derive(Debug)]
pub(super) struct Removal(pub(super) Vec<(Key, String)>);

impl Decide for Removal {
    fn query(&self, layout: &Layout) -> Query {
        let keys = self.0.iter().map(|(key, _)| key.clone());
        Query::keys(keys.chain([layout.data_index()]))
    }

    fn decide(
        &mut self,
        layout: &Layout,
        found: &Snapshot,
        transaction: Transaction,
    ) -> Result<Decision, ChangeError> {
        let index = DataIndex::read(layout, found)?;
        let version = |(key, _): &(Key, _)| Some((key.clone(), found.records.get(key)?.version));
        let left: Vec<_> = self.0.iter().filter_map(version).collect();
        let changed = Changed {
            released: self.0.iter().map(|(_, object)| object.clone()).collect(),
            ..Changed::default()
        };
        Ok(match left.is_empty() {
            true => Decision::Done(changed),
            false => Decision::Commit(index.remove(transaction, left), changed),
        })
    }
}
