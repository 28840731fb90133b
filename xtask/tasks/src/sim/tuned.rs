//! Profile-guided optimisation of the direct simulator: an instrumented build runs some hundred
//! schedules, and the final build is optimised with their profile.

use super::{PROFILE, compile};
use anyhow::{Context, Result, bail, ensure};
use doyen_tests::program;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};

/// The training run; more schedules change nothing.
const TRAINING: [&str; 3] = ["run", "--seeds", "0..600"];

/// Builds it, and returns its path.
pub(super) fn build() -> Result<PathBuf> {
    let tools = Tools::find()?;
    let folder = std::path::absolute(program::target().join("tuned"));
    let folder = folder.context("the target folder")?;
    let profiles = folder.join("profiles");
    let merged = folder.join("merged.profdata");
    match std::fs::remove_dir_all(&profiles) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            return Err(error).context(profiles.display().to_string());
        }
        _ => {}
    }
    let option = format!("-Cprofile-generate={}", profiles.display());
    let instrumented = tools.compile(&folder, &option)?;
    train(&instrumented, &folder)?;
    let mut merge = Command::new(&tools.profdata);
    let status = merge
        .args(["merge", "-o"])
        .arg(&merged)
        .arg(&profiles)
        .status();
    ensure!(
        status.as_ref().is_ok_and(ExitStatus::success),
        "{}: {status:?}",
        tools.profdata.display()
    );
    tools.compile(&folder, &format!("-Cprofile-use={}", merged.display()))
}

/// Runs the instrumented simulator in this folder. A violation is reported and kept there, and does
/// not spoil the profile.
fn train(program: &Path, folder: &Path) -> Result<()> {
    let mut schedules = Command::new(program);
    // Its JSON summary is of no use here.
    schedules.args(TRAINING).stdout(Stdio::null());
    let status = schedules.current_dir(folder).status();
    status
        .map(drop)
        .with_context(|| program.display().to_string())
}

struct Tools {
    /// The compiler's name of this machine.
    host: String,
    /// Merges profiles; its version must match the compiler's.
    profdata: PathBuf,
}

impl Tools {
    fn find() -> Result<Self> {
        let about = asked(&["-vV"])?;
        let mut lines = about.lines();
        let host = lines.find_map(|line| line.strip_prefix("host: "));
        let host = host.context("`rustc -vV` names no host")?;
        let host = host.to_owned();
        let root = asked(&["--print", "sysroot"])?;
        let programs = Path::new(root.trim()).join("lib/rustlib").join(&host);
        let profdata = programs.join("bin/llvm-profdata");
        if !profdata.is_file() {
            let missing = profdata.display();
            bail!("--tuned needs {missing}: run `rustup component add llvm-tools`");
        }
        Ok(Self { host, profdata })
    }

    fn compile(&self, folder: &Path, option: &str) -> Result<PathBuf> {
        let variables = [
            ("CARGO_TARGET_DIR", folder.display().to_string()),
            ("CARGO_ENCODED_RUSTFLAGS", option.to_owned()),
        ];
        // A named target keeps the option away from build scripts.
        compile(&["--target", &self.host], variables)?;
        Ok(folder.join(&self.host).join(PROFILE).join("doyen-sim"))
    }
}

fn asked(arguments: &[&str]) -> Result<String> {
    let output = Command::new("rustc").args(arguments).output();
    let output = output.context("rustc")?;
    String::from_utf8(output.stdout).context("rustc")
}
