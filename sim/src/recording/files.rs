//! Finds and opens the files of recordings, compressed or not.

use anyhow::{Context as _, Result, bail};
use doyen_core::recording::MAGIC;
use flate2::bufread::GzDecoder;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];

/// Whether a path is meant as a recording or a folder of them, and not as a schedule. Only regular
/// files are looked into: a schedule in a pipe can be read only once.
pub(crate) fn is_recording(path: &Path) -> bool {
    let has_magic = || {
        let mut start = Vec::new();
        let read = File::open(path).and_then(|file| file.take(64).read_to_end(&mut start));
        read.is_ok() && (start.starts_with(GZIP_MAGIC) || start.starts_with(MAGIC))
    };
    is_named_so(path)
        || (path.is_file() && has_magic())
        || in_folder(path).is_ok_and(|files| !files.is_empty())
}

/// These files, and the recordings in these folders.
pub(crate) fn expand(paths: &[PathBuf]) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for path in paths {
        if !path.is_dir() {
            files.push(path.clone());
            continue;
        }
        let found = in_folder(path).with_context(|| path.display().to_string())?;
        if found.is_empty() {
            bail!("{}: it has no *.recording.gz", path.display());
        }
        files.extend(found);
    }
    Ok(files)
}

/// The recording in the bytes of a file.
pub(crate) fn decompressed(file: impl Read + 'static) -> io::Result<Box<dyn Read>> {
    let mut file = BufReader::new(file);
    Ok(if file.fill_buf()?.starts_with(&GZIP_MAGIC[..1]) {
        Box::new(GzDecoder::new(file))
    } else {
        Box::new(file)
    })
}

fn is_named_so(path: &Path) -> bool {
    let name = path.to_string_lossy();
    name.trim_end_matches(".gz").ends_with(".recording")
}

fn in_folder(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder)?.map(|entry| Ok(entry?.path()));
    let mut files = entries.collect::<io::Result<Vec<_>>>()?;
    files.retain(|path| is_named_so(path));
    files.sort();
    Ok(files)
}
