//! Warns of protective keys that were written and are gone, or empty, once the text is resolved.
//!
//! All of this is valid HOCON and may be meant, such as a `${?TOKEN_FILE}` that only some hosts set.

use super::{GUARDS, Guard, foreign, is_off};
use crate::hocon::value::{Located, Tree};
use crate::hocon::{Assigned, Assignment, Document};
use crate::report::Report;

/// Blocks that exist only to protect.
const BLOCKS: [&str; 6] = [
    "access-control",
    "doyen.access",
    "doyen.access.oidc",
    "doyen.cluster-tls",
    "doyen.tls",
    "doyen.zookeeper.tls",
];

pub(super) fn check(document: &Document, assignments: &[Assignment], report: &mut Report) {
    for assignment in assignments {
        let path: Vec<&str> = assignment.path.iter().map(|part| &**part).collect();
        if let Some(reason) = reason(document, &path, &assignment.value) {
            let place = document.sources.place(assignment.origin);
            let key = path.join(".");
            let note = format!("{place}: {key} protects nothing: {reason}");
            report.notes.push(note);
        }
    }
    let names = document.root.get(&["doyen", "host-names"]);
    if let Some(names) = names.filter(|names| is_empty(names)) {
        let place = document.sources.place(names.origin);
        let note = format!("{place}: doyen.host-names is empty, so it restricts nothing");
        report.notes.push(note);
    }
}

fn reason(document: &Document, path: &[&str], assigned: &Assigned) -> Option<String> {
    let value = document.root.get(path);
    let is_block = BLOCKS
        .iter()
        .any(|it| it.split('.').eq(path.iter().copied()));
    let is_key = GUARDS.iter().any(|guard| guard.parts() == path);
    // It may be on its way to the key, in a block that a substitution copies.
    let is_like = |guard: &Guard| {
        guard.is_end_of(path)
            || (path.ends_with(&guard.telling_parts()) && guard.value(document).is_none())
    };
    let is_guard = GUARDS.iter().any(is_like);
    let replaced = |value: Option<&Located>| match value {
        Some(value) => format!("{} replaces it", document.sources.place(value.origin)),
        None => "a later value replaces the block around it".to_owned(),
    };
    match assigned {
        Assigned::Scalar(text) if is_off(text) => None,
        Assigned::Scalar(text) if text == "null" => {
            let is_null = value.is_some_and(Located::is_null);
            ((is_key || is_block) && is_null).then(|| "it is null".to_owned())
        }
        Assigned::Scalar(text) if !is_guard => {
            let asks = is_block || foreign::refusal(path, text).is_some();
            let is_map = value.is_some_and(|value| matches!(value.tree, Tree::Map(_)));
            (asks && is_map).then(|| "HOCON drops it, because a longer key follows".to_owned())
        }
        Assigned::Optional(wanted) if value.is_none() || !is_guard => {
            let is_above = GUARDS.iter().any(|guard| guard.parts().starts_with(path));
            let mut names = wanted.iter().map(|parts| parts.join("."));
            let unset = names.find(|name| !is_defined(document, name) && *name != path.join("."));
            match unset {
                Some(name) if is_guard || is_above => Some(format!("${{?{name}}} is not set")),
                _ => is_guard.then(|| replaced(None)),
            }
        }
        Assigned::Object => {
            (is_block && value.is_some_and(is_empty)).then(|| "the block is empty".to_owned())
        }
        Assigned::Scalar(_) | Assigned::Optional(_) | Assigned::Other => {
            // A substitution may have given the value `off` itself.
            let is_literal = matches!(assigned, Assigned::Scalar(_));
            let is_gone = |value: &Located| {
                let is_off = is_literal && value.text().is_some_and(is_off);
                is_off || value.is_null() || matches!(value.tree, Tree::Map(_))
            };
            (is_guard && value.is_none_or(is_gone)).then(|| replaced(value))
        }
    }
}

fn is_empty(value: &Located) -> bool {
    match &value.tree {
        Tree::Scalar(_) => value
            .text()
            .is_some_and(|text| text.trim_matches([' ', ',']).is_empty()),
        Tree::List(items) => items.is_empty(),
        Tree::Map(fields) => fields.is_empty(),
    }
}

fn is_defined(document: &Document, name: &str) -> bool {
    let path: Vec<&str> = name.split('.').collect();
    document.root.get(&path).is_some() || document.environment.contains_key(name)
}
