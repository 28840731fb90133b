//! A temporary copy of `core` and the simulator, into which a sample of mutations is compiled.

use super::mutation::{self, Change, Mutation, Survey};
use crate::sim::{PROFILE, named};
use doyen_tests::{Outcome, program, trouble};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use tempfile::TempDir;
use tokio::process::Command;

const CRATES: [&str; 3] = ["core", "runtime", "sim"];
/// Modules of `core` that no simulated server or driver runs, and the model of the store.
const NOT_MUTATED: [&str; 4] = [
    "core/src/recording",
    "core/src/records/restore",
    "core/src/store/model",
    "core/src/wire/codec",
];

pub(super) struct Workspace {
    copy: TempDir,
    /// Outlasts the copy, so that dependencies are compiled once.
    target: PathBuf,
    /// The original texts of the files that may be mutated.
    sources: BTreeMap<String, String>,
    _lock: File,
}

impl Workspace {
    /// Copies the working tree, with its uncommitted changes.
    pub(super) async fn copy() -> Outcome<Self> {
        let target = std::path::absolute(program::target().join("mutants"))?;
        fs::create_dir_all(&target).map_err(|error| named(&target, &error))?;
        let lock = File::create(target.join("lock"))?;
        let is_busy = |_| trouble(format!("another run is using {}", target.display()));
        lock.try_lock().map_err(is_busy)?;
        // A fixed name keeps incremental builds useful. A killed run leaves its copy behind.
        if target.join("copy").exists() {
            fs::remove_dir_all(target.join("copy"))?;
        }
        let mut folder = tempfile::Builder::new();
        let copy = folder.prefix("copy").rand_bytes(0).tempdir_in(&target)?;
        let mut cp = Command::new("cp");
        cp.current_dir(program::root()).arg("-r").args(CRATES);
        cp.args(["Cargo.lock", "rust-toolchain.toml"]);
        if !cp.arg(copy.path()).status().await?.success() {
            return Err(trouble("cannot copy the simulator's sources"));
        }
        let manifest = fs::read_to_string(program::root().join("Cargo.toml"))?;
        let mut manifest: toml::Table = manifest.parse().map_err(std::io::Error::other)?;
        for key in ["members", "default-members"] {
            manifest["workspace"][key] = CRATES.to_vec().into();
        }
        fs::write(copy.path().join("Cargo.toml"), manifest.to_string())?;
        Ok(Self {
            copy,
            target,
            sources: BTreeMap::new(),
            _lock: lock,
        })
    }

    /// Every mutation of `core`.
    pub(super) fn mutations(&mut self) -> Outcome<Vec<Mutation>> {
        let mut all = Vec::new();
        let mut modules = vec!["core/src".to_owned()];
        while let Some(module) = modules.pop() {
            let files = [".rs", "/mod.rs", "/lib.rs"].map(|end| format!("{module}{end}"));
            let file = (files.into_iter()).find(|file| self.copy.path().join(file).is_file());
            let file = file.ok_or_else(|| trouble(format!("the module {module} has no file")))?;
            let text = fs::read_to_string(self.copy.path().join(&file))?;
            let survey = Survey::of(&file, &text).map_err(|error| {
                trouble(format!("{file}:{}: {error}", error.span().start().line))
            })?;
            let inner = survey.modules.iter().map(|name| format!("{module}/{name}"));
            modules.extend(inner.filter(|inner| !NOT_MUTATED.contains(&inner.as_str())));
            all.extend(survey.mutations);
            self.sources.insert(file, text);
        }
        Ok(all)
    }

    /// Compiles the first `count` candidates into the simulator, and returns them by their numbers.
    ///
    /// Some statements cannot be deleted, such as a variable's first assignment. The deletions in a
    /// function that does not compile make room for the next candidates.
    pub(super) async fn build(
        &self,
        mut candidates: Vec<Mutation>,
        count: usize,
    ) -> Outcome<Vec<Mutation>> {
        loop {
            let rest = candidates.split_off(count.min(candidates.len()));
            let mut sample = candidates;
            self.write(&sample)?;
            let Some(errors) = self.compile().await? else {
                return Ok(sample);
            };
            let before = sample.len();
            sample.retain(|it| !errors.lines().any(|error| may_cause(it, error)));
            if sample.len() == before {
                return Err(trouble(format!("the copy does not compile:\n{errors}")));
            }
            candidates = [sample, rest].concat();
        }
    }

    pub(super) fn simulator(&self) -> PathBuf {
        self.target.join(PROFILE).join("doyen-sim")
    }

    fn write(&self, sample: &[Mutation]) -> Outcome<()> {
        self.sources.iter().try_for_each(|(file, text)| {
            let own = sample.iter().enumerate().filter(|(_, it)| it.file == *file);
            let mutated = mutation::apply(text, own.collect());
            fs::write(self.copy.path().join(file), mutated)
        })
    }

    /// The compiler's messages, if it fails.
    async fn compile(&self) -> Outcome<Option<String>> {
        let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
        let output = Command::new(cargo)
            .args(["build", "--quiet", "--profile", PROFILE])
            .args(["--package", "doyen-sim", "--features", "planted"])
            .args(["--message-format", "short", "--color", "never"])
            .current_dir(self.copy.path())
            .env("CARGO_TARGET_DIR", &self.target)
            .env_remove("RUSTC_WORKSPACE_WRAPPER")
            .kill_on_drop(true)
            .output();
        let output = (output.await).map_err(|error| named(Path::new("cargo"), &error))?;
        let messages = String::from_utf8_lossy(&output.stderr).into_owned();
        Ok((!output.status.success()).then_some(messages))
    }
}

/// `message` is a line of the compiler: `FILE:LINE:COLUMN: error…`.
fn may_cause(mutation: &Mutation, message: &str) -> bool {
    let [file, line, _, text] = message.splitn(4, ':').collect::<Vec<_>>()[..] else {
        return false;
    };
    mutation.change == Change::Deleted
        && text.starts_with(" error")
        && file == mutation.file
        && (line.parse()).is_ok_and(|line| mutation.function_lines.contains(&line))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_error_in_its_function_rules_a_deletion_out() {
        let survey = Survey::of("a.rs", "fn f() {\nlet x;\nx = a < b;\nx\n}\n").unwrap();
        let [deletion, negation] = &survey.mutations[..] else {
            panic!("{:?}", survey.mutations);
        };
        assert!(may_cause(deletion, "a.rs:4:1: error[E0381]: `x`: unset"));
        assert!(!may_cause(negation, "a.rs:4:1: error[E0381]: `x`: unset"));
        for other in ["a.rs:6:1: error", "b.rs:4:1: error", "a.rs:4:1: warning"] {
            assert!(!may_cause(deletion, other), "{other}");
        }
    }
}
