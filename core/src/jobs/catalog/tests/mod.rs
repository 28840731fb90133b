//! Changes whose first commit has an unknown outcome while others change the same records.

mod connect_sessions;
mod owners;

use super::*;
use crate::identity::ClusterId;
use crate::records::job::{BinaryRecord, BinaryType};
use crate::store::model::StoreModel;
use crate::store::transaction::ReadOutcome;

fn layout() -> Layout {
    Layout::new(&ClusterId::new("one"))
}

/// What happens to the first commit of a change, whose client then gets no response.
type Doubt<'a> = &'a dyn Fn(&mut StoreModel, &Transaction);

fn run(
    store: &mut StoreModel,
    edit: Edit,
    mut doubt: Option<Doubt<'_>>,
) -> Result<Changed, ChangeError> {
    let mut change = Change::new(
        layout(),
        edit,
        TransactionId("t".into()),
        Duration::from_secs(1),
    );
    let mut reply = Reply::Resumed;
    loop {
        reply = match change.next(Time::ZERO, reply) {
            Step::Wait(_) => Reply::Resumed,
            Step::Read(query) => Reply::Read(ReadOutcome::Snapshot(store.read(&query, Stamp(1)))),
            Step::Commit(transaction) => Reply::Committed(match doubt.take() {
                Some(doubt) => {
                    doubt(store, &transaction);
                    CommitOutcome::Unknown
                }
                None => store.commit(&transaction, Stamp(1)).0,
            }),
            Step::Done(outcome) => return outcome,
        };
    }
}

fn upload(hash: &str) -> Edit {
    let version = BinaryVersion {
        hash: hash.into(),
        binary_type: BinaryType::Jar,
        uploaded: Stamp(0),
        bytes: 1,
    };
    Edit::upload_binary("b".into(), version)
}

fn add(object: &str) -> Edit {
    let file = DataRecord::new("f".into(), object.into(), 1, "u".into());
    Edit::add_data_file(file, |time| format!("1970-01-01T00:00:00.{:03}Z", time.0))
}

fn data_files(store: &StoreModel) -> Vec<(Key, String)> {
    let files = store
        .records()
        .filter(|(key, _)| key.is_in(&layout().data_files()));
    files
        .map(|(key, stored)| {
            (
                key.clone(),
                stored.value.read::<DataRecord>().unwrap().object,
            )
        })
        .collect()
}

#[test]
fn doubtful_upload_keeps_later_one() {
    let mut store = StoreModel::new();
    let overtaken: Doubt<'_> = &|store, first| {
        store.commit(first, Stamp(1));
        run(store, upload("later"), None).unwrap();
    };
    run(&mut store, upload("first"), Some(overtaken)).unwrap();
    let record: BinaryRecord = store
        .get(&layout().binary("b"))
        .unwrap()
        .value
        .read()
        .unwrap();
    let hashes: Vec<_> = record
        .versions
        .iter()
        .map(|version| &version.hash)
        .collect();
    assert_eq!(hashes, ["later", "first"]);
}

#[test]
fn late_commit_spares_recreated_binary() {
    for edit in [upload("late"), Edit::delete_binary("b".into())] {
        let mut store = StoreModel::new();
        run(&mut store, upload("old"), None).unwrap();
        let replaced: Doubt<'_> = &|store, late| {
            run(store, Edit::delete_binary("b".into()), None).unwrap();
            run(store, upload("next"), None).unwrap();
            let (outcome, _) = store.commit(late, Stamp(1));
            assert!(matches!(outcome, CommitOutcome::Refused { .. }));
        };
        run(&mut store, edit, Some(replaced)).unwrap();
    }
}

#[test]
fn doubtful_data_file_recorded_once() {
    for is_committed in [true, false] {
        let mut store = StoreModel::new();
        let beside: Doubt<'_> = &|store, first| {
            if is_committed {
                store.commit(first, Stamp(1));
            }
            run(store, add("other"), None).unwrap();
        };
        run(&mut store, add("own"), Some(beside)).unwrap();
        assert_eq!(data_files(&store).len(), 2);
    }
}

#[test]
fn deleted_data_file_stays_deleted() {
    let mut store = StoreModel::new();
    let deleted: Doubt<'_> = &|store, first| {
        store.commit(first, Stamp(1));
        let changed = run(store, Edit::delete_data_files(data_files(store)), None);
        assert_eq!(changed.unwrap().released, ["own"]);
    };
    let outcome = run(&mut store, add("own"), Some(deleted));
    assert!(
        matches!(outcome, Err(ChangeError::Uncommitted(_))),
        "{outcome:?}"
    );
    assert_eq!(data_files(&store), []);
}

#[test]
fn data_file_deletion_succeeds_once() {
    let mut store = StoreModel::new();
    run(&mut store, add("own"), None).unwrap();
    let (key, object) = data_files(&store).remove(0);
    let delete = || Edit::delete_data_file(key.clone(), object.clone());
    let committed: Doubt<'_> = &|store, first| {
        store.commit(first, Stamp(2));
    };
    let first = run(&mut store, delete(), Some(committed));
    assert_eq!(first.unwrap().released, ["own"]);
    assert_eq!(run(&mut store, delete(), None), Err(ChangeError::NotFound));
}

#[test]
fn doubtful_deletion_keeps_next_upload() {
    let mut store = StoreModel::new();
    run(&mut store, upload("old"), None).unwrap();
    let uploaded_again: Doubt<'_> = &|store, first| {
        store.commit(first, Stamp(2));
        let record = crate::store::encode(&BinaryRecord::default());
        let create =
            Transaction::new(TransactionId("u".into())).create(layout().binary("b"), record);
        store.commit(&create, Stamp(3));
    };
    run(
        &mut store,
        Edit::delete_binary("b".into()),
        Some(uploaded_again),
    )
    .unwrap();
    assert!(store.get(&layout().binary("b")).is_some());
}

#[test]
fn failed_read_retries_until_timeout() {
    let mut change = Change::new(
        layout(),
        upload("a"),
        TransactionId("t".into()),
        Duration::from_secs(1),
    );
    let mut fail_at = |millis| {
        let now = Time::from_millis(millis);
        assert!(matches!(change.next(now, Reply::Resumed), Step::Read(_)));
        let reason = "down".to_owned();
        change.next(now, Reply::Read(ReadOutcome::Failed { reason }))
    };
    assert!(matches!(fail_at(0), Step::Wait(_)));
    assert_eq!(
        fail_at(1_000),
        Step::Done(Err(ChangeError::Unreadable("down".into())))
    );
}

#[test]
fn application_file_deletion_succeeds_once() {
    let mut store = StoreModel::new();
    let add = Edit::add_application_file("u".into(), "hash".into(), 1);
    run(&mut store, add, None).unwrap();
    let delete = || Edit::delete_application_file("u".into(), "hash".into());
    let committed: Doubt<'_> = &|store, first| drop(store.commit(first, Stamp(1)));
    run(&mut store, delete(), Some(committed)).unwrap();
    assert_eq!(run(&mut store, delete(), None), Err(ChangeError::NotFound));
}
