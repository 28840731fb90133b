//! Spark's own settings in the block `spark` of the server's file, where `spark-defaults.conf` has
//! them. They are moved to `spark.context-settings` before anything else reads them.

use super::CONTEXT_SETTINGS;
use crate::hocon::value::{Located, Tree};
use crate::hocon::{Document, Hidden};
use crate::keys;
use crate::report::Report;
use crate::spark_settings::spark_key;
use crate::spray::parent;
use std::collections::BTreeSet;

const BLOCK: [&str; 2] = ["spark", "context-settings"];
/// Doyen's own names below `spark`, each with the edits within which another name is a misspelling.
const OWN_NAMES: [(&str, usize); 6] = [
    ("context-settings", 3),
    ("contexts", 2),
    ("home", 1),
    ("jobserver", 2),
    ("master", 2),
    ("master-provider", 2),
];
/// No setting of Spark has a longer name, in bytes.
const NAME_MAX: usize = 1024;

/// The dotted names of those that a document has.
pub(super) fn names(document: &Document) -> Vec<String> {
    paths(document).iter().map(|path| path.join(".")).collect()
}

/// The keys of Spark that `spark.context-settings` sets, in whichever spelling.
pub(super) fn of_contexts(document: &Document) -> BTreeSet<String> {
    let mut keys = BTreeSet::new();
    if let Some(block) = document.root.get(&BLOCK) {
        for_each_value(block, &mut Vec::new(), &mut |path| {
            keys.extend(spark_key(&path.join(".")).map(|found| found.key));
        });
    }
    keys
}

/// A setting that `spark.context-settings` has too keeps the value of that block.
pub(super) fn move_to_contexts(
    document: &mut Document,
    hidden: &mut [Hidden],
    report: &mut Report,
) {
    let taken = of_contexts(document);
    for path in paths(document) {
        let name = path.join(".");
        let path: Vec<&str> = path.iter().map(String::as_str).collect();
        let removed = parent(&mut document.root, &path).and_then(|(map, last)| map.remove(last));
        let Some(value) = removed else { continue };
        if taken.contains(&name) {
            let place = document.sources.place(value.origin);
            report.notes.push(format!(
                "{place}: {name} has no effect: {CONTEXT_SETTINGS} sets it too"
            ));
            continue;
        }
        // If a longer or shorter key is in the way, it becomes one key with dots.
        for keys in [path.as_slice(), &[name.as_str()]] {
            let target = [&BLOCK, keys].concat();
            if let Some((map, last)) = parent(&mut document.root, &target)
                && !map.contains_key(last)
            {
                map.insert(last.to_owned(), value);
                break;
            }
        }
    }
    for Hidden { path, .. } in hidden {
        let name = path.join(".");
        if is_of_spark(&name) && !taken.contains(&name) {
            path.splice(..0, BLOCK.map(str::to_owned));
        }
    }
}

fn paths(document: &Document) -> Vec<Vec<String>> {
    let mut paths = Vec::new();
    for_each_value(&document.root, &mut Vec::new(), &mut |path| {
        if is_of_spark(&path.join(".")) {
            paths.push(path.iter().map(|&key| key.to_owned()).collect());
        }
    });
    paths
}

fn is_of_spark(name: &str) -> bool {
    let Some(rest) = name.strip_prefix("spark.") else {
        return false;
    };
    let block = rest.split('.').next().unwrap_or(rest);
    let is_own = |(own, edits): &(&str, usize)| strsim::osa_distance(block, own) <= *edits;
    // Spark has keys below this one, such as `spark.master.rest.port`.
    let is_below_master = rest.starts_with("master.");
    keys::row(name).is_none() && (is_below_master || !OWN_NAMES.iter().any(is_own))
}

/// Visits the path of each scalar and list.
fn for_each_value<'a>(at: &'a Located, path: &mut Vec<&'a str>, visit: &mut impl FnMut(&[&str])) {
    match &at.tree {
        _ if path.iter().map(|key| key.len()).sum::<usize>() > NAME_MAX => {}
        Tree::Map(fields) => {
            for (key, inner) in fields {
                path.push(key);
                for_each_value(inner, path, visit);
                path.pop();
            }
        }
        Tree::Scalar(_) | Tree::List(_) => visit(path),
    }
}
