//! A test that passes has run: it states its needs in an attribute and does not skip itself.

use super::source::code;
use super::{Complaint, Source};
use crate::declarations::test_functions;

/// The comment that allows a `return` in a test, followed by the reason.
const ALLOWED: &str = "// Not a skip: ";
const DECLARATIONS: [&str; 2] = ["#[needs(", "#[ignore = \"needs "];
const REMEDY: &str = "state a prerequisite above the test, with `#[needs]`";

pub(super) fn check(source: &Source) -> Vec<Complaint> {
    let mut complaints = Vec::new();
    let mut complain = |line, text| complaints.push(Complaint::new(&source.path, line, text));
    let tests = test_functions(&source.text);
    for test in &tests {
        if let Err(error) = test.needs() {
            complain(test.line, format!("{error:#}"));
        }
        for (index, line) in test.body.iter().enumerate() {
            if returns_nothing(code(line)) && !line.contains(ALLOWED) {
                let text = format!("a test returns early: {REMEDY}, or add `{ALLOWED}REASON`");
                complain(test.line + index, text);
            }
        }
    }
    let is_test_code = source.path.contains("tests");
    for (line, number) in source.text.lines().zip(1..) {
        let is_declaration = DECLARATIONS
            .iter()
            .any(|start| line.trim().starts_with(start));
        if is_declaration
            && !tests
                .iter()
                .any(|test| (test.first_line..test.line).contains(&number))
        {
            complain(number, format!("the runner does not see this: {REMEDY}"));
        }
        let prints_a_skip = line.to_lowercase().contains("println!(\"skipped");
        if is_test_code && (prints_a_skip || line.contains("DOYEN_TEST_FULL")) {
            complain(number, format!("a test skips itself: {REMEDY}"));
        }
    }
    complaints
}

fn returns_nothing(code: &str) -> bool {
    let ends = [";", ",", " }", " Ok(())", " eprintln!"];
    code.match_indices("return").any(|(at, word)| {
        let is_keyword = code[..at].ends_with(' ');
        let rest = &code[at + word.len()..];
        is_keyword && ends.iter().any(|end| rest.starts_with(end))
    })
}

#[cfg(test)]
mod tests {
    use super::super::source;
    use super::*;

    fn complaints(body: &str) -> Vec<String> {
        let text = format!("#[test]\nfn a() {{\n    {body}\n}}\n");
        let found = check(&source("tests/tests/a.rs", &text));
        found.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn finds_skips_accepts_declarations() {
        for (body, part) in [
            ("let Some(a) = b() else { @ };", "a.rs:3: a test returns"),
            ("if a {\n        @;\n    }", "a.rs:4: a test returns"),
            ("eprintln!(\"SKIPPED: no Java\");", "skips itself"),
            (
                "}\n#[needs(Java)]\nfn helper() {",
                "a.rs:4: the runner does not",
            ),
            ("}\n#[needs(Jvaa)]\n#[test]\nfn b() {", "`Jvaa` is no need"),
        ] {
            let found = complaints(&body.replace('@', "return"));
            assert!(found.len() == 1 && found[0].contains(part), "{found:?}");
        }
        for body in [
            "}\n#[needs(Java)]\n#[test]\nfn b() {",
            "@; // Not a skip: b",
            "a(|| { @ 1; });",
        ] {
            assert_eq!(complaints(&body.replace('@', "return")), [""; 0]);
        }
    }
}
