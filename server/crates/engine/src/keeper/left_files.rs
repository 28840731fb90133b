//! The files that a job leaves in its working folder, which is deleted later.
//!
//! A JVM reports its own, in `doyen.host.LeftFiles`. This is for an executable, for a session's
//! dead Python, and for what is written when a JVM cannot report any more.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Every job pays for the search, so it has a limit.
const SEARCHED_MAX: usize = 2000;
const SHOWN_MAX: usize = 10;
/// Linux dates files by a clock that is up to one tick behind.
const TICK: Duration = Duration::from_millis(10);
/// Python and Hive make these for themselves.
const IGNORED: [&str; 3] = ["__pycache__", "derby.log", "metastore_db"];
/// Doyen's own entries begin so.
const OWN: &str = ".doyen-";
/// Each script in a shared context has a folder there, whose entries move up at its end.
const RUNS: &str = ".doyen-runs";
/// The JVM of an application writes this file when it reports.
const REPORTED: &str = ".doyen-reported";

/// A working folder, from the start of a job on.
pub(crate) struct LeftFiles {
    folder: PathBuf,
    since: SystemTime,
    counts_links: bool,
}

impl LeftFiles {
    pub(crate) fn watch(folder: PathBuf) -> Self {
        let since = SystemTime::now() - TICK;
        Self {
            folder,
            since,
            counts_links: false,
        }
    }

    /// For a folder without a JVM, which would make symbolic links of its own.
    pub(super) const fn with_links(mut self) -> Self {
        self.counts_links = true;
        self
    }

    /// Without what the JVM has reported.
    pub(super) fn unreported(&self) -> Self {
        let reported = fs::metadata(self.folder.join(REPORTED)).and_then(|it| it.modified());
        // A file of the same tick may be the later one.
        let since = reported.map_or(self.since, |at| at - Duration::from_nanos(1));
        Self {
            folder: self.folder.clone(),
            since: since.max(self.since),
            ..*self
        }
    }

    /// Names the entries that contain a file which was written since the start.
    pub(crate) fn warning(&self) -> Option<String> {
        let mut room = SEARCHED_MAX;
        let list = |folder: PathBuf| fs::read_dir(folder).into_iter().flatten().flatten();
        let runs = list(self.folder.join(RUNS))
            .filter(|run| is_users(run) && run.file_type().is_ok_and(|kind| kind.is_dir()));
        let entries = list(self.folder.clone()).chain(runs.flat_map(|run| list(run.path())));
        let entries: Vec<_> = entries.filter(is_users).take(SEARCHED_MAX).collect();
        let is_cut = entries.len() == SEARCHED_MAX;
        let written = entries
            .iter()
            .filter(|entry| self.has_written(&entry.path(), &mut room));
        let mut names: Vec<String> = written
            .map(|entry| entry.file_name().to_string_lossy().into_owned())
            .collect();
        names.sort();
        names.dedup();
        if is_cut && names.is_empty() && fs::metadata(&self.folder).is_ok_and(|it| self.is_new(&it))
        {
            names.push("files".to_owned());
        }
        (!names.is_empty()).then(|| {
            format!(
                "this job, or one beside it, left {} in {} on {}. That folder is deleted after \
                 spark.jobserver.dao-cleanup-after, by default 72 hours: to keep output, write it to \
                 an absolute path or a URI",
                super::listed(&names, SHOWN_MAX),
                self.folder.display(),
                doyen_runtime::own_name::host_name(),
            )
        })
    }

    /// A folder that cannot be searched, or has more than `room` entries, counts if it has changed.
    fn has_written(&self, path: &Path, room: &mut usize) -> bool {
        if IGNORED.iter().any(|name| path.ends_with(name)) {
            return false;
        }
        let found = match fs::symlink_metadata(path) {
            Ok(found) => found,
            Err(error) => return error.kind() != ErrorKind::NotFound,
        };
        if !found.is_dir() {
            // The driver has linked each upload to its own copy.
            let is_output = found.is_file() && found.nlink() == 1;
            return (is_output || self.counts_links && found.is_symlink()) && self.is_new(&found);
        }
        let Ok(entries) = fs::read_dir(path) else {
            return self.is_new(&found);
        };
        let entries: Vec<_> = entries.flatten().take(*room + 1).collect();
        let Some(rest) = room.checked_sub(entries.len()) else {
            *room = 0;
            return self.is_new(&found);
        };
        *room = rest;
        entries.iter().any(|it| self.has_written(&it.path(), room))
    }

    /// A copy or a move may keep an old time of modification, but not of the last change.
    fn is_new(&self, found: &fs::Metadata) -> bool {
        let seconds = Duration::from_secs(found.ctime().max(0).unsigned_abs());
        UNIX_EPOCH + seconds + Duration::from_nanos(found.ctime_nsec().unsigned_abs()) > self.since
    }
}

fn is_users(entry: &fs::DirEntry) -> bool {
    !entry.file_name().to_string_lossy().starts_with(OWN)
}
