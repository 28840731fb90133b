//! A copy of `core` and the simulator, into which mutations are compiled. It is kept, and only changed
//! files are written, so that the next build is incremental.

use super::mutation::{self, Change, Mutation, Survey};
use crate::sim::PROFILE;
use anyhow::{Context, Result, anyhow, ensure};
use doyen_tests::program;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use tokio::process::Command;

pub(super) const CORPUS: &str = "tests/corpus";
const CRATES: [&str; 3] = ["core", "runtime", "sim"];
/// Modules of `core` that no simulated server or driver runs, and the model of the store.
const NOT_MUTATED: [&str; 4] = [
    "core/src/recording",
    "core/src/records/restore",
    "core/src/store/model",
    "core/src/wire/codec",
];

/// Appended to `core/src/lib.rs`: the switch, and the tables of strategies as unit tests.
const TEST_MODULES: &str = r#"
#[cfg(test)] #[path = "test_switch.rs"] mod mutation;
#[cfg(test)] extern crate self as doyen_core;
#[cfg(test)] #[path = "../tests/datadriven.rs"] mod datadriven;
"#;

#[derive(Clone, Copy)]
pub(super) enum Program {
    /// Fully optimised, for thousands of seeds a mutant.
    Simulator,
    /// Slower, and built in a fraction of the time.
    QuickSimulator,
    UnitTests,
}

impl Program {
    fn cargo_arguments(self) -> String {
        let simulator = "build --package doyen-sim --features planted";
        match self {
            Self::Simulator => format!("{simulator} --profile {PROFILE}"),
            Self::QuickSimulator => simulator.to_owned(),
            Self::UnitTests => "test --no-run --package doyen-core --lib".to_owned(),
        }
    }
}

pub(super) struct Workspace {
    pub(super) target: PathBuf,
    pub(super) copy: PathBuf,
    /// The copy's files without mutations, by their relative paths.
    files: BTreeMap<String, Vec<u8>>,
    _lock: File,
}

impl Workspace {
    /// Reads the working tree, with its uncommitted changes. Later edits do not affect the run.
    pub(super) fn read() -> Result<Self> {
        let target = std::path::absolute(program::target().join("mutants"))?;
        fs::create_dir_all(&target).with_context(|| target.display().to_string())?;
        let lock = File::create(target.join("lock"))?;
        let is_busy = |_| anyhow!("another run is using {}", target.display());
        lock.try_lock().map_err(is_busy)?;
        let root = program::root();
        let others = [CORPUS, "Cargo.lock", "rust-toolchain.toml"];
        let mut files = read_files(&root, &[CRATES, others].concat())?;
        files.insert("Cargo.toml".to_owned(), manifest(&root)?.into());
        prepare_unit_tests(&mut files);
        Ok(Self {
            copy: target.join("copy"),
            target,
            files,
            _lock: lock,
        })
    }

    /// The paths of the files in this folder, in order.
    pub(super) fn paths_in(&self, folder: &str) -> impl Iterator<Item = &String> {
        self.files
            .keys()
            .filter(move |path| Path::new(path).starts_with(folder))
    }

    /// Every mutation of a module, such as `core/src/cluster`, and of those in it.
    pub(super) fn mutations(&self, module: &str) -> Result<Vec<Mutation>> {
        let mut all = Vec::new();
        let mut modules = vec![module.to_owned()];
        while let Some(module) = modules.pop() {
            let files = [".rs", "/mod.rs", "/lib.rs"].map(|end| format!("{module}{end}"));
            let file = files.into_iter().find(|file| self.files.contains_key(file));
            let file = file.with_context(|| format!("the module {module} has no file"))?;
            let text = String::from_utf8_lossy(&self.files[&file]);
            let survey = Survey::of(&file, &text)
                .map_err(|error| anyhow!("{file}:{}: {error}", error.span().start().line))?;
            let inner = survey.modules.iter().map(|name| format!("{module}/{name}"));
            modules.extend(inner.filter(|inner| !NOT_MUTATED.contains(&inner.as_str())));
            all.extend(survey.mutations);
        }
        Ok(all)
    }

    /// Compiles the first `count` candidates into a program. Returns its path, and the mutations by
    /// their numbers.
    ///
    /// Some statements cannot be deleted, such as a variable's first assignment. The deletions in a
    /// function that does not compile make room for the next candidates.
    pub(super) async fn build(
        &self,
        program: Program,
        mut candidates: Vec<Mutation>,
        count: usize,
    ) -> Result<(PathBuf, Vec<Mutation>)> {
        loop {
            let rest = candidates.split_off(count.min(candidates.len()));
            let mut sample = candidates;
            self.write(&sample)?;
            let errors = match self.compile(program).await? {
                Ok(path) => return Ok((path, sample)),
                Err(errors) => errors,
            };
            let before = sample.len();
            sample.retain(|it| !errors.lines().any(|error| may_cause(it, error)));
            ensure!(
                sample.len() != before,
                "the copy does not compile:\n{errors}"
            );
            candidates = [sample, rest].concat();
        }
    }

