//! The output of a child: its head and its end on disk, the very end in memory.

use doyen_stores::logs::log::note;
use std::collections::VecDeque;
use std::fs::{File, Permissions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// How much of a child's first output is kept.
pub(super) const HEAD_BYTES: u64 = 4 * 1024 * 1024;
/// How much each of the two files of a child's last output holds.
pub(super) const TAIL_FILE_BYTES: u64 = 2 * 1024 * 1024;
/// How much of a child's last output goes into errors.
pub(crate) const LAST_BYTES: usize = 4 * 1024;

/// A tail file begins with this, the offset of its content in 20 digits, and `]\n`.
const TAIL_HEADER: &str = "[doyen: from byte ";
const TAIL_HEADER_BYTES: usize = TAIL_HEADER.len() + 22;
const LOSS_CAUSE: &str = "the driver's disk was full or failed";
/// Set in the mode of the head while the last output is lost: a full disk has no room for a note.
const LOSS_MARK: u32 = 0o100;

/// The size-limited log of one child: `<name>.log`, then in turn `<name>.log.tail-a` and `-b`.
///
/// Output that cannot be written, as on a full disk, is dropped, since a child must not stop for
/// its log. A note precedes the next output that fits.
pub(crate) struct BoundedLog {
    path: PathBuf,
    head: File,
    /// The current tail, once it has its header.
    tail: Option<File>,
    part: Part,
    /// The offset of this part in the whole output.
    start: u64,
    written: u64,
    /// Bytes that were dropped since the last successful write.
    lost: usize,
    limits: Limits,
    last: VecDeque<u8>,
}

#[derive(Clone, Copy)]
struct Limits {
    head: u64,
    tail: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    Head,
    TailA,
    TailB,
}

impl BoundedLog {
    /// An empty log. It replaces an earlier child's log of this name.
    ///
    /// # Errors
    /// The file for the head cannot be created.
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        Self::with_limits(
            path,
            Limits {
                head: HEAD_BYTES,
                tail: TAIL_FILE_BYTES,
            },
        )
    }

    fn with_limits(path: &Path, limits: Limits) -> io::Result<Self> {
        for part in [Part::TailA, Part::TailB] {
            let _ = std::fs::remove_file(path_of(path, part));
        }
        let file = File::create(path)
            .map_err(|e| doyen_support::errors::named(&e, "cannot write the log", path))?;
        Ok(Self {
            path: path.to_owned(),
            head: file,
            tail: None,
            part: Part::Head,
            start: 0,
            written: 0,
            lost: 0,
            limits,
            last: VecDeque::with_capacity(LAST_BYTES),
        })
    }

    /// Appends output.
    pub(crate) fn write(&mut self, bytes: &[u8]) {
        self.remember(bytes);
        if self.lost > 0 {
            let text = format!("{} bytes of output were lost: {LOSS_CAUSE}", self.lost);
            if self.append(&note(&text)) > 0 {
                self.lost = self.lost.saturating_add(bytes.len());
                return;
            }
            self.change_mode(|mode| mode & !LOSS_MARK);
        }
        self.lost = self.append(bytes);
        if self.lost > 0 {
            self.change_mode(|mode| mode | LOSS_MARK);
        }
    }

    fn change_mode(&self, change: fn(u32) -> u32) {
        if let Ok(data) = self.head.metadata() {
            let mode = change(data.permissions().mode());
            let _ = self.head.set_permissions(Permissions::from_mode(mode));
        }
    }

    /// Returns how many bytes could not be written.
    fn append(&mut self, bytes: &[u8]) -> usize {
        let mut rest = bytes;
        while !rest.is_empty() {
            let limit = match self.part {
                Part::Head => self.limits.head,
                Part::TailA | Part::TailB => self.limits.tail,
            };
            let room = usize::try_from(limit.saturating_sub(self.written)).unwrap_or(usize::MAX);
            if room == 0 {
                self.next_part();
                continue;
            }
            let now = &rest[..room.min(rest.len())];
            let Some(Ok(written @ 1..)) = self.file().map(|mut file| file.write(now)) else {
                break;
            };
            self.written = self.written.saturating_add(written as u64);
            rest = &rest[written..];
        }
        rest.len()
    }

    /// The end of the output as text.
    #[must_use]
    pub(crate) fn last(&self) -> String {
        let (front, back) = self.last.as_slices();
        let bytes = [front, back].concat();
        // The ring may begin inside a character.
        let start = bytes
            .iter()
            .take(4)
            .position(|byte| byte & 0b1100_0000 != 0b1000_0000)
            .unwrap_or(0);
        String::from_utf8_lossy(bytes.get(start..).unwrap_or_default()).into_owned()
    }

    fn remember(&mut self, bytes: &[u8]) {
        let end = bytes.get(bytes.len().saturating_sub(LAST_BYTES)..);
        let end = end.unwrap_or_default();
        let over = (self.last.len() + end.len()).saturating_sub(LAST_BYTES);
        self.last.drain(..over);
        self.last.extend(end);
    }

    fn next_part(&mut self) {
        if self.part == Part::Head {
            let _ = write!(
                self.head,
                "\n[doyen: more than {} bytes; the middle is dropped, the end is in {} and {}]\n",
                self.limits.head,
                path_of(&self.path, Part::TailA).display(),
                path_of(&self.path, Part::TailB).display(),
            );
        }
        self.part = match self.part {
            Part::Head | Part::TailB => Part::TailA,
            Part::TailA => Part::TailB,
        };
        self.start += std::mem::take(&mut self.written);
        self.tail = None;
    }

    fn file(&mut self) -> Option<&File> {
        if self.part == Part::Head {
            return Some(&self.head);
        }
        self.tail = self.tail.take().or_else(|| self.create_tail());
        self.tail.as_ref()
    }

    fn create_tail(&self) -> Option<File> {
        // A new file, since a reader may have the old one open.
        let path = path_of(&self.path, self.part);
        let _ = std::fs::remove_file(&path);
        let header = format!("{TAIL_HEADER}{:020}]\n", self.start);
        let file = File::create(path).ok();
        file.filter(|mut file| file.write_all(header.as_bytes()).is_ok())
    }
}

