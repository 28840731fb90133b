//! Data files: uploads that jobs read.
//!
//! A file's name ends with its upload time, and its record is stored under the digits of that time.
//! The [`DataIndex`] changes with every upload and deletion. It makes the times unique, so a name
//! never stands for two contents, and it counts the files, so their folder stays within its limit
//! (C1).

use crate::records::Rest;
use crate::records::kind::RecordKind;
use crate::records::layout::Layout;
use crate::store::key::Key;
use crate::store::own::encode;
use crate::store::transaction::{Snapshot, Transaction, Version};
use crate::store::{RecordError, decode};
use crate::time::Stamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of data files in a cluster.
pub const DATA_FILES_MAX: u32 = 10_000;
/// The marker after the hash in the name of a data file's object. Older releases do not recognise
/// such an object, and never sweep it.
pub const DATA_OBJECT: &str = "data-";

/// The end of every name, with a zero for each digit.
const NAME_END: &str = "-0000-00-00T00_00_00.000Z.dat";

/// A data file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DataRecord {
    /// Its name: the uploader's prefix, the upload time and `.dat`.
    pub name: String,
    /// The object of the binary store with its content. No other file shares it.
    pub object: String,
    /// Its size.
    pub bytes: u64,
    /// The user who uploaded it.
    pub user: String,
    /// What a newer release added.
    #[serde(flatten, deserialize_with = "DataRecord::decode_rest")]
    pub rest: Rest,
}

