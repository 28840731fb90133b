//! Reads configuration files and finds the files that `include` names.
//!
//! The manual shows this table.
//!
//! | form | reads |
//! | --- | --- |
//! | `include "more.conf"` | that file: an absolute path, or one from the including file |
//! | `include "more"` | `more.properties`, `more.json` and `more.conf`, later ones winning; `more` itself if there is none of them |
//! | `include file("more")` | the same from the server's working directory, or else from the including file |
//! | `include url("file:///etc/more.conf")` | that file; other schemes are refused |
//! | `include classpath("application.conf")` | nothing, since the defaults always apply; other resources but `reference.conf` are refused |

use super::Input;
use super::fault::{Fault, Origin, Sources};
use super::limits::{FILE_MAX, INCLUDE_DEPTH_MAX, INCLUDES_MAX};
use super::parser::Loader;
use super::snapshot::Snapshot;
use super::tree::{Definition, Fields, Key, Node, assign};
use crate::spark_settings::{context_setting, spark_key};
use anyhow::{Context as _, anyhow, bail};
use doyen_support::encoding::{Encoding, NOT_UTF_8, UNDECODABLE};
use doyen_support::named_file;
use hocon::HoconValue;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};
use url::Url;

/// The variable that holds the working directory, as in a JVM. Drivers get the server's value.
pub(super) const WORKING_DIRECTORY: &str = "user.dir";

/// A name without one of these endings stands for all three files. Later ones win.
const ENDINGS: [&str; 3] = [".properties", ".json", ".conf"];

/// How an include names its file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// A URL, or a path from the including file.
    Name,
    /// `file(…)`: a path from the working directory.
    File,
    Url,
    ClassPath,
}

pub(super) struct Include<'a> {
    pub(super) name: &'a str,
    pub(super) form: Form,
    pub(super) required: bool,
    pub(super) origin: Origin,
}

/// The files of one configuration.
#[derive(Default)]
pub(super) struct Files {
    pub(super) sources: Sources,
    /// Included files that do not exist and were not required.
    pub(super) missing: Vec<(Origin, PathBuf)>,
    /// Every text that was read.
    pub(super) snapshot: Snapshot,
    /// Whether the snapshot was complete from the start, so that the disk is not looked at.
    is_replay: bool,
    working_directory: PathBuf,
    /// The files being read, outermost first.
    open: Vec<PathBuf>,
    included: usize,
}

impl Loader {
    /// Adds the definitions of a file. `from` is the place that includes it.
    pub(super) fn add_file(
        &mut self,
        path: &Path,
        from: Option<Origin>,
        to: &mut Fields,
    ) -> Result<(), Fault> {
        let files = self.files.get_or_insert_default();
        let text = files.text(path, FILE_MAX.saturating_sub(self.bytes));
        let text = text.map_err(|reason| Fault {
            origin: from,
            ..Fault::whole(format!("cannot read {}: {reason:#}", path.display()))
        })?;
        let source = files.sources.add(path.display().to_string());
        files.open.push(path.to_path_buf());
        let outer = std::mem::replace(&mut self.mount, self.path.len());
        if path
            .extension()
            .is_some_and(|ending| ending == "properties")
        {
            // In this format a carriage return alone ends a line too.
            let text = text.replace("\r\n", "\n").replace('\r', "\n");
            self.add_properties(&text, super::start(source), to)?;
        } else {
            self.add(&text, source, to)?;
        }
        self.mount = outer;
        self.files.get_or_insert_default().open.pop();
        Ok(())
    }

    pub(super) fn include(&mut self, include: &Include<'_>, to: &mut Fields) -> Result<(), Fault> {
        let refuse = |error: anyhow::Error| Fault::at(include.origin, format!("{error:#}"));
        if include.form == Form::File {
            self.variables.insert(WORKING_DIRECTORY.to_owned());
        }
        let Some(files) = self.files.as_mut().filter(|files| !files.open.is_empty()) else {
            return Err(refuse(anyhow!("`include` is not allowed here")));
        };
        let found = files.find(include).map_err(refuse)?;
        for path in &found {
            files.admit(path).map_err(refuse)?;
        }
        found
            .iter()
            .try_for_each(|path| self.add_file(path, Some(include.origin), to))
    }

