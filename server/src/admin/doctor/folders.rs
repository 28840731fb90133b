//! Checks the owners and permissions of a server's folders, and the space on their disks.

use crate::admin::disk::nearest_existing;
use crate::admin::finding::{Finding, Verdict};
use doyen_config::{BinaryKind, Settings};
use rustix::fs::{Access, access, statvfs};
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

const MIB: u64 = 1024 * 1024;
/// Below this the store, uploads and logs are about to fail.
const FREE_BYTES_MIN: u64 = 100 * MIB;
const FREE_BYTES_LOW: u64 = 1024 * MIB;
const FREE_INODES_MIN: u64 = 1_000;
/// What servers and drivers write in the data folder. A single start as root leaves root's files.
const DATA_ENTRIES: [&str; 6] = [
    "store",
    "store/lock",
    "store/meta.sqlite",
    "drivers",
    "spool",
    "audit.log",
];

pub(super) fn check(settings: &Settings) -> Vec<Finding> {
    let data = &settings.data_dir;
    let cache = &settings.cache_dir;
    let mut findings = vec![data_dir(data), cache_dir(cache)];
    let binaries = (settings.binaries == BinaryKind::Files).then_some(&settings.binaries_dir);
    let mut disks = BTreeSet::new();
    for folder in [data, cache].into_iter().chain(binaries) {
        let folder = nearest_existing(folder);
        if fs::metadata(folder).is_ok_and(|found| disks.insert(found.dev())) {
            findings.push(disk(folder));
        }
    }
    findings
}

/// Whether this user can write in a folder, or create it. `key` configures it.
pub(super) fn writable(check: &'static str, folder: &Path, key: &str) -> Finding {
    let existing = nearest_existing(folder);
    let user = user();
    let shown = folder.display();
    let place = existing.display();
    if !existing.is_dir() {
        let remedy = format!("move it away, or change {key}");
        return Finding::failed(check, format!("{place} is not a folder"), &remedy);
    }
    if let Err(error) = access(existing, Access::WRITE_OK | Access::EXEC_OK) {
        let owner = other_owner(existing).unwrap_or(user);
        let evidence = format!("user {user} cannot write in {place} of user {owner}: {error}");
        let remedy = format!("create {shown} for the server's user, or change {key}");
        return Finding::failed(check, evidence, &remedy);
    }
    match existing == folder {
        true => Finding::ok(check, format!("{shown} is writable")),
        false => Finding::ok(check, format!("{shown} will be created in {place}")),
    }
}

fn data_dir(folder: &Path) -> Finding {
    for entry in DATA_ENTRIES.map(|name| folder.join(name)) {
        if let Some(owner) = other_owner(&entry) {
            return foreign(Verdict::Fail, "data-dir", &entry, owner, folder);
        }
    }
    let finding = writable("data-dir", folder, "doyen.data-dir");
    // A mounted volume is often root's and writable for a group.
    match other_owner(folder) {
        Some(owner) if finding.verdict == Verdict::Ok => {
            foreign(Verdict::Warn, "data-dir", folder, owner, folder)
        }
        _ => finding,
    }
}

/// Jobs run what lies there, so a server refuses a folder that others control.
fn cache_dir(folder: &Path) -> Finding {
    if let Some(owner) = other_owner(folder) {
        return foreign(Verdict::Fail, "cache", folder, owner, folder);
    }
    if fs::metadata(folder).is_ok_and(|found| found.mode() & 0o002 != 0) {
        let evidence = format!("every user may write in {}", folder.display());
        return Finding::failed("cache", evidence, "`chmod o-w` it");
    }
    writable("cache", folder, "spark.jobserver.daorootdir")
}

fn foreign(verdict: Verdict, check: &'static str, path: &Path, owner: u32, top: &Path) -> Finding {
    let path = path.display();
    let top = top.display();
    let user = user();
    let evidence = format!("{path} belongs to user {owner}, and this is user {user}");
    let remedy = format!(
        "run the server and this command as user {owner}, or give {top} and all in it to user {user}"
    );
    Finding::new(verdict, check, evidence, remedy)
}

fn disk(folder: &Path) -> Finding {
    let shown = folder.display();
    let disk = match statvfs(folder) {
        Ok(disk) => disk,
        Err(error) => return Finding::skipped("disk", format!("{shown}: {error}"), "run `df`"),
    };
    // File systems without a limit of inodes report none at all.
    if disk.f_files > 0 && disk.f_favail < FREE_INODES_MIN {
        let evidence = format!("{} inodes are free in {shown}", disk.f_favail);
        return Finding::failed("disk", evidence, "remove files from that file system");
    }
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    let verdict = match free {
        ..FREE_BYTES_MIN => Verdict::Fail,
        FREE_BYTES_MIN..FREE_BYTES_LOW => Verdict::Warn,
        _ => Verdict::Ok,
    };
    let evidence = format!("{} MiB are free in {shown}", free / MIB);
    let remedy = "free at least 1 GiB, or move the folder to a larger disk";
    Finding::new(verdict, "disk", evidence, remedy)
}

/// The owner of a file that exists and is not this user's.
fn other_owner(path: &Path) -> Option<u32> {
    let owner = fs::metadata(path).ok()?.uid();
    (owner != user()).then_some(owner)
}

fn user() -> u32 {
    rustix::process::getuid().as_raw()
}
