//! `doyen backup`, `restore` and `repair`: opens their files and stores.

use super::in_runtime;
use super::server::Signals;
use super::stores::Stores;
use crate::admin::backup;
use crate::admin::backup::{RestoreOptions, Restored, Site, Summary, Verified};
use crate::admin::ownership;
use crate::admin::stores::backend;
use anyhow::anyhow;
use doyen_config::{BinaryKind, Settings};
use doyen_core::jobs::recovery::{Marker, RepairOptions, Repaired};
use doyen_core::records::layout::cluster_key;
use doyen_core::store::transaction::{Query, ReadOutcome};
use doyen_runtime::store::MetaDataDao;
use doyen_support::exit::Failure;
use serde::Serialize;
use std::fs::{self, File};
use std::io::{self, ErrorKind, IsTerminal, Seek, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tempfile::{NamedTempFile, TempPath};

/// The name of standard input or output.
pub(crate) const STANDARD_STREAM: &str = "-";

/// What a restore did with the tokens of a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Tokens {
    /// It has none.
    Absent,
    Restored,
    /// The site has a token file with other content, which may be newer.
    KeptExisting,
    NotConfigured,
}

/// Writes a backup; `finish` shows its summary and chooses the exit code.
pub(crate) fn create(
    settings: &Settings,
    file: &Path,
    replaces: bool,
    finish: impl FnOnce(&Summary) -> u8,
) -> ExitCode {
    in_runtime(async {
        ownership::check_existing(settings, "backup")?;
        check_local_stores_exist(settings)?;
        let tokens = settings
            .token_file
            .as_deref()
            .map(read_tokens)
            .transpose()?;
        let (output, temporary) = create_output(file, replaces)?;
        let site = open_site(settings)?;
        let written = on_own_thread(move || {
            let summary = backup::create(&site, tokens.as_deref(), &output)?;
            Ok((summary, output))
        });
        let (summary, output) = written.await.map_err(|failure| {
            let place = file.display();
            Failure::failed(format!(
                "{}\nNo backup was saved to {place}.",
                failure.message
            ))
        })?;
        if let Some(temporary) = temporary {
            publish(&output, temporary, file, replaces).map_err(cannot("write", file))?;
        }
        Ok(finish(&summary))
    })
}

/// Reads a backup to its end; `finish` shows its summary and chooses the exit code.
pub(crate) fn verify(file: &Path, finish: impl FnOnce(&Summary) -> u8) -> ExitCode {
    in_runtime(async {
        let (verified, _) = verified(open_input(file)?, file).await?;
        Ok(finish(&verified.summary))
    })
}

/// Restores a backup; `finish` shows the outcome and chooses the exit code.
pub(crate) fn restore(
    settings: &Settings,
    file: &Path,
    options: RestoreOptions,
    finish: impl FnOnce(&Restored, Tokens) -> u8,
) -> ExitCode {
    in_runtime(async {
        ownership::check_restore(settings)?;
        let mut input = open_input(file)?;
        input.rewind().map_err(|_| {
            Failure::usage("a restore reads the backup twice, so it needs a file and not a pipe")
        })?;
        let (verified, mut input) = verified(input, file).await?;
        input.rewind().map_err(cannot("read", file))?;
        let site = open_site(settings)?;
        let token_file = settings.token_file.clone();
        let data_dir = settings.data_dir.clone();
        let (restored, tokens) = on_own_thread(move || {
            let mut tokens = Tokens::Absent;
            let restored = backup::restore(&site, verified, input, &options, |content| {
                tokens = match &token_file {
                    Some(path) => write_tokens(path, content, &data_dir)?,
                    None => Tokens::NotConfigured,
                };
                Ok(())
            });
            Ok((restored?, tokens))
        })
        .await?;
        Ok(finish(&restored, tokens))
    })
}

/// Repairs a site; `finish` shows the outcome and chooses the exit code.
pub(crate) fn repair(
    settings: &Settings,
    options: RepairOptions,
    finish: impl FnOnce(&Repaired) -> u8,
) -> ExitCode {
    in_runtime(async {
        ownership::check_existing(settings, "repair")?;
        check_local_stores_exist(settings)?;
        let site = open_site(settings)?;
        let repaired = on_own_thread(move || backup::repair(&site, &options)).await?;
        Ok(finish(&repaired))
    })
}

