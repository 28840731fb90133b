//! Imports point one way: down the layers of core and of the server, and never in a circle between folders.

use super::source::code;
use super::{Complaint, Source};
use std::collections::{BTreeMap, BTreeSet};

/// The layers of core, the lowest first.
const LAYERS: [&[&str]; 10] = [
    &[
        "identity",
        "invariants",
        "mutation",
        "once",
        "planted",
        "splitmix",
        "time",
    ],
    &["config", "store"],
    &["records"],
    &["gossip"],
    &["view", "wire"],
    &["input", "outbox", "output"],
    &["load"],
    &["cluster"],
    &["jobs"],
    &["compat", "process", "recording"],
];

/// What `cluster` may name of `records`; the other records are those of jobs.
const CLUSTER_RECORDS: [&str; 4] = ["cluster", "layout", "singleton", "Rest"];

/// The layers of the crate `doyen`, the lowest first. Those below them are crates.
const SERVER_LAYERS: [&[&str]; 5] = [
    &["client"],
    &["admin"],
    &["app"],
    &["cli"],
    &["compat", "fuzzing", "main"],
];

/// The only part of the simulator that runs the real runtime.
const WITH_RUNTIME: &str = "sim/src/backend/madsim";

/// Checks the imports of one file.
pub(super) fn check(source: &Source) -> Vec<Complaint> {
    if source.path.starts_with("sim/src/") && !source.path.starts_with(WITH_RUNTIME) {
        let lines = (1..).zip(source.text.lines());
        let knows = lines.filter(|(_, line)| code(line).contains("doyen_runtime"));
        let text = format!("only {WITH_RUNTIME} may know doyen-runtime");
        return knows
            .map(|(line, _)| Complaint::new(&source.path, line, &*text))
            .collect();
    }
    let path = source.path.as_str();
    let module = module(path, "core/src/").or_else(|| module(path, "server/src/"));
    let Some(module) = module else {
        return Vec::new();
    };
    let in_core = path.starts_with("core/");
    let layers: &[&[&str]] = if in_core { &LAYERS } else { &SERVER_LAYERS };
    if layer(layers, module[0]).is_none() {
        let name = module[0];
        let text =
            format!("module `{name}` has no layer: add it to xtask/tasks/src/tidy/directions.rs");
        return vec![Complaint::new(path, 0, text)];
    }
    let rule = if in_core { core_rule } else { server_rule };
    let complaint = |(line, import): (usize, Vec<String>)| {
        let why = rule(module[0], &import)?;
        let text = format!(
            "`{}` names `crate::{}`, {why}",
            module[0],
            import.join("::")
        );
        Some(Complaint::new(path, line, text))
    };
    let imports = imports(&source.text, &module).into_iter();
    imports.filter_map(complaint).collect()
}

/// Checks the folders of the libraries: each has its root in `mod.rs`, and none imports itself by way
/// of its siblings.
pub(super) fn check_folders(sources: &[&Source]) -> Vec<Complaint> {
    let mut complaints = Vec::new();
    let roots = sources.iter().filter_map(|file| library(&file.path));
    for root in roots.collect::<BTreeSet<_>>() {
        let files = sources
            .iter()
            .filter_map(|file| Some((module(&file.path, root)?, *file)));
        let files: Vec<_> = files.collect();
        let mut edges: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for (module, file) in files.iter().filter(|(module, _)| module[0] != "compat") {
            for (_, import) in imports(&file.text, module) {
                let common = module
                    .iter()
                    .zip(&import)
                    .take_while(|(a, b)| **a == *b)
                    .count();
                if common < module.len().min(import.len()) && import[0] != "compat" {
                    let from = edges.entry(module[..=common].join("/")).or_default();
                    from.insert(import[..=common].join("/"));
                }
            }
        }
        for (module, file) in &files {
            let name = module.join("/");
            let folder = format!("{root}{name}/");
            if !sources.iter().any(|other| other.path.starts_with(&folder)) {
                continue;
            }
            if !file.path.starts_with(&folder) {
                let text = format!("a folder's root is its `mod.rs`: move this to {folder}mod.rs");
                complaints.push(Complaint::new(&file.path, 0, text));
            }
            if let Some(circle) = way(&edges, &name, &name, &mut BTreeSet::new()) {
                let text = format!("imports go in a circle: {name} → {circle}");
                complaints.push(Complaint::new(&file.path, 0, text));
            }
        }
    }
    complaints
}