impl DataRecord {
    /// A file as it is uploaded.
    #[must_use]
    pub fn new(name: String, object: String, bytes: u64, user: String) -> Self {
        Self {
            name,
            object,
            bytes,
            user,
            rest: Rest::new(),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct IndexRecord {
    files: u32,
    last_upload: Stamp,
    #[serde(flatten)]
    rest: Rest,
}

/// The number of data files and the time of the last upload, as they were read.
#[derive(Clone, Debug)]
pub struct DataIndex {
    key: Key,
    record: IndexRecord,
    version: Option<Version>,
    now: Stamp,
}

impl DataIndex {
    /// The index in a snapshot that asked for [`Layout::data_index`].
    ///
    /// # Errors
    /// Its record is damaged.
    pub fn read(layout: &Layout, snapshot: &Snapshot) -> Result<Self, RecordError> {
        let key = layout.data_index();
        let stored = snapshot.records.get(&key);
        let read = stored.map(|stored| decode::<IndexRecord>(&key, "the data index", stored));
        let read = read.transpose()?;
        Ok(Self {
            key,
            version: read.as_ref().map(|read| read.version),
            record: read.map(|read| read.value).unwrap_or_default(),
            now: snapshot.stamp,
        })
    }

    /// The time of the next upload, later than that of every earlier one; `None` at the limit.
    #[must_use]
    pub fn next_upload(&self) -> Option<Stamp> {
        let after_last = Stamp(self.record.last_upload.0.saturating_add(1));
        (self.record.files < DATA_FILES_MAX).then(|| self.now.max(after_last))
    }

    /// Whether a file that was added on top of `earlier` may have been deleted since. Each change raises
    /// the version by one, and only an upload raises the count too.
    pub(crate) fn may_have_deleted(&self, earlier: &Self) -> bool {
        let balance = |index: &Self| {
            let changes = index
                .version
                .map_or(0, |version| i128::from(version.0).saturating_add(1));
            changes.saturating_sub(i128::from(index.record.files))
        };
        Some(self.record.last_upload) >= earlier.next_upload() && balance(self) != balance(earlier)
    }

    /// Adds the creation of a file that was uploaded at [`Self::next_upload`].
    #[must_use]
    pub fn add(mut self, transaction: Transaction, key: Key, file: &DataRecord) -> Transaction {
        self.record.last_upload = self.next_upload().unwrap_or(self.now);
        self.record.files = self.record.files.saturating_add(1);
        self.write(transaction.create(key, encode(file)))
    }

    /// Adds the deletion of these files.
    #[must_use]
    pub fn remove(
        mut self,
        mut transaction: Transaction,
        files: impl IntoIterator<Item = (Key, Version)>,
    ) -> Transaction {
        for (key, version) in files {
            transaction = transaction.delete(key, version);
            self.record.files = self.record.files.saturating_sub(1);
        }
        self.write(transaction)
    }

    fn write(self, transaction: Transaction) -> Transaction {
        match self.version {
            Some(version) => transaction.put(self.key, encode(&self.record), version),
            None => transaction.create(self.key, encode(&self.record)),
        }
    }
}

/// Whether an object of the binary store holds a data file.
pub(crate) fn is_data_object(name: &str) -> bool {
    let parts = name.split_once('-');
    parts.is_some_and(|(hash, what)| hash.len() == 64 && what.starts_with(DATA_OBJECT))
}

/// Objects of data files that no record seen so far refers to: leftovers of a failed upload or
/// deletion. The rules of [`crate::records::orphans`] apply to them.
#[derive(Clone, Debug)]
pub struct DataSuspects(BTreeSet<String>);

impl DataSuspects {
    /// Begins with those of these objects that hold data files.
    #[must_use]
    pub fn of(objects: &[String]) -> Self {
        let is_data = |name: &&String| is_data_object(name);
        Self(objects.iter().filter(is_data).cloned().collect())
    }

    /// Removes the objects that the data files in this folder refer to.
    ///
    /// # Errors
    /// A record cannot be read. It may refer to any object, so nothing may be deleted.
    pub fn see(&mut self, folder: &Key, snapshot: &Snapshot) -> Result<(), RecordError> {
        for (key, stored) in snapshot.in_folder(folder) {
            let file = decode::<DataRecord>(key, "a data file", stored)?;
            self.0.remove(&file.value.object);
        }
        Ok(())
    }

    /// Whether no suspect is left.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The names of the remaining suspects.
    pub fn into_names(self) -> impl Iterator<Item = String> {
        self.0.into_iter()
    }
}

impl Layout {
    /// The folder of data files, in the order of their uploads.
    #[must_use]
    pub fn data_files(&self) -> Key {
        self.key_of(RecordKind::Data)
    }

    /// The key for a data file of this name; `None` if no file can have the name. The record there
    /// may be that of a file with another prefix.
    #[must_use]
    pub fn data_file(&self, name: &str) -> Option<Key> {
        let end = name.get(name.len().checked_sub(NAME_END.len())?..)?;
        let shape = end.replace(|c: char| c.is_ascii_digit(), "0");
        let digits: String = end.chars().filter(char::is_ascii_digit).collect();
        (shape == NAME_END).then(|| self.data_files().child(&digits))
    }

    /// The data files that a text may name: the key of each, and the end of its name.
    #[doc(hidden)]
    #[must_use]
    pub fn data_files_in<'a>(&self, text: &'a str) -> BTreeMap<Key, &'a str> {
        let named = text.match_indices("Z.dat").filter_map(|(at, last)| {
            let end = at.saturating_add(last.len());
            let name_end = text.get(end.checked_sub(NAME_END.len())?..end)?;
            Some((self.data_file(name_end)?, name_end))
        });
        named.collect()
    }

    /// See [`DataIndex`].
    #[must_use]
    pub fn data_index(&self) -> Key {
        self.key_of(RecordKind::DataIndex)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::ClusterId;
    use crate::records::orphans::Suspects;
    use crate::store::model::StoreModel;
    use crate::store::transaction::{CommitOutcome, Query, TransactionId};

    fn layout() -> Layout {
        Layout::new(&ClusterId::new("k"))
    }

    fn index(store: &StoreModel, now: u64) -> DataIndex {
        let snapshot = store.read(&Query::keys([layout().data_index()]), Stamp(now));
        DataIndex::read(&layout(), &snapshot).unwrap()
    }

    fn transaction() -> Transaction {
        Transaction::new(TransactionId("t".into()))
    }

    fn upload(store: &mut StoreModel, index: DataIndex) -> Option<Key> {
        let key = layout().data_files();
        let key = key.child(&index.next_upload()?.0.to_string());
        let file = DataRecord::new("n".into(), "o".into(), 1, "u".into());
        let (outcome, _) = store.commit(&index.add(transaction(), key.clone(), &file), Stamp(1));
        matches!(outcome, CommitOutcome::Committed { .. }).then_some(key)
    }

    #[test]
    fn key_needs_name_ending_in_time() {
        let key = layout().data_file("ü.csv-2024-03-05T09_10_11.120Z.dat");
        assert_eq!(key.unwrap().as_str(), "c/k/data/20240305091011120");
        for name in ["", "..", "a-2024-03-05T09_10_11.12/Z.dat", &"ü".repeat(20)] {
            assert_eq!(layout().data_file(name), None, "{name}");
        }
    }

    /// Not even after a deletion or a step of the clock.
    #[test]
    fn upload_times_never_repeat() {
        let mut store = StoreModel::new();
        let first = index(&store, 500);
        let rival = index(&store, 900);
        let key = upload(&mut store, first).unwrap();
        assert_eq!(upload(&mut store, rival), None);
        let removal = index(&store, 500).remove(transaction(), [(key, Version(0))]);
        store.commit(&removal, Stamp(500));
        assert_eq!(index(&store, 400).next_upload(), Some(Stamp(501)));
    }

    /// [`Suspects`] is all that the sweep of an older release knows.
    #[test]
    fn older_sweep_ignores_data_objects() {
        let objects = [format!("{:064x}-{DATA_OBJECT}1", 1)];
        assert!(Suspects::of(objects.clone()).is_empty());
        assert!(!DataSuspects::of(&objects).is_empty());
        assert!(DataSuspects::of(&["my-data-1".to_owned()]).is_empty());
    }

    #[test]
    fn deletion_frees_room_at_limit() {
        let mut store = StoreModel::new();
        let mut last = None;
        for _ in 0..DATA_FILES_MAX {
            let index = index(&store, 1);
            last = upload(&mut store, index);
        }
        assert_eq!(index(&store, 1).next_upload(), None);
        let removal = index(&store, 1).remove(transaction(), [(last.unwrap(), Version(0))]);
        store.commit(&removal, Stamp(1));
        assert!(index(&store, 1).next_upload().is_some());
    }
}
