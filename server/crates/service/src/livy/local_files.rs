//! The files that a request names. Those on a server's disk must lie in the folders that the operator lists.
//!
//! A path is checked after links and `..` are resolved. A file of the request, or of `spark.jars`,
//! `spark.files`, `spark.archives` or `spark.submit.pyFiles`, is copied to the binary store at
//! once. Those of other settings, such as keytabs and pod templates, are read in place, and may
//! also be the bare name of one of the request's files. The server's own settings are not checked.

use crate::jobs::application::Source;
use crate::{Error, class_path};
use doyen_config::features::livy::LOCAL_FOLDERS;
use doyen_jobs::application::check_name;
use rustix::fs::{Mode, OFlags};
use std::fs::File;
use std::os::fd::AsRawFd;
use std::path::{Component, Path, PathBuf};
use url::Url;

/// Checks the files of one request. It blocks.
pub(super) struct LocalFiles {
    /// As they are listed, and with their links resolved.
    folders: Vec<PathBuf>,
    /// A checked file is read through its descriptor, so that a link cannot be swapped meanwhile.
    opened: Vec<File>,
}

/// Where a text says that a file is.
enum Location {
    /// On this server.
    Disk(PathBuf),
    /// `local:`, on every host of the cluster.
    EveryHost(PathBuf),
    /// Another URI.
    Remote,
    /// A relative path, or the name of a binary.
    Name,
}

fn locate(text: &str) -> Result<Location, Error> {
    let invalid = || {
        Error::Invalid(format!(
            "`{text}` is not a file's URI: write it as file:///path or hdfs:///path"
        ))
    };
    let path = |rest: &str| {
        let url = Url::parse(&format!("file:{rest}")).ok();
        let url = url.filter(|url| rest.starts_with('/') && url.query().is_none());
        url.and_then(|url| url.to_file_path().ok())
            .ok_or_else(invalid)
    };
    let rest = text.split_once(':').map_or("", |(_, rest)| rest);
    Ok(match class_path::scheme(text).as_deref() {
        None if text.starts_with('/') => Location::Disk(text.into()),
        None => Location::Name,
        Some("file") => Location::Disk(path(rest)?),
        // Spark gets this text as it is, while a URL has its `..` resolved.
        Some("local") if rest.contains("..") || rest.contains('%') => return Err(invalid()),
        Some("local") => Location::EveryHost(path(rest)?),
        // As `jar:file:/…` does, it holds another URI.
        Some(_) if class_path::scheme(rest).is_some() => return Err(invalid()),
        Some(_) => Location::Remote,
    })
}

/// An alias must be a plain name: Spark would take what follows a comma in it for another file.
fn split_alias(text: &str) -> Result<(&str, Option<&str>), Error> {
    let text = text.trim();
    let Some((text, alias)) = text.split_once('#') else {
        return Ok((text, None));
    };
    check_name(alias).map_err(|error| Error::Invalid(format!("{error:#}")))?;
    Ok((text, Some(alias)))
}

/// The name under which an application finds this file in its working folder.
pub(super) fn name_of(entry: &str) -> &str {
    entry.trim().rsplit(['/', '#']).next().unwrap_or_default()
}

impl LocalFiles {
    pub(super) fn new(listed: &[PathBuf]) -> Self {
        let resolved = listed.iter().filter_map(|path| resolve_links(path));
        Self {
            folders: listed.iter().cloned().chain(resolved).collect(),
            opened: Vec::new(),
        }
    }

    /// A file of an application. One on this server is copied when the application is prepared, which
    /// must happen before this value is dropped.
    pub(super) fn source(&mut self, entry: &str) -> Result<Source, Error> {
        let (text, alias) = split_alias(entry)?;
        match locate(text)? {
            Location::Disk(path) => {
                let file = self.open(&path)?;
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                let source = Source::Disk {
                    path: descriptor_path(&file),
                    name: name.into_owned(),
                    alias: alias.map(str::to_owned),
                };
                self.opened.push(file);
                return Ok(source);
            }
            Location::EveryHost(path) => self.check_every_host(&path)?,
            Location::Remote | Location::Name => {}
        }
        Ok(Source::Named(entry.trim().to_owned()))
    }

    /// A file that Spark reads in place. `takes_names`: a relative text is no path on this server.
    pub(super) fn check(&self, entry: &str, takes_names: bool) -> Result<(), Error> {
        let (text, _) = split_alias(entry)?;
        match locate(text)? {
            Location::Disk(path) => self.open(&path).map(drop),
            Location::EveryHost(path) => self.check_every_host(&path),
            Location::Name if !takes_names => Err(outside(Path::new(text))),
            Location::Remote | Location::Name => Ok(()),
        }
    }

    fn contains(&self, path: &Path) -> bool {
        let is_plain = path.components().all(|part| part != Component::ParentDir);
        is_plain && self.folders.iter().any(|folder| path.starts_with(folder))
    }

    /// A file or folder that need not exist on this host.
    pub(super) fn check_every_host(&self, path: &Path) -> Result<(), Error> {
        let resolved = resolve_links(path).unwrap_or_default();
        self.contains(&resolved)
            .then_some(())
            .ok_or_else(|| outside(path))
    }