    fn add_properties(&mut self, text: &str, at: Origin, to: &mut Fields) -> Result<(), Fault> {
        self.bytes += text.len();
        // The library keeps no positions. A key with escapes gets the start of the file.
        let mut lines = BTreeMap::new();
        for (index, line) in text.lines().enumerate() {
            if line.trim_start().starts_with(['#', '!']) {
                continue;
            }
            let here = Origin {
                line: index + 1,
                ..at
            };
            if line.contains(UNDECODABLE) {
                return Err(Fault::at(here, NOT_UTF_8));
            }
            // The library builds its objects before we see them.
            let key = line.split('=').next().unwrap_or(line);
            self.count(1, key.matches('.').count(), here)?;
            let mut words = key.trim_start().split([':', ' ', '\t']);
            lines.insert(words.next().unwrap_or_default(), here);
        }
        let properties = hocon::adapters::properties::parse(text, None)
            .map_err(|error| Fault::at(at, error.to_string()))?;
        self.add_spark_prefixes(text, &lines, to)?;
        for key in properties.keys() {
            let quoted = serde_json::Value::from(key).to_string();
            let value = properties.get(&quoted).ok_or_else(|| {
                Fault::at(at, format!("the key {quoted} cannot be read: rename it"))
            })?;
            assign(to, key.into(), self.property(value, &[key], &lines, at)?);
        }
        Ok(())
    }

    /// The library drops a property whose key is the prefix of another. Those that are for Spark are
    /// assigned first, so that they are hidden as in a HOCON file, and found again.
    fn add_spark_prefixes(
        &self,
        text: &str,
        lines: &BTreeMap<&str, Origin>,
        to: &mut Fields,
    ) -> Result<(), Fault> {
        let all: Vec<&str> = text.split_inclusive('\n').collect();
        for (key, &at) in lines {
            let inner = format!("{key}.");
            let next = lines.range(inner.as_str()..).next();
            if !next.is_some_and(|(next, _)| next.starts_with(&inner)) {
                continue;
            }
            let keys: Vec<Key> = key.split('.').map(Key::from).collect();
            let path = [self.path.as_slice(), &keys].concat();
            if context_setting(&path).is_none_or(|(_, name)| spark_key(&name).is_none()) {
                continue;
            }
            let rest = all.get(at.line - 1..).unwrap_or_default();
            let continued = rest.iter().take_while(|it| it.trim_end().ends_with('\\'));
            let entry: String = rest.iter().take(continued.count() + 1).copied().collect();
            let alone = hocon::adapters::properties::parse(&entry, None).ok();
            if let Some(HoconValue::Scalar(value)) = alone.as_ref().and_then(|it| it.get(key)) {
                self.check_depth(keys.len(), at)?;
                let node = Node::Scalar(value.clone());
                let value = Definition { node, origin: at }.below(&keys[1..], at);
                assign(to, keys[0].clone(), value);
            }
        }
        Ok(())
    }

    fn property(
        &self,
        value: &HoconValue,
        path: &[&str],
        lines: &BTreeMap<&str, Origin>,
        start: Origin,
    ) -> Result<Definition, Fault> {
        let at = lines.get(path.join(".").as_str()).copied().unwrap_or(start);
        self.check_depth(path.len(), at)?;
        let node = match value {
            HoconValue::Scalar(scalar) => Node::Scalar(scalar.clone()),
            HoconValue::Object(inner) => {
                let mut fields = Fields::new();
                for (key, value) in inner {
                    let path = [path, &[key.as_str()]].concat();
                    let value = self.property(value, &path, lines, start)?;
                    assign(&mut fields, Key::from(key.as_str()), value);
                }
                Node::Object(fields)
            }
            _ => return Err(Fault::at(at, "a property must be a string")),
        };
        Ok(Definition { node, origin: at })
    }
}

impl Files {
    pub(super) fn new(input: Input<'_>, working_directory: PathBuf) -> Self {
        let (snapshot, is_replay) = match input {
            Input::File(path) => (Snapshot::new(path), false),
            Input::Snapshot(snapshot) => (snapshot.clone(), true),
        };
        Self {
            snapshot,
            is_replay,
            working_directory,
            ..Self::default()
        }
    }

    /// Reads a file once, however often it is included.
    fn text(&mut self, path: &Path, room: usize) -> anyhow::Result<String> {
        match self.snapshot.text(path) {
            Some(text) if text.len() > room && !self.is_replay => Err(too_large()),
            Some(text) => Ok(text.to_owned()),
            None if self.is_replay => bail!("the server did not read it"),
            None => read(path, room).inspect(|text| self.snapshot.insert(path, text)),
        }
    }

