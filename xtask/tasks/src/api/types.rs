//! Writes the types, bounds and signatures in rustdoc's JSON as text.

use super::crates::{Crates, Id, kind, list, name, text};
use serde_json::Value;
use std::collections::BTreeMap;

/// Writes the parts of one item.
#[derive(Clone, Copy)]
pub(super) struct Writer<'a> {
    pub(super) crates: &'a Crates,
    /// The one path by which each public item is written.
    pub(super) names: &'a BTreeMap<Id, String>,
    pub(super) item: Id,
}

impl Writer<'_> {
    pub(super) fn ty(self, ty: &Value) -> String {
        let (tag, inner) = kind(ty);
        let mutable = flag(&inner["is_mutable"], "mut ");
        match tag {
            "resolved_path" => self.path(inner),
            "generic" | "primitive" => text(inner).to_owned(),
            "tuple" => format!("({})", join(inner, ", ", |ty| self.ty(ty))),
            "slice" => format!("[{}]", self.ty(inner)),
            "array" => format!("[{}; {}]", self.ty(&inner["type"]), text(&inner["len"])),
            "impl_trait" => format!("impl {}", self.bounds(inner)),
            "raw_pointer" => format!("*{mutable}{}", self.ty(&inner["type"])),
            "function_pointer" => format!("fn{}", self.signature(&inner["sig"])),
            "borrowed_ref" => {
                let lifetime = around("", text(&inner["lifetime"]), " ");
                format!("&{lifetime}{mutable}{}", self.ty(&inner["type"]))
            }
            "dyn_trait" => {
                let traits = join(&inner["traits"], " + ", |each| self.path(&each["trait"]));
                format!(
                    "dyn {traits}{}",
                    around(" + ", text(&inner["lifetime"]), "")
                )
            }
            "qualified_path" => format!("{}::{}", self.ty(&inner["self_type"]), name(inner)),
            _ => ty.to_string(),
        }
    }

    /// A type or a trait with its arguments.
    pub(super) fn path(self, path: &Value) -> String {
        let id = self.crates.resolve(self.item.sibling(&path["id"]));
        let name = self.names.get(&id).cloned();
        name.unwrap_or_else(|| self.foreign(id)) + &self.arguments(&path["args"])
    }

    /// An item without a public path of ours. Private modules are omitted, because they change.
    pub(super) fn foreign(self, id: Id) -> String {
        let [first, modules @ .., last] = self.crates.definition(id) else {
            return "_".to_owned();
        };
        let is_std = ["std", "core", "alloc"].contains(&first.as_str());
        match (is_std, last.as_str(), modules.first()) {
            (true, "Error" | "Result" | "Write", Some(module)) if module != "result" => {
                format!("{module}::{last}")
            }
            (true, ..) => last.clone(),
            (false, ..) => format!("{first}::{last}"),
        }
    }

    fn arguments(self, arguments: &Value) -> String {
        let (tag, inner) = kind(arguments);
        if tag == "parenthesized" {
            let inputs = join(&inner["inputs"], ", ", |ty| self.ty(ty));
            return format!("({inputs}){}", self.output(&inner["output"]));
        }
        let plain = list(&inner["args"]).iter().map(|each| match kind(each) {
            ("type", ty) => self.ty(ty),
            ("lifetime", lifetime) => text(lifetime).to_owned(),
            (_, constant) => text(&constant["expr"]).to_owned(),
        });
        let constraints = list(&inner["constraints"]).iter();
        let constraints = constraints.map(|each| match kind(&each["binding"]) {
            ("equality", term) => format!("{} = {}", name(each), self.ty(&term["type"])),
            (_, bounds) => format!("{}: {}", name(each), self.bounds(bounds)),
        });
        let all: Vec<String> = plain.chain(constraints).collect();
        around("<", &all.join(", "), ">")
    }

    pub(super) fn bounds(self, bounds: &Value) -> String {
        join(bounds, " + ", |bound| match kind(bound) {
            ("trait_bound", bound) => {
                let maybe = if bound["modifier"] == "maybe" {
                    "?"
                } else {
                    ""
                };
                format!("{maybe}{}", self.path(&bound["trait"]))
            }
            ("outlives", lifetime) => text(lifetime).to_owned(),
            (_, used) => format!(
                "use<{}>",
                join(used, ", ", |each| text(kind(each).1).into())
            ),
        })
    }

    /// The parameters and the `where` clause, in one pair of angle brackets.
    pub(super) fn generics(self, generics: &Value) -> String {
        let parameters = list(&generics["params"]).iter();
        let written = parameters.filter(|each| each["kind"]["type"]["is_synthetic"] != true);
        let parameters = written.map(|each| {
            let (tag, inner) = kind(&each["kind"]);
            let bounds = match tag {
                "type" => self.bounds(&inner["bounds"]),
                "const" => self.ty(&inner["type"]),
                _ => join(&inner["outlives"], " + ", |each| text(each).to_owned()),
            };
            let default = inner["default"]
                .is_object()
                .then(|| self.ty(&inner["default"]));
            let default = around(" = ", &default.unwrap_or_default(), "");
            format!("{}{}{default}", name(each), around(": ", &bounds, ""))
        });
        let predicates = list(&generics["where_predicates"]).iter();
        let predicates = predicates.map(|each| match kind(each) {
            ("bound_predicate", inner) => {
                format!(
                    "{}: {}",
                    self.ty(&inner["type"]),
                    self.bounds(&inner["bounds"])
                )
            }
            (_, inner) => {
                let outlives = join(&inner["outlives"], " + ", |each| text(each).to_owned());
                format!("{}: {outlives}", text(&inner["lifetime"]))
            }
        });
        let all: Vec<String> = parameters.chain(predicates).collect();
        around("<", &all.join(", "), ">")
    }

    /// Without the names of parameters, which callers do not depend on.
    pub(super) fn signature(self, signature: &Value) -> String {
        let inputs = join(&signature["inputs"], ", ", |input| {
            let ty = self.ty(&input[1]);
            match input[0] == "self" {
                true => ty.replace("Self", "self"),
                false => ty,
            }
        });
        format!("({inputs}){}", self.output(&signature["output"]))
    }

    fn output(self, ty: &Value) -> String {
        match ty {
            Value::Null => String::new(),
            ty => format!(" -> {}", self.ty(ty)),
        }
    }
}

fn join(values: &Value, separator: &str, write: impl Fn(&Value) -> String) -> String {
    let written: Vec<String> = list(values).iter().map(write).collect();
    written.join(separator)
}

/// Nothing if `middle` is empty.
pub(super) fn around(before: &str, middle: &str, after: &str) -> String {
    match middle {
        "" => String::new(),
        _ => format!("{before}{middle}{after}"),
    }
}

pub(super) fn flag(value: &Value, word: &'static str) -> &'static str {
    if *value == true { word } else { "" }
}
