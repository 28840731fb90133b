//! The texts of a configuration file and its includes, as they were read at the start.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Stands in for the file system wherever a configuration is parsed a second time. A pipe is empty
/// by then, and a file may have changed.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Snapshot {
    file: Option<String>,
    texts: BTreeMap<String, String>,
}

impl Snapshot {
    /// The name under which it travels to a driver, among the server's variables. Drivers of
    /// release 0.2 ignore it, and servers of that release do not send it.
    pub(crate) const VARIABLE: &str = "doyen.configuration-snapshot";

    pub(super) fn new(file: Option<&Path>) -> Self {
        Self {
            file: file.map(name),
            texts: BTreeMap::new(),
        }
    }

    /// A configuration of one file that is not on disk.
    pub(crate) fn of_text(file: &str, text: &str) -> Arc<Self> {
        let mut snapshot = Self::new(Some(Path::new(file)));
        snapshot.insert(Path::new(file), text);
        Arc::new(snapshot)
    }

    /// The path of the outermost file, as the server was given it.
    pub(crate) fn file(&self) -> Option<PathBuf> {
        self.file.as_ref().map(PathBuf::from)
    }

    pub(super) fn text(&self, path: &Path) -> Option<&str> {
        self.texts.get(&name(path)).map(String::as_str)
    }

    pub(super) fn insert(&mut self, path: &Path, text: &str) {
        self.texts.insert(name(path), text.to_owned());
    }

    /// Adds it to the variables of a driver on the server's host.
    pub fn give(&self, variables: &mut BTreeMap<String, String>) {
        let json = serde_json::json!(self).to_string();
        variables.insert(Self::VARIABLE.to_owned(), json);
    }

    /// Removes it from the variables that a driver was given.
    pub fn take(variables: &mut BTreeMap<String, String>) -> serde_json::Result<Option<Arc<Self>>> {
        let json = variables.remove(Self::VARIABLE);
        json.map(|json| serde_json::from_str(&json).map(Arc::new))
            .transpose()
    }
}

/// The texts may hold passwords.
impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.texts.keys()).finish()
    }
}

fn name(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}
