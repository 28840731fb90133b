//! The public items as lines of text: a path, and what a program may rely on about it.
//!
//! A new item, method, trait implementation or variant adds a line and changes none.

use super::crates::{Crates, Id, has_attribute, kind, list, name};
use super::types::{Writer, around, flag};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Separates the traits of one type, which share a line and are checked one by one.
const TRAITS: &str = " ; ";
/// Marker traits that are unstable, or that no user of these crates relies on.
const IGNORED_TRAITS: [&str; 7] = [
    "Freeze",
    "RefUnwindSafe",
    "StructuralPartialEq",
    "TrivialClone",
    "Unpin",
    "UnsafeUnpin",
    "UnwindSafe",
];

/// Describes the crates. An item with several paths is described under one: the one that `snapshot`
/// uses for it, or else the shortest. So an item that moves and is re-exported keeps its lines.
pub(super) fn describe(crates: &Crates, snapshot: &str) -> Vec<String> {
    let released: BTreeSet<&str> = snapshot.lines().filter_map(described_path).collect();
    let paths = crates.public_paths();
    let ours = paths.iter().filter(|(id, _)| !crates.item(**id).is_null());
    let names: BTreeMap<Id, String> = ours
        .filter_map(|(id, paths)| {
            let rank = |path: &&String| {
                (
                    !released.contains(path.as_str()),
                    path.len(),
                    path.to_string(),
                )
            };
            Some((*id, paths.iter().min_by_key(rank)?.clone()))
        })
        .collect();
    // A snapshot may have no path for a hidden type. Its signatures then name it like a foreign one.
    let ends_path = |c: char| !c.is_alphanumeric() && !"_:".contains(c);
    let mentioned: BTreeSet<&str> = snapshot.split(ends_path).collect();
    let mut names_in_signatures = names.clone();
    names_in_signatures.retain(|_, path| snapshot.is_empty() || mentioned.contains(path.as_str()));
    let mut lines = BTreeSet::new();
    for (&item, paths) in &paths {
        let writer = Writer {
            crates,
            names: &names_in_signatures,
            item,
        };
        let own = names
            .get(&item)
            .cloned()
            .unwrap_or_else(|| writer.foreign(item));
        let is_type = ["struct", "enum", "trait", "type_alias"]
            .contains(&kind(&crates.item(item)["inner"]).0);
        for path in paths {
            if *path != own && (is_type || !names.contains_key(&item)) {
                lines.insert(format!("{path} = {own}"));
            }
            if *path == own || !is_type || released.contains(path.as_str()) {
                lines.extend(lines_of(writer, path));
            }
        }
    }
    lines.into_iter().collect()
}

/// The claims of a line, each of which holds or not by itself.
pub(super) fn claims(line: &str) -> Vec<String> {
    match line.split_once(" impl ") {
        Some((path, traits)) if !path.contains(' ') => {
            let traits = traits.split(TRAITS);
            traits.map(|name| format!("{path} impl {name}")).collect()
        }
        _ => vec![line.to_owned()],
    }
}

fn described_path(line: &str) -> Option<&str> {
    let (path, rest) = line.split_once(' ')?;
    (!rest.starts_with('=')).then_some(path)
}

fn lines_of(writer: Writer<'_>, path: &str) -> Vec<String> {
    let Writer { crates, item, .. } = writer;
    let (tag, inner) = kind(&crates.item(item)["inner"]);
    let generics = writer.generics(&inner["generics"]);
    let is_open = has_attribute(crates.item(item), "non_exhaustive");
    let members = |ids: &Value| {
        let members = crates.children(item, ids).into_iter();
        members.flat_map(|id| member(writer, id, path)).collect()
    };
    let mut lines: Vec<String> = Vec::new();
    let description = match tag {
        "" => return lines,
        "struct" | "variant" => format!("{tag}{generics}{}", fields(writer, path, &mut lines)),
        "enum" => {
            lines = members(&inner["variants"]);
            format!("enum{generics}{}", if is_open { " { .. }" } else { "" })
        }
        "trait" => {
            lines = members(&inner["items"]);
            let bounds = around(": ", &writer.bounds(&inner["bounds"]), "");
            let required = required_members(writer, &inner["items"]);
            format!("trait{generics}{bounds} requires {{{required}}}")
        }
        "function" => {
            let header = &inner["header"];
            if header["is_const"] == true {
                lines.push(format!("{path} is const"));
            }
            let words = [
                flag(&header["is_async"], "async "),
                flag(&header["is_unsafe"], "unsafe "),
            ];
            format!(
                "{}fn{generics}{}",
                words.concat(),
                writer.signature(&inner["sig"])
            )
        }
        "constant" | "assoc_const" => format!("const: {}", writer.ty(&inner["type"])),
        "static" => format!("static: {}", writer.ty(&inner["type"])),
        "type_alias" => format!("type{generics}: {}", writer.ty(&inner["type"])),
        "assoc_type" => format!(
            "type{generics}{}",
            around(": ", &writer.bounds(&inner["bounds"]), "")
        ),
        _ => tag.to_owned(),
    };
    lines.push(format!("{path} {description}"));
    lines.extend(implementations(writer, &inner["impls"], path));
    lines
}

