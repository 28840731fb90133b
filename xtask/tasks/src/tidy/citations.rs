//! Every cited rule of the protocol is defined in the code, and only once.
//!
//! A citation is a word such as S5 whose letter has rules, or the same in lower case at the start
//! of a function's name. [`rules`] says how a rule is defined.

use super::rules::{self, Rule};
use super::{Complaint, Source};
use anyhow::{Context, Result, ensure};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// The folders and extensions of the files that cite rules, beside Rust files and pages.
const DATA_FILES: [(&str, &str); 5] = [
    ("core/tests", "toml"),
    ("core/tests/testdata", "txt"),
    ("docs/src/images", "dot"),
    ("sim/suites", "toml"),
    ("tests/corpus", "toml"),
];

/// Checks these sources, the data files below `root`, and the book's list of rules. With
/// `UPDATE_BOOK` in the environment, it writes that list.
pub(super) fn check<'a>(
    root: &Path,
    sources: impl Iterator<Item = &'a Source>,
) -> Result<Vec<Complaint>> {
    let data = data_files(root)?;
    let mut sources: Vec<&Source> = sources.collect::<Vec<_>>();
    sources.extend(&data);
    let defined = rules::defined(&sources);
    let mut complaints = check_sources(&defined, &sources)?;
    let update = std::env::var_os("UPDATE_BOOK").is_some();
    complaints.extend(rules::check_page(root, &defined, update)?);
    Ok(complaints)
}

fn data_files(root: &Path) -> Result<Vec<Source>> {
    let mut files = Vec::new();
    for (folder, extension) in DATA_FILES {
        let entries = fs::read_dir(root.join(folder));
        for entry in entries.with_context(|| format!("cannot list {folder}"))? {
            let path = format!("{folder}/{}", entry?.file_name().display());
            let file = root.join(&path);
            if file.extension().is_some_and(|end| end == extension) {
                let text =
                    fs::read_to_string(file).with_context(|| format!("cannot read {path}"))?;
                files.push(Source { path, text });
            }
        }
    }
    files.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(files)
}

fn check_sources(defined: &[Rule<'_>], sources: &[&Source]) -> Result<Vec<Complaint>> {
    let mut complaints = Vec::new();
    let mut names = BTreeSet::new();
    for rule in defined {
        if !names.insert(rule.name) {
            let name = rule.name;
            let text = format!("rule {name} is defined twice: give this one a new number");
            complaints.push(Complaint::new(rule.path, rule.line, text));
        }
    }
    ensure!(!names.is_empty(), "no module defines a rule");
    let letters: BTreeSet<&str> = names.iter().map(|name| &name[..1]).collect();
    for source in sources {
        for (number, line) in (1..).zip(source.text.lines()) {
            for rule in citations(line) {
                if letters.contains(&rule[..1]) && !names.contains(rule.as_str()) {
                    let text = format!(
                        "there is no rule {rule}: cite one of {}, or use another name",
                        rules::PAGE
                    );
                    complaints.push(Complaint::new(&source.path, number, text));
                }
            }
        }
    }
    Ok(complaints)
}

fn citations(line: &str) -> Vec<String> {
    let mut cited = Vec::new();
    // A word after `'` or `%` is data, such as an SVG path or an encoded URL.
    let words = line.split(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | '\'' | '%'));
    let mut previous = "";
    for word in words {
        let word = word.strip_suffix("'s").unwrap_or(word);
        if previous == "fn" {
            let parts = word.split('_').map(str::to_ascii_uppercase);
            cited.extend(parts.take_while(|part| word.contains('_') && rules::is_name(part)));
        } else if rules::is_name(word) {
            cited.push(word.to_owned());
        }
        previous = word;
    }
    cited
}

#[cfg(test)]
mod tests {
    use super::super::source;
    use super::*;

    /// The complaints about a file, in a protocol with one rule.
    fn complaints(path: &str, text: &str) -> Vec<String> {
        let sources = [&source("s.rs", "//! **S1** A rule."), &source(path, text)];
        let found = check_sources(&rules::defined(&sources), &sources).unwrap();
        found.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn undefined_rules() {
        for (line, rule) in [
            ("// See (S1, S10).", "S10"),
            ("assert!(held, \"S2: fenced\");", "S2"),
            ("// S2's fence", "S2"),
            ("async fn s1_s2_fence() {", "S2"),
            ("**S2** outside of a module's comment", "S2"),
        ] {
            let found = complaints("a.rs", &format!("\n{line}"));
            assert_eq!(found.len(), 1, "{line}: {found:?}");
            let expected = format!("a.rs:2: there is no rule {rule}:");
            assert!(found[0].starts_with(&expected), "{found:?}");
        }
    }

    #[test]
    fn other_words() {
        let text = "S1 H2 S256 AS2 S2_KEY s2 d='S2 9' %S2 fn to_s2_key() fn s2()";
        assert_eq!(complaints("a.rs", text), [""; 0]);
    }

    #[test]
    fn duplicate_rule() {
        let found = complaints("b.rs", "//! **S1** Another.");
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].contains("b.rs:1: rule S1 is defined twice"));
    }

    #[test]
    fn no_rules() {
        assert!(check_sources(&[], &[&source("a.rs", "// S1")]).is_err());
    }
}
