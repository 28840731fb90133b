//! `doyen fetch`, and the end of `doyen run --fetch`.
//!
//! A job's output is untrusted. It is unpacked into a new folder, with no links, and then each of
//! its paths is moved to its place. A path replaces an older one as a whole: Spark gives its files
//! random names, so a merged folder would have the rows of two runs.

use super::args::name;
use super::interrupts::Interrupts;
use super::{data, ids, output};
use crate::client::error::Error;
use crate::client::http::Client;
use crate::client::message::Request;
use anyhow::{Context, bail, ensure};
use doyen_jobs::project::{OutputContents, fetched_paths};
use doyen_support::{exit, text};
use indicatif::HumanBytes;
use serde_json::json;
use std::fs::{self, File};
use std::io::{self, BufReader, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Component, Path, PathBuf};
use zip::ZipArchive;

pub(super) const EXAMPLES: &str = "\
Examples:
  job=$(doyen run --project . report.py --fetch out --detach)
  doyen wait \"$job\" && doyen fetch \"$job\" --to results

It saves the paths that the run named with --fetch, which are kept for a day.
It writes only below the folder, and follows no link there.

Exits with 1 if the run has not written one of its paths.";

#[derive(Debug, clap::Args)]
pub(crate) struct FetchArgs {
    /// The job's id, its beginning, or its name
    #[arg(value_parser = name)]
    job: String,
    /// The folder to save into, which is made if it is missing
    #[arg(long, value_name = "DIR", default_value = ".")]
    to: PathBuf,
    /// Replace a path that exists there, with all that is below it
    #[arg(long)]
    overwrite: bool,
}

/// Where a job's output is saved.
pub(super) struct Destination {
    pub(super) folder: PathBuf,
    /// The only paths that the output may have; empty for any.
    pub(super) paths: Vec<String>,
    pub(super) overwrites: bool,
}

pub(super) async fn run(client: &Client, args: &FetchArgs, json: bool) -> Result<(), Error> {
    let id = ids::resolve(client, &args.job).await?;
    let destination = Destination {
        folder: args.to.clone(),
        paths: Vec::new(),
        overwrites: args.overwrite,
    };
    let saved = Interrupts::listen()?
        .race(destination.save(client, &id))
        .await;
    let contents = saved.ok_or_else(|| Error::Interrupted("nothing was saved".to_owned()))??;
    if json {
        output::json(json!(contents).to_string().as_bytes())?;
    } else {
        for path in &contents.paths {
            text::line(&format!("Saved {}", args.to.join(path).display()));
        }
    }
    check_complete(&id, &contents)
}

/// Brings back the output of a run that has ended with `code`, and returns the command's code.
pub(super) async fn after_run(
    client: &Client,
    id: &str,
    mut destination: Destination,
    code: u8,
) -> Result<u8, Error> {
    // What a failed run has left must not replace a good result.
    destination.overwrites &= code == exit::STOPPED;
    let saved = destination.save(client, id).await.and_then(|contents| {
        for path in &contents.paths {
            let path = destination.folder.join(path);
            client.progress.note(&format!("saved {}", path.display()));
        }
        check_complete(id, &contents)
    });
    match saved {
        Err(error) if code != exit::STOPPED => {
            client.progress.note(&error.to_string());
            Ok(code)
        }
        saved => saved.map(|()| code),
    }
}

fn check_complete(id: &str, contents: &OutputContents) -> Result<(), Error> {
    match contents.missing.as_slice() {
        [] => Ok(()),
        missing => Err(Error::Failed(format!(
            "the output of job {id} lacks {}",
            missing.join(", ")
        ))),
    }
}

impl Destination {
    /// Refuses before a run what could not be saved after it.
    pub(super) fn check(&self) -> Result<(), Error> {
        let checked = self.paths.iter().try_for_each(|path| self.check_path(path));
        checked.map_err(|error| Error::Usage(format!("--fetch: {error:#}")))
    }

    fn check_path(&self, path: &str) -> anyhow::Result<()> {
        let parents = Path::new(path).ancestors().skip(1);
        for parent in parents.filter(|parent| !parent.as_os_str().is_empty()) {
            let parent = self.folder.join(parent);
            if parent.symlink_metadata().is_ok_and(|found| !found.is_dir()) {
                bail!("{} is a link or a file: remove it", parent.display());
            }
        }
        let target = self.folder.join(path);
        let is_free = match target.symlink_metadata() {
            Ok(found) => found.is_dir() && fs::read_dir(&target)?.next().is_none(),
            Err(_) => true,
        };
        ensure!(
            is_free || self.overwrites,
            "{} exists: remove it, or replace it with --overwrite",
            target.display()
        );
        Ok(())
    }

