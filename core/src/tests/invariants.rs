//! Invariants of every transaction of a server, checked against the store at the time it is sent.

use super::store::{text, writes};
use super::unknown_fields::is_newer;
use super::world::{World, layout};
use crate::identity::CallId;
use crate::records::call::{CallRecord, CallState};
use crate::records::cluster::{ClusterRecord, Roster};
use crate::records::layout::cluster_key;
use crate::records::singleton::SingletonRecord;
use crate::store::transaction::{Operation, Transaction};
use std::collections::BTreeSet;

/// The invariants of one transaction.
pub(super) fn check_transaction(world: &World, transaction: &Transaction) {
    let ops = text(transaction);
    let has = |prefix: &str| ops.iter().any(|op| op.starts_with(prefix));
    let bootstraps = has("create cluster");
    let fenced = has("check singleton@") || has("put singleton@") || bootstraps;
    let decides = [
        "context/",
        "context-name/",
        "context-last/",
        "owner/",
        "life/",
        "ended/",
        "done/",
        "pulse",
    ];
    for write in writes(transaction) {
        let key = write.key().as_str().replace("c/one/", "");
        let decided = decides.iter().any(|folder| key.starts_with(folder));
        // W2: every decision of the holder carries the fence on the singleton.
        assert!(!decided || fenced, "without the fence: {ops:?}");
        // W3: only `pulse` is written without a version guard.
        let any = matches!(write, Operation::Put { version: None, .. });
        assert!(!any || key == "pulse", "{ops:?}");
        let deletes = matches!(write, Operation::Delete { .. });
        let kept = ["cluster", "singleton", "pulse", "challenge", "split"];
        assert!(!deletes || !kept.contains(&key.as_str()), "{ops:?}");
    }
    if has("put challenge") {
        assert!(
            has("check singleton@") && has("check pulse@"),
            "S5: {ops:?}"
        );
    }
    if has("put split") {
        assert!(has("check cluster@"), "R4: {ops:?}");
    }
    if has("put singleton") {
        // S2, S9: guarded by the roster that contains the new holder, and advances `pulse`.
        assert!(has("check cluster@") || has("put cluster@"), "{ops:?}");
        assert!(has("put pulse"), "{ops:?}");
    }
    keeps_unknown_fields(world, transaction, &ops);
    expires_what_is_past(world, transaction, &ops);
    assert!(transaction.encoded_bytes() <= crate::store::transaction::TRANSACTION_BYTES_MAX);
    for write in writes(transaction) {
        if let Operation::Put {
            key,
            value,
            version,
        } = write
            && *key == cluster_key()
        {
            let version = version.unwrap();
            let next: ClusterRecord = serde_json::from_str(value).unwrap();
            let known: Option<crate::store::Versioned<ClusterRecord>> = world.get(key);
            if let Some(known) = known.filter(|known| known.version == version) {
                successor(&known.value.roster, &next.roster, &ops);
            }
        }
        if let Operation::Put {
            key,
            value,
            version: Some(version),
        } = write
            && *key == layout().singleton()
        {
            let next: SingletonRecord = serde_json::from_str(value).unwrap();
            let known: Option<crate::store::Versioned<SingletonRecord>> = world.get(key);
            if let Some(known) = known.filter(|known| known.version == *version) {
                assert_eq!(next.epoch, known.value.epoch.next(), "S2: {ops:?}");
            }
        }
    }
}

/// W7: a record keeps all of its fields when its current version is replaced, and when it moves at
/// its end.
fn keeps_unknown_fields(world: &World, transaction: &Transaction, ops: &[String]) {
    let moves = [
        ("call/", "settled/"),
        ("context/", "ended/"),
        ("job/", "done/"),
    ];
    for write in writes(transaction) {
        let (Operation::Put { key, version, .. } | Operation::Delete { key, version }) = write
        else {
            continue;
        };
        let newer = world.get_text(key).is_some_and(|text| is_newer(&text));
        let current = || {
            world
                .get::<serde_json::Value>(key)
                .map(|known| known.version)
        };
        if !newer || version.is_none() || current() != *version {
            continue;
        }
        let of = |folder: &str| key.as_str().starts_with(&format!("c/one/{folder}"));
        let moved = moves.iter().find(|(from, _)| of(from)).map(|(_, to)| to);
        let next = writes(transaction).into_iter().find_map(|next| match next {
            Operation::Put { key: at, value, .. } if at == key => Some(value),
            Operation::Create { key: at, value } => (at.name() == key.name()
                && moved.is_some_and(|to| at.as_str().contains(to)))
            .then_some(value),
            _ => None,
        });
        assert!(next.is_none_or(|next| is_newer(next)), "W7: {key}: {ops:?}");
    }
}

/// C4: only an open call is expired, and only when the store's clock is past its deadline.
fn expires_what_is_past(world: &World, transaction: &Transaction, ops: &[String]) {
    for write in writes(transaction) {
        let Operation::Create { key, value } = write else {
            continue;
        };
        let settled = key.as_str().contains("/settled/");
        if !settled || !value.contains(r#""outcome":"expired""#) {
            continue;
        }
        let call = layout().call(&CallId::new(key.name()));
        let deleted = transaction.operations.iter().find_map(|other| match other {
            Operation::Delete { key, version } if *key == call => *version,
            _ => None,
        });
        assert!(deleted.is_some(), "C4: {ops:?}");
        let readable = world.get_text(&call).is_some_and(|text| text != "{");
        let known = readable.then(|| world.get::<CallRecord>(&call)).flatten();
        if let Some(known) = known.filter(|known| Some(known.version) == deleted) {
            assert_eq!(known.value.progress, CallState::Open, "C4: {ops:?}");
            assert_eq!(known.remaining(world.stamp()), None, "C4: {ops:?}");
        }
    }
}

/// R1, R5: the generation grows by one, no address appears twice, and every removal is guarded by
/// the singleton.
fn successor(old: &Roster, new: &Roster, ops: &[String]) {
    assert_eq!(new.generation, old.generation.next());
    let once: BTreeSet<_> = new.listed.iter().map(|member| &member.address).collect();
    assert_eq!(once.len(), new.listed.len(), "an address twice: {ops:?}");
    if old.listed.iter().any(|member| !new.lists(member)) {
        let guarded = ops.iter().any(|op| op.contains(" singleton@"));
        assert!(guarded, "R5: {ops:?}");
    }
}
