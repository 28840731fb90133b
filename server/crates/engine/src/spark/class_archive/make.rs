//! Makes an archive: the JVM of a training run writes it at its exit, and another JVM tries it.
//!
//! The training has no `conf` folder, so it reaches no cluster, metastore or metrics sink.

use super::fit::class_path;
use super::stored::{Archive, CLASSES, ClassPath, Origin, check_folder, remove_old};
use crate::java_options::{java_property, quoted};
use crate::paths::{make_private, tail_of};
use crate::spark::installation::Installation;
use crate::spark::jvm_part::JvmPart;
use doyen_support::errors::named;
use rustix::process::{Pid, setpriority_pgrp};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;

/// Only the holder of the lock uses it, and removes what a killed one has left.
const SCRATCH: &str = ".archive-build";
/// For each step, at the lowest priority on a busy host.
const STEP_WITHIN: Duration = Duration::from_secs(20 * 60);
const LOWEST_PRIORITY: i32 = 19;
const OUTPUT_BYTES: u64 = 2_000;
/// Runs its arguments, and kills its process group if its input ends first, as when Doyen is killed.
const TETHER: &str = r#"exec 3<&0
"$@" & job=$!
{ read -r _ <&3; kill -KILL 0; } & watcher=$!
wait $job; code=$?
kill $watcher; wait $watcher 2>/dev/null
exit $code"#;
const TRAINING_SETTINGS: [&str; 7] = [
    "spark.master=local[2]",
    // The training runs as the server's user or root, and any local user can reach Spark's ports.
    "spark.authenticate=true",
    "spark.ui.enabled=false",
    "spark.sql.shuffle.partitions=2",
    "spark.rdd.compress=true",
    "spark.driver.host=127.0.0.1",
    "spark.driver.bindAddress=127.0.0.1",
];

/// Whether somebody waits for the archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    Foreground,
    /// Runs at the lowest priority.
    Background,
}

struct Maker<'a> {
    origin: Origin,
    part: &'a JvmPart,
    environment: &'a BTreeMap<String, String>,
    urgency: Urgency,
    scratch: PathBuf,
}

/// Returns an archive that the JVM accepts, which it makes in the first of the part's folders if there
/// is none. It also removes old ones there.
///
/// # Errors
/// This Java has no archives, the folder is unusable, or a step fails.
pub async fn ensure(
    spark: &Installation,
    part: &JvmPart,
    environment: &BTreeMap<String, String>,
    urgency: Urgency,
    progress: &(dyn Fn(&str) + Sync),
) -> io::Result<PathBuf> {
    let origin = Origin::of(spark).map_err(io::Error::other)?;
    let (folder, _lock) = match claim(part, progress).await {
        Ok(claimed) => claimed,
        // A read-only folder, or the package's, may have one that contexts use anyway.
        Err(error) => {
            let found = origin.find(&part.folders);
            return found.map(|archive| archive.file).map_err(|_| error);
        }
    };
    let maker = Maker {
        origin,
        part,
        environment,
        urgency,
        scratch: folder.join(SCRATCH),
    };
    remove_old(&folder)?;
    if let Ok(archive) = maker.origin.find(&part.folders)
        && maker.check(&archive).await.is_ok()
    {
        return Ok(archive.file);
    }
    // The name comes first, so that a Spark or Java that changes meanwhile makes the archive stale.
    let target = folder.join(maker.origin.name());
    let built = maker.build(progress).await?;
    remove(&target)?;
    fs::rename(built, &target).map_err(|e| named(&e, "cannot make", &target))?;
    Ok(target.join(CLASSES))
}

/// Locks the first of the part's folders, and makes an empty scratch folder in it.
async fn claim(part: &JvmPart, progress: &(dyn Fn(&str) + Sync)) -> io::Result<(PathBuf, File)> {
    let folder = part.folders.first().ok_or(io::ErrorKind::NotFound)?;
    let made = fs::create_dir_all(folder).and_then(|()| fs::canonicalize(folder));
    let folder = made.map_err(|e| named(&e, "cannot make the folder", folder))?;
    check_folder(&folder).map_err(io::Error::other)?;
    let locked = lock(&folder, progress).await?;
    let scratch = folder.join(SCRATCH);
    remove(&scratch)?;
    // It will hold the training's secret.
    make_private(&scratch)?;
    fs::create_dir(scratch.join("conf"))?;
    Ok((folder, locked))
}

