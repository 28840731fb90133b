//! Follows the log files of a driver while other processes write them.
//!
//! The disk holds the first 4 MiB and the last 2 to 4 MiB of a job's output, so a part is lost if
//! it comes faster than about 2 MiB a second, or if a store is unavailable for long. A file that
//! waits for the store is deleted after 32 later jobs. Each gap gets a note in the log, and so does
//! a new attempt, which appends to the same log.

use crate::job::note_beside;
use crate::keeper::log::{lost_end, open_at};
use crate::paths::DriverFolder;
use doyen_stores::logs::log::{SEGMENT_BYTES, note};
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// A longer line of one file may be split by the lines of another.
const LINE_BYTES_MAX: usize = 16 * 1024;

/// Output that arrives over time.
pub(super) trait Source: Send + 'static {
    /// The next bytes; none if there are none now. `is_over`: nothing more will be written.
    fn read(&mut self, is_over: bool) -> Vec<u8>;
}

/// The output of a job or an engine, of which the disk holds the beginning and the end.
pub(super) struct ChildOutput {
    path: PathBuf,
    offset: u64,
    /// All of it has been read.
    is_done: bool,
}

impl ChildOutput {
    /// Call it before the child starts. Removes an earlier attempt's files.
    pub(super) fn new(path: PathBuf) -> Self {
        let _ = fs::remove_file(&path);
        Self {
            path,
            offset: 0,
            is_done: false,
        }
    }

    /// What follows the last byte on the disk.
    fn end(&mut self, is_over: bool) -> Vec<u8> {
        if let Some(text) = take_note(&self.path) {
            return text;
        }
        if !is_over || std::mem::replace(&mut self.is_done, true) {
            return Vec::new();
        }
        lost_end(&self.path).unwrap_or_default()
    }

    fn try_read(&mut self, is_over: bool) -> io::Result<Vec<u8>> {
        let Some((start, file)) = open_at(&self.path, self.offset)? else {
            // The disk keeps only the newest jobs' logs, and a store may be unavailable for long.
            let is_deleted = self.offset > 0 && !self.is_done && !self.path.exists();
            self.is_done |= is_deleted;
            let text = "the rest may be missing: its file was deleted before it could be stored";
            return Ok(if is_deleted {
                note(text)
            } else {
                self.end(is_over)
            });
        };
        let output = read_some(file)?;
        if output.is_empty() {
            return Ok(self.end(is_over));
        }
        let skipped = start - self.offset;
        self.offset = start + output.len() as u64;
        if skipped == 0 {
            return Ok(output);
        }
        let why = "they were written faster than they could be stored";
        Ok([note(&format!("{skipped} bytes are missing: {why}")), output].concat())
    }
}

impl Source for ChildOutput {
    fn read(&mut self, is_over: bool) -> Vec<u8> {
        match self.try_read(is_over) {
            Ok(output) => output,
            Err(error) if is_over && !std::mem::replace(&mut self.is_done, true) => {
                let path = self.path.display();
                note(&format!(
                    "the rest may be missing: cannot read {path}: {error}"
                ))
            }
            // The next read begins at the same offset.
            Err(_) => Vec::new(),
        }
    }
}

/// The log of the driver and its keeper, which is renamed when it is full. It has no output of users,
/// and a read that fails is repeated at the next poll.
struct DriverOutput {
    path: PathBuf,
    file: Option<File>,
}

impl Source for DriverOutput {
    fn read(&mut self, _is_over: bool) -> Vec<u8> {
        let inode = |found: fs::Metadata| found.ino();
        let named = fs::metadata(&self.path).map(inode).ok();
        if let Some(file) = &self.file {
            let output = read_some(file).unwrap_or_default();
            if !output.is_empty() || file.metadata().map(inode).ok() == named {
                return output;
            }
        }
        self.file = File::open(&self.path).ok();
        let output = self.file.as_ref().and_then(|file| read_some(file).ok());
        output.unwrap_or_default()
    }
}

