//! Owners and grants, in races and after unknown outcomes.

use super::*;
use crate::identity::ContextId;
use crate::records::grants::{ContextGrants, GRANTS_MAX, Grantee, Principal, Right};
use crate::records::ownership::UploadPolicy::{self, Private, Protected, Shared};
use crate::records::uploads::{UPLOADS_MAX, UploadsRecord};
use crate::store::content::{Content, Record};
use crate::store::transaction::TRANSACTION_BYTES_MAX;
use serde_json::json;
use std::cell::RefCell;

/// `admin` is an administrator, and `bob` has the role `team`.
#[derive(Debug)]
struct User(&'static str);

impl Principal for User {
    fn user_name(&self) -> &str {
        self.0
    }
    fn is_user(&self, user: &str) -> bool {
        self.0 == user
    }
    fn has_role(&self, role: &str) -> bool {
        (self.0, role) == ("bob", "team")
    }
    fn is_administrator(&self) -> bool {
        self.0 == "admin"
    }
}

fn upload_as(user: &'static str, policy: UploadPolicy) -> Edit {
    let version = BinaryVersion {
        hash: "same".into(),
        binary_type: BinaryType::Jar,
        uploaded: Stamp(0),
        bytes: 1,
    };
    let requester = Requester::new(Box::new(User(user)), policy);
    Edit::upload_binary_as("b".into(), version, requester)
}

fn delete_as(user: &'static str) -> Edit {
    Edit::delete_binary_as("b".into(), Requester::new(Box::new(User(user)), Private))
}

fn grant(object: Shareable, user: &'static str, grantee: Grantee, right: Option<Right>) -> Edit {
    let change = GrantChange {
        principal: Box::new(User(user)),
        grantee,
        right,
    };
    Edit::change_grant(object, change)
}

fn grant_team(user: &'static str, right: Option<Right>) -> Edit {
    let team = Grantee::Role("team".into());
    grant(Shareable::Binary("b".into()), user, team, right)
}

fn stored<T: Record>(store: &StoreModel, key: &Key) -> T {
    store.get(key).unwrap().value.read().unwrap()
}

fn binary(store: &StoreModel) -> BinaryRecord {
    stored(store, &layout().binary("b"))
}

fn uploaders(store: &StoreModel) -> Vec<String> {
    let binary = binary(store);
    let names = binary.uploads().map(|(_, user)| user.unwrap_or_default());
    names.collect()
}

fn create_context(store: &mut StoreModel, id: &ContextId) {
    let context = json!({
        "id": id, "name": id, "settings": "{}", "adhoc": false, "user": "alice",
        "state": "RUNNING", "started": 1,
    });
    let created = transaction()
        .create(layout().context(id), Content::from(context.to_string()))
        .create(layout().life(id), Content::from("{}"));
    store.commit(&created, Stamp(1));
}

fn transaction() -> Transaction {
    Transaction::new(TransactionId("other".into()))
}

#[test]
fn first_of_two_uploads_owns() {
    let mut store = StoreModel::new();
    let overtaken: Doubt<'_> = &|store, late| {
        run(store, upload_as("bob", Protected), None).unwrap();
        store.commit(late, Stamp(1));
    };
    let outcome = run(&mut store, upload_as("alice", Protected), Some(overtaken));
    assert_eq!(outcome, Err(ChangeError::NotOwner));
    assert_eq!(binary(&store).owner(), Some("bob"));
    assert_eq!(uploaders(&store), ["bob"]);
}

#[test]
fn late_commit_spares_recreated_binary() {
    for edit in [
        upload_as("alice", Private),
        delete_as("alice"),
        grant_team("alice", Some(Right::Use)),
    ] {
        let mut store = StoreModel::new();
        run(&mut store, upload_as("alice", Private), None).unwrap();
        let carols = RefCell::new(None);
        let replaced: Doubt<'_> = &|store, late| {
            run(store, delete_as("admin"), None).unwrap();
            run(store, upload_as("carol", Private), None).unwrap();
            carols.replace(Some(binary(store)));
            store.commit(late, Stamp(1));
        };
        run(&mut store, edit, Some(replaced)).unwrap_err();
        assert_eq!(Some(binary(&store)), carols.into_inner());
    }
}