/// The folder of sources that has this file, if it is one of core, runtime or server.
fn library(path: &str) -> Option<&str> {
    let root = &path[..path.find("/src/")? + "/src/".len()];
    let tops = ["core/", "runtime/", "server/src/", "server/crates/"];
    tops.iter().any(|top| root.starts_with(top)).then_some(root)
}

/// A chain of imports that leads from one module to another, without the first.
fn way<'a>(
    edges: &'a BTreeMap<String, BTreeSet<String>>,
    from: &str,
    to: &str,
    visited: &mut BTreeSet<&'a str>,
) -> Option<String> {
    edges.get(from)?.iter().find_map(|next| {
        if next == to {
            return Some(next.clone());
        }
        let rest = visited
            .insert(next)
            .then(|| way(edges, next, to, visited))??;
        Some(format!("{next} → {rest}"))
    })
}

/// Why a top-level module of core may not import this.
fn core_rule(own: &str, import: &[String]) -> Option<&'static str> {
    let parts: Vec<&str> = import.iter().map(String::as_str).collect();
    match (own, parts.as_slice()) {
        // Released paths below `records` are re-exported there.
        ("records", ["compat", ..]) => None,
        ("cluster", ["records", record, ..]) if !CLUSTER_RECORDS.contains(record) => {
            Some("but the cluster knows no jobs")
        }
        _ => layer_rule(&LAYERS, own, &import[0]),
    }
}

fn server_rule(own: &str, import: &[String]) -> Option<&'static str> {
    match (own, import[0].as_str()) {
        // Released paths are re-exported below `cli`.
        ("compat", _) | ("cli", "compat") => None,
        (_, imported) => layer_rule(&SERVER_LAYERS, own, imported),
    }
}

fn layer_rule(layers: &[&[&str]], own: &str, imported: &str) -> Option<&'static str> {
    match layer(layers, imported) {
        None => Some("which has no layer"),
        found => (found > layer(layers, own)).then_some("which lies above it"),
    }
}

/// The module of a file below `root`. `None` for other files, for the crate's root and for tests,
/// which may name everything.
fn module<'a>(path: &'a str, root: &str) -> Option<Vec<&'a str>> {
    let path = path.strip_prefix(root)?.strip_suffix(".rs")?;
    let parts: Vec<&str> = path.split('/').filter(|part| *part != "mod").collect();
    let is_test = |part: &&str| *part == "tests" || part.ends_with("_tests");
    (parts != ["lib"] && !parts.iter().any(is_test)).then_some(parts)
}

fn layer(layers: &[&[&str]], module: &str) -> Option<usize> {
    layers.iter().position(|layer| layer.contains(&module))
}

/// Every path of a module that begins with `crate::` or `super::`, from the crate's root, with its
/// line; up to the tests at the file's end.
fn imports(text: &str, module: &[&str]) -> Vec<(usize, Vec<String>)> {
    let before_tests = text.split("\nmod tests {").next().unwrap_or(text);
    let lines: Vec<&str> = before_tests.lines().map(code).collect();
    let text = lines.join("\n");
    let mut found = Vec::new();
    for (at, _) in text
        .match_indices("crate::")
        .chain(text.match_indices("super::"))
    {
        let (before, mut rest) = text.split_at(at);
        if before.ends_with("::") || before.ends_with("pub(in ") {
            continue;
        }
        let mut paths = Vec::new();
        expand(&mut rest, &[], &mut paths);
        let line = before.matches('\n').count() + 1;
        for path in paths {
            let up = path.iter().take_while(|part| *part == "super").count();
            let kept = if up == 0 {
                0
            } else {
                module.len().saturating_sub(up)
            };
            let base = module[..kept].iter().map(ToString::to_string);
            let path: Vec<_> = base.chain(path.into_iter().skip(up.max(1))).collect();
            found.extend((!path.is_empty()).then_some((line, path)));
        }
    }
    found
}

