//! Reads `core-site.xml` and `hdfs-site.xml` as Hadoop's class `Configuration` does: with
//! `xi:include`, external entities, `final` and `${variable}`. The client library knows only entities,
//! so it is given the result instead of the files.
//!
//! Only local files are included. A variable is a property, `${env.NAME}` or
//! `${env.NAME:-default}`. Of Java's system properties, only `user.name` and `user.home` are known.

use super::HdfsConfigError;
use anyhow::anyhow;
use doyen_support::encoding::{self, Encoding};
use roxmltree::{Document, Node, ParsingOptions};
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Files read in all. It also ends includes that form a cycle.
const FILES_MAX: usize = 64;
/// External entities of one file.
const ENTITIES_MAX: usize = 32;
/// Substitutions in one value; the same limit as Hadoop's.
const SUBSTITUTIONS_MAX: usize = 20;
const DEFAULT_FS: &str = "fs.defaultFS";
const AUTHENTICATION: &str = "hadoop.security.authentication";

/// The properties that concern a client of HDFS.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Properties {
    /// As in Hadoop, a variable that is not defined stays in its value as written.
    pub(super) values: BTreeMap<String, String>,
    /// The variables of the environment that went into them.
    pub(super) environment: BTreeMap<String, String>,
}

impl Properties {
    /// Reads both files of a folder; one that is not there has no properties.
    pub(super) fn read(
        folder: &Path,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, HdfsConfigError> {
        let is_wanted =
            |name: &str| name.starts_with("dfs.") || [DEFAULT_FS, AUTHENTICATION].contains(&name);
        let mut properties = Self::read_with(folder, "hdfs-site.xml", is_wanted, environment)?;
        // Hadoop takes `SIMPLE` for `simple`; the client library does not.
        if let Some(method) = properties.values.get_mut(AUTHENTICATION) {
            method.make_ascii_lowercase();
        }
        Ok(properties)
    }

    /// The wanted properties of `core-site.xml` and one more file.
    fn read_with(
        folder: &Path,
        file: &str,
        is_wanted: impl Fn(&str) -> bool,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, HdfsConfigError> {
        let mut files = Files {
            folder,
            values: BTreeMap::new(),
            finals: BTreeSet::new(),
            count: 0,
        };
        for path in ["core-site.xml", file].map(|name| folder.join(name)) {
            if path.exists() {
                files.read(&path)?;
            }
        }
        let mut properties = Self::default();
        for (name, value) in files.values.iter().filter(|(name, _)| is_wanted(name)) {
            let value = properties.expand(value, &files.values, environment);
            properties
                .values
                .insert(name.clone(), value.trim().to_owned());
        }
        Ok(properties)
    }

    /// A value that must be usable.
    ///
    /// # Errors
    /// It holds a variable that could not be replaced.
    pub(super) fn get(&self, name: &str) -> anyhow::Result<Option<&str>> {
        match self.values.get(name) {
            Some(value) if value.contains("${") => Err(anyhow!(
                "`{name}` is `{value}` in Hadoop's files, with a variable that is undefined or circular"
            )),
            value => Ok(value.map(String::as_str)),
        }
    }

    /// Replaces variables, the innermost first.
    fn expand(
        &mut self,
        value: &str,
        all: &BTreeMap<String, String>,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> String {
        let mut variable = |name: &str| {
            let value = environment(name)?;
            self.environment.insert(name.to_owned(), value.clone());
            Some(value)
        };
        let mut value = value.to_owned();
        for _ in 0..SUBSTITUTIONS_MAX {
            let Some((start, end)) = innermost(&value) else {
                break;
            };
            let name = &value[start + 2..end];
            let replacement = match (name, name.strip_prefix("env.")) {
                (_, Some(name)) => match name.split_once('-') {
                    None => variable(name),
                    // `NAME:-default` also replaces an empty value, `NAME-default` does not.
                    Some((name, default)) => match name.strip_suffix(':') {
                        Some(name) => variable(name).filter(|value| !value.is_empty()),
                        None => variable(name),
                    }
                    .or_else(|| Some(default.to_owned())),
                },
                // System properties of Java.
                ("user.name", _) => variable("USER"),
                ("user.home", _) => variable("HOME"),
                _ => all.get(canonical(name)).cloned(),
            };
            let Some(replacement) = replacement else {
                break;
            };
            value.replace_range(start..=end, &replacement);
        }
        value
    }
}

/// The properties in `core-site.xml` and `hive-site.xml` of a folder.
pub fn hive_properties(
    folder: &Path,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<BTreeMap<String, String>, HdfsConfigError> {
    Properties::read_with(folder, "hive-site.xml", |_| true, environment).map(|found| found.values)
}

/// YARN's properties in `core-site.xml` and `yarn-site.xml` of a folder, which follow the same rules.
pub fn yarn_properties(
    folder: &Path,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<BTreeMap<String, String>, HdfsConfigError> {
    let is_wanted = |name: &str| name.starts_with("yarn.");
    Properties::read_with(folder, "yarn-site.xml", is_wanted, environment).map(|found| found.values)
}

/// The users whom the same files allow to impersonate others.
#[doc(hidden)]
pub fn impersonating_users(
    folder: &Path,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<BTreeSet<String>, HdfsConfigError> {
    let user_of = |name: &str| {
        let rule = name
            .strip_prefix("hadoop.proxyuser.")
            .or(name.strip_prefix("yarn.resourcemanager.proxyuser."))?;
        Some(rule.rsplit_once('.')?.0.to_owned())
    };
    let is_wanted = |name: &str| user_of(name).is_some();
    let found = Properties::read_with(folder, "yarn-site.xml", is_wanted, environment)?;
    let rules = found.values.iter().filter(|(_, value)| !value.is_empty());
    Ok(rules.filter_map(|(name, _)| user_of(name)).collect())
}

/// The positions of `$` and `}` of the first variable that holds no other.
fn innermost(value: &str) -> Option<(usize, usize)> {
    let mut ends = value.match_indices('}');
    ends.find_map(|(end, _)| Some((value[..end].rfind("${")?, end)))
}

/// The name under which a property is kept: Hadoop still reads the name of its first releases.
fn canonical(name: &str) -> &str {
    match name {
        "fs.default.name" => DEFAULT_FS,
        "dfs.block.size" => "dfs.blocksize",
        name => name,
    }
}

/// The properties of all files so far, as written.
struct Files<'a> {
    folder: &'a Path,
    values: BTreeMap<String, String>,
    finals: BTreeSet<String>,
    count: usize,
}

impl Files<'_> {
    fn read(&mut self, path: &Path) -> Result<(), HdfsConfigError> {
        self.count += 1;
        if self.count > FILES_MAX {
            let reason =
                format!("more than {FILES_MAX} files are included; does it include itself?");
            return Err(unreadable(path, reason));
        }
        let text = decode(path).map_err(|error| unreadable(path, error.to_string()))?;
        let entities = [const { OnceCell::<String>::new() }; ENTITIES_MAX];
        let folder = self.folder;
        let resolver = |_: Option<&str>, uri: &str| {
            let file = locate(uri, folder, path).map_err(|error| error.to_string())?;
            let text = decode(&file).map_err(|reason| format!("{}: {reason}", file.display()))?;
            let free = entities.iter().find(|entity| entity.get().is_none());
            let free = free.ok_or_else(|| format!("more than {ENTITIES_MAX} external entities"))?;
            Ok(Some(free.get_or_init(|| text).as_str()))
        };
        let options = ParsingOptions {
            allow_dtd: true,
            entity_resolver: Some(&resolver),
            ..Default::default()
        };
        let document = Document::parse_with_options(&text, options);
        let document = document.map_err(|error| unreadable(path, error.to_string()))?;
        self.visit(document.root(), path)
    }

    fn visit(&mut self, parent: Node<'_, '_>, path: &Path) -> Result<(), HdfsConfigError> {
        for node in parent.children().filter(Node::is_element) {
            match node.tag_name().name() {
                "property" => self.set(node),
                "include" => self.include(node, path)?,
                _ => self.visit(node, path)?,
            }
        }
        Ok(())
    }

    fn include(&mut self, node: Node<'_, '_>, path: &Path) -> Result<(), HdfsConfigError> {
        let href = node.attribute("href").unwrap_or_default();
        let line = node.document().text_pos_at(node.range().start).row;
        let failed = |reason: String| unreadable(path, format!("line {line}: {reason}"));
        let file = locate(href, self.folder, path).map_err(|error| failed(error.to_string()))?;
        if file.is_file() {
            return self.read(&file);
        }
        match child(node, "fallback") {
            Some(fallback) => self.visit(fallback, path),
            None => Err(failed(format!("the included file `{href}` does not exist"))),
        }
    }

    /// A part of a property is an element or an attribute. One without a value is ignored.
    fn set(&mut self, property: Node<'_, '_>) {
        let part = |name: &str| {
            // Comments may interrupt the text.
            let pieces = child(property, name)
                .into_iter()
                .flat_map(|node| node.children());
            let text: String = pieces
                .filter(Node::is_text)
                .filter_map(|node| node.text())
                .collect();
            let text = Some(text).filter(|text| !text.is_empty());
            text.or_else(|| property.attribute(name).map(str::to_owned))
        };
        let Some(name) = part("name") else { return };
        let name = canonical(name.trim());
        if let Some(value) = part("value").filter(|_| !self.finals.contains(name)) {
            self.values.insert(name.to_owned(), value);
        }
        if part("final").as_deref() == Some("true") {
            self.finals.insert(name.to_owned());
        }
    }
}

fn child<'a, 'input>(node: Node<'a, 'input>, name: &str) -> Option<Node<'a, 'input>> {
    node.children()
        .find(|child| child.tag_name().name() == name)
}

/// Hadoop looks on its class path, which has the folder of the configuration, then beside the file.
fn locate(reference: &str, folder: &Path, from: &Path) -> anyhow::Result<PathBuf> {
    if let Ok(url) = url::Url::parse(reference) {
        let file = url.to_file_path().ok().filter(|_| url.scheme() == "file");
        return file
            .ok_or_else(|| anyhow!("`{reference}` is not a local file: copy it to this host"));
    }
    let in_folder = Some(folder.join(reference)).filter(|file| file.is_file());
    Ok(in_folder.unwrap_or_else(|| from.parent().unwrap_or(folder).join(reference)))
}

/// The text of a file in UTF-8, in UTF-16, or else in Latin-1.
fn decode(path: &Path) -> anyhow::Result<String> {
    let bytes = fs::read(path)?;
    let mut text = Encoding::of_file(&bytes).decode(&bytes);
    if encoding::check(&text).is_err() {
        text = Encoding::Latin1.decode(&bytes);
    }
    encoding::check(&text).map_err(anyhow::Error::msg)?;
    Ok(text)
}

fn unreadable(path: &Path, reason: String) -> HdfsConfigError {
    let path = path.to_owned();
    HdfsConfigError::File { path, reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(body: &str) -> String {
        format!(
            "<configuration xmlns:xi=\"http://www.w3.org/2001/XInclude\">\n{body}</configuration>"
        )
    }

    fn property(name: &str, value: &str) -> String {
        format!("<property><name>{name}</name><value>{value}</value></property>")
    }

    fn read(files: &[(&str, &[u8])]) -> Result<Properties, HdfsConfigError> {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("sub")).unwrap();
        for (name, bytes) in files {
            fs::write(folder.path().join(name), bytes).unwrap();
        }
        let environment = |name: &str| match name {
            "HOST" | "SECRET" => Some("nn".to_owned()),
            "EMPTY" => Some(String::new()),
            _ => None,
        };
        Properties::read(folder.path(), &environment)
    }

    fn values(properties: &Properties) -> Vec<String> {
        let pair = |(name, value)| format!("{name}={value}");
        properties.values.iter().map(pair).collect()
    }

    #[test]
    fn includes_entities_and_final_properties() {
        let core = file(&format!(
            "<xi:include href='sub/a.xml'><xi:fallback>{}</xi:fallback></xi:include>\
             <xi:include href='none.xml'><xi:fallback>{}</xi:fallback></xi:include>&more;",
            property("dfs.unused", "1"),
            property("dfs.fallback", "1"),
        ));
        let core = format!("<!DOCTYPE configuration [<!ENTITY more SYSTEM 'more.xml'>]>{core}");
        let a =
            file("<property name='dfs.final' value='a' final='true'/><xi:include href='b.xml'/>");
        let b = file(&(property("dfs.later", "b") + &property("fs.default.name", "hdfs://b")));
        let hdfs = property("dfs.final", "h") + &property("dfs.later", "h<!-- x -->i");
        let found = read(&[
            ("core-site.xml", core.as_bytes()),
            ("sub/a.xml", a.as_bytes()),
            ("sub/b.xml", b.as_bytes()),
            ("more.xml", property("dfs.entity", "1").as_bytes()),
            ("hdfs-site.xml", file(&hdfs).as_bytes()),
        ]);
        let expected = "dfs.entity=1 dfs.fallback=1 dfs.final=a dfs.later=hi fs.defaultFS=hdfs://b";
        assert_eq!(values(&found.unwrap()).join(" "), expected);
    }

    #[test]
    fn variables_from_properties_and_environment() {
        let others = [
            ("port", "80"),
            ("which", "port"),
            ("s3.key", "${env.SECRET}"),
        ];
        let others: String = others.map(|(name, value)| property(name, value)).concat();
        for (written, expected) in [
            ("${env.HOST}:${port}", Some("nn:80")),
            ("${${which}}", Some("80")),
            (
                "${env.NONE:-a}${env.NONE-b}${env.EMPTY:-c}${env.EMPTY-d}",
                Some("abc"),
            ),
            ("${none}", None),
            ("${dfs.x}${dfs.x}", None),
        ] {
            let text = file(&(property("dfs.x", written) + &others));
            let found = read(&[("hdfs-site.xml", text.as_bytes())]).unwrap();
            assert_eq!(found.get("dfs.x").ok().flatten(), expected, "{written}");
            assert_eq!(
                found.environment.contains_key("HOST"),
                written.contains("HOST")
            );
            assert!(!found.environment.contains_key("SECRET"));
        }
    }

    #[test]
    fn other_encodings_are_read() {
        let text = file(&property("dfs.x", "für"));
        let declared = |name| format!("<?xml version='1.0' encoding='{name}'?>{text}");
        let latin = declared("ISO-8859-1");
        let latin: Vec<u8> = latin.chars().map(|c| u8::try_from(c).unwrap()).collect();
        let wide = format!("\u{feff}{}", declared("UTF-16"));
        let wide = wide.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [latin, wide, format!("\u{feff}{text}").into_bytes()] {
            let found = read(&[("core-site.xml", &bytes)]).unwrap();
            assert_eq!(values(&found), ["dfs.x=für"]);
        }
    }

    #[test]
    fn bad_include_is_refused() {
        for (href, reason) in [
            (
                "none.xml",
                "line 2: the included file `none.xml` does not exist",
            ),
            ("core-site.xml", "does it include itself"),
            ("http://localhost/a.xml", "not a local file"),
        ] {
            let text = file(&format!("<xi:include href='{href}'/>"));
            let error = read(&[("core-site.xml", text.as_bytes())])
                .unwrap_err()
                .to_string();
            assert!(
                error.contains("core-site.xml") && error.contains(reason),
                "{error}"
            );
        }
    }
}
