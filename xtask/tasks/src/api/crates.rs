//! Rustdoc's JSON of several crates, and the public paths that lead to each item.

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// The version of rustdoc's JSON that the pinned toolchain writes.
const FORMAT: u64 = 61;

#[derive(Deserialize)]
struct Crate {
    format_version: u64,
    root: u64,
    index: BTreeMap<u64, Value>,
    paths: BTreeMap<u64, Definition>,
}

/// Where an item is defined, which may be a private module.
#[derive(Clone, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
struct Definition {
    path: Vec<String>,
    kind: String,
}

/// An item, by the position of a crate and an id in that crate's JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Id(usize, u64);

impl Id {
    /// The item that this one refers to with `id`.
    pub(super) fn sibling(self, id: &Value) -> Self {
        Self(self.0, id.as_u64().unwrap_or(u64::MAX))
    }
}

/// Whether `#[doc(hidden)]` items count.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum HiddenItems {
    Include,
    Exclude,
}

pub(super) struct Crates {
    crates: Vec<Crate>,
    /// The number of crates, from the first, that are for users. The others count where those
    /// re-export them.
    promised: usize,
    /// The items that these crates define.
    defined: BTreeMap<Definition, Id>,
    hidden: HiddenItems,
}

impl Crates {
    /// Reads `NAME.json` in the folder for each name, and the other crates in it for re-exports.
    pub(super) fn read(folder: &Path, names: &[&str], hidden: HiddenItems) -> Result<Self> {
        let mut crates = Vec::new();
        let mut defined = BTreeMap::new();
        let mut all: Vec<String> = names.iter().map(ToString::to_string).collect();
        for file in fs::read_dir(folder)? {
            let file = file?.file_name();
            let name = file.to_str().and_then(|file| file.strip_suffix(".json"));
            all.extend(name.filter(|name| !names.contains(name)).map(str::to_owned));
        }
        all[names.len()..].sort();
        for (position, name) in all.iter().enumerate() {
            let file = folder.join(format!("{name}.json"));
            let place = || file.display().to_string();
            let json = fs::read(&file).with_context(place)?;
            let read: Crate = serde_json::from_slice(&json).with_context(place)?;
            ensure!(
                read.format_version == FORMAT,
                "{}: format {}: adapt xtask/tasks/src/api to it",
                file.display(),
                read.format_version
            );
            let own = read.paths.iter().filter(|(_, at)| at.path[0] == *name);
            defined.extend(own.map(|(id, at)| (at.clone(), Id(position, *id))));
            crates.push(read);
        }
        Ok(Self {
            crates,
            promised: names.len(),
            defined,
            hidden,
        })
    }

    /// Null for an item of another crate, and for a private one.
    pub(super) fn item(&self, id: Id) -> &Value {
        self.crates[id.0].index.get(&id.1).unwrap_or(&Value::Null)
    }

    /// The items with these ids that count.
    pub(super) fn children(&self, parent: Id, ids: &Value) -> Vec<Id> {
        let counts = |id: &Id| {
            !self.item(*id).is_null()
                && (self.hidden == HiddenItems::Include
                    || !has_attribute(self.item(*id), "doc(hidden)"))
        };
        let ids = list(ids).iter().map(|id| parent.sibling(id));
        ids.filter(counts).collect()
    }

    /// The path of its definition, also in other crates.
    pub(super) fn definition(&self, id: Id) -> &[String] {
        let definition = self.crates[id.0].paths.get(&id.1);
        definition.map_or(&[], |definition| &definition.path)
    }

    /// Follows a reference into the crate that defines the item, and through aliases like
    /// `type Old = New`.
    pub(super) fn resolve(&self, id: Id) -> Id {
        let definition = self.crates[id.0].paths.get(&id.1);
        let id = *definition
            .and_then(|at| self.defined.get(at))
            .unwrap_or(&id);
        let target = &self.item(id)["inner"]["type_alias"]["type"]["resolved_path"];
        if target.is_null() || !target["args"].is_null() {
            return id;
        }
        let target = self.resolve(id.sibling(&target["id"]));
        if self.item(target).is_null() {
            id
        } else {
            target
        }
    }

    /// Every item that users can name, with all its paths.
    pub(super) fn public_paths(&self) -> BTreeMap<Id, Vec<String>> {
        let mut paths = BTreeMap::new();
        for (position, read) in self.crates[..self.promised].iter().enumerate() {
            let root = Id(position, read.root);
            self.walk(root, name(self.item(root)), &mut Vec::new(), &mut paths);
        }
        paths
    }

    fn walk(&self, id: Id, path: &str, above: &mut Vec<Id>, all: &mut BTreeMap<Id, Vec<String>>) {
        all.entry(id).or_default().push(path.to_owned());
        if kind(&self.item(id)["inner"]).0 == "module" && !above.contains(&id) {
            above.push(id);
            for (name, child) in self.exports(id, &mut Vec::new()) {
                self.walk(child, &format!("{path}::{name}"), above, all);
            }
            above.pop();
        }
    }

    /// The names in a module or an enum. Its own names shadow those of a glob.
    fn exports(&self, id: Id, globbed: &mut Vec<Id>) -> Vec<(&str, Id)> {
        let inner = kind(&self.item(id)["inner"]).1;
        let children = inner.get("items").unwrap_or(&inner["variants"]);
        let mut own = Vec::new();
        let mut from_globs = Vec::new();
        globbed.push(id);
        for child in self.children(id, children) {
            let item = self.item(child);
            let import = &item["inner"]["use"];
            let target = self.resolve(id.sibling(&import["id"]));
            if import.is_null() {
                if item["inner"]["module"]["is_stripped"] != true {
                    own.push((name(item), self.resolve(child)));
                }
            } else if import["is_glob"] == false {
                own.push((name(import), target));
            } else if !globbed.contains(&target) {
                from_globs.extend(self.exports(target, globbed));
            }
        }
        let key = |(name, id): (_, Id)| (name, kind(&self.item(id)["inner"]).0 == "function");
        from_globs.retain(|glob| own.iter().all(|own| key(*own) != key(*glob)));
        own.extend(from_globs);
        own
    }
}

/// The tag and the content of one of rustdoc's enums.
pub(super) fn kind(value: &Value) -> (&str, &Value) {
    match value.as_object().and_then(|object| object.iter().next()) {
        Some((tag, content)) => (tag, content),
        None => (text(value), &Value::Null),
    }
}

pub(super) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(super) fn name(item: &Value) -> &str {
    text(&item["name"])
}

pub(super) fn has_attribute(item: &Value, name: &str) -> bool {
    let mut attributes = list(&item["attrs"]).iter();
    attributes.any(|found| *found == name || found["other"] == format!("#[{name}]"))
}
