//! Runs clients as their users do.

use doyen_tests::cli::{Background, Outcome};
use doyen_tests::program::{find_doyen, root};
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// Returns its configuration, or fails if its argument is `fail`.
pub(super) const ECHO: &str = "#!/bin/sh\necho \"job $1\"\n\
    [ \"$1\" != fail ] || { echo 'it broke' >&2; exit 7; }\ncat >&3\n";
/// Counts its runs in `$1.runs`, and waits until the file `$1` exists.
pub(super) const GATED: &str = "#!/bin/sh\necho run >> \"$1.runs\"\necho before\n\
    while [ ! -e \"$1\" ]; do sleep 0.1; done\necho after\necho '\"passed\"' >&3\n";

/// A user with a working directory, and with these servers in `DOYEN_URL`.
pub(super) struct User {
    urls: String,
    folder: TempDir,
}

impl User {
    pub(super) fn new(urls: &[String]) -> Self {
        let user = Self {
            urls: urls.join(","),
            folder: tempfile::tempdir().unwrap(),
        };
        user.write("echo.sh", ECHO);
        user.write("gated.sh", GATED);
        user
    }

    pub(super) fn path(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    pub(super) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.path(name), content).unwrap();
    }

    /// A program that inherits no login and no server from whoever runs the tests.
    pub(super) fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("DOYEN_") {
                command.env_remove(name);
            }
        }
        command.current_dir(self.folder.path());
        command.env("DOYEN_URL", &self.urls);
        command.env("PYTHONDONTWRITEBYTECODE", "1");
        command
    }

    /// `doyen` with the words of `line`, then `more` as they are.
    pub(super) fn doyen(&self, line: &str, more: &[&str]) -> Command {
        let mut command = self.command(find_doyen());
        command.args(line.split_whitespace()).args(more);
        command
    }

    pub(super) fn start(&self, line: &str) -> Background {
        Background::new(self.doyen(line, &[]))
    }

    pub(super) async fn run(&self, line: &str) -> Outcome {
        self.start(line).end().await
    }

    pub(super) async fn run_with(&self, line: &str, more: &[&str]) -> Outcome {
        Background::new(self.doyen(line, more)).end().await
    }

    /// Uploads `echo` and `gated`, and creates the context `work`.
    pub(super) async fn prepare(&self) {
        self.run("upload echo.sh").await.ok();
        self.run("upload gated.sh").await.ok();
        self.run("contexts create work --engine process").await.ok();
    }

    /// Installs the Python client with pip, into the working directory.
    pub(super) async fn install_client(&self, python: &Path) {
        let mut pip = self.command(python);
        pip.args("-m pip install --no-index --no-build-isolation --target site".split(' '));
        pip.arg(root().join("server/clients/python"));
        Background::new(pip).end().await.ok();
    }

    /// One of the Python programs beside this file.
    pub(super) fn script(&self, python: &Path, name: &str) -> Command {
        let mut command = self.command(python);
        command.env("PYTHONPATH", self.path("site"));
        command.arg(here().join(name));
        command
    }
}

pub(super) fn here() -> PathBuf {
    root().join("tests/tests/clients")
}