/// Reads a path, or a group of them in braces.
pub(super) fn expand(rest: &mut &str, before: &[String], paths: &mut Vec<Vec<String>>) {
    *rest = rest.trim_start();
    if let Some(group) = rest.strip_prefix('{') {
        *rest = group;
        loop {
            *rest = rest.trim_start_matches(|c: char| c == ',' || c.is_whitespace());
            if rest.is_empty() {
                return;
            }
            if let Some(after) = rest.strip_prefix('}') {
                *rest = after;
                return;
            }
            let left = rest.len();
            expand(rest, before, paths);
            if rest.len() == left {
                // Not a path: `*` or what is no import at all.
                *rest = rest.get(1..).unwrap_or("");
            }
        }
    }
    let end = rest
        .find(|c: char| !(c.is_alphanumeric() || c == '_'))
        .unwrap_or(rest.len());
    let (word, after) = rest.split_at(end);
    if word.is_empty() {
        return;
    }
    let mut path = before.to_vec();
    path.push(word.to_owned());
    *rest = after;
    match rest.strip_prefix("::") {
        Some(more) => {
            *rest = more;
            let known = paths.len();
            expand(rest, &path, paths);
            if paths.len() == known {
                paths.push(path);
            }
        }
        None => paths.push(path),
    }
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

    fn folders(files: &[(&str, &str)]) -> Vec<String> {
        let sources: Vec<_> = files
            .iter()
            .map(|(path, text)| source(path, text))
            .collect();
        let complaints = check_folders(&sources.iter().collect::<Vec<_>>());
        complaints.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn reads_every_form_of_import() {
        let text = "use crate::time::Time;\nuse crate::{input::Input, wire::{Beat, Message}};\n\
                    // crate::process\nfn f() { crate::gossip::merge(); }\n\
                    use super::super::state::State;\n#[cfg(test)]\nmod tests {\nuse crate::process::P;\n";
        let found: Vec<(usize, String)> = imports(text, &["cluster", "downing", "roster"])
            .into_iter()
            .map(|(line, path)| (line, path.join("::")))
            .collect();
        let expected = [
            (1, "time::Time"),
            (2, "input::Input"),
            (2, "wire::Beat"),
            (2, "wire::Message"),
            (4, "gossip::merge"),
            (5, "cluster::state::State"),
        ];
        assert_eq!(found, expected.map(|(line, path)| (line, path.to_owned())));
    }

    #[test]
    fn downwards_passes() {
        for (path, text) in [
            (
                "core/src/cluster/join.rs",
                "use crate::records::layout::Layout;",
            ),
            (
                "core/src/jobs/server.rs",
                "use crate::{cluster::Node, records::job::J};",
            ),
            ("core/src/lib.rs", "pub use crate::process::Process;"),
            (
                "core/src/cluster/tests/x.rs",
                "use crate::process::Process;",
            ),
            (
                "server/src/app/x.rs",
                "use {axum::Router, crate::admin::A};",
            ),
            ("runtime/src/host.rs", "use crate::anything::At;"),
        ] {
            assert_eq!(complaints(path, text), [""; 0], "{path}: {text}");
        }
    }

    #[test]
    fn upwards_and_unknown_are_reported() {
        for (path, text, part) in [
            (
                "core/src/cluster/node.rs",
                "\nuse crate::jobs::server::S;",
                "node.rs:2: `cluster` names `crate::jobs::server::S`, which lies above it",
            ),
            (
                "core/src/cluster/node.rs",
                "use super::super::jobs::J;",
                "above it",
            ),
            (
                "core/src/cluster/node.rs",
                "use crate::records::job::J;",
                "knows no jobs",
            ),
            (
                "core/src/cluster/node.rs",
                "use crate::driver::D;",
                "has no layer",
            ),
            ("core/src/new.rs", "", "`new` has no layer"),
            ("server/src/admin/x.rs", "use crate::cli::C;", "above it"),
            ("server/src/app/x.rs", "use crate::http::H;", "has no layer"),
            ("server/src/new.rs", "", "`new` has no layer"),
        ] {
            let found = complaints(path, text);
            assert!(found.len() == 1 && found[0].contains(part), "{found:?}");
        }
    }

    #[test]
    fn circle_through_folder_is_reported() {
        let mut files = [
            ("core/src/a/mod.rs", ""),
            ("core/src/a/b/mod.rs", "use super::Parent;"),
            ("core/src/a/b/x.rs", "use crate::a::c::C;"),
            ("core/src/a/c.rs", "use crate::time::Time;"),
        ];
        assert_eq!(folders(&files), [""; 0]);
        files[3].1 = "use super::b::B;";
        assert_eq!(
            folders(&files),
            ["core/src/a/b/mod.rs: imports go in a circle: a/b → a/c → a/b"]
        );
    }

    #[test]
    fn root_beside_folder_is_reported() {
        for root in ["runtime/src/a", "server/crates/api/src/a"] {
            let found = folders(&[(&format!("{root}.rs"), ""), (&format!("{root}/b.rs"), "")]);
            let remedy = format!("{root}/mod.rs");
            assert!(found.len() == 1 && found[0].contains(&remedy), "{found:?}");
        }
    }
}