#[test]
fn ownerless_binary_adopted_only_when_shared() {
    let mut store = StoreModel::new();
    run(&mut store, upload("released"), None).unwrap();
    let right = Private.right_to(&binary(&store), &User("bob"));
    assert_eq!(right, Some(Right::Use));
    for edit in [upload_as("bob", Protected), delete_as("bob")] {
        assert_eq!(run(&mut store, edit, None), Err(ChangeError::NotOwner));
    }
    run(&mut store, upload_as("admin", Private), None).unwrap();
    assert_eq!(binary(&store).owner(), None);
    for user in ["alice", "bob"] {
        run(&mut store, upload_as(user, Shared), None).unwrap();
    }
    run(&mut store, upload("released again"), None).unwrap();
    assert_eq!(binary(&store).owner(), Some("alice"));
    assert_eq!(uploaders(&store), ["", "bob", "alice", "admin", ""]);
}

#[test]
fn grant_lasts_until_revoked() {
    let mut store = StoreModel::new();
    let bobs = |store: &StoreModel| Private.right_to(&binary(store), &User("bob"));
    run(&mut store, upload_as("alice", Private), None).unwrap();
    run(&mut store, grant_team("alice", Some(Right::See)), None).unwrap();
    run(&mut store, upload_as("alice", Private), None).unwrap();
    assert_eq!(bobs(&store), Some(Right::See));
    let by_grantee = run(&mut store, grant_team("bob", Some(Right::Use)), None);
    assert_eq!(by_grantee, Err(ChangeError::NotOwner));
    let committed: Doubt<'_> = &|store, first| drop(store.commit(first, Stamp(1)));
    run(&mut store, grant_team("alice", None), Some(committed)).unwrap();
    assert_eq!(bobs(&store), None);
    let again = run(&mut store, grant_team("alice", None), None);
    assert_eq!(again, Err(ChangeError::Grant(GrantError::Missing)));
}

#[test]
fn sharing_deletes_obsolete_grants() {
    let mut store = StoreModel::new();
    let share = |store: &mut StoreModel, id: &ContextId, user: String| {
        let context = Shareable::Context(id.clone());
        let user = Grantee::User(user);
        run(store, grant(context, "alice", user, Some(Right::Use)), None)
    };
    let [ended, live, last] = ["a", "b", "c"].map(ContextId::new);
    for id in [&ended, &live, &last] {
        create_context(&mut store, id);
    }
    share(&mut store, &ended, "bob".into()).unwrap();
    share(&mut store, &live, "bob".into()).unwrap();
    let end = transaction().delete_any(layout().context(&ended));
    store.commit(&end.delete_any(layout().life(&ended)), Stamp(1));
    let late = share(&mut store, &ended, "carol".into());
    assert_eq!(late, Err(ChangeError::NotFound));
    for number in 0..GRANTS_MAX {
        share(&mut store, &last, format!("u{number}")).unwrap();
    }
    assert!(store.get(&layout().context_grants(&ended)).is_none());
    let kept: ContextGrants = stored(&store, &layout().context_grants(&live));
    assert_eq!(kept.right_of(&User("bob")), Some(Right::Use));
    for (user, error) in [
        ("bob", GrantError::TooMany),
        ("U1", GrantError::OtherCase("u1".into())),
    ] {
        let refused = share(&mut store, &last, user.into());
        assert_eq!(refused, Err(ChangeError::Grant(error)));
    }
}

#[test]
fn uploads_fit_transaction_and_expire() {
    let mut record = UploadsRecord::default();
    let now = Stamp(1_900_000_000_000);
    for number in 0..=UPLOADS_MAX {
        record.add(&format!("{number:064x}"), u64::MAX, now);
    }
    assert_eq!(record.files.len(), UPLOADS_MAX);
    assert!(crate::store::encode(&record).len() < TRANSACTION_BYTES_MAX * 3 / 4);
    record.add("next", 1, Stamp(now.0 + 25 * 3_600_000));
    assert_eq!(record.files.len(), 1);
}

fn transfer_to_team(object: Shareable, user: &'static str) -> Edit {
    Edit::transfer(object, Box::new(User(user)), Grantee::Role("team".into()))
}

