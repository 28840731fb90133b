//! Which processes work with a folder: used to see that nothing is left, and to clean up.

use crate::procfs;
use crate::running::{Fault, send};
use ::procfs::process::{FDInfo, FDTarget};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::{Duration, Instant};

/// A process that works with the folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leftover {
    /// Its pid.
    pub pid: u32,
    /// Its command line.
    pub command: String,
}

impl std::fmt::Display for Leftover {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} ({})", self.pid, self.command)
    }
}

/// Every living process but this one that names the folder in its command line or environment,
/// works in it, or has a file of it open. Nothing else links a detached process to the test that
/// caused it.
#[must_use]
pub fn of_folder(folder: &Path) -> Vec<Leftover> {
    let needle = folder.as_os_str().as_bytes();
    let me = std::process::id();
    procfs::pids()
        .unwrap_or_default()
        .into_iter()
        .filter(|pid| *pid != me && procfs::is_alive(*pid) && works_with(*pid, needle))
        .map(|pid| Leftover {
            pid,
            command: procfs::command_line(pid),
        })
        .collect()
}

/// The same, of a part of the command line: `store`, `driver`.
#[must_use]
pub fn with_verb(folder: &Path, verb: &str) -> Vec<Leftover> {
    let mut found = of_folder(folder);
    found.retain(|leftover| {
        let arguments = procfs::arguments(leftover.pid);
        let mut words = arguments.iter();
        words
            .next()
            .is_some_and(|program| program.ends_with("doyen"))
            && words.any(|word| word == verb)
    });
    found
}

fn works_with(pid: u32, needle: &[u8]) -> bool {
    let Ok(process) = procfs::process(pid) else {
        return false;
    };
    let holds = |bytes: &[u8]| bytes.windows(needle.len()).any(|window| window == needle);
    let is_inside = |path: &Path| path.as_os_str().as_bytes().starts_with(needle);
    let is_open = |file: FDInfo| matches!(file.target, FDTarget::Path(path) if is_inside(&path));
    process
        .cmdline()
        .is_ok_and(|words| words.iter().any(|word| holds(word.as_bytes())))
        || process
            .environ()
            .is_ok_and(|all| all.values().any(|value| holds(value.as_bytes())))
        || process.cwd().is_ok_and(|folder| is_inside(&folder))
        || process.fd().is_ok_and(|files| files.flatten().any(is_open))
}

/// Kills every process that works with the folder, each by its pid, until none is left or `limit`
/// has passed. Returns those that were there at first.
pub fn sweep(folder: &Path, limit: Duration) -> Vec<Leftover> {
    let first = of_folder(folder);
    let start = Instant::now();
    let mut left = first.clone();
    while !left.is_empty() && start.elapsed() < limit {
        for leftover in &left {
            // It may have ended meanwhile: then there is nothing to kill.
            let _ = send(leftover.pid, Fault::Kill);
        }
        std::thread::sleep(Duration::from_millis(10));
        left = of_folder(folder);
    }
    first
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::process::{Command, Stdio};

    #[test]
    fn processes_are_found_and_swept() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path();
        assert!(of_folder(path).is_empty());
        let sleep = || {
            let mut command = Command::new("sleep");
            command.arg("60").stdin(Stdio::null());
            command
        };
        let output = fs::File::create(path.join("out")).unwrap();
        let by_argument = format!("sleep 60 # {}\ntrue", path.display());
        let mut children = [
            Command::new("sh")
                .arg("-c")
                .arg(by_argument)
                .spawn()
                .unwrap(),
            sleep().env("WHERE", path).spawn().unwrap(),
            sleep().current_dir(path).spawn().unwrap(),
            sleep().stdout(output).spawn().unwrap(),
        ];
        let mut other = sleep().spawn().unwrap();
        let found: Vec<u32> = of_folder(path)
            .iter()
            .map(|leftover| leftover.pid)
            .collect();
        for child in &children {
            assert!(found.contains(&child.id()), "{} in {found:?}", child.id());
        }
        assert!(!found.contains(&other.id()));
        // The shell of the first child has a child of its own, which carries no mark: end it first.
        let own = procfs::pids().unwrap();
        let shell = children[0].id();
        for pid in own
            .into_iter()
            .filter(|p| procfs::parent(*p).is_ok_and(|p| p == shell))
        {
            send(pid, Fault::Kill).unwrap();
        }
        assert!(sweep(path, Duration::from_secs(5)).len() >= 3);
        assert!(of_folder(path).is_empty());
        assert!(procfs::is_alive(other.id()));
        other.kill().unwrap();
        for child in children.iter_mut().chain([&mut other]) {
            child.wait().unwrap();
        }
    }
}
