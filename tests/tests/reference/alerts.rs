//! The table of alerts, from the annotations of the shipped rules.

use super::{check, code, table};
use doyen_tests::program::root;
use std::fs;

/// An annotation of one rule, which stands on one line in double quotes.
fn annotation(rule: &str, name: &str) -> String {
    let start = format!("{name}: \"");
    let mut lines = rule.lines().map(str::trim);
    let text = lines.find_map(|line| line.strip_prefix(&start)?.strip_suffix('"'));
    let text = text.unwrap_or_else(|| panic!("this alert needs a {name}: {rule}"));
    text.replace("{{ $labels.job }}", "*SITE*")
        .replace("{{ $labels.instance }}", "*SERVER*")
        .replace("{{ $value }}", "*N*")
        .replace("{{ $labels.", "*")
        .replace(" }}", "*")
}

#[test]
fn each_alert_has_its_remedy() {
    let rules = fs::read_to_string(root().join("docs/deploy/prometheus-rules.yml")).unwrap();
    let rows = rules.split("- alert: ").skip(1).map(|rule| {
        [
            code(rule.lines().next().unwrap()),
            annotation(rule, "summary"),
            annotation(rule, "description"),
        ]
    });
    let text = table(["alert", "meaning", "what to do"], rows);
    check("reference/alerts.md", "alerts", &text);
}
