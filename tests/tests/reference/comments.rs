//! Tables that stand in a comment beside the code that they describe.

use super::check;
use doyen_tests::program::root;
use std::fs;

/// The page, the name of its part, the source below `server/crates`, and the table's first column.
#[rustfmt::skip]
const TABLES: [[&str; 4]; 5] = [
    ["context-settings.md", "settings", "config/src/context_settings/mod.rs", "setting"],
    ["hocon.md", "includes", "config/src/hocon/include.rs", "form"],
    ["hocon.md", "encodings", "config/src/hocon/mod.rs", "input"],
    ["hocon.md", "differences", "config/src/hocon/mod.rs", "text"],
    ["metrics.md", "metricz", "api/src/rest/metrics/mod.rs", "group"],
];

#[test]
fn tables_match_the_comments() {
    for [page, part, file, column] in TABLES {
        let source = fs::read_to_string(root().join("server/crates").join(file)).unwrap();
        let head = format!("| {column} |");
        let rows: Vec<_> = source
            .lines()
            .map(|line| line.trim_start_matches(['/', '!', ' ']))
            .skip_while(|line| !line.starts_with(&head))
            .take_while(|line| line.starts_with('|'))
            .collect();
        assert!(!rows.is_empty(), "{file} has no table {head}");
        check(&format!("reference/{page}"), part, &rows.join("\n"));
    }
}
