//! The results of the parts of `ci --full`, kept for each commit.

use super::Steps;
use super::parts::Part;
use crate::say;
use anyhow::Result;
use clap::ValueEnum;
use comfy_table::{Table, presets};
use doyen_tests::program;
use doyen_tests::running::run;
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

/// How a part ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Status {
    Passed,
    /// Nothing failed, but something was skipped.
    Incomplete,
    /// Also while it runs, so that an interrupted part has not passed.
    Failed,
}

#[derive(Debug, Serialize, Deserialize)]
struct Record {
    status: Status,
    seconds: u64,
    selected: usize,
    skipped: usize,
    note: String,
}

/// The results of one state of the working tree.
pub(super) struct Results {
    repository: PathBuf,
    /// `None` with uncommitted changes, whose results are not kept for a later run.
    commit: Option<String>,
    folder: PathBuf,
}

impl Results {
    /// Opens those of the repository's current commit, which lie below `store`.
    pub(super) fn open(repository: &Path, store: &Path) -> Result<Self> {
        let commit = commit(repository)?;
        let folder = store.join(commit.as_deref().unwrap_or("uncommitted"));
        if commit.is_none() && folder.exists() {
            fs::remove_dir_all(&folder)?;
        }
        fs::create_dir_all(&folder)?;
        Ok(Self {
            repository: repository.to_owned(),
            commit,
            folder,
        })
    }

    /// Those of this repository, in `target/ci/parts`.
    pub(super) fn current() -> Result<Self> {
        Self::open(&program::root(), &program::target().join("ci/parts"))
    }

    /// Runs a part and keeps its result. A failure of the part is no error.
    pub(super) fn run(
        &self,
        part: Part,
        work: impl FnOnce(&mut Steps) -> Result<()>,
    ) -> Result<()> {
        say::note(format!("\n==== part {part}"));
        let start = Instant::now();
        let mut steps = Steps::default();
        let write = |status, steps: &Steps, note: String| {
            let record = Record {
                status,
                seconds: start.elapsed().as_secs(),
                selected: steps.selected,
                skipped: steps.skipped.values().sum(),
                note,
            };
            fs::write(self.file(part), serde_json::to_vec(&record)?)
        };
        write(Status::Failed, &steps, "it did not end".to_owned())?;
        let outcome = work(&mut steps);
        say::note(steps.summary());
        let reasons: Vec<&str> = steps.skipped.keys().map(String::as_str).collect();
        let (status, note) = match outcome {
            Err(error) => (Status::Failed, format!("{error:#}")),
            Ok(()) if commit(&self.repository)? != self.commit => {
                (Status::Incomplete, "the working tree changed".to_owned())
            }
            Ok(()) if steps.is_incomplete => (Status::Incomplete, reasons.join("; ")),
            Ok(()) => (Status::Passed, reasons.join("; ")),
        };
        say::note(format!("==== part {part}: {status:?} {note}"));
        Ok(write(status, &steps, note)?)
    }

    pub(super) fn has_passed(&self, part: Part) -> bool {
        let record = self.read(part);
        record.is_some_and(|record| record.status == Status::Passed)
    }

    /// Every part with its result.
    pub(super) fn table(&self) -> String {
        let mut table = Table::new();
        table.load_style(presets::NOTHING);
        table.set_header(["part", "result", "minutes", "tests", "skipped", "note"]);
        let count = |count: usize| match count {
            0 => "-".to_owned(),
            _ => count.to_string(),
        };
        for &part in Part::value_variants() {
            let row = match self.read(part) {
                Some(record) => [
                    format!("{:?}", record.status).to_lowercase(),
                    format!("{}:{:02}", record.seconds / 60, record.seconds % 60),
                    count(record.selected),
                    count(record.skipped),
                    record.note.replace('\n', " ").chars().take(100).collect(),
                ],
                None => ["not run", "", "", "", &part.description()].map(str::to_owned),
            };
            table.add_row([part.to_string()].into_iter().chain(row));
        }
        let parts = Part::value_variants();
        let passed = parts.iter().filter(|part| self.has_passed(**part)).count();
        let state = self.commit.as_deref().unwrap_or("uncommitted changes");
        let table = table.trim_fmt();
        let all = parts.len();
        format!("{table}\n{passed} of {all} parts passed on {state}")
    }

    fn read(&self, part: Part) -> Option<Record> {
        serde_json::from_slice(&fs::read(self.file(part)).ok()?).ok()
    }

    fn file(&self, part: Part) -> PathBuf {
        self.folder.join(format!("{part}.json"))
    }
}

/// The checked-out commit; `None` if the working tree differs from it.
fn commit(repository: &Path) -> Result<Option<String>> {
    let is_clean = git(repository, "status --porcelain")?.is_empty();
    let commit = git(repository, "rev-parse --short=12 HEAD")?;
    Ok(is_clean.then_some(commit))
}

fn git(repository: &Path, line: &str) -> Result<String> {
    let mut git = Command::new("git");
    let output = run(git.current_dir(repository).args(line.split(' ')))?;
    Ok(output.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::anyhow;

    /// It counts only for the commit that it ran on.
    #[doyen_tests::needs(Git)]
    #[test]
    fn pass_needs_complete_run() {
        let [repository, store] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let git = |line: &str| git(repository.path(), line).unwrap();
        let commit = "-c user.name=a -c user.email=a@b -c commit.gpgsign=false \
                      commit --allow-empty -m a";
        git("init");
        git(commit);
        let open = || Results::open(repository.path(), store.path()).unwrap();
        let skip = |is_ignored| {
            move |steps: &mut Steps| {
                steps.skip("no Java".to_owned(), is_ignored);
                Ok(())
            }
        };
        open().run(Part::Checks, |_| Err(anyhow!("bad"))).unwrap();
        open().run(Part::Crates, skip(true)).unwrap();
        open().run(Part::Spark, skip(false)).unwrap();
        let table = open().table();
        let words = table.split_whitespace().collect::<Vec<_>>().join(" ");
        for row in [
            "checks failed",
            "crates passed",
            "spark incomplete",
            "- 1 no Java",
            "fuzz not run",
            &format!("1 of {} parts", Part::value_variants().len()),
        ] {
            assert!(words.contains(row), "{row} is not in\n{table}");
        }

        let file = repository.path().join("file");
        open()
            .run(Part::Fuzz, |_| Ok(fs::write(&file, "")?))
            .unwrap();
        assert!(!open().has_passed(Part::Crates));
        open().run(Part::Heavy, |_| Ok(())).unwrap();
        assert!(!open().has_passed(Part::Heavy));
        fs::remove_file(file).unwrap();
        assert!(open().has_passed(Part::Crates) && !open().has_passed(Part::Fuzz));
        git(commit);
        assert!(!open().has_passed(Part::Crates));
    }
}
