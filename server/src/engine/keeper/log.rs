//! The output of a child: its head and its end on disk, the very end in memory.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// How much of a child's first output is kept.
pub(super) const HEAD_BYTES: u64 = 4 * 1024 * 1024;
/// How much each of the two files of a child's last output holds.
pub(super) const TAIL_FILE_BYTES: u64 = 2 * 1024 * 1024;
/// How much of a child's last output goes into errors.
pub(in crate::engine) const LAST_BYTES: usize = 4 * 1024;

/// A tail file begins with this, the offset of its content in 20 digits, and `]\n`.
const TAIL_HEADER: &str = "[doyen: from byte ";
const TAIL_HEADER_BYTES: usize = TAIL_HEADER.len() + 22;

/// The bounded log of one child: `<name>.log`, then in turn `<name>.log.tail-a` and `-b`.
///
/// What cannot be written (a full disk) is dropped: a child must not stop for its log.
pub(in crate::engine) struct BoundedLog {
    path: PathBuf,
    file: Option<File>,
    part: Part,
    /// The offset of this part in the whole output.
    start: u64,
    written: u64,
    bounds: Bounds,
    last: VecDeque<u8>,
}

#[derive(Clone, Copy)]
struct Bounds {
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
    /// An empty log; what an earlier child left under this name is replaced.
    ///
    /// # Errors
    /// The head cannot be made.
    pub(in crate::engine) fn create(path: &Path) -> io::Result<Self> {
        Self::bounded(
            path,
            Bounds {
                head: HEAD_BYTES,
                tail: TAIL_FILE_BYTES,
            },
        )
    }

    fn bounded(path: &Path, bounds: Bounds) -> io::Result<Self> {
        for part in [Part::TailA, Part::TailB] {
            let _ = std::fs::remove_file(path_of(path, part));
        }
        let file = File::create(path)
            .map_err(|e| crate::support::errors::named(&e, "cannot write the log", path))?;
        Ok(Self {
            path: path.to_owned(),
            file: Some(file),
            part: Part::Head,
            start: 0,
            written: 0,
            bounds,
            last: VecDeque::with_capacity(LAST_BYTES),
        })
    }

    /// Takes output.
    pub(in crate::engine) fn write(&mut self, bytes: &[u8]) {
        self.remember(bytes);
        let mut rest = bytes;
        while !rest.is_empty() {
            let bound = match self.part {
                Part::Head => self.bounds.head,
                Part::TailA | Part::TailB => self.bounds.tail,
            };
            let room = usize::try_from(bound.saturating_sub(self.written)).unwrap_or(usize::MAX);
            if room == 0 {
                self.next_part();
                continue;
            }
            let (now, later) = rest.split_at(room.min(rest.len()));
            if let Some(file) = &mut self.file {
                let _ = file.write_all(now);
            }
            self.written = self.written.saturating_add(now.len() as u64);
            rest = later;
        }
    }

    /// The end of the output as text.
    #[must_use]
    pub(in crate::engine) fn last(&self) -> String {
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
        if let (Part::Head, Some(file)) = (self.part, &mut self.file) {
            let _ = write!(
                file,
                "\n[doyen: more than {} bytes; the middle is dropped, the end is in {} and {}]\n",
                self.bounds.head,
                path_of(&self.path, Part::TailA).display(),
                path_of(&self.path, Part::TailB).display(),
            );
        }
        self.part = match self.part {
            Part::Head | Part::TailB => Part::TailA,
            Part::TailA => Part::TailB,
        };
        self.start += std::mem::take(&mut self.written);
        // A new file, since a reader may have the old one open.
        let path = path_of(&self.path, self.part);
        let _ = std::fs::remove_file(&path);
        let header = format!("{TAIL_HEADER}{:020}]\n", self.start);
        let file = File::create(path).ok();
        self.file = file.filter(|mut file| file.write_all(header.as_bytes()).is_ok());
    }
}

/// The output from `offset` to the end of the file that holds it, while the log is being written. If
/// that part is gone, the next one that is not. Returns the offset at which it really begins.
pub(in crate::engine) fn open_at(path: &Path, offset: u64) -> Option<(u64, impl Read + use<>)> {
    if offset < HEAD_BYTES {
        let mut head = File::open(path).ok()?;
        head.seek(SeekFrom::Start(offset)).ok()?;
        return Some((offset, head.take(HEAD_BYTES - offset)));
    }
    let tails = [Part::TailA, Part::TailB].into_iter().filter_map(|part| {
        let file = File::open(path_of(path, part)).ok()?;
        let mut header = [0; TAIL_HEADER_BYTES];
        file.read_exact_at(&mut header, 0).ok()?;
        let digits = str::from_utf8(&header).ok()?.strip_prefix(TAIL_HEADER)?;
        let start: u64 = digits.strip_suffix("]\n")?.parse().ok()?;
        (offset < start.saturating_add(TAIL_FILE_BYTES)).then_some((start, file))
    });
    let (start, mut tail) = tails.min_by_key(|(start, _)| *start)?;
    let skip = TAIL_HEADER_BYTES as u64 + offset.saturating_sub(start);
    tail.seek(SeekFrom::Start(skip)).ok()?;
    Some((start.max(offset), tail.take(TAIL_FILE_BYTES)))
}

/// The file of a log that was written last: its head, or one of its tails.
pub(in crate::engine) fn newest_of(path: &Path) -> PathBuf {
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
    fn head_and_end_are_kept_and_the_disk_is_not_filled() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("job.log");
        let bounds = Bounds {
            head: 100,
            tail: 50,
        };
        let mut log = BoundedLog::bounded(&path, bounds).unwrap();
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
    fn the_last_output_never_begins_inside_a_character() {
        let folder = tempfile::tempdir().unwrap();
        let mut log = BoundedLog::create(&folder.path().join("l")).unwrap();
        log.write("é".repeat(LAST_BYTES).as_bytes());
        log.write(b"x");
        assert!(!log.last().contains('\u{fffd}'));
        assert!(log.last().len() <= LAST_BYTES);
    }
}
