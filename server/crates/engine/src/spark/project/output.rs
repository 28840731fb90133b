//! Stores the paths of `--fetch` when an application has ended, as `doyen_jobs::project` describes.
//!
//! They are read with the jobs' rights. A link is followed only within the working folder.

use crate::base::EngineBase;
use crate::job::{JobControl, JobEnd, JobFiles, raised};
use crate::store_wait::{Output, StoreWait};
use anyhow::{Context, bail};
use bytes::Bytes;
use doyen_auth::engine_user::{as_job, open_regular};
use doyen_config::features::projects::FETCH_SIZE;
use doyen_core::records::job::JobRecord;
use doyen_core::records::rows::RowObjects;
use doyen_jobs::project::{OutputContents, StoredOutput};
use serde_json::json;
use std::fs::File;
use std::io::{self, BufWriter, Read, Seek};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use tokio::io::AsyncReadExt;
use walkdir::{DirEntry, WalkDir};
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipWriter};

const FILES_MAX: usize = 100_000;
/// A relay takes objects of up to twice this size.
const PIECE_BYTES: u64 = 8 << 20;
/// How many of the entries that are left out a zip names. Its comment has at most 64 KiB.
const MISSING_MAX: usize = 40;
const MISSING_CHARS_MAX: usize = 150;

/// Stores `paths` of `folder`, and returns the job's end: a success without its output is a failure.
/// The second value says whether all that was asked for is stored.
pub(in crate::spark) async fn store(
    base: &EngineBase,
    job: &JobRecord,
    files: &JobFiles,
    control: &JobControl,
    folder: &Path,
    paths: &[String],
    end: JobEnd,
) -> (JobEnd, bool) {
    if paths.is_empty() || matches!(end, JobEnd::Refused(_)) {
        return (end, paths.is_empty());
    }
    let place = format!(
        "what it has written is in {} on {}",
        folder.display(),
        doyen_runtime::own_name::host_name()
    );
    let not_stored = || files.warn(&format!("nothing is stored for fetching; {place}"));
    if !matches!(end, JobEnd::Returned | JobEnd::Exited(..)) {
        not_stored();
        return (end, false);
    }
    let mut kill = control.kill.clone();
    let stored = tokio::select! {
        biased;
        () = raised(&mut kill) => {
            not_stored();
            return (JobEnd::Killed("cancelled"), false);
        }
        stored = pack_and_put(base, job, files, folder, paths) => stored,
    };
    let Err(why) = stored else {
        return (end, true);
    };
    let message = format!("the application has ended, but {why:#}; {place}");
    let end = match end {
        JobEnd::Returned => JobEnd::failed("doyen.ResultRefused", message, String::new()),
        failure => {
            files.warn(&message);
            failure
        }
    };
    (end, false)
}

async fn pack_and_put(
    base: &EngineBase,
    job: &JobRecord,
    files: &JobFiles,
    folder: &Path,
    paths: &[String],
) -> anyhow::Result<()> {
    files.announce(&format!("storing {} for fetching", paths.join(", ")));
    let file = tempfile::tempfile_in(base.folder.temporary());
    let file = file.context("its output cannot be packed")?;
    let root = folder.to_owned();
    let paths = paths.to_vec();
    let bytes_max = base.projects.fetch_bytes_max;
    let packed = move || as_job(|| Ok(pack(&root, &paths, bytes_max, file)));
    let packed = tokio::task::spawn_blocking(packed).await??;
    let (file, missing) = packed.context("its output cannot be stored for fetching")?;
    if !missing.is_empty() {
        files.warn(&format!(
            "{} cannot be fetched: the run has not written that, or it is a link that leads out of \
             the working folder",
            missing.join(", ")
        ));
    }
    let mut file = tokio::fs::File::from_std(file);
    // Readers of JSON keep 53 bits, and the index has the number 0.
    let run = getrandom::u64().map_err(|error| anyhow::anyhow!("{error}"))? >> 11 | 1;
    let mut pieces = 0;
    let mut bytes = 0;
    loop {
        let mut piece = Vec::new();
        let read = (&mut file).take(PIECE_BYTES).read_to_end(&mut piece).await;
        if read.context("its packed output cannot be read")? == 0 {
            break;
        }
        bytes += piece.len() as u64;
        let name = RowObjects::new(run, 0).piece(&job.id, pieces);
        put(base, files, &name, piece.into(), false).await?;
        pieces += 1;
    }
    let objects = RowObjects::new(run, pieces);
    let output = StoredOutput {
        objects,
        bytes,
        attempt: job.attempt().unwrap_or(1),
    };
    let index = json!(output).to_string().into();
    put(base, files, &StoredOutput::name(&job.id), index, true).await
}