/// Resolves if the store holds a half-restored site, once it answers. No server can start with one.
/// A server waits for the end of a repair instead, as it waited for its start.
pub(super) async fn unfinished_restore(metadata: Arc<dyn MetaDataDao>) -> Failure {
    loop {
        if let ReadOutcome::Snapshot(found) = metadata.read(Query::keys([cluster_key()])).await
            && !found.records.is_empty()
        {
            match Marker::of(&found) {
                Some(marker) if !marker.is_repair() => {
                    return Failure::failed(marker.unfinished());
                }
                Some(marker) if !marker.is_automatic() => tracing::warn!("{}", marker.unfinished()),
                Some(_) | None => {}
            }
            return std::future::pending().await;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Runs blocking work until it ends, or until SIGINT or SIGTERM.
async fn on_own_thread<T: Send + 'static>(
    work: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> Result<T, Failure> {
    let mut signals = Signals::new()?;
    tokio::select! {
        biased;
        done = tokio::task::spawn_blocking(work) => {
            done.map_err(Failure::failed)?.map_err(Failure::failed)
        }
        _ = signals.next() => Err(Failure::failed("interrupted; run the command again")),
    }
}

async fn verified(input: File, file: &Path) -> Result<(Verified, File), Failure> {
    let name = match file == Path::new(STANDARD_STREAM) {
        true => "standard input".to_owned(),
        false => file.display().to_string(),
    };
    on_own_thread(move || match backup::verify(&input) {
        Ok(verified) => Ok((verified, input)),
        Err(error) => Err(anyhow!("{name} {error}")),
    })
    .await
}

fn open_site(settings: &Settings) -> Result<Site, Failure> {
    let data_dir = fs::canonicalize(&settings.data_dir);
    let data_dir = data_dir.unwrap_or_else(|_| settings.data_dir.clone());
    let stores = Stores::open_unprobed(settings, &data_dir)?;
    let folders = backend(&settings.store).bulk_folder_list();
    Ok(Site {
        runtime: tokio::runtime::Handle::current(),
        metadata: stores.metadata,
        binaries: stores.binaries,
        folders: folders.unwrap_or(stores.folders),
        store_kind: settings.store.clone(),
    })
}

/// Opening a local store would create it, and the backup of a wrong folder would be empty.
fn check_local_stores_exist(settings: &Settings) -> Result<(), Failure> {
    let records = backend(&settings.store).local_files(settings);
    let records = records.map(|files| files.database);
    let files = settings.binaries == BinaryKind::Files;
    let binaries = files.then(|| settings.binaries_dir.join("binaries"));
    for path in records.into_iter().chain(binaries) {
        fs::metadata(&path).map_err(|error| {
            Failure::failed(format!(
                "cannot find the site's data at {}: {error}; run this on a server's host, as the \
                 servers' user, with their --config",
                path.display()
            ))
        })?;
    }
    Ok(())
}

fn cannot(verb: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Failure {
    move |error| Failure::failed(format!("cannot {verb} {}: {error}", path.display()))
}

fn open_input(file: &Path) -> Result<File, Failure> {
    let opened = match file == Path::new(STANDARD_STREAM) {
        true => io::stdin().as_fd().try_clone_to_owned().map(File::from),
        false => File::open(file),
    };
    opened.map_err(cannot("read", file))
}

/// Standard output, or a temporary file with mode 0600 beside `file`.
fn create_output(file: &Path, replaces: bool) -> Result<(File, Option<TempPath>), Failure> {
    if file == Path::new(STANDARD_STREAM) {
        if io::stdout().is_terminal() {
            return Err(Failure::usage(
                "standard output is a terminal; redirect it, or name a file",
            ));
        }
        let output = io::stdout().as_fd().try_clone_to_owned();
        return Ok((output.map_err(cannot("write", file))?.into(), None));
    }
    let place = file.display();
    match fs::symlink_metadata(file) {
        Ok(found) if !found.is_file() => Err(Failure::usage(format!(
            "{place} is not a regular file; name one, or `-` for standard output"
        ))),
        Ok(_) if !replaces => Err(Failure::usage(format!(
            "{place} exists; name another file, or pass --force to replace it"
        ))),
        _ => {
            let (output, path) = temporary_beside(file)
                .map_err(cannot("write", file))?
                .into_parts();
            Ok((output, Some(path)))
        }
    }
}

fn folder_of(file: &Path) -> &Path {
    let folder = file
        .parent()
        .filter(|folder| !folder.as_os_str().is_empty());
    folder.unwrap_or(Path::new("."))
}

fn temporary_beside(file: &Path) -> io::Result<NamedTempFile> {
    let mut builder = tempfile::Builder::new();
    let builder = builder.prefix(".doyen-").suffix(".partial");
    builder.tempfile_in(folder_of(file))
}

/// Gives a temporary file its name, durably.
fn publish(content: &File, temporary: TempPath, file: &Path, replaces: bool) -> io::Result<()> {
    content.sync_all()?;
    match replaces {
        true => temporary.persist(file)?,
        false => temporary.persist_noclobber(file)?,
    }
    match File::open(folder_of(file)) {
        Ok(folder) => folder.sync_all(),
        // A drop folder may be written but not read.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(()),
        Err(error) => Err(error),
    }
}

fn read_tokens(path: &Path) -> Result<Vec<u8>, Failure> {
    fs::read(path).map_err(cannot("read the token file", path))
}

/// Never replaces a token file: that would bring back tokens that were revoked since.
fn write_tokens(path: &Path, content: &[u8], data_dir: &Path) -> anyhow::Result<Tokens> {
    let write = || {
        match fs::read(path) {
            Ok(existing) if existing == content => return Ok(Tokens::Restored),
            Ok(_) => return Ok(Tokens::KeptExisting),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        let (mut file, temporary) = temporary_beside(path)?.into_parts();
        // Root may restore into remote stores, and the servers' user must read this.
        if let (true, Ok(data)) = (rustix::process::geteuid().is_root(), data_dir.metadata()) {
            fchown(&file, Some(data.uid()), Some(data.gid()))?;
        }
        file.write_all(content)?;
        publish(&file, temporary, path, false).map(|()| Tokens::Restored)
    };
    write().map_err(|error| {
        anyhow!(
            "cannot write the token file {}: {error}; let this user create it, or pass --set \
             doyen.token-file=OTHER and move it there",
            path.display()
        )
    })
}