fn member(writer: Writer<'_>, item: Id, parent: &str) -> Vec<String> {
    let path = format!("{parent}::{}", name(writer.crates.item(item)));
    lines_of(Writer { item, ..writer }, &path)
}

/// The fields of a struct or a variant. If users can construct it, all are part of its own line, so
/// that a new field changes it. Otherwise each public field gets a line.
fn fields(writer: Writer<'_>, path: &str, lines: &mut Vec<String>) -> String {
    let item = writer.crates.item(writer.item);
    let (shape, inner) = kind(&kind(&item["inner"]).1["kind"]);
    let ids = inner.get("fields").unwrap_or(inner);
    let public = writer.crates.children(writer.item, ids);
    let is_open = has_attribute(item, "non_exhaustive")
        || inner["has_stripped_fields"] == true
        || public.len() < list(ids).len();
    let field = |id| {
        let field = writer.crates.item(id);
        let ty = writer.ty(&field["inner"]["struct_field"]);
        format!("{}: {ty}", name(field))
    };
    let mut fields: Vec<String> = public.into_iter().map(field).collect();
    fields.sort();
    if is_open {
        lines.extend(fields.iter().map(|field| format!("{path} field {field}")));
        return " { .. }".to_owned();
    }
    match shape {
        "tuple" => format!("({})", fields.join(", ")),
        _ if inner.is_null() => String::new(),
        _ => format!(" {{ {} }}", fields.join(", ")),
    }
}

/// The members of a trait that every implementation must define.
fn required_members(writer: Writer<'_>, ids: &Value) -> String {
    let members = list(ids)
        .iter()
        .map(|id| writer.crates.item(writer.item.sibling(id)));
    let required = members.filter(|member| match kind(&member["inner"]) {
        ("function", function) => function["has_body"] == false,
        ("assoc_type", ty) => ty["type"].is_null(),
        (_, constant) => constant["value"].is_null(),
    });
    let names: BTreeSet<&str> = required.map(name).collect();
    Vec::from_iter(names).join(", ")
}

/// A type's methods, and one line with its traits.
fn implementations(writer: Writer<'_>, ids: &Value, path: &str) -> Vec<String> {
    let crates = writer.crates;
    let mut lines = Vec::new();
    let mut traits = BTreeSet::new();
    for id in crates.children(writer.item, ids) {
        let block = &crates.item(id)["inner"]["impl"];
        let members = crates.children(id, &block["items"]);
        if block["trait"].is_null() {
            lines.extend(members.into_iter().flat_map(|id| member(writer, id, path)));
            continue;
        }
        let mut implemented = writer.path(&block["trait"]);
        let is_ignored = IGNORED_TRAITS.contains(&implemented.as_str());
        if is_ignored || block["is_negative"] == true || !block["blanket_impl"].is_null() {
            continue;
        }
        for member in members.into_iter().map(|id| crates.item(id)) {
            if let Some(ty) = member["inner"].get("assoc_type") {
                implemented += &format!(" [{} = {}]", name(member), writer.ty(&ty["type"]));
            }
        }
        let target = crates.resolve(id.sibling(&block["for"]["resolved_path"]["id"]));
        if target != writer.item {
            implemented += &format!(" for {}", writer.ty(&block["for"]));
        }
        traits.insert(implemented);
    }
    if !traits.is_empty() {
        lines.push(format!(
            "{path} impl {}",
            Vec::from_iter(traits).join(TRAITS)
        ));
    }
    lines
}