/// The log of a context: the lines of its driver, its engine and its Python fork server.
pub(super) struct ContextOutput {
    /// Each with the beginning of its next line.
    sources: Vec<(Box<dyn Source>, Vec<u8>)>,
}

impl ContextOutput {
    /// Where the driver runs, and its lines from now on. An earlier attempt has stored those before.
    pub(super) fn new(folder: &DriverFolder) -> Self {
        let path = folder.driver_log();
        let mut file = File::open(&path).ok();
        if let Some(file) = &mut file {
            let _ = file.seek(SeekFrom::End(0));
        }
        let host = doyen_runtime::own_name::host_name();
        let pid = std::process::id();
        let first = format!("[doyen: the driver is process {pid} on host {host}]\n");
        Self {
            sources: vec![(Box::new(DriverOutput { path, file }), first.into_bytes())],
        }
    }

    pub(super) fn add(&mut self, source: ChildOutput) {
        self.sources.push((Box::new(source), Vec::new()));
    }
}

impl Source for ContextOutput {
    fn read(&mut self, is_over: bool) -> Vec<u8> {
        let mut output = Vec::new();
        for (source, unfinished) in &mut self.sources {
            unfinished.extend(source.read(is_over));
            let last_line = unfinished.iter().rposition(|byte| *byte == b'\n');
            let whole = match is_over || unfinished.len() > LINE_BYTES_MAX && last_line.is_none() {
                true => unfinished.len(),
                false => last_line.map_or(0, |end| end + 1),
            };
            output.extend(unfinished.drain(..whole));
        }
        output
    }
}

/// The note that waits beside this log.
pub(super) fn take_note(log: &Path) -> Option<Vec<u8>> {
    let note = note_beside(log);
    fs::read(&note)
        .ok()
        .filter(|_| fs::remove_file(&note).is_ok())
}

fn read_some(file: impl Read) -> io::Result<Vec<u8>> {
    let mut output = Vec::new();
    file.take(SEGMENT_BYTES as u64).read_to_end(&mut output)?;
    Ok(output)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keeper::log::BoundedLog;

    fn drain(source: &mut impl Source) -> Vec<u8> {
        let reads = std::iter::repeat_with(|| source.read(false));
        reads
            .take_while(|read| !read.is_empty())
            .flatten()
            .collect()
    }

    #[test]
    fn unreadable_file_is_not_empty() {
        let folder = tempfile::tempdir().unwrap();
        let mut source = ChildOutput::new(folder.path().to_owned());
        assert!(source.read(false).is_empty());
        let note = String::from_utf8(source.read(true)).unwrap();
        assert!(note.contains("may be missing: cannot read"), "{note}");
        assert!(source.read(true).is_empty());
    }

    #[test]
    fn follows_files_and_reports_gaps() {
        const MIB: usize = 1 << 20;
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("job.log");
        let mut source = ChildOutput::new(path.clone());
        assert!(drain(&mut source).is_empty());
        let mut log = BoundedLog::create(&path).unwrap();
        for letter in *b"abcd" {
            let output = vec![letter; 2 * MIB + MIB / 2];
            log.write(&output);
            assert!(drain(&mut source) == output, "{}", char::from(letter));
        }
        log.write(&vec![b'e'; 7 * MIB]);
        let read = drain(&mut source);
        let (note, kept) = read.split_at(read.len() - 3 * MIB);
        assert!(kept.iter().all(|byte| *byte == b'e'));
        let note = String::from_utf8_lossy(note);
        assert!(
            note.starts_with("\n[doyen: 4194304 bytes are missing"),
            "{note}"
        );
        fs::remove_file(&path).unwrap();
        fs::remove_file(path.with_extension("log.tail-a")).unwrap();
        let note = String::from_utf8(drain(&mut source)).unwrap();
        assert!(note.contains("its file was deleted"), "{note}");
    }
}
