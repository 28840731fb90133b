//! Simulation in other people's CI: `doyen-sim --config` with the real `doyen`, and the workflow and
//! Jobs in `docs/deploy`.

mod recipes;
mod site_config;

use doyen_tests::built::built;
use doyen_tests::program::find_doyen;
use serde_json::Value;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::LazyLock;
use tempfile::TempDir;

static SIMULATOR: LazyLock<PathBuf> = LazyLock::new(|| built("doyen-sim"));

/// A folder in which shell commands run, with `doyen-sim` on PATH.
struct Machine(TempDir);

#[derive(Debug)]
struct Ran {
    code: i32,
    stdout: String,
    stderr: String,
}

impl Machine {
    fn with_config(text: &str) -> Self {
        let machine = Self(tempfile::tempdir().unwrap());
        machine.write("site.conf", text);
        machine
    }

    fn write(&self, file: &str, content: impl AsRef<[u8]>) {
        fs::write(self.0.path().join(file), content).unwrap();
    }

    fn summary(&self, report: &str) -> Value {
        let file = self.0.path().join(report).join("summary.json");
        serde_json::from_slice(&fs::read(file).unwrap()).unwrap()
    }

    fn shell(&self, script: &str) -> Ran {
        self.shell_with(script, &[])
    }

    fn shell_with(&self, script: &str, variables: &[(&str, &str)]) -> Ran {
        let programs = SIMULATOR.parent().unwrap().display();
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).current_dir(self.0.path());
        shell.env_clear().envs(variables.iter().copied());
        shell.env("PATH", format!("{programs}:/usr/bin:/bin"));
        let output = shell.env("DOYEN_BIN", find_doyen()).output().unwrap();
        Ran {
            code: output.status.code().unwrap(),
            stdout: String::from_utf8(output.stdout).unwrap(),
            stderr: String::from_utf8(output.stderr).unwrap(),
        }
    }
}

impl Ran {
    /// Asserts the exit code, and that standard error has these texts.
    #[track_caller]
    fn expect(self, code: i32, texts: &[&str]) -> Self {
        assert_eq!(self.code, code, "{self:?}");
        for text in texts {
            assert!(self.stderr.contains(text), "{text}: {}", self.stderr);
        }
        self
    }
}
