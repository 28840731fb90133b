//! This program's own file, from which it starts drivers, keepers and the embedded store.
//!
//! A package manager may remove or replace that file while the program runs. So children are
//! started from [`RUNNING`], and get the file's path as their first argument.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The file that this process runs, even if it has no name any more. A child reaches it also after
/// it has switched to an account to which the file's folder is closed.
pub const RUNNING: &str = "/proc/self/exe";
/// The name of this process in `top` and `pgrep`.
const NAME: &str = "/proc/self/comm";

static PATH: OnceLock<PathBuf> = OnceLock::new();

/// Notes the program's path. Call it first in `main`, before any thread inherits the process's name.
pub fn remember() {
    let is_from_running = fs::read(NAME).is_ok_and(|name| name == b"exe\n");
    let given = std::env::args_os().next().map(PathBuf::from);
    let path = match given.filter(|path| is_from_running && path.is_absolute()) {
        Some(path) => {
            let _ = fs::write(NAME, path.file_name().map_or(&[][..], OsStr::as_bytes));
            Ok(path)
        }
        None => std::env::current_exe(),
    };
    if let Ok(path) = path {
        let _ = PATH.set(path);
    }
}

/// Where the program was installed when the first of its processes started, with links resolved.
///
/// # Errors
/// `/proc` is not mounted.
pub fn path() -> io::Result<PathBuf> {
    PATH.get().cloned().map_or_else(std::env::current_exe, Ok)
}

/// `PREFIX` for the program `PREFIX/bin/doyen`.
#[must_use]
pub fn prefix() -> Option<PathBuf> {
    Some(path().ok()?.parent()?.parent()?.to_owned())
}

/// A command for any program. For the [`path`] of this one, it runs the same file as this process.
#[must_use]
pub fn command(program: &Path) -> Command {
    if PATH.get().is_none_or(|own| own != program) {
        return Command::new(program);
    }
    let mut command = Command::new(RUNNING);
    command.arg0(program);
    command
}
