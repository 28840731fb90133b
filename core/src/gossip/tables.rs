//! Compares and merges two tables about members in one pass. They mostly have the same keys.

use super::Relation;
use crate::identity::Identity;
use std::collections::BTreeMap;

/// How `mine` relates to `theirs`, given how two values do. An entry is more than none.
pub(super) fn relate<V>(
    mine: &BTreeMap<Identity, V>,
    theirs: &BTreeMap<Identity, V>,
    values: impl Fn(&V, &V) -> Relation,
) -> Relation {
    let mut relation = Relation::Same;
    let mut common = 0;
    let mut others = theirs.iter();
    let mut next = others.next();
    for (key, value) in mine {
        while let Some((other_key, other)) = next {
            if other_key == key {
                common += 1;
                relation = relation.and(|| values(value, other));
                next = others.next();
                break;
            }
            if other_key > key {
                break;
            }
            next = others.next();
        }
    }
    relation.and(|| Relation::of(common == theirs.len(), common == mine.len()))
}

/// Copies the entries that `mine` lacks, and merges the values of the others.
pub(super) fn merge<V: Clone>(
    mine: &mut BTreeMap<Identity, V>,
    theirs: &BTreeMap<Identity, V>,
    values: impl Fn(&mut V, &V),
) {
    let mut missing = Vec::new();
    let mut others = theirs.iter().peekable();
    for (key, value) in mine.iter_mut() {
        while let Some((other_key, other)) = others.next_if(|(other_key, _)| *other_key <= key) {
            if other_key == key {
                values(value, other);
                break;
            }
            missing.push((other_key, other));
        }
    }
    for (key, value) in missing.into_iter().chain(others) {
        mine.insert(key.clone(), value.clone());
    }
}
