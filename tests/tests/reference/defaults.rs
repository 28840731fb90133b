//! The defaults that releases have changed, from `doyen config defaults`.

use super::{check, code, table, text};
use doyen_tests::cli;
use doyen_tests::running::run;
use serde_json::Value;

pub(super) fn changes() -> Vec<Value> {
    serde_json::from_str(&run(&mut cli::doyen("config defaults --json")).unwrap()).unwrap()
}

/// The new default, with its condition.
pub(super) fn default_of(change: &Value) -> String {
    let value = shown(&change["default"]);
    let line = format!("{value} {}", text(&change["condition"]));
    line.trim_end().to_owned()
}

fn shown(value: &Value) -> String {
    match text(value) {
        word @ ("unset" | "ignored" | "applied") => word.to_owned(),
        value => code(value),
    }
}

#[test]
fn changed_defaults() {
    let mut tables = String::new();
    for changes in changes().chunk_by(|a, b| a["since"] == b["since"]) {
        let rows = changes.iter().map(|change| {
            [
                code(text(&change["key"])),
                shown(&change["before"]),
                default_of(change),
                text(&change["effect"]).to_owned(),
            ]
        });
        let since = text(&changes[0]["since"]);
        tables += &table(["key", "before", &format!("with {since}"), "effect"], rows);
    }
    check("reference/defaults.md", "defaults", &tables);
}
