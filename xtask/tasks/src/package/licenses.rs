//! The licences of the crates in the programs, most of which must accompany a binary.

use super::{PROGRAMS, cargo};
use anyhow::{Context, Result};
use doyen_tests::running::run;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

const PREFACE: &str = "\
Doyen's programs contain the Rust crates below. The libraries in share/doyen/jvm,
Typesafe Config, Scalactic and Apache Spark's Connect, are licensed under Apache-2.0, as Doyen is.
";
/// How the names of a crate's licence files begin.
const LICENSE_FILES: [&str; 5] = ["license", "licence", "copying", "copyright", "notice"];

/// The part of `cargo metadata` that is used.
#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Crate>,
}

#[derive(Deserialize)]
struct Crate {
    name: String,
    version: String,
    license: Option<String>,
    /// None for the crates of this workspace.
    source: Option<String>,
    manifest_path: PathBuf,
}

/// A list of the crates, then each distinct licence text with the crates that have it.
pub(super) fn third_party() -> Result<String> {
    let mut tree = cargo();
    tree.args(["tree", "--locked", "--edges=normal,no-proc-macro"]);
    tree.args(["--prefix=none", "--format={p}"]);
    let linked = run(tree.args(PROGRAMS.map(|name| format!("--package={name}"))))?;
    let linked: BTreeSet<&str> = linked.lines().collect();
    let mut metadata = cargo();
    metadata.args(["metadata", "--locked", "--format-version=1"]);
    let metadata = run(metadata.arg("--filter-platform=host-tuple"))?;
    let metadata: Metadata =
        serde_json::from_str(&metadata).context("cannot read cargo's metadata")?;

    let mut notices = format!("{PREFACE}\n");
    let mut crates_by_text: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for package in metadata.packages {
        let title = format!("{} v{}", package.name, package.version);
        if package.source.is_none() || !linked.contains(title.as_str()) {
            continue;
        }
        let license = package.license.as_deref().unwrap_or("see its text below");
        let _ = writeln!(notices, "{title}: {license}");
        for text in license_texts(&package.manifest_path.with_file_name(""))? {
            crates_by_text.entry(text).or_default().push(title.clone());
        }
    }
    let rule = "=".repeat(80);
    for (text, crates) in crates_by_text {
        let _ = writeln!(notices, "\n{rule}\n{}\n{rule}\n\n{text}", crates.join("\n"));
    }
    Ok(notices)
}

fn license_texts(folder: &Path) -> Result<BTreeSet<String>> {
    let mut texts = BTreeSet::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_lowercase();
        if LICENSE_FILES.iter().any(|start| name.starts_with(start)) && entry.path().is_file() {
            let text = fs::read(entry.path())?;
            texts.insert(String::from_utf8_lossy(&text).trim().to_owned());
        }
    }
    Ok(texts)
}
