//! Every cited rule of the protocol is defined in the book, and only once.
//!
//! A rule is defined by a line that begins with its name in bold. A citation is a word such as S5
//! whose letter has rules, or the same in lower case at the start of a function's name.

use super::{Complaint, Source};
use anyhow::{Context, Result, ensure};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// The paths of the pages that define rules begin with this.
const PROTOCOL: &str = "docs/src/internals/protocol";

/// The folders and extensions of the files that cite rules, beside Rust files and pages.
const DATA_FILES: [(&str, &str); 5] = [
    ("core/tests", "toml"),
    ("core/tests/testdata", "txt"),
    ("docs/src/images", "dot"),
    ("sim/suites", "toml"),
    ("tests/corpus", "toml"),
];

/// Checks these sources, which include the protocol's pages, and the data files below `root`.
pub(super) fn check<'a>(
    root: &Path,
    sources: impl Iterator<Item = &'a Source>,
) -> Result<Vec<Complaint>> {
    let data = data_files(root)?;
    let mut sources: Vec<&Source> = sources.collect::<Vec<_>>();
    sources.extend(&data);
    check_sources(&sources)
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

fn check_sources(sources: &[&Source]) -> Result<Vec<Complaint>> {
    let mut complaints = Vec::new();
    let mut rules = BTreeSet::new();
    for page in sources
        .iter()
        .filter(|page| page.path.starts_with(PROTOCOL))
    {
        for (number, line) in (1..).zip(page.text.lines()) {
            if let Some(rule) = definition(line)
                && !rules.insert(rule)
            {
                let text = format!("rule {rule} is defined twice: give this one a new number");
                complaints.push(Complaint::new(&page.path, number, text));
            }
        }
    }
    ensure!(!rules.is_empty(), "{PROTOCOL} defines no rule");
    let letters: BTreeSet<&str> = rules.iter().map(|rule| &rule[..1]).collect();
    for source in sources {
        for (number, line) in (1..).zip(source.text.lines()) {
            for rule in citations(line) {
                if letters.contains(&rule[..1]) && !rules.contains(rule.as_str()) {
                    let text = format!(
                        "there is no rule {rule}: cite one of {PROTOCOL}.md, or use another name"
                    );
                    complaints.push(Complaint::new(&source.path, number, text));
                }
            }
        }
    }
    Ok(complaints)
}

fn definition(line: &str) -> Option<&str> {
    let (name, _) = line.strip_prefix("**")?.split_once("**")?;
    is_rule_name(name).then_some(name)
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
            cited.extend(parts.take_while(|part| word.contains('_') && is_rule_name(part)));
        } else if is_rule_name(word) {
            cited.push(word.to_owned());
        }
        previous = word;
    }
    cited
}

fn is_rule_name(word: &str) -> bool {
    matches!(
        word.as_bytes(),
        [b'A'..=b'Z', b'1'..=b'9'] | [b'A'..=b'Z', b'1'..=b'9', b'0'..=b'9']
    )
}

#[cfg(test)]
mod tests {
    use super::super::source;
    use super::*;

    /// The complaints about a file, in a protocol with one rule.
    fn complaints(path: &str, text: &str) -> Vec<String> {
        let page = source("docs/src/internals/protocol.md", "**S1** A rule.");
        let found = check_sources(&[&page, &source(path, text)]).unwrap();
        found.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn undefined_rules() {
        for (line, rule) in [
            ("// See (S1, S10).", "S10"),
            ("assert!(held, \"S2: fenced\");", "S2"),
            ("// S2's fence", "S2"),
            ("async fn s1_s2_fence() {", "S2"),
            ("**S2** outside of the protocol", "S2"),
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
        let found = complaints("docs/src/internals/protocol/b.md", "**S1** Another.");
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].contains("b.md:1: rule S1 is defined twice"));
    }

    #[test]
    fn no_rules() {
        assert!(check_sources(&[&source("a.rs", "// S1")]).is_err());
    }
}