    async fn save(&self, client: &Client, id: &str) -> Result<OutputContents, Error> {
        let failed = |error: anyhow::Error| {
            Error::Failed(format!(
                "cannot save the output: {error:#}. For a day, `doyen fetch {id} --to DIR` gets it"
            ))
        };
        let mut file = tempfile::tempfile().map_err(|error| failed(error.into()))?;
        let mut bytes = 0;
        let write = |piece: &[u8]| {
            bytes += piece.len() as u64;
            let activity = format!("fetching the output: {}", HumanBytes(bytes));
            client.progress.show(&activity);
            let written = file.write_all(piece);
            written.map(|()| true).map_err(|error| failed(error.into()))
        };
        data::download(client, &Request::get(&["jobs", id, "files"]), write).await?;
        let contents = self.unpack(file).map_err(failed);
        client.progress.clear();
        contents
    }

    fn unpack(&self, file: File) -> anyhow::Result<OutputContents> {
        let mut archive = ZipArchive::new(BufReader::new(file))?;
        let mut contents: OutputContents = serde_json::from_slice(archive.comment())?;
        contents.paths = fetched_paths(&contents.paths)?;
        for path in &contents.paths {
            let is_asked = self.paths.is_empty() || self.paths.contains(path);
            ensure!(is_asked, "it has {path}, which was not asked for");
            self.check_path(path)?;
        }
        fs::create_dir_all(&self.folder).with_context(|| self.folder.display().to_string())?;
        let staging = tempfile::TempDir::with_prefix_in(".doyen-fetch-", &self.folder)?;
        let new = staging.path().join("new");
        for index in 0..archive.len() {
            let mut entry = archive.by_index(index)?;
            let name = PathBuf::from(&*entry.name()?);
            let is_plain = name
                .components()
                .all(|it| matches!(it, Component::Normal(_)));
            ensure!(
                is_plain && contents.paths.iter().any(|path| name.starts_with(path)),
                "its entry {} lies outside its paths",
                name.display()
            );
            let target = new.join(&name);
            if entry.name()?.ends_with('/') {
                fs::create_dir_all(target)?;
                continue;
            }
            fs::create_dir_all(target.parent().unwrap_or(&new))?;
            let is_program = entry.unix_mode().is_some_and(|mode| mode & 0o100 != 0);
            let mut options = File::options();
            options.write(true).create_new(true);
            options.mode(if is_program { 0o777 } else { 0o666 });
            let copied = options
                .open(target)
                .and_then(|mut it| io::copy(&mut entry, &mut it));
            copied.with_context(|| name.display().to_string())?;
        }
        for (number, path) in contents.paths.iter().enumerate() {
            let old = staging.path().join(number.to_string());
            replace(&self.folder.join(path), &new.join(path), &old)
                .with_context(|| path.clone())?;
        }
        Ok(contents)
    }
}

/// Moves `new` to `target`, and what was there to `old`. A link is moved, not followed.
fn replace(target: &Path, new: &Path, old: &Path) -> io::Result<()> {
    fs::create_dir_all(target.parent().unwrap_or(target))?;
    let exists = target.symlink_metadata().is_ok();
    if exists {
        fs::rename(target, old)?;
    }
    fs::rename(new, target).or_else(|error| match exists {
        true => fs::rename(old, target).and(Err(error)),
        false => Err(error),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use zip::write::SimpleFileOptions;

    fn output(paths: &[&str], entries: &[&str]) -> File {
        let mut archive = zip::ZipWriter::new(tempfile::tempfile().unwrap());
        for name in entries {
            archive
                .start_file(*name, SimpleFileOptions::DEFAULT)
                .unwrap();
        }
        let contents = json!({"paths": paths, "missing": []});
        archive.set_comment(contents.to_string()).unwrap();
        archive.finish().unwrap()
    }

    #[test]
    fn output_stays_below_the_folder() {
        let top = tempfile::tempdir().unwrap();
        let [folder, outside] = ["folder", "outside"].map(|name| top.path().join(name));
        fs::create_dir(&folder).unwrap();
        fs::create_dir(&outside).unwrap();
        std::os::unix::fs::symlink(&outside, folder.join("link")).unwrap();
        let destination = Destination {
            folder: folder.clone(),
            paths: Vec::new(),
            overwrites: true,
        };
        let absolute = format!("{}/a", outside.display());
        for (path, entry) in [
            ("../outside", "../outside/a"),
            ("out", "out/../../../../outside/a"),
            ("out", &absolute),
            ("out", "other"),
            ("link/a", "link/a"),
        ] {
            assert!(
                destination.unpack(output(&[path], &[entry])).is_err(),
                "{entry}"
            );
        }
        destination.unpack(output(&["link"], &["link/a"])).unwrap();
        assert!(folder.join("link/a").is_file());
        assert_eq!(fs::read_dir(outside).unwrap().count(), 0);
        assert_eq!(fs::read_dir(folder).unwrap().count(), 1);
    }
}
