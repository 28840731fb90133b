//! Reads `doyen.locks`. Whatever is not understood is an error at its own line.

use super::spark::{self, DYNAMIC_EXECUTORS, EXECUTORS, QUANTITIES, Quantity, Unit};
use super::{BLOCK, Limit, Locks, Role, Rule, Rules};
use crate::hocon::Document;
use crate::hocon::value::{Located, Tree};
use crate::report::{Problem, Report};

#[derive(Debug, thiserror::Error)]
enum Mistake {
    #[error("expected an object")]
    NoObject,
    #[error("unknown key: expected {0}")]
    UnknownKey(&'static str),
    /// Without quotes, HOCON would drop one of `spark.a` and `spark.a.b` in silence.
    #[error("expected one value, and the setting's name in quotes, e.g. \"spark.master\" = yarn")]
    NoValue,
    #[error("expected a setting of Spark, e.g. \"spark.master\"")]
    NotOfSpark,
    #[error("unknown setting: did you mean {0}?")]
    Misspelt(&'static str),
    #[error(
        "this setting cannot have a maximum: expected one of {}",
        bounded_names()
    )]
    NoQuantity,
    #[error("expected a whole number from {0}")]
    NoCount(u64),
    #[error("expected a size with one of Spark's units, e.g. 512m or 8g")]
    NoSize,
    #[error("Spark would substitute ${{...}} with what a request sets: write the value itself")]
    Substitution,
    #[error("{0} is a rule for the same setting: remove one")]
    Twice(String),
    #[error("this block locks nothing here: did you mean {BLOCK}?")]
    Misplaced,
}

fn bounded_names() -> String {
    let names: Vec<_> = QUANTITIES.iter().map(|row| row.key).collect();
    names.join(", ")
}

struct Reader<'a> {
    document: &'a Document,
    report: &'a mut Report,
}

pub(crate) fn read(document: &Document, report: &mut Report) -> Locks {
    let mut reader = Reader { document, report };
    reader.refuse_misplaced(&document.root, &mut Vec::new());
    let mut locks = Locks::default();
    // The table of keys checks the type of the block.
    let block = document.root.get(&["doyen", "locks"]);
    let Some(Tree::Map(scopes)) = block.map(|block| &block.tree) else {
        return locks;
    };
    for (scope, value) in scopes {
        let name = format!("{BLOCK}.{scope}");
        match scope.as_str() {
            "default" => locks.default = reader.rules(&name, value),
            "roles" => {
                for (role, value) in reader.fields(&name, value) {
                    let place = document.sources.place(value.origin);
                    let rules = reader.rules(&format!("{name}.{role}"), value);
                    locks.roles.insert(role.clone(), Role { place, rules });
                }
            }
            _ => reader.refuse(&name, value, &Mistake::UnknownKey("default or roles")),
        }
    }
    locks
}

