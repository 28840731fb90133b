//! The simulator's counters, and its oracles from the comments at the top of their files.

use super::{check, code, table};
use doyen_sim::coverage::CoveragePoint;
use doyen_sim::oracle::Oracles;
use doyen_tests::program::root;
use std::collections::BTreeMap;
use std::fs;

/// The section of one oracle.
fn section(folder: &str, name: &str, former_name: Option<&str>) -> String {
    let files = [".rs", "/mod.rs"].map(|end| format!("sim/src/oracle/{folder}/{name}{end}"));
    let file = files.iter().find(|it| root().join(it).exists()).unwrap();
    let source = fs::read_to_string(root().join(file)).unwrap();
    let lines = source.lines().map_while(|line| line.strip_prefix("//!"));
    let lines: Vec<_> = lines.map(|it| it.strip_prefix(' ').unwrap_or(it)).collect();
    // Rustdoc's links lead nowhere in the book.
    let comment = lines.join("\n").replace("[`", "`").replace("`]", "`");
    let promise = comment.strip_prefix(&format!("`{name}`: "));
    let promise = promise.unwrap_or_else(|| panic!("{file} must begin with //! `{name}`: "));
    let former = former_name.map(|former| format!(" Former name: `{former}`."));
    let former = former.unwrap_or_default();
    format!("### `{name}`\n\nPromise: {promise}\n\nSource: `{file}`.{former}\n\n")
}

#[test]
fn oracles() {
    let source = fs::read_to_string(root().join("sim/src/oracle/mod.rs")).unwrap();
    let (_, list) = source.split_once("\noracles! {\n").unwrap();
    let mut folders = BTreeMap::<&str, Vec<String>>::new();
    for oracle in Oracles::default().each() {
        let name = oracle.name();
        // An entry is `folder::name::Type = "former name",`.
        let middle = format!("::{name}::");
        let entry = list.lines().find_map(|it| it.trim().split_once(&middle));
        let (folder, rest) = entry.unwrap();
        let section = section(folder, name, rest.split('"').nth(1));
        folders.entry(folder).or_default().push(section);
    }
    let mut text = String::new();
    for (folder, mut sections) in folders {
        sections.sort();
        text += &format!("## {folder}\n\n{}", sections.concat());
    }
    check("simulation/properties.md", "oracles", &text);
}

#[test]
fn counters() {
    let points = CoveragePoint::ALL.iter();
    let rows = points.map(|point| [code(point.word()), point.sentence().to_owned()]);
    let text = table(["counter", "what happened"], rows);
    check("simulation/properties.md", "counters", &text);
}
