//! Runs Scala's compiler so that it outlives the process that waits for it (rule E16).
//!
//! A shell holds the folder's lock, limits the compiler's time and puts the jar in place. It has a
//! session of its own and no mark of an attempt, so the end of a driver does not end it.
//!
//! Contexts that start together share one compilation. If it fails, the compiler's output stays in
//! a log beside the jar.

use crate::environment::ATTEMPT;
use doyen_support::errors::named;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::TempDir;
use tokio::process::Command;
use tokio::time::Instant;

/// What the compiler must write, in its working directory.
pub(super) const OUTPUT: &str = "built.jar";

/// Its standard input is the lock, whose file has one byte while the compiler runs.
const SCRIPT: &str = r#"seconds=$1 output=$2 jar=$3 log=$4 scratch=$5
shift 5
printf . >&0
timeout -s KILL "$seconds" "$@" </dev/null && mv "$output" "$jar" && rm -f "$log"
status=$?
printf . >&0
cd / && rm -rf "$scratch"
exit $status"#;

const SCRATCH_PREFIX: &str = ".build-";
/// Far longer than any compilation may take.
const SCRATCH_AGE_MAX: Duration = Duration::from_secs(3_600);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long the lock may be held without a compiler.
const LOCK_IDLE_MAX: Duration = Duration::from_secs(10);
/// How much of the compiler's output goes into an error.
const OUTPUT_BYTES_MAX: u64 = 16 * 1024;

/// One run of the compiler.
pub(super) struct Compiler<'a> {
    /// From [`lock`].
    pub(super) lock: File,
    /// Its working directory, with the sources.
    pub(super) scratch: TempDir,
    pub(super) command: Vec<OsString>,
    pub(super) environment: &'a BTreeMap<String, String>,
    pub(super) timeout: Duration,
}

impl Compiler<'_> {
    /// Makes `jar`, even if this future is dropped. An error has the compiler's output.
    pub(super) async fn run(self, jar: &Path) -> io::Result<()> {
        let jar = std::path::absolute(jar)?;
        let log = log_of(&jar);
        // The process that waited for the last run may still read that run's file.
        let _ = fs::remove_file(&log);
        let written = File::create(&log).map_err(|e| named(&e, "cannot write", &log))?;
        let output = File::open(&log)?;
        let program = Path::new("/bin/sh");
        let scratch = self.scratch.path();
        let mut shell = in_own_session(program)
            .args(["-c", SCRIPT, "doyen-compiler"])
            .arg(self.timeout.as_secs().to_string())
            .args([Path::new(OUTPUT), &jar, &log, scratch])
            .args(self.command)
            .env_clear()
            .envs(self.environment)
            .env_remove(ATTEMPT)
            .env("TMPDIR", scratch)
            .current_dir(scratch)
            .stdin(self.lock)
            .stdout(written.try_clone()?)
            .stderr(written)
            .spawn()
            .map_err(|e| named(&e, "cannot start", program))?;
        let _ = self.scratch.keep();
        let status = shell.wait().await?;
        if status.success() {
            return Ok(());
        }
        let mut printed = Vec::new();
        output.take(OUTPUT_BYTES_MAX).read_to_end(&mut printed)?;
        let printed = String::from_utf8_lossy(&printed);
        let why = format!("The compiler ended with {status}\n{printed}");
        Err(io::Error::other(why.trim_end()))
    }
}

/// Every process in a driver's session counts as part of its attempt (E3).
#[expect(unsafe_code, reason = "`Command` has no stable way to start a session")]
fn in_own_session(program: &Path) -> Command {
    let mut command = Command::new(program);
    // SAFETY: between fork and exec this makes one system call, and neither allocates nor locks.
    unsafe { command.pre_exec(crate::launcher::own_session) };
    command
}

/// The compiler's output, which stays if it fails.
pub(super) fn log_of(jar: &Path) -> PathBuf {
    jar.with_extension("log")
}

/// Waits until no other compiler works in this folder, so contexts that start together build once.
///
/// It replaces the lock of a paused process. Should that resume, two compilers only waste time.
pub(super) async fn lock(folder: &Path, compiler_timeout: Duration) -> io::Result<File> {
    let path = created(folder)?.join(".lock");
    let mut holder = None;
    let mut since = Instant::now();
    // A blocking wait could not be cancelled.
    loop {
        let file = File::options().append(true).create(true).open(&path);
        let file = file.map_err(|e| named(&e, "cannot write", &path))?;
        match file.try_lock() {
            Ok(()) => return file.set_len(0).map(|()| file),
            Err(TryLockError::WouldBlock) => {}
            Err(TryLockError::Error(e)) => return Err(named(&e, "cannot lock", &path)),
        }
        let found = file.metadata()?;
        let state = (found.ino(), found.len(), found.modified()?);
        if holder.replace(state) != Some(state) {
            since = Instant::now();
        }
        let limit = match found.len() {
            1 => compiler_timeout + LOCK_IDLE_MAX,
            _ => LOCK_IDLE_MAX,
        };
        if since.elapsed() > limit && fs::remove_file(&path).is_ok() {
            tracing::warn!(path = %path.display(), "replacing the lock of a stalled process");
        }
        tokio::time::sleep(LOCK_POLL_INTERVAL).await;
    }
}

