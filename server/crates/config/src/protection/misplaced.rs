//! Finds protective keys that are misspelt or in a wrong block.
//!
//! A closing brace too few puts them among the settings of contexts or jobs, where any key is valid.

use super::{GUARDS, Guard, is_off};
use crate::hocon::Document;
use crate::hocon::value::{Located, Tree};
use crate::key::{Effect, Kind};
use crate::keys::row;
use crate::report::{Problem, Report};

/// No misspelling of a key is longer, in bytes.
const NAME_MAX: usize = 64;
/// Blocks that do nothing but turn TLS on.
const TLS_BLOCKS: [&str; 3] = ["doyen.tls", "doyen.cluster-tls", "doyen.zookeeper.tls"];

/// How the names begin that people guess below `doyen`, and the keys that they look for.
const OTHER_WORDS: [(&str, &str); 4] = [
    ("token", "doyen.token-file"),
    ("authentication", "doyen.token-file"),
    ("https", "doyen.tls.certificate-file"),
    ("ssl", "doyen.tls.certificate-file"),
];

pub(super) fn check(document: &Document, report: &mut Report) {
    visit(document, &document.root, &mut Vec::new(), report);
}

fn visit<'a>(document: &Document, value: &'a Located, path: &mut Vec<&'a str>, out: &mut Report) {
    match &value.tree {
        Tree::Map(fields) => {
            for (key, inner) in fields {
                path.push(key);
                visit(document, inner, path, out);
                path.pop();
            }
        }
        Tree::List(items) => {
            judge(document, value, path, out);
            path.push("[]");
            let nested = items
                .iter()
                .filter(|it| !matches!(it.tree, Tree::Scalar(_)));
            nested.for_each(|item| visit(document, item, path, out));
            path.pop();
        }
        Tree::Scalar(_) => judge(document, value, path, out),
    }
}

fn judge(document: &Document, value: &Located, path: &[&str], report: &mut Report) {
    let place = || document.sources.place(value.origin);
    if let Some(guard) = value.text().and_then(swallowed) {
        let place = place();
        let key = guard.key;
        report.notes.push(format!(
            "{place}: this value has a line that sets {key}, which has no effect there: check its \
             quotes, or a backslash at the end of a line"
        ));
    }
    if value.is_null() || value.text().is_some_and(is_off) {
        return;
    }
    let Some(guard) = meant(document, path) else {
        return;
    };
    let place = Some(place());
    let key = Some(path.join("."));
    let meant = guard.key;
    let problem = Problem {
        place,
        key,
        message: format!(
            "this key is not supported here, so it protects nothing: did you mean {meant}?"
        ),
    };
    let is_refused = |last: &Problem| last.place == problem.place && last.key == problem.key;
    if guard.value(document).is_some() {
        report.notes.push(problem.to_string());
    } else if !report.errors.iter().take(1_000).any(is_refused) {
        report.errors.push(problem);
    }
}

/// The guard that a key which Doyen does not read seems to stand for.
fn meant(document: &Document, path: &[&str]) -> Option<&'static Guard> {
    // A quoted key may have dots of its own.
    let parts = path.iter().rev().flat_map(|key| key.rsplit('.'));
    let mut parts: Vec<&str> = parts.take(5).collect();
    parts.reverse();
    let first = path
        .first()
        .map(|first| first.trim_start_matches("export "));
    let is_ours = first.is_some_and(|first| is_near(&plain(&[first]), "doyen"));
    let guard = GUARDS.iter().find(|it| it.is_end_of(&parts));
    let guard = guard.or_else(|| is_ours.then(|| misspelt(document, &parts)).flatten())?;
    let key = path.join(".");
    let is_quoted = path.iter().any(|part| part.contains('.'));
    let is_read = row(&key).is_some_and(|row| match row.kind {
        // The names of users and roles are free.
        Kind::Object => is_ours,
        _ => row.effect == Effect::Used && !is_quoted,
    });
    // Every unknown key of that block is refused anyway.
    (!is_read && !path.starts_with(&["doyen", "access"])).then_some(guard)
}

/// The same for a key under `doyen`, where no other program has keys.
fn misspelt(document: &Document, parts: &[&str]) -> Option<&'static Guard> {
    let endings: Vec<String> = (0..parts.len()).map(|at| plain(&parts[at..])).collect();
    let distance = |guard: &Guard| {
        let names = [plain(&guard.parts()), plain(&guard.telling_parts())];
        let pairs = names
            .iter()
            .flat_map(|name| endings.iter().map(move |end| (end, name)));
        let near = pairs.filter(|(end, name)| is_near(end, name));
        near.map(|(end, name)| (strsim::osa_distance(end, name), NAME_MAX - name.len()))
            .min()
    };
    let nearest = GUARDS.iter().filter_map(|it| Some((distance(it)?, it)));
    let nearest = nearest.min_by_key(|(distance, _)| *distance);
    let by_word = || {
        let name = plain(parts.get(1..2)?);
        let (_, key) = OTHER_WORDS
            .iter()
            .find(|(word, _)| name.starts_with(word))?;
        GUARDS.iter().find(|guard| guard.key == *key)
    };
    nearest
        .map(|(_, guard)| guard)
        .or_else(by_word)
        .or_else(|| {
            let is_within = |block: &&str| {
                let block: Vec<&str> = block.split('.').collect();
                parts.starts_with(&block)
            };
            let block = TLS_BLOCKS.into_iter().find(is_within)?;
            let mut guards = GUARDS.iter().filter(|guard| guard.key.starts_with(block));
            // With TLS on, the warning about an unknown key is enough.
            let is_off = guards.clone().all(|guard| guard.value(document).is_none());
            guards.next().filter(|_| is_off)
        })
}

/// The letters and digits of a key in lower case.
fn plain(parts: &[&str]) -> String {
    let all = parts.iter().flat_map(|part| part.chars().take(NAME_MAX));
    let kept = all.filter(char::is_ascii_alphanumeric);
    kept.map(|letter| letter.to_ascii_lowercase()).collect()
}

fn is_near(found: &str, name: &str) -> bool {
    let slips = if name.len() < 10 { 1 } else { 2 };
    found.len().abs_diff(name.len()) <= slips && strsim::osa_distance(found, name) <= slips
}

/// The guard whose assignment is inside a string.
fn swallowed(text: &str) -> Option<&'static Guard> {
    GUARDS.iter().find(|guard| {
        let mut after = text.split(guard.key).skip(1);
        after.any(|rest| rest.trim_start().starts_with('='))
    })
}