/// Polls, since a thread that waits for the lock would hold up the end of a server.
async fn lock(folder: &Path, progress: &(dyn Fn(&str) + Sync)) -> io::Result<File> {
    let file = File::open(folder).map_err(|e| named(&e, "cannot open", folder))?;
    for tries in 0_u64.. {
        match file.try_lock() {
            Ok(()) => break,
            Err(TryLockError::Error(error)) => return Err(named(&error, "cannot lock", folder)),
            Err(TryLockError::WouldBlock) if tries == 10 => {
                progress("waiting for another process that makes a class data archive");
            }
            Err(TryLockError::WouldBlock) => {}
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Ok(file)
}

fn remove(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(named(&e, "cannot remove", folder)),
        _ => Ok(()),
    }
}

impl Maker<'_> {
    /// Returns the finished folder.
    async fn build(&self, progress: &(dyn Fn(&str) + Sync)) -> io::Result<PathBuf> {
        let built = self.scratch.join("built");
        fs::create_dir(&built)?;
        let file = built.join(CLASSES);
        progress("running Spark once for a class data archive, which takes some 30 s");
        let jars = self.train(&file).await?;
        progress("checking the class data archive");
        let mut archive = Archive {
            file,
            class_path: self.class_path(&jars, true)?,
        };
        if let Err(error) = self.check(&archive).await {
            // Spark 4 names a jar twice. Java 21 records it once, and then refuses that class path.
            let mut known = BTreeSet::new();
            let mut distinct = jars.clone();
            distinct.retain(|jar| known.insert(jar.clone()));
            if distinct == jars {
                return Err(error);
            }
            archive.class_path = self.class_path(&distinct, false)?;
            self.check(&archive).await?;
        }
        let origin = self.origin.clone();
        let folder = built.clone();
        tokio::task::spawn_blocking(move || origin.seal(&folder, &archive.class_path)).await??;
        Ok(built)
    }

    /// Returns the jars of the class path that Spark's launcher has chosen.
    async fn train(&self, archive: &Path) -> io::Result<Vec<PathBuf>> {
        let home = &self.origin.spark_home;
        let scratch = &self.scratch;
        let mut submit = self.command(&home.join("bin/spark-submit"));
        let recording = quoted(&format!("-XX:ArchiveClassesAtExit={}", archive.display()));
        let options = format!("{recording} -XX:-UsePerfData -XX:TieredStopAtLevel=1");
        let temporary = java_property("java.io.tmpdir", scratch);
        submit.env("SPARK_SUBMIT_OPTS", format!("{options} {temporary}"));
        submit.env("SPARK_HOME", home);
        submit.env("SPARK_CONF_DIR", scratch.join("no-conf"));
        submit.env("SPARK_LOCAL_IP", "127.0.0.1");
        submit.env("JAVA_HOME", &self.origin.java_home);
        for setting in TRAINING_SETTINGS {
            submit.args(["--conf", setting]);
        }
        submit.args(["--class", "doyen.host.Training"]);
        for jar in std::iter::once(&self.part.jar).chain(&self.part.libraries) {
            submit.arg(std::path::absolute(jar)?);
        }
        self.run("the training run", submit).await?;
        let reported = fs::read_to_string(scratch.join("class-path"))?;
        let entries = std::env::split_paths(&reported);
        Ok(entries.filter(|entry| entry.is_file()).collect())
    }

    /// With `jars/*` if possible, which keeps the command line short.
    fn class_path(&self, jars: &[PathBuf], is_sparks_own: bool) -> io::Result<ClassPath> {
        let all = [self.origin.spark_home.join("jars/*")];
        let entries = match jars.strip_suffix(self.origin.jars().as_slice()) {
            Some(first) => [first, &all].concat(),
            None => jars.to_vec(),
        };
        let joined = std::env::join_paths(entries).map_err(io::Error::other)?;
        Ok(ClassPath {
            jars: joined.to_string_lossy().into_owned(),
            is_sparks_own,
        })
    }

    /// Has the JVM compare the archive's checksums, and use it as that of a context would.
    async fn check(&self, archive: &Archive) -> io::Result<()> {
        let conf = self.scratch.join("conf");
        let jar = std::path::absolute(&self.part.jar)?;
        let class_path = format!("{}:{}", class_path(&conf, archive), jar.display());
        let mut java = self.command(&self.origin.java_home.join("bin/java"));
        java.arg(format!("-XX:SharedArchiveFile={}", archive.file.display()));
        java.args(["-Xshare:on", "-XX:+VerifySharedSpaces", "-XX:-UsePerfData"]);
        java.args(["-cp", &class_path, "doyen.host.ArchiveCheck"]);
        java.arg(conf);
        self.run("the check of the archive", java).await
    }

    fn command(&self, program: &Path) -> Command {
        let is_kept = |name: &str| matches!(name, "PATH" | "LANG") || name.starts_with("LC_");
        let kept = self.environment.iter().filter(|(name, _)| is_kept(name));
        let mut command = Command::new("/bin/sh");
        command.args(["-c", TETHER, "doyen-archive"]).arg(program);
        command.env_clear().envs(kept).env("HOME", &self.scratch);
        command.current_dir(&self.scratch).process_group(0);
        command
    }

    async fn run(&self, step: &str, mut command: Command) -> io::Result<()> {
        let log = self.scratch.join("output");
        let output = File::create(&log)?;
        command.stdout(output.try_clone()?).stderr(output);
        let mut child = command.stdin(Stdio::piped()).spawn()?;
        // `wait` would close it.
        let _tether = child.stdin.take();
        let group = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
        if self.urgency == Urgency::Background && group.is_some() {
            let _ = setpriority_pgrp(group, LOWEST_PRIORITY);
        }
        let how = match tokio::time::timeout(STEP_WITHIN, child.wait()).await {
            Ok(Ok(status)) if status.success() => return Ok(()),
            Ok(status) => format!("has failed ({})", status?),
            Err(_) => format!("did not end within {STEP_WITHIN:?}"),
        };
        let printed = tail_of(&log, OUTPUT_BYTES);
        Err(io::Error::other(format!(
            "{step} {how}: {}",
            printed.trim()
        )))
    }
}

impl Drop for Maker<'_> {
    fn drop(&mut self) {
        let _ = remove(&self.scratch);
    }
}

#[cfg(test)]
mod tests {
    use super::super::stored::tests::Site;
    use super::*;

    /// It is an error only if there is no archive.
    #[tokio::test]
    async fn unwritable_folder() {
        let site = Site::new();
        site.write("file", "");
        for (second, is_found) in [("jvm", true), ("none", false)] {
            let part = JvmPart {
                jar: PathBuf::new(),
                libraries: Vec::new(),
                connect_jar: None,
                folders: vec![site.root.join("file/jvm"), site.root.join(second)],
            };
            let environment = BTreeMap::new();
            let urgency = Urgency::Background;
            let found = ensure(&site.spark, &part, &environment, urgency, &|_: &str| {}).await;
            assert_eq!(found.is_ok(), is_found, "{found:?}");
        }
    }
}
