//! Rules about one source file: module docs, and what deterministic code may not use.
//!
//! Clippy bans single types, functions and macros: see `core/clippy.toml` and `sim/clippy.toml`. It
//! cannot ban a module or a crate, nor exempt a folder, and it reports the floats in the code that
//! serde derives; those rules are here.

use super::{Complaint, Source};

/// What core may not name, and why.
const NOT_IN_CORE: [(&str, &str); 7] = [
    ("tokio", "core has no runtime"),
    ("tracing", "core reports through `Output::Event`"),
    ("f32", "decide with integers"),
    ("f64", "decide with integers"),
    ("std::net", "core has no sockets"),
    ("std::thread", "core has no threads"),
    ("std::fs", "core has no files"),
];

/// What makes two runs of one seed differ.
const NOT_SIMULATED: [(&str, &str); 2] = [
    ("Instant", "time is that of the simulated world"),
    ("getrandom", "draw from the schedule's streams"),
];

/// What would get past the login, the check of `Host` and the audit log.
const NOT_IN_API: [(&str, &str); 1] = [("route(\"", "add a row to rest/routes.rs")];

/// Checks a file.
pub(super) fn check(source: &Source) -> Vec<Complaint> {
    let mut complaints = Vec::new();
    let path = source.path.as_str();
    let text = source.text.as_str();
    if !text.starts_with("//!") && !text.starts_with("#![") {
        let remedy = "begin with `//!` and one sentence that says what the file is for";
        complaints.push(Complaint::new(path, 1, remedy));
    }
    let (place, words) = match path {
        _ if path.starts_with("core/src/") => ("core", NOT_IN_CORE.as_slice()),
        // The command line measures real time.
        _ if path.starts_with("sim/src/cli/") => ("", [].as_slice()),
        _ if path.starts_with("sim/src/") => ("what is simulated", NOT_SIMULATED.as_slice()),
        _ if path.starts_with("server/crates/api/src/") && !path.contains("/tests/") => {
            ("the API", NOT_IN_API.as_slice())
        }
        _ => ("", [].as_slice()),
    };
    for (index, line) in text.lines().enumerate() {
        let code = code(line);
        for (word, remedy) in words.iter().filter(|(word, _)| has_word(code, word)) {
            let text = format!("`{word}` in {place}: {remedy}");
            complaints.push(Complaint::new(path, index + 1, text));
        }
    }
    if path.starts_with("runtime/src/") {
        complaints.extend(unordered(path, text));
    }
    complaints
}

/// Every `select!` of the runtime looks at its branches in order: a random one differs between runs.
fn unordered(path: &str, text: &str) -> Vec<Complaint> {
    let lines: Vec<_> = text.lines().map(|line| code(line).trim()).collect();
    let is_unordered = |pair: &[&str]| pair[0].ends_with("select! {") && pair[1] != "biased;";
    let found = lines.windows(2).enumerate();
    let found = found.filter(|(_, pair)| is_unordered(pair));
    let remedy = "begin `select!` with `biased;`: a random order differs between two runs";
    found
        .map(|(index, _)| Complaint::new(path, index + 1, remedy))
        .collect()
}

/// A line without its comment.
pub(super) fn code(line: &str) -> &str {
    line.split("//").next().unwrap_or("")
}

/// Whether the text has this word, other than as a part of another one.
fn has_word(text: &str, word: &str) -> bool {
    let part = |c: char| c.is_alphanumeric() || c == '_';
    text.match_indices(word).any(|(at, _)| {
        let before = text[..at].chars().next_back();
        let after = text[at + word.len()..].chars().next();
        !before.is_some_and(part) && !after.is_some_and(part)
    })
}

#[cfg(test)]
mod tests {
    use super::super::source;
    use super::*;

    fn complaints(path: &str, text: &str) -> Vec<String> {
        check(&source(path, text))
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn good_files_give_no_complaint() {
        for (path, text) in [
            (
                "core/src/a.rs",
                "//! About a.\nuse std::collections::BTreeMap; // no std::fs\n",
            ),
            (
                "core/src/b.rs",
                "//! About b.\nlet x = value.as_f64_like(); let t = tokio_like;\n",
            ),
            (
                "runtime/src/c.rs",
                "//! About c.\nuse std::time::Instant;\n",
            ),
            (
                "runtime/src/d.rs",
                "//! About d.\nlet x = tokio::select! {\n    biased;\n    one = two => {}\n};\n",
            ),
            (
                "sim/src/cli/e.rs",
                "//! About e.\nuse std::time::Instant;\n",
            ),
            ("server/src/main.rs", "#![forbid(unsafe_code)]\n//! Main.\n"),
        ] {
            assert_eq!(complaints(path, text), Vec::<String>::new(), "{path}");
        }
    }

    /// They are the workspace's settings, plus the bans.
    #[test]
    fn clippy_settings_of_core_and_sim() {
        let settings = |folder: &str| -> toml::Table {
            let file = doyen_tests::program::root()
                .join(folder)
                .join("clippy.toml");
            std::fs::read_to_string(file).unwrap().parse().unwrap()
        };
        for folder in ["core", "sim"] {
            let mut own = settings(folder);
            let types = own["disallowed-types"].to_string();
            assert!(types.contains("std::collections::HashMap"), "{folder}");
            own.retain(|key, _| !key.starts_with("disallowed-"));
            assert_eq!(own, settings("."), "{folder}");
        }
    }

    #[test]
    fn each_rule_has_a_bad_sample() {
        for (path, text, part) in [
            (
                "core/src/a.rs",
                "use x;\n",
                "core/src/a.rs:1: begin with `//!`",
            ),
            (
                "sim/src/a.rs",
                "//! A.\nuse std::time::{Duration, Instant};\n",
                "a.rs:2: `Instant`",
            ),
            (
                "core/src/a.rs",
                "//! A.\nfn f(x: f64) {}\n",
                "`f64` in core: decide with integers",
            ),
            (
                "core/src/a.rs",
                "//! A.\nuse std::net::SocketAddr;\n",
                "`std::net`",
            ),
            (
                "core/src/a.rs",
                "//! A.\nstd::thread::sleep(x);\n",
                "`std::thread`",
            ),
            ("core/src/a.rs", "//! A.\nuse tokio::time;\n", "`tokio`"),
            (
                "server/crates/api/src/a.rs",
                "//! A.\nrouter.route(\"/a\", get(a));\n",
                "add a row",
            ),
            (
                "sim/src/world/a.rs",
                "//! A.\ngetrandom::u64();\n",
                "`getrandom` in what is simulated",
            ),
            (
                "runtime/src/a.rs",
                "//! A.\ntokio::select! {\n    one = two => {}\n}\n",
                "a.rs:2: begin `select!` with `biased;`",
            ),
        ] {
            let found = complaints(path, text);
            assert_eq!(found.len(), 1, "{found:?}");
            assert!(found[0].contains(part), "{found:?}");
        }
    }
}