    /// Compiles every one of these mutations into a program, and returns its path.
    pub(super) async fn build_all(&self, program: Program, all: &[Mutation]) -> Result<PathBuf> {
        self.write(all)?;
        self.compile(program).await?.map_err(|errors| {
            anyhow!(
                "the copy does not compile. If the original does, a statement cannot be deleted; \
                 initialise or consume the variable in a `let` instead:\n{errors}"
            )
        })
    }

    fn write(&self, sample: &[Mutation]) -> Result<()> {
        fs::create_dir_all(&self.copy)?;
        let mut old = read_files(&self.copy, &[""])?;
        for (file, original) in &self.files {
            let own = sample.iter().enumerate().filter(|(_, it)| it.file == *file);
            let content = match str::from_utf8(original) {
                Ok(text) => mutation::apply(text, own.collect()).into_bytes(),
                Err(_) => original.clone(),
            };
            if old.remove(file).as_ref() != Some(&content) {
                let path = self.copy.join(file);
                fs::create_dir_all(path.parent().unwrap_or(&self.copy))?;
                fs::write(path, content)?;
            }
        }
        for file in old.keys() {
            fs::remove_file(self.copy.join(file))?;
        }
        Ok(())
    }

    /// The program's path, or else the compiler's messages.
    async fn compile(&self, program: Program) -> Result<Result<PathBuf, String>> {
        let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
        let output = Command::new(cargo)
            .args(program.cargo_arguments().split(' '))
            .args(["--quiet", "--color", "never", "--message-format"])
            .arg("json-render-diagnostics,json-diagnostic-short")
            .current_dir(&self.copy)
            .env("CARGO_TARGET_DIR", &self.target)
            .env_remove("RUSTC_WORKSPACE_WRAPPER")
            .kill_on_drop(true)
            .output();
        let output = output.await.context("cargo")?;
        let artifacts = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
        let mut artifacts = artifacts.map_while(Result::ok);
        let path =
            artifacts.find_map(|artifact| artifact["executable"].as_str().map(PathBuf::from));
        let path = path.filter(|_| output.status.success());
        Ok(path.ok_or_else(|| String::from_utf8_lossy(&output.stderr).into_owned()))
    }
}

/// The contents of these files and folders, by their paths from `root`.
fn read_files(root: &Path, paths: &[&str]) -> Result<BTreeMap<String, Vec<u8>>> {
    let mut files = BTreeMap::new();
    let mut paths: Vec<_> = paths.iter().map(PathBuf::from).collect();
    while let Some(relative) = paths.pop() {
        let path = root.join(&relative);
        if path.is_dir() {
            for entry in fs::read_dir(path)? {
                paths.push(relative.join(entry?.file_name()));
            }
        } else if path.exists() {
            let content = fs::read(&path).with_context(|| path.display().to_string())?;
            files.insert(relative.display().to_string(), content);
        }
    }
    Ok(files)
}

fn manifest(root: &Path) -> Result<String> {
    let manifest = fs::read_to_string(root.join("Cargo.toml"))?;
    let mut manifest: toml::Table = manifest.parse()?;
    for key in ["members", "default-members"] {
        manifest["workspace"][key] = CRATES.to_vec().into();
    }
    let quick = toml::toml! {
        opt-level = 1
        lto = "off"
        debug = false
        incremental = true
    };
    manifest["profile"]["dev"] = quick.into();
    Ok(manifest.to_string())
}

/// Adds the switch. The tests in `jobs` run no cluster, and would only prolong the build.
fn prepare_unit_tests(files: &mut BTreeMap<String, Vec<u8>>) {
    let switch = include_str!("test_switch.rs");
    files.insert("core/src/test_switch.rs".to_owned(), switch.into());
    for (path, content) in files {
        if path == "core/src/lib.rs" {
            content.extend(TEST_MODULES.bytes());
        } else if path.starts_with("core/src/jobs/") && path.ends_with(".rs") {
            let text = String::from_utf8_lossy(content);
            *content = text
                .replace("#[cfg(test)]\nmod ", "#[cfg(any())]\nmod ")
                .into();
        }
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
        && line
            .parse()
            .is_ok_and(|line| mutation.function_lines.contains(&line))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_excludes_only_its_function() {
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
