//! Measures the site's processes and folders.

use super::series::{Measure, Sample};
use super::site::SoakCluster;
use anyhow::{Context, Result, anyhow};
use doyen_tests::services::java_program;
use doyen_tests::{leftovers, procfs};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::process::Command;
use tokio::time::timeout;

const READ_TIMEOUT: Duration = Duration::from_secs(90);

pub(super) async fn read(site: &SoakCluster) -> Result<Sample> {
    let mut sample = Sample::default();
    timeout(READ_TIMEOUT, processes(site, &mut sample)).await??;
    timeout(READ_TIMEOUT, site.stores.read(&mut sample)).await??;
    folders(site, &mut sample);
    Ok(sample)
}

/// Each process of the machine with its parent.
pub(super) struct Tree(Vec<(u32, u32)>);

impl Tree {
    pub(super) fn read() -> Result<Self> {
        let with_parent = |pid| Some((pid, procfs::parent(pid).ok()?));
        Ok(Self(
            procfs::pids()?
                .into_iter()
                .filter_map(with_parent)
                .collect(),
        ))
    }

    /// A process and its descendants, including zombies. Parents come first.
    pub(super) fn family(&self, pid: u32) -> Vec<u32> {
        let children = self.0.iter().filter(|(_, parent)| *parent == pid);
        let descendants = children.flat_map(|(child, _)| self.family(*child));
        std::iter::once(pid).chain(descendants).collect()
    }
}

async fn processes(site: &SoakCluster, sample: &mut Sample) -> Result<()> {
    let all = leftovers::of_folder(site.cluster.path());
    sample.add("site", Measure::Processes, all.len() as u64);
    for index in 0..site.cluster.len() {
        if let Some(pid) = site.cluster.server(index).pid() {
            process(&format!("server-{index}"), pid, None, sample);
        }
    }
    let tree = Tree::read()?;
    let drivers = site.drivers();
    for name in site.contexts.keys() {
        let driver = drivers.get(name.as_str());
        let driver = *driver.with_context(|| format!("{name} has no driver"))?;
        let mut family = tree.family(driver);
        sample.add(name, Measure::Processes, family.len() as u64);
        process(&format!("{name} driver"), family.remove(0), None, sample);
        let is_java = |pid: &u32| {
            procfs::arguments(*pid)
                .first()
                .is_some_and(|program| program.ends_with("java"))
        };
        let java = family.iter().position(is_java).map(|at| family.remove(at));
        if !family.is_empty() {
            process(&format!("{name} keeper"), family.remove(0), None, sample);
        }
        if let Some(pid) = java {
            jvm(&format!("{name} jvm"), pid, sample).await?;
            process(&format!("{name} jvm"), pid, None, sample);
            largest(&format!("{name} largest python"), &family, sample);
        }
    }
    Ok(())
}

/// For processes that come and go, whose sum would only show how many run now.
fn largest(subject: &str, pids: &[u32], sample: &mut Sample) {
    let all: Vec<_> = pids
        .iter()
        .filter_map(|pid| procfs::usage(*pid).ok())
        .collect();
    let max = |field: fn(&procfs::Usage) -> u64| all.iter().map(field).max().unwrap_or(0);
    sample.add(subject, Measure::Memory, max(|usage| usage.anonymous_kib));
    sample.add(
        subject,
        Measure::Descriptors,
        max(|usage| usage.descriptors),
    );
    sample.add(subject, Measure::Threads, max(|usage| usage.threads));
}

/// Spark's block manager has two pools of up to 100 threads, whose swings would hide a leak.
fn pooled_threads(pid: u32) -> u64 {
    let threads = fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten()
        .flatten();
    let names = threads.filter_map(|thread| fs::read_to_string(thread.path().join("comm")).ok());
    names
        .filter(|name| name.starts_with("block-manager"))
        .take(200)
        .count() as u64
}

/// Adds nothing for a process that has ended.
pub(super) fn process(
    subject: &str,
    pid: u32,
    memory_bound: Option<&'static str>,
    sample: &mut Sample,
) {
    if let Ok(usage) = procfs::usage(pid) {
        sample.add_bounded(subject, Measure::Memory, usage.anonymous_kib, memory_bound);
        sample.add(subject, Measure::Descriptors, usage.descriptors);
        sample.add(
            subject,
            Measure::Threads,
            usage.threads.saturating_sub(pooled_threads(pid)),
        );
    }
}

