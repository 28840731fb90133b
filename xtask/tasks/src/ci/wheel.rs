//! Builds the wheel, and runs `tests/wheel/installs.py`, which installs Doyen as users do.

use super::Steps;
use super::call::Call;
use super::needs::install_packages;
use crate::package::Wheel;
use anyhow::Result;
use std::path::Path;

/// The system's own, which an account without privileges can run too.
const PYTHON: &str = "/usr/bin/python3";

pub(super) fn check(steps: &mut Steps) -> Result<()> {
    steps.step("prerequisites", || install_packages(&["python3-venv"]))?;
    let folder = tempfile::tempdir()?;
    // Optimising would take the whole time of a part.
    let wheel = steps.step("the wheel", || Wheel::build("dev", folder.path()))?;
    let installs = Call::new(Path::new(PYTHON), "-B tests/wheel/installs.py")
        .argument(&wheel.file.to_string_lossy())
        .env("CARGO_TARGET_DIR", Wheel::target())
        .env("MATURIN_PEP517_ARGS", "--profile dev")
        .env("RUSTC_WORKSPACE_WRAPPER", "");
    steps.step("the ways to install", || installs.run())
}