    /// The files to read for an include, in order.
    fn find(&mut self, include: &Include<'_>) -> anyhow::Result<Vec<PathBuf>> {
        let name = include.name;
        let folder = self.open.last().and_then(|file| file.parent());
        let beside = folder.unwrap_or(Path::new("")).join(name);
        let is_url = name.contains("://") || name.starts_with("file:");
        let (target, found) = match include.form {
            // These are spark-jobserver's defaults, which always apply.
            Form::ClassPath if is_defaults(name) => return Ok(Vec::new()),
            Form::ClassPath => {
                bail!("Doyen has no class path: include the file by its path");
            }
            Form::Name if !is_url => (beside.clone(), self.with_endings(&beside)),
            Form::Name | Form::Url => {
                let url = Url::parse(name).ok().filter(|url| url.scheme() == "file");
                let path = url.and_then(|url| url.to_file_path().ok());
                let path = path.context("only local files can be included: give a path")?;
                (path.clone(), self.existing([path]))
            }
            Form::File => {
                let path = self.working_directory.join(name);
                let found = Some(self.with_endings(&path)).filter(|found| !found.is_empty());
                (path, found.unwrap_or_else(|| self.with_endings(&beside)))
            }
        };
        if found.is_empty() {
            if include.required {
                let target = target.display();
                bail!("the included file {target} does not exist");
            }
            self.count_one()?;
            self.missing.push((include.origin, target));
        }
        Ok(found)
    }

    /// The files that a path stands for: those with the endings that HOCON adds, or else itself.
    fn with_endings(&self, path: &Path) -> Vec<PathBuf> {
        let name = path.to_string_lossy();
        if !ENDINGS.iter().any(|ending| name.ends_with(ending)) {
            let found = self.existing(ENDINGS.map(|end| path.with_added_extension(&end[1..])));
            if !found.is_empty() {
                return found;
            }
        }
        self.existing([path.to_path_buf()])
    }

    /// A path that cannot be looked at counts as existing, so that reading it reports why.
    fn existing(&self, paths: impl IntoIterator<Item = PathBuf>) -> Vec<PathBuf> {
        use ErrorKind::{InvalidFilename, NotADirectory, NotFound};
        let is_on_disk = |path: &Path| match path.metadata() {
            Ok(found) => !found.is_dir(),
            Err(error) => !matches!(error.kind(), NotFound | NotADirectory | InvalidFilename),
        };
        let exists = |path: &PathBuf| {
            self.snapshot.text(path).is_some() || (!self.is_replay && is_on_disk(path))
        };
        paths.into_iter().filter(exists).collect()
    }

    fn admit(&mut self, path: &Path) -> anyhow::Result<()> {
        let real = path.canonicalize().ok().filter(|_| !self.is_replay);
        let is_same = |open: &PathBuf| real.is_some() && open.canonicalize().ok() == real;
        if self.open.iter().any(is_same) {
            bail!("{} includes itself", path.display());
        }
        if self.open.len() > INCLUDE_DEPTH_MAX {
            bail!("includes are nested deeper than {INCLUDE_DEPTH_MAX} files");
        }
        self.count_one()
    }

    fn count_one(&mut self) -> anyhow::Result<()> {
        self.included += 1;
        if self.included > INCLUDES_MAX {
            bail!("more than {INCLUDES_MAX} files are included");
        }
        Ok(())
    }
}

fn is_defaults(resource: &str) -> bool {
    let name = resource.trim_start_matches('/').trim_end_matches(".conf");
    matches!(name, "application" | "reference")
}

/// Reads at most `room` bytes. The size is not taken from the metadata, which a pipe does not have.
fn read(path: &Path, room: usize) -> anyhow::Result<String> {
    if path.is_dir() {
        bail!("it is a directory");
    }
    let is_pipe = named_file::is_pipe(path);
    let mut bytes = Vec::new();
    File::open(path).and_then(|file| file.take(room as u64 + 1).read_to_end(&mut bytes))?;
    if bytes.len() > room {
        return Err(too_large());
    }
    // It would stand for the defaults, which ask for no login.
    if is_pipe && bytes.trim_ascii().is_empty() {
        bail!(named_file::EMPTY_PIPE);
    }
    Ok(Encoding::of_file(&bytes).decode(&bytes))
}

fn too_large() -> anyhow::Error {
    anyhow!("a configuration and its includes may have at most {FILE_MAX} bytes")
}