/// The store keeps the first object of a name, which may be an earlier attempt's.
async fn put(
    base: &EngineBase,
    files: &JobFiles,
    name: &str,
    bytes: Bytes,
    replaces: bool,
) -> anyhow::Result<()> {
    let store = &base.setup.results;
    let mut wait = StoreWait::new(Output::Files, files);
    loop {
        let stored = async {
            if replaces {
                store.remove(name).await?;
            }
            store.put(name, bytes.clone()).await
        };
        match stored.await {
            Ok(()) => return Ok(()),
            Err(error) => tokio::time::sleep(wait.pause_after(&error)?).await,
        }
    }
}

/// Returns the zip at its start, and what it lacks.
fn pack(
    folder: &Path,
    paths: &[String],
    bytes_max: u64,
    file: File,
) -> anyhow::Result<(File, Vec<String>)> {
    let root = folder.canonicalize()?;
    let mut contents = OutputContents::default();
    let entries = list(&root, paths, bytes_max, &mut contents)?;
    let mut archive = ZipWriter::new(BufWriter::new(file));
    for (name, path, found) in entries {
        let options = SimpleFileOptions::DEFAULT
            .compression_method(CompressionMethod::Deflated)
            .compression_level(Some(1))
            .large_file(found.len() >= 1 << 31)
            .unix_permissions(found.permissions().mode());
        if found.is_dir() {
            archive.add_directory(name, SimpleFileOptions::DEFAULT)?;
        } else {
            let source = open_regular(&path).with_context(|| name.clone())?;
            archive.start_file(name, options)?;
            io::copy(&mut source.take(found.len()), &mut archive)?;
        }
    }
    archive.set_comment(json!(contents).to_string())?;
    let mut file = archive.finish()?.into_inner()?;
    file.rewind()?;
    Ok((file, contents.missing))
}

/// Checks the limits before anything is read.
fn list(
    root: &Path,
    paths: &[String],
    bytes_max: u64,
    contents: &mut OutputContents,
) -> anyhow::Result<Vec<(String, PathBuf, std::fs::Metadata)>> {
    let is_inside = |path: &Path| path.canonicalize().is_ok_and(|it| it.starts_with(root));
    let mut entries = Vec::new();
    let mut bytes = 0;
    let mut missing = Vec::new();
    for path in paths {
        let top = root.join(path);
        if !is_inside(&top) || !(top.is_dir() || top.is_file()) {
            missing.push(top);
            continue;
        }
        contents.paths.push(path.clone());
        let mut walk = WalkDir::new(top).follow_links(true).into_iter();
        while let Some(entry) = walk.next() {
            let is_taken = |entry: &DirEntry| {
                let kind = entry.file_type();
                (kind.is_dir() || kind.is_file())
                    && (!entry.path_is_symlink() || is_inside(entry.path()))
            };
            match entry {
                Ok(entry) if is_taken(&entry) => {
                    let name = entry.path().strip_prefix(root)?;
                    let name = name.to_str().with_context(|| {
                        format!("the name {} is not UTF-8: choose another", name.display())
                    })?;
                    let found = entry.path().metadata()?;
                    bytes += if found.is_file() { found.len() } else { 0 };
                    entries.push((name.to_owned(), entry.path().to_owned(), found));
                }
                Ok(entry) => {
                    if entry.file_type().is_dir() {
                        walk.skip_current_dir();
                    }
                    missing.push(entry.into_path());
                }
                // A link that leads nowhere, or in a circle.
                Err(error) if error.path().is_some_and(Path::is_symlink) => {
                    missing.extend(error.path().map(Path::to_owned));
                }
                Err(error) => return Err(error.into()),
            }
            if bytes > bytes_max || entries.len() > FILES_MAX {
                bail!(
                    "it has more than {bytes_max} bytes ({FETCH_SIZE}) or {FILES_MAX} files: write \
                     large results to an absolute path or a URI"
                );
            }
        }
    }
    let shown = |path: &PathBuf| {
        let name = path.strip_prefix(root).unwrap_or(path).to_string_lossy();
        doyen_support::text::cut(&name.replace(char::is_control, " "), MISSING_CHARS_MAX)
    };
    contents.missing = missing.iter().take(MISSING_MAX).map(shown).collect();
    Ok(entries)
}