impl Reader<'_> {
    fn rules(&mut self, scope: &str, block: &Located) -> Rules {
        let mut rules = Rules::new();
        for (kind, settings) in self.fields(scope, block) {
            let name = format!("{scope}.{kind}");
            let limit = match kind.as_str() {
                "fixed" => fixed,
                "max" => max,
                _ => {
                    self.refuse(&name, settings, &Mistake::UnknownKey("fixed or max"));
                    continue;
                }
            };
            for (setting, value) in self.fields(&name, settings) {
                let name = format!("{name}.{setting}");
                let added = key_and_text(setting, value).and_then(|(key, text)| {
                    let quantity = Quantity::of(&key);
                    let rule = Rule {
                        name: name.clone(),
                        limit: limit(quantity, text)?,
                        value: text.to_owned(),
                        quantity,
                    };
                    rules
                        .insert(key, rule)
                        .map_or(Ok(()), |other| Err(Mistake::Twice(other.name)))
                });
                if let Err(mistake) = added {
                    self.refuse(&name, value, &mistake);
                }
            }
        }
        if let Some(executors) = rules.get(EXECUTORS).cloned() {
            for key in DYNAMIC_EXECUTORS {
                let rule = Rule {
                    quantity: Quantity::of(key),
                    ..executors.clone()
                };
                rules.entry(key.to_owned()).or_insert(rule);
            }
        }
        rules
    }

    fn fields<'v>(&mut self, name: &str, value: &'v Located) -> Vec<(&'v String, &'v Located)> {
        if let Tree::Map(fields) = &value.tree {
            return fields.iter().collect();
        }
        self.refuse(name, value, &Mistake::NoObject);
        Vec::new()
    }

    /// Finds the block under a misspelt name, in quotes, or inside another block.
    fn refuse_misplaced<'v>(&mut self, value: &'v Located, path: &mut Vec<&'v str>) {
        let Tree::Map(fields) = &value.tree else {
            return;
        };
        let is_near = |found: &str, name: &str| {
            found.len() <= name.len() + 2 && strsim::osa_distance(found, name) <= 2
        };
        let is_meant = match path.as_slice() {
            ["doyen", "locks"] => return,
            [.., outer, name] if is_near(outer, "doyen") => is_near(name, "locks"),
            ["doyen", .., name] | [name] => *name == "locks" || name.starts_with(BLOCK),
            _ => false,
        };
        let parts = ["default", "roles", "fixed", "max"];
        // The site's own blocks may have any name.
        let is_of_doyen = path
            .iter()
            .any(|key| *key == "doyen" || key.starts_with(BLOCK));
        let looks_like_rules = match is_of_doyen {
            true => parts.iter().any(|part| fields.contains_key(*part)),
            false => has_rules(value),
        };
        if is_meant && looks_like_rules {
            return self.refuse(&path.join("."), value, &Mistake::Misplaced);
        }
        for (key, inner) in fields {
            path.push(key);
            self.refuse_misplaced(inner, path);
            path.pop();
        }
    }

    fn refuse(&mut self, name: &str, value: &Located, mistake: &Mistake) {
        self.report.errors.push(Problem {
            place: Some(self.document.sources.place(value.origin)),
            key: Some(name.to_owned()),
            message: mistake.to_string(),
        });
    }
}

/// Whether a block has the shape of `doyen.locks`.
fn has_rules(block: &Located) -> bool {
    let roles = match block.get(&["roles"]).map(|roles| &roles.tree) {
        Some(Tree::Map(roles)) => roles.values().collect(),
        _ => Vec::new(),
    };
    let is_object = |kind: &Located| matches!(kind.tree, Tree::Map(_));
    let mut scopes = block.get(&["default"]).into_iter().chain(roles);
    scopes.any(|scope| {
        ["fixed", "max"]
            .iter()
            .any(|kind| scope.get(&[kind]).is_some_and(is_object))
    })
}

fn key_and_text<'a>(setting: &str, value: &'a Located) -> Result<(String, &'a str), Mistake> {
    let text = value.text().ok_or(Mistake::NoValue)?;
    let key = spark::canonical(setting).filter(|key| key.starts_with("spark."));
    let key = key.ok_or(Mistake::NotOfSpark)?;
    spark::misspelling_of(&key).map_or(Ok((key, text)), |meant| Err(Mistake::Misspelt(meant)))
}

fn fixed(quantity: Option<Quantity>, text: &str) -> Result<Limit, Mistake> {
    if text.contains("${") {
        return Err(Mistake::Substitution);
    }
    if let Some(quantity) = quantity {
        amount(quantity, text)?;
    }
    Ok(Limit::Fixed)
}

fn max(quantity: Option<Quantity>, text: &str) -> Result<Limit, Mistake> {
    if text == "unlimited" {
        return Ok(Limit::Unlimited);
    }
    amount(quantity.ok_or(Mistake::NoQuantity)?, text).map(Limit::Max)
}

fn amount(quantity: Quantity, text: &str) -> Result<u64, Mistake> {
    let amount = quantity.parse(text);
    let has_unit = text == "0" || text.ends_with(char::is_alphabetic);
    match quantity.unit {
        Unit::Count => amount.ok_or(Mistake::NoCount(quantity.min)),
        Unit::Bytes | Unit::Mebibytes => amount.filter(|_| has_unit).ok_or(Mistake::NoSize),
    }
}
