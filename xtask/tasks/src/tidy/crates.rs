//! Dependencies between crates point one way, and core stays small.

use super::Complaint;
use anyhow::{Result, bail};
use serde_json::Value;
use std::path::Path;

/// Stands for every crate in `server/crates/`. Cargo allows no circle among them.
const INNER: &str = "server/crates/*";

/// Each crate of ours, and which others of ours it may depend on.
const ARROWS: [(&str, &[&str]); 12] = [
    ("doyen-core", &[]),
    ("doyen-runtime", &["doyen-core"]),
    ("doyen-model", &[]),
    ("doyen-sim", &["doyen-core", "doyen-model", "doyen-runtime"]),
    (INNER, &["doyen-core", "doyen-runtime"]),
    ("doyen", &["doyen-core", "doyen-runtime", INNER]),
    (
        "doyen-tests",
        &[
            "doyen",
            "doyen-core",
            "doyen-runtime",
            "doyen-sim",
            "doyen-test-macros",
            "xtask",
            INNER,
        ],
    ),
    ("doyen-test-macros", &[]),
    ("xtask", &[]),
    ("doyen-demo", &["doyen-tests", "xtask"]),
    ("doyen-tasks", &["doyen-core", "doyen-tests", "xtask"]),
    (
        "doyen-fuzz",
        &["doyen", "doyen-core", "doyen-runtime", "doyen-sim"],
    ),
];

/// The third-party crates that core may use: small, and without I/O.
const CORE_USES: [&str; 6] = [
    "prost",
    "proptest",
    "serde",
    "serde_json",
    "sha2",
    "thiserror",
];

/// Cargo's metadata of the workspace.
///
/// # Errors
/// Cargo fails.
pub(super) fn metadata(root: &Path) -> Result<Value> {
    let mut command = xtask::build::cargo();
    command
        .current_dir(root)
        .args(["metadata", "--format-version", "1", "--no-deps"]);
    let output = command.output()?;
    if !output.status.success() {
        let words = String::from_utf8_lossy(&output.stderr).into_owned();
        bail!("cargo metadata failed: {words}");
    }
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// Checks the dependencies in that metadata.
pub(super) fn check(metadata: &Value) -> Vec<Complaint> {
    let mut complaints = Vec::new();
    let empty = Vec::new();
    for package in metadata["packages"].as_array().unwrap_or(&empty) {
        let name = package["name"].as_str().unwrap_or("");
        let mut complain = |text: String| {
            complaints.push(Complaint::new(&format!("package {name}"), 0, text));
        };
        let row = row_of(name, &package["manifest_path"]);
        let Some((_, may)) = ARROWS.iter().find(|(package, _)| *package == row) else {
            complain(
                "has no allowed dependencies listed: add it to xtask/tasks/src/tidy/crates.rs"
                    .to_owned(),
            );
            continue;
        };
        for dependency in package["dependencies"].as_array().unwrap_or(&empty) {
            let other = dependency["name"].as_str().unwrap_or("");
            let other_row = row_of(other, &dependency["path"]);
            let is_ours = ARROWS.iter().any(|(package, _)| *package == other_row);
            if is_ours && !may.contains(&other_row) && other_row != row {
                complain(format!("must not depend on {other}"));
            } else if !is_ours && name == "doyen-core" && !CORE_USES.contains(&other) {
                complain(format!("depends on {other}: core uses only {CORE_USES:?}"));
            }
        }
    }
    complaints
}

/// The name in [`ARROWS`] of the package at this path.
fn row_of<'a>(name: &'a str, path: &Value) -> &'a str {
    match path.as_str() {
        Some(path) if path.contains("/server/crates/") => INNER,
        _ => name,
    }
}

/// Each third-party dependency of the workspace has a comment, above or beside it, with its purpose.
pub(super) fn explained(manifest: &str) -> Vec<Complaint> {
    let lines = manifest.lines().enumerate();
    let lines = lines.skip_while(|(_, line)| *line != "[workspace.dependencies]");
    let lines: Vec<_> = lines.collect();
    let pairs = lines.iter().zip(lines.iter().skip(1));
    pairs
        .take_while(|(_, (_, line))| !line.starts_with('['))
        .filter(|((_, above), (_, line))| !above.starts_with('#') && !line.contains('#'))
        .filter_map(|(_, (index, line))| {
            let (name, _) = line.split_once(" = ")?;
            let text = format!("add a comment that says what `{name}` is used for");
            let is_ours = name.starts_with("doyen-");
            (!is_ours).then(|| Complaint::new("Cargo.toml", index + 1, text))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn complaints(package: &str, dependencies: &[&str]) -> Vec<String> {
        let dependencies: Vec<Value> = dependencies
            .iter()
            .map(|name| json!({"name": name}))
            .collect();
        let metadata = json!({"packages": [{"name": package, "dependencies": dependencies}]});
        check(&metadata).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn arrows_of_the_design_pass() {
        for (package, dependencies) in [
            ("doyen-core", vec!["serde", "thiserror"]),
            ("doyen-runtime", vec!["doyen-core", "tokio"]),
            ("doyen", vec!["doyen-core", "doyen-runtime", "axum"]),
            ("doyen-tasks", vec!["doyen-tests", "clap"]),
        ] {
            assert_eq!(complaints(package, &dependencies), Vec::<String>::new());
        }
    }

    #[test]
    fn wrong_arrows_are_reported() {
        for (package, dependency, part) in [
            ("doyen-core", "doyen-runtime", "must not depend on"),
            ("doyen-core", "tokio", "core uses only"),
            ("doyen-runtime", "doyen", "must not depend on"),
            ("doyen", "doyen-sim", "must not depend on"),
            ("surprise", "serde", "has no allowed dependencies"),
        ] {
            let found = complaints(package, &[dependency]);
            assert_eq!(found.len(), 1, "{found:?}");
            assert!(found[0].contains(part), "{found:?}");
        }
    }

    #[test]
    fn only_server_uses_inner_crates() {
        let inner = json!([{"name": "doyen-auth", "path": "/r/server/crates/auth"}]);
        for (name, folder, count) in [
            ("doyen", "server", 0),
            ("doyen-api", "server/crates/api", 0),
            ("doyen-sim", "sim", 1),
        ] {
            let path = format!("/r/{folder}/Cargo.toml");
            let package = json!({"name": name, "manifest_path": path, "dependencies": inner});
            assert_eq!(
                check(&json!({"packages": [package]})).len(),
                count,
                "{name}"
            );
        }
    }

    #[test]
    fn unexplained_dependency_is_reported() {
        let found = explained(
            "[workspace]\nresolver = 3\n[workspace.dependencies]\ndoyen-core = 1\n\n\
             # Why.\nabove = 1\nbeside = 1 # why\nnew = 1\n\n[profile.dev]\ndebug = 1\n",
        );
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].text.contains("`new`"), "{found:?}");
    }

    #[test]
    fn this_workspace_passes() {
        let metadata = metadata(&doyen_tests::program::root()).unwrap();
        assert_eq!(check(&metadata), Vec::new());
    }
}