    /// The error does not tell whether a file outside the folders exists.
    fn open(&self, path: &Path) -> Result<File, Error> {
        let unreadable = |why: &dyn std::fmt::Display| {
            let path = path.display();
            Error::Invalid(format!(
                "local file {path} cannot be read on this server: {why}"
            ))
        };
        // This opens no device, and waits for no pipe.
        let found = rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty());
        let found = File::from(found.map_err(|error| match self.contains(path) {
            true if path.to_string_lossy().contains(['*', ',']) => {
                unreadable(&"patterns and lists are not expanded, so name each file")
            }
            true => unreadable(&error),
            false => outside(path),
        })?);
        let resolved = std::fs::read_link(descriptor_path(&found));
        if !resolved.is_ok_and(|resolved| self.contains(&resolved)) {
            return Err(outside(path));
        }
        if !found.metadata().is_ok_and(|metadata| metadata.is_file()) {
            return Err(unreadable(&"it is not a regular file"));
        }
        File::open(descriptor_path(&found)).map_err(|error| unreadable(&error))
    }
}

/// Resolves the part of an absolute path that exists.
fn resolve_links(path: &Path) -> Option<PathBuf> {
    let resolve = |part: &Path| {
        Some(
            part.canonicalize()
                .ok()?
                .join(path.strip_prefix(part).ok()?),
        )
    };
    let resolved = path.ancestors().find_map(resolve);
    resolved.filter(|_| path.is_absolute())
}

fn descriptor_path(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

fn outside(path: &Path) -> Error {
    Error::Invalid(format!(
        "local path {} is not in a folder of {LOCAL_FOLDERS}: have the operator list its folder, or \
         give a URI such as hdfs:///path",
        path.display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::symlink;

    #[test]
    fn only_allowed_folders_pass() {
        let root = tempfile::tempdir().unwrap();
        let at = |name: &str| root.path().join(name);
        for folder in ["jobs", "jobs-private", "jobs/sub"] {
            fs::create_dir(at(folder)).unwrap();
        }
        for file in ["jobs/a b.py", "jobs/a.py", "jobs-private/b.py"] {
            fs::write(at(file), file).unwrap();
        }
        symlink(at("jobs-private/b.py"), at("jobs/out.py")).unwrap();
        symlink(at("jobs/a.py"), at("jobs/in.py")).unwrap();
        symlink(at("jobs"), at("current")).unwrap();
        symlink(at("jobs-private"), at("jobs/other")).unwrap();
        let mut files = LocalFiles::new(&[at("current")]);
        let outside = Some("is not in a folder");
        for (text, error) in [
            ("ROOT/jobs/a.py#b.py", None),
            ("ROOT/current/in.py", None),
            ("ROOT/jobs/sub/../a.py", None),
            ("FILE://ROOT/jobs/a%20b.py", None),
            ("local://ROOT/jobs/on-the-workers.py", None),
            ("hdfs://host:8020/a.py", None),
            ("ROOT/jobs/none.py", Some("cannot be read")),
            ("ROOT/jobs/*.py", Some("name each file")),
            ("ROOT/jobs/sub", Some("not a regular file")),
            ("ROOT/jobs/out.py", outside),
            ("ROOT/jobs-private/b.py", outside),
            ("ROOT/jobs-private/none.py", outside),
            (" ROOT/jobs/../jobs-private/b.py", outside),
            ("file:ROOT/jobs/%2e%2e/jobs-private/b.py", outside),
            ("local:ROOT/jobs/out.py", outside),
            ("local:ROOT/jobs/other/*", outside),
            (
                "hdfs:///a#b,ROOT/jobs-private/b.py",
                Some("no slash, comma"),
            ),
            ("local:ROOT/jobs/sub/../a.py", Some("not a file's URI")),
            ("file://host/ROOT/jobs/a.py", Some("not a file's URI")),
            (
                "jar:file:ROOT/jobs-private/b.py!/",
                Some("not a file's URI"),
            ),
        ] {
            let text = text.replace("ROOT", root.path().to_str().unwrap());
            for found in [files.source(&text).err(), files.check(&text, false).err()] {
                match (found.map(|error| error.to_string()), error) {
                    (None, None) => {}
                    (Some(found), Some(error)) if found.contains(error) => {}
                    (found, _) => panic!("{text}: {found:?}"),
                }
            }
        }
        assert!(files.check("a.py", false).is_err() && files.check("a.py", true).is_ok());
        let none = LocalFiles::new(&[]);
        assert!(
            none.check(at("jobs/a.py").to_str().unwrap(), false)
                .is_err()
        );
    }

    #[test]
    fn reads_the_checked_file() {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join("a.py");
        let other = root.path().join("other");
        fs::write(&file, "checked").unwrap();
        fs::write(&other, "swapped").unwrap();
        let mut files = LocalFiles::new(&[root.path().to_owned()]);
        let Ok(Source::Disk { path, name, .. }) = files.source(file.to_str().unwrap()) else {
            panic!("no file on the disk");
        };
        fs::remove_file(&file).unwrap();
        symlink(&other, &file).unwrap();
        let read = fs::read_to_string(path).unwrap();
        assert_eq!((name.as_str(), read.as_str()), ("a.py", "checked"));
    }
}