#[test]
fn doubtful_transfer_succeeds() {
    let mut store = StoreModel::new();
    run(&mut store, upload_as("alice", Private), None).unwrap();
    let edit = || transfer_to_team(Shareable::Binary("b".into()), "alice");
    let committed: Doubt<'_> = &|store, late| drop(store.commit(late, Stamp(1)));
    run(&mut store, edit(), Some(committed)).unwrap();
    for edit in [edit(), upload_as("alice", Private), delete_as("alice")] {
        assert_eq!(run(&mut store, edit, None), Err(ChangeError::NotOwner));
    }
    run(&mut store, upload_as("bob", Private), None).unwrap();
    let team = Grantee::Role("team".into());
    assert_eq!(binary(&store).current_owner(), Some(team));
}

#[test]
fn doubtful_transfer_of_deleted_object() {
    let mut store = StoreModel::new();
    run(&mut store, upload_as("alice", Private), None).unwrap();
    let deleted: Doubt<'_> = &|store, late| {
        store.commit(late, Stamp(1));
        run(store, delete_as("bob"), None).unwrap();
    };
    let edit = transfer_to_team(Shareable::Binary("b".into()), "alice");
    let outcome = run(&mut store, edit, Some(deleted));
    assert!(
        matches!(outcome, Err(ChangeError::Uncommitted(_))),
        "{outcome:?}"
    );
}

#[test]
fn ownerless_transfer_needs_administrator() {
    let mut store = StoreModel::new();
    run(&mut store, upload("imported"), None).unwrap();
    let edit = |user| transfer_to_team(Shareable::Binary("b".into()), user);
    assert_eq!(
        run(&mut store, edit("bob"), None),
        Err(ChangeError::NotOwner)
    );
    run(&mut store, edit("admin"), None).unwrap();
    run(&mut store, delete_as("bob"), None).unwrap();
}

#[test]
fn owner_lasts_as_long_as_history() {
    let mut store = StoreModel::new();
    let [old, second, third] = ["a", "b", "c"].map(ContextId::new);
    let create_and_transfer = |store: &mut StoreModel, id: &ContextId| {
        create_context(store, id);
        let edit = transfer_to_team(Shareable::Context(id.clone()), "alice");
        run(store, edit, None).unwrap();
    };
    create_and_transfer(&mut store, &old);
    let end = transaction()
        .delete_any(layout().context(&old))
        .delete_any(layout().life(&old))
        .create(layout().ended(&old), Content::from("{}"));
    store.commit(&end, Stamp(1));
    create_and_transfer(&mut store, &second);
    assert!(store.get(&layout().context_grants(&old)).is_some());
    store.commit(&transaction().delete_any(layout().ended(&old)), Stamp(1));
    create_and_transfer(&mut store, &third);
    assert!(store.get(&layout().context_grants(&old)).is_none());
    assert!(store.get(&layout().context_grants(&second)).is_some());
}

#[test]
fn damaged_binary_deletion_needs_full_rights() {
    for (user, policy, may) in [
        ("bob", Shared, true),
        ("bob", Protected, false),
        ("admin", Private, true),
    ] {
        let mut store = StoreModel::new();
        let key = layout().binary("b");
        store.commit(&transaction().create(key.clone(), "{".into()), Stamp(1));
        let requester = Requester::new(Box::new(User(user)), policy);
        let outcome = run(
            &mut store,
            Edit::delete_binary_as("b".into(), requester),
            None,
        );
        assert_eq!(outcome.is_ok(), may, "{outcome:?}");
        assert_eq!(store.get(&key).is_none(), may);
    }
}

#[test]
fn data_file_deletion_needs_ownership() {
    for (user, refusal) in [
        ("u", None),
        ("admin", None),
        ("bob", Some(ChangeError::NotOwner)),
    ] {
        let mut store = StoreModel::new();
        run(&mut store, add("own"), None).unwrap();
        let deletion =
            Edit::delete_data_files(data_files(&store)).of_own_files(Box::new(User(user)));
        assert_eq!(run(&mut store, deletion, None).err(), refusal);
        assert_eq!(data_files(&store).is_empty(), refusal.is_none());
    }
}
