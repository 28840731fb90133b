//! The generated parts of the book. A test fails if its part is stale, and with `UPDATE_BOOK=1`
//! writes it.
//!
//! Commands, keys, routes, JSON types, errors, limits, oracles and counters are generated from
//! their descriptions in the code, between comments that say `generated, do not edit`. The tests of
//! metrics and problems, in `metrics.rs` and `health.rs`, write their tables in the same way.
//!
//! The output of `doyen-sim compare` and `explore` has the same mark. The part `sim-tables` of
//! `ci --full` checks it, and prints the new tables.

mod alerts;
mod commands;
mod comments;
mod defaults;
mod errors;
mod events;
mod keys;
mod limits;
mod routes;
mod schedule;
mod simulator;

use doyen_tests::program::root;
use std::fs::{self, File};

const END: &str = "<!-- end of generated text -->";

/// Checks that `text` stands between the marks of the part `name`, in a page of `docs/src`.
#[track_caller]
pub(crate) fn check(page: &str, name: &str, text: &str) {
    let path = root().join("docs/src").join(page);
    // Several tests may write parts of one page.
    let lock = File::open(&path).unwrap();
    lock.lock().unwrap();
    let old = fs::read_to_string(&path).unwrap();
    let begin = format!("<!-- generated, do not edit: {name} -->");
    let parts = old.split_once(&begin);
    let (before, rest) = parts.unwrap_or_else(|| panic!("{page} lacks {begin}"));
    let parts = rest.split_once(END);
    let (_, after) = parts.unwrap_or_else(|| panic!("{page} lacks {END}"));
    let new = format!("{before}{begin}\n\n{}\n\n{END}{after}", text.trim());
    if std::env::var_os("UPDATE_BOOK").is_some() {
        fs::write(&path, new).unwrap();
        return;
    }
    let mut lines = old.lines().zip(new.lines());
    let (book, code) = lines.find(|(book, code)| book != code).unwrap_or_default();
    assert!(
        old == new,
        "docs/src/{page} is stale: run this test with UPDATE_BOOK=1\nbook: {book}\ncode: {code}"
    );
}

/// A Markdown table and a blank line, or nothing if there is no row.
pub(crate) fn table<const N: usize>(
    head: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let mut body = String::new();
    for row in rows {
        let cells = row.map(|cell| cell.trim().replace('|', "\\|").replace('\n', " "));
        body += &format!("| {} |\n", cells.join(" | "));
    }
    if body.is_empty() {
        return body;
    }
    format!(
        "| {} |\n{}|\n{body}\n",
        head.join(" | "),
        "| --- ".repeat(N)
    )
}

/// A code span.
pub(crate) fn code(text: &str) -> String {
    format!("`{text}`")
}

/// A JSON string, or the empty one if it is absent.
fn text(value: &serde_json::Value) -> &str {
    value.as_str().unwrap_or_default()
}