pub(super) fn scratch_in(folder: &Path) -> io::Result<TempDir> {
    let made = tempfile::Builder::new()
        .prefix(SCRATCH_PREFIX)
        .tempdir_in(created(folder)?);
    made.map_err(|e| named(&e, "cannot write into", folder))
}

/// Whether this process belongs to a compilation in this folder.
pub(crate) fn works_in(pid: u32, folder: &Path) -> bool {
    let current = fs::read_link(format!("/proc/{pid}/cwd")).unwrap_or_default();
    let name = current.strip_prefix(folder).ok().and_then(Path::to_str);
    name.is_some_and(|name| name.starts_with(SCRATCH_PREFIX))
}

/// Removes the scratch folders that a crash of the host has left.
pub(super) fn remove_old_scratch(folder: &Path) {
    let age = |entry: &fs::DirEntry| entry.metadata().ok()?.modified().ok()?.elapsed().ok();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let is_scratch = entry
            .file_name()
            .to_string_lossy()
            .starts_with(SCRATCH_PREFIX);
        if is_scratch && age(&entry) > Some(SCRATCH_AGE_MAX) {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

fn created(folder: &Path) -> io::Result<&Path> {
    fs::create_dir_all(folder).map_err(|e| named(&e, "cannot make the folder", folder))?;
    Ok(folder)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::SystemTime;

    #[tokio::test]
    async fn hung_compiler_is_killed() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let environment = crate::environment::allowed();
        let compiler = Compiler {
            lock: lock(folder, Duration::ZERO).await.unwrap(),
            scratch: scratch_in(folder).unwrap(),
            command: vec!["sleep".into(), "60".into()],
            environment: &environment,
            timeout: Duration::from_secs(1),
        };
        let scratch = compiler.scratch.path().to_owned();
        let error = compiler.run(&folder.join("a.jar")).await.unwrap_err();
        assert!(error.to_string().contains("status: 137"), "{error}");
        assert!(folder.join("a.log").exists() && !scratch.exists());
        assert_eq!(fs::read(folder.join(".lock")).unwrap(), b"..");
    }

    #[tokio::test]
    async fn stop_ends_compiler() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path().canonicalize().unwrap();
        let environment = crate::environment::allowed();
        let compiler = Compiler {
            lock: lock(&folder, Duration::ZERO).await.unwrap(),
            scratch: scratch_in(&folder).unwrap(),
            command: ["sh", "-c", ": >began; exec sleep 600"]
                .map(OsString::from)
                .into(),
            environment: &environment,
            timeout: Duration::from_secs(600),
        };
        let scratch = compiler.scratch.path().to_owned();
        let stop = async {
            while !scratch.join("began").exists() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            crate::shutdown::stop_compilers(&folder);
        };
        let jar = folder.join("a.jar");
        let both = async { tokio::join!(compiler.run(&jar), stop).0 };
        let ended = tokio::time::timeout(Duration::from_secs(60), both).await;
        assert!(ended.unwrap().is_err() && !scratch.exists());
    }

    /// A running compiler keeps it until its timeout.
    #[tokio::test(start_paused = true)]
    async fn paused_holder_loses_lock() {
        const TIMEOUT: Duration = Duration::from_secs(60);
        for (marks, is_compiling) in [("", false), (".", true), ("..", false)] {
            let folder = tempfile::tempdir().unwrap();
            let _paused = lock(folder.path(), TIMEOUT).await.unwrap();
            fs::write(folder.path().join(".lock"), marks).unwrap();
            let began = Instant::now();
            let next = tokio::time::timeout(TIMEOUT * 2, lock(folder.path(), TIMEOUT));
            next.await.unwrap().unwrap();
            assert!(began.elapsed() > LOCK_IDLE_MAX);
            assert_eq!(began.elapsed() > TIMEOUT, is_compiling);
        }
    }

    #[test]
    fn only_old_scratch_folders_are_removed() {
        let folder = tempfile::tempdir().unwrap();
        let paths = [".build-old", "other", ".build-new"].map(|name| folder.path().join(name));
        for (path, ages) in paths.iter().zip([2, 2, 0]) {
            fs::create_dir(path).unwrap();
            let modified = SystemTime::now() - SCRATCH_AGE_MAX * ages;
            File::open(path).unwrap().set_modified(modified).unwrap();
        }
        remove_old_scratch(folder.path());
        assert_eq!(paths.map(|path| path.exists()), [false, true, true]);
    }
}
