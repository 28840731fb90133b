//! Builds the wheel, and runs `tests/wheel/installs.py`, which installs Doyen as users do.

use super::Steps;
use super::call::Call;
use super::needs::install_packages;
use crate::package::Wheel;
use anyhow::Result;
use doyen_tests::services::conda;
use std::path::Path;

/// The system's own, which an account without privileges can run too.
const PYTHON: &str = "/usr/bin/python3";
/// With it, the extra `spark` installs Spark 4.3.
const NEWEST_PYTHON: &str = "python=3.15";

pub(super) fn check(steps: &mut Steps) -> Result<()> {
    steps.step("prerequisites", || install_packages(&["python3-venv"]))?;
    let folder = tempfile::tempdir()?;
    // Optimising would take the whole time of a part.
    let wheel = steps.step("the wheel", || Wheel::build("dev", folder.path()))?;
    let installs = |python: &Path, options: &str| {
        Call::new(python, &format!("-B tests/wheel/installs.py {options}"))
            .argument(&wheel.file.to_string_lossy())
            .env("CARGO_TARGET_DIR", Wheel::target())
            .env("MATURIN_PEP517_ARGS", "--profile dev")
            .env("RUSTC_WORKSPACE_WRAPPER", "")
    };
    let older = steps.step("the ways to install", || {
        installs(Path::new(PYTHON), "").run()
    });
    let newest = steps.step("on the newest Python and Java", || {
        let python = conda::program(NEWEST_PYTHON, "python3", &mut |_| ())?;
        installs(&python, "--way wheel --way checkout")
            .env("JAVA_HOME", conda::java_home(conda::JAVA_25)?)
            .run()
    });
    older.and(newest)
}