/// The output from `offset` to the end of the file that holds it, while the log is being written.
/// If that part is gone, it opens the next one that exists. Returns the offset at which it really
/// begins.
pub(crate) fn open_at(path: &Path, offset: u64) -> io::Result<Option<(u64, impl Read + use<>)>> {
    if offset < HEAD_BYTES {
        let Some(mut head) = open_if_exists(path)? else {
            return Ok(None);
        };
        head.seek(SeekFrom::Start(offset))?;
        return Ok(Some((offset, head.take(HEAD_BYTES - offset))));
    }
    let tails = [open_tail(path, Part::TailA)?, open_tail(path, Part::TailB)?];
    let tails = tails.into_iter().flatten();
    let unread = tails.filter(|(start, _)| offset < start.saturating_add(TAIL_FILE_BYTES));
    let Some((start, mut tail)) = unread.min_by_key(|(start, _)| *start) else {
        return Ok(None);
    };
    let skip = TAIL_HEADER_BYTES as u64 + offset.saturating_sub(start);
    tail.seek(SeekFrom::Start(skip))?;
    Ok(Some((start.max(offset), tail.take(TAIL_FILE_BYTES))))
}

/// With the offset of its content. `None` until its header is written.
fn open_tail(path: &Path, part: Part) -> io::Result<Option<(u64, File)>> {
    let Some(file) = open_if_exists(&path_of(path, part))? else {
        return Ok(None);
    };
    let mut header = Vec::new();
    (&file)
        .take(TAIL_HEADER_BYTES as u64)
        .read_to_end(&mut header)?;
    let header = String::from_utf8_lossy(&header);
    let digits = header.strip_prefix(TAIL_HEADER);
    let start = digits.and_then(|digits| digits.strip_suffix("]\n")?.parse().ok());
    Ok(start.map(|start| (start, file)))
}

fn open_if_exists(path: &Path) -> io::Result<Option<File>> {
    match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some),
    }
}

/// The note that a finished log needs if its last output could not be written.
pub(crate) fn lost_end(path: &Path) -> Option<Vec<u8>> {
    let mode = std::fs::metadata(path).ok()?.permissions().mode();
    // A file system without modes shows all files as executable for everybody.
    (mode & 0o111 == LOSS_MARK).then(|| note(&format!("the last output was lost: {LOSS_CAUSE}")))
}

/// The file of a log that was written last: its head, or one of its tails.
pub(crate) fn newest_of(path: &Path) -> PathBuf {
    let written = |path: &PathBuf| {
        std::fs::metadata(path)
            .and_then(|data| data.modified())
            .ok()
    };
    [Part::Head, Part::TailA, Part::TailB]
        .map(|part| path_of(path, part))
        .into_iter()
        .max_by_key(written)
        .unwrap_or_else(|| path.to_owned())
}

/// The folder with the named pipes of the application that has this log.
pub(crate) fn pipes_beside(log: &Path) -> PathBuf {
    log.with_extension("output")
}

fn path_of(path: &Path, part: Part) -> PathBuf {
    let end = match part {
        Part::Head => "",
        Part::TailA => ".tail-a",
        Part::TailB => ".tail-b",
    };
    let mut name = path.as_os_str().to_owned();
    name.push(end);
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_head_and_tail_only() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("job.log");
        let limits = Limits {
            head: 100,
            tail: 50,
        };
        let mut log = BoundedLog::with_limits(&path, limits).unwrap();
        for line in 0..1000 {
            log.write(format!("line {line}\n").as_bytes());
        }
        let head = std::fs::read_to_string(&path).unwrap();
        assert!(head.starts_with("line 0\n") && head.contains("the middle is dropped"));
        let tail = |part| std::fs::read_to_string(path_of(&path, part)).unwrap();
        let tails = [tail(Part::TailA), tail(Part::TailB)];
        assert!(tails.iter().any(|tail| tail.ends_with("line 999\n")));
        assert!(
            tails
                .iter()
                .all(|tail| tail.len() <= 50 + TAIL_HEADER_BYTES)
        );
        assert!(log.last().ends_with("line 999\n"));
        let newest = std::fs::read_to_string(newest_of(&path)).unwrap();
        assert!(newest.ends_with("line 999\n"));
    }

    #[test]
    fn last_output_has_whole_characters() {
        let folder = tempfile::tempdir().unwrap();
        let mut log = BoundedLog::create(&folder.path().join("l")).unwrap();
        log.write("é".repeat(LAST_BYTES).as_bytes());
        log.write(b"x");
        assert!(!log.last().contains('\u{fffd}'));
        assert!(log.last().len() <= LAST_BYTES);
    }
}
