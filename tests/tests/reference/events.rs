//! The page of log events has a row for each event of the code, and for no other.

use doyen_tests::program::root;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// What stands before an event's name where the server's own code logs it.
const BEFORE_NAME: [&str; 3] = [" event = \"", "(event = \"", "let (event, "];

fn first_string(text: &str) -> Option<String> {
    text.split('"').nth(1).map(str::to_owned)
}

fn collect(folder: &Path, names: &mut BTreeSet<String>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path
            .file_name()
            .unwrap()
            .to_str()
            .unwrap()
            .contains("tests")
        {
            continue;
        }
        if path.is_dir() {
            collect(&path, names);
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            let source = fs::read_to_string(&path).unwrap();
            let product = source.lines().take_while(|line| *line != "mod tests {");
            let logged = product.filter(|line| BEFORE_NAME.iter().any(|it| line.contains(it)));
            names.extend(logged.filter_map(first_string));
        }
    }
}

#[test]
fn every_event_has_a_row() {
    let read = |file: &str| fs::read_to_string(root().join(file)).unwrap();
    let core = read("core/src/output.rs");
    let (_, rest) = core.split_once("impl ClusterEvent {").unwrap();
    let arms = rest.lines().take_while(|line| *line != "}");
    let mut names: BTreeSet<_> = arms.filter_map(first_string).collect();
    for folder in ["server/crates", "server/src"] {
        collect(&root().join(folder), &mut names);
    }
    let page = read("docs/src/reference/log-events.md");
    let (events, _) = page.split_once("\n## ").unwrap();
    let rows = events
        .lines()
        .filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    assert_eq!(names, rows.map(str::to_owned).collect::<BTreeSet<_>>());
}
