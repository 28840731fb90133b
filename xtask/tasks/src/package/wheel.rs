//! The wheel. `pyproject.toml` says what it holds; zig links it against an old glibc.

use super::{VERSION, licenses};
use crate::python;
use anyhow::{Context, Result, ensure};
use doyen_tests::program;
use doyen_tests::running::run;
use doyen_tests::services::spark;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use xtask::build::LINTED;
use xtask::venv::{Environment, OR_LATER, PYSPARK_4_3};

/// They stay in one place: Cargo compiles everything again when the linker's path changes.
const TOOLS: Environment = Environment {
    title: "maturin and zig",
    folder: "wheel-venv",
    requirements: "maturin==1.17.3\nwheel==0.48.0\nziglang==0.17.1",
    pythons: 11..=OR_LATER,
    check: &["maturin", "--version"],
};

/// A wheel that has been built.
pub(crate) struct Wheel {
    pub(crate) file: PathBuf,
    python: PathBuf,
}

/// What the other packages take from it.
pub(super) struct Unpacked {
    pub(super) program: PathBuf,
    pub(super) jvm: PathBuf,
}

impl Wheel {
    /// Builds it with this profile of Cargo, into a folder that has no other wheel.
    pub(crate) fn build(profile: &str, folder: &Path) -> Result<Self> {
        let python = python::with_spark(&TOOLS, &python::spark_python()?)?;
        // The extra `spark` installs it on the newest Pythons.
        let newer = spark::home(&python::install(&PYSPARK_4_3)?.join("python"))?;
        let notices = folder.join("notices");
        fs::write(&notices, licenses::third_party()?)?;
        let inherited = std::env::var_os("PATH").unwrap_or_default();
        let path = std::iter::once(TOOLS.programs()).chain(std::env::split_paths(&inherited));
        let arguments = format!("--profile {profile} --zig --compatibility manylinux_2_17");
        let mut pip = Command::new(&python);
        pip.args(["-m", "pip", "wheel", "--verbose", "--no-deps"])
            .args(["--no-build-isolation", "--disable-pip-version-check"])
            .arg(format!("--config-settings=notices={}", notices.display()))
            .arg(format!("--config-settings=other-spark={}", newer.display()))
            .arg("--wheel-dir")
            .args([folder, &program::root()])
            .env("PATH", std::env::join_paths(path)?)
            .env("MATURIN_PEP517_ARGS", arguments)
            .env("CARGO_TARGET_DIR", Self::target())
            .stdout(std::io::stderr());
        for (name, _) in LINTED {
            pip.env_remove(name);
        }
        let status = pip.status()?;
        ensure!(status.success(), "pip cannot build the wheel: {status}");
        let mut files = fs::read_dir(folder)?.flatten().map(|entry| entry.path());
        let file = files.find(|file| file.extension().is_some_and(|ending| ending == "whl"));
        let file = file.context("pip has written no wheel")?;
        Ok(Self { file, python })
    }

    /// Where Cargo builds it. In `target` itself, it would replace the program of the tests.
    pub(crate) fn target() -> PathBuf {
        program::target().join("wheel")
    }

    pub(super) fn unpack(&self, folder: &Path) -> Result<Unpacked> {
        let mut unpack = Command::new(&self.python);
        unpack.args(["-m", "wheel", "unpack", "--dest"]);
        run(unpack.args([folder, &self.file]))?;
        let data = folder.join(format!("doyen-{VERSION}/doyen-{VERSION}.data"));
        Ok(Unpacked {
            program: data.join("scripts/doyen"),
            jvm: data.join("data/share/doyen/jvm"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extra_has_the_spark_of_the_tests() {
        let project = fs::read_to_string(program::root().join("pyproject.toml")).unwrap();
        let project = project.replace("[connect]", "");
        for spark in [xtask::venv::PYSPARK, PYSPARK_4_3] {
            let requirement = format!("\"{};", spark.requirements);
            assert!(project.contains(&requirement), "no {requirement}");
        }
    }
}
