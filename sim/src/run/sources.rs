//! The files that a simulator is compiled from: their digest, and how they compare with git's `HEAD`.
//!
//! `build.rs` includes this file, so it uses no other crate.

use crate::fnv::fnv;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

/// The folders of the crates in a plain simulator.
pub(crate) const DIRECT: &[&str] = &["core", "sim", "sim/model"];
/// The same under `--cfg madsim`.
pub(crate) const MADSIM: &[&str] = &["core", "runtime", "sim", "sim/model"];

/// The manifests and Rust files of some crates, without files of tests.
pub(crate) struct Sources {
    root: PathBuf,
    crates: &'static [&'static str],
    /// Relative to the root, with `/`.
    pub(crate) files: BTreeSet<String>,
    /// Depends on neither the root's path nor line ends.
    pub(crate) digest: String,
}

/// The commit that is checked out.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) commit: String,
    /// Whether the sources differ from those of the commit.
    pub(crate) modified: bool,
}

impl Sources {
    /// Fails unless `root` has the layout of Doyen's repository.
    pub(crate) fn read(root: &Path, crates: &'static [&'static str]) -> io::Result<Self> {
        let mut files = BTreeSet::from(["Cargo.lock".to_owned(), "Cargo.toml".to_owned()]);
        for folder in crates {
            files.insert(format!("{folder}/Cargo.toml"));
            list(root, &format!("{folder}/src"), &mut files)?;
        }
        files.retain(|file| is_source(file, crates) && root.join(file).is_file());
        let mut lines = Vec::new();
        for file in &files {
            let bytes = fs::read(root.join(file))?;
            let text = String::from_utf8_lossy(&bytes).replace("\r\n", "\n");
            lines.push(format!("{:016x} {file}\n", fnv(&text)));
        }
        Ok(Self {
            root: root.to_owned(),
            crates,
            files,
            digest: format!("{:016x}", fnv(&lines.concat())),
        })
    }

    /// Compares contents: `git status` would trust the index and the rules for ignored files.
    pub(crate) fn head(&self) -> Option<Head> {
        let commit = checked_out(&self.root)?;
        let tree = git(&self.root, ["ls-tree", "-r", "-z", commit.as_str()])?;
        let committed = tree.split('\0').filter_map(|entry| {
            let (object, file) = entry.split_once('\t')?;
            is_source(file, self.crates).then_some((file, object.rsplit_once(' ')?.1))
        });
        let files = self.files.iter().map(String::as_str);
        let hashes = git(
            &self.root,
            ["hash-object", "--"].into_iter().chain(files.clone()),
        )?;
        let present: BTreeSet<_> = files.zip(hashes.lines()).collect();
        Some(Head {
            commit,
            modified: present != committed.collect::<BTreeSet<_>>(),
        })
    }
}

/// `None` without git, and in a copy inside another repository, whose commits are not Doyen's.
pub(crate) fn checked_out(root: &Path) -> Option<String> {
    let place = git(root, ["rev-parse", "--show-prefix", "HEAD"])?;
    // The first line is empty at the top of a working tree.
    Some(place.strip_prefix('\n')?.trim().to_owned())
}

/// What git prints, if it succeeds.
pub(crate) fn git<'a>(root: &Path, arguments: impl IntoIterator<Item = &'a str>) -> Option<String> {
    let mut git = Command::new("git");
    // In a hook, variables such as `GIT_DIR` name the hook's repository.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("GIT_") && !text.starts_with("GIT_CONFIG") {
            git.env_remove(&name);
        }
    }
    let output = git.args(arguments).current_dir(root).output().ok()?;
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    output.status.success().then_some(printed)
}

fn list(root: &Path, folder: &str, files: &mut BTreeSet<String>) -> io::Result<()> {
    for entry in fs::read_dir(root.join(folder))? {
        let path = format!("{folder}/{}", entry?.file_name().display());
        if root.join(&path).is_dir() {
            list(root, &path, files)?;
        } else {
            files.insert(path);
        }
    }
    Ok(())
}

fn is_source(file: &str, crates: &[&str]) -> bool {
    let is_skipped = |name: &str| name.starts_with('.') || matches!(name, "tests" | "tests.rs");
    let is_code = |path: &str| {
        path.starts_with("/src/") && path.ends_with(".rs") && !path.split('/').any(is_skipped)
    };
    let mut inner = crates
        .iter()
        .filter_map(|folder| file.strip_prefix(*folder));
    matches!(file, "Cargo.lock" | "Cargo.toml")
        || inner.any(|path| path == "/Cargo.toml" || is_code(path))
}