/// Heap and metaspace after a full collection.
pub(super) async fn jvm(subject: &str, pid: u32, sample: &mut Sample) -> Result<()> {
    let mut socket = attach(pid).await?;
    let mut text = String::new();
    socket
        .write_all(b"1\0jcmd\0GC.run\nGC.heap_info\0\0\0")
        .await?;
    socket.read_to_string(&mut text).await?;
    // The serial collector moves all live objects to the old generation.
    for (measure, area) in [
        (Measure::Heap, "tenured"),
        (Measure::Metaspace, "Metaspace"),
    ] {
        let used = used_kib(&text, area);
        let used = used.with_context(|| format!("jcmd has no {area} of {subject}: {text}"))?;
        sample.add(subject, measure, used);
    }
    Ok(())
}

/// Connects as `jcmd` does, which is too costly to start for each sample. Its first call makes the
/// JVM listen.
async fn attach(pid: u32) -> Result<UnixStream> {
    let path = format!("/tmp/.java_pid{pid}");
    if let Ok(socket) = UnixStream::connect(&path).await {
        return Ok(socket);
    }
    let mut jcmd = Command::new(java_program().with_file_name("jcmd"));
    jcmd.args(["-J-XX:TieredStopAtLevel=1", &pid.to_string(), "VM.version"]);
    let output = jcmd.kill_on_drop(true).output().await;
    let output = output.context("cannot run jcmd; install a JDK")?;
    let socket = UnixStream::connect(&path).await;
    socket.map_err(|error| anyhow!("cannot attach to {path}: {error}; jcmd: {output:?}"))
}

fn used_kib(heap_info: &str, area: &str) -> Option<u64> {
    let line = heap_info
        .lines()
        .find(|line| line.trim_start().starts_with(area))?;
    line.split_once("used ")?.1.split_once('K')?.0.parse().ok()
}

fn folders(site: &SoakCluster, sample: &mut Sample) {
    let mut sizes = BTreeMap::<_, u64>::new();
    for (path, bytes) in entries(site.cluster.path()) {
        let path = path.to_string_lossy();
        let parts: Vec<&str> = path.split('/').collect();
        let is_rotated = ["audit.log", "driver.log", "engine.log"]
            .iter()
            .any(|log| path.contains(log));
        // A temporary folder has only the end of its context's id.
        let is_named = |id: &str| id.rsplit('-').next().is_some_and(|end| path.contains(end));
        let context = site.contexts.iter().find(|(_, id)| is_named(id));
        let (subject, bound) = match (&parts[..], context) {
            (["data", _], _) | (_, Some(_)) if is_rotated => ("logs", Some("rotation")),
            (_, Some((name, _))) => (name.as_str(), None),
            (["data", folder, ..], _) => (*folder, None),
            ([folder, ..], _) if folder.starts_with("cache-") => ("caches", Some("4 GiB each")),
            _ => ("server output", Some("the service manager's rotation")),
        };
        let subject = format!("disk {subject}");
        sample.add_bounded(&subject, Measure::Files, 1, bound);
        *sizes.entry((subject, bound)).or_default() += bytes;
    }
    for ((subject, bound), bytes) in sizes {
        sample.add_bounded(&subject, Measure::Size, bytes / 1024, bound);
    }
}

/// The relative paths of all files and folders below `root`, with the bytes of each file. Files
/// that are deleted meanwhile are skipped.
pub(super) fn entries(root: &Path) -> Vec<(PathBuf, u64)> {
    let mut found = Vec::new();
    let mut folders = vec![PathBuf::new()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(root.join(&folder))
            .into_iter()
            .flatten()
            .flatten()
        {
            let path = folder.join(entry.file_name());
            match entry.metadata() {
                Ok(metadata) if metadata.is_dir() => {
                    folders.push(path.clone());
                    found.push((path, 0));
                }
                Ok(metadata) => found.push((path, metadata.len())),
                Err(_) => {}
            }
        }
    }
    found
}
