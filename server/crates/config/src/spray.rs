//! spark-jobserver up to 0.10 has its HTTP settings under `spray.can.server`.

use super::hocon::Document;
use super::hocon::value::{Located, Tree};
use super::report::Report;
use std::collections::BTreeMap;

/// The keys that mean the same under `akka.http.server`. `protection` handles `ssl-encryption`.
const KEYS: [&str; 3] = [
    "request-timeout",
    "idle-timeout",
    "parsing.max-content-length",
];

/// Moves each old key to its successor. If that is set too, the old key stays and is reported as
/// having no effect.
pub(super) fn rename(document: &mut Document, report: &mut Report) {
    for key in KEYS {
        let old = format!("spray.can.server.{key}");
        let new = format!("akka.http.server.{key}");
        move_key(document, &old, &new, report);
    }
}

/// Reads the key `old` as `new`, unless that is set too.
pub(super) fn move_key(document: &mut Document, old: &str, new: &str, report: &mut Report) {
    let old_path: Vec<&str> = old.split('.').collect();
    let new_path: Vec<&str> = new.split('.').collect();
    let root = &mut document.root;
    let (Some(value), None) = (root.get(&old_path).cloned(), root.get(&new_path)) else {
        return;
    };
    let place = document.sources.place(value.origin);
    let Some((fields, name)) = parent(root, &new_path) else {
        return;
    };
    fields.insert(name.to_owned(), value);
    if let Some((fields, name)) = parent(root, &old_path) {
        fields.remove(name);
    }
    report
        .notes
        .push(format!("{place}: {old} is read as {new}"));
}

/// The object that holds the last part of `path`, made if it is missing, and that part.
pub(super) fn parent<'a, 'p>(
    value: &'a mut Located,
    path: &[&'p str],
) -> Option<(&'a mut BTreeMap<String, Located>, &'p str)> {
    let origin = value.origin;
    let (Tree::Map(fields), [key, rest @ ..]) = (&mut value.tree, path) else {
        return None;
    };
    if rest.is_empty() {
        return Some((fields, key));
    }
    let tree = Tree::Map(BTreeMap::new());
    let inner = fields.entry((*key).to_owned());
    parent(inner.or_insert(Located { tree, origin }), rest)
}
