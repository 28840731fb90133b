//! The formats of schedules and suites, from the comments of their types in `sim/src`.

use super::{check, code, table};
use doyen_sim::schedule::{check as limits, format, settings};
use doyen_tests::program::root;
use std::fs;

const MODEL: &str = "schedule/model.rs";
const FAULT: &str = "schedule/fault.rs";
const CRASH_POINT: &str = "schedule/crash_point.rs";
const PROFILE: &str = "schedule/generate/profile.rs";
const COMBINATIONS: &str = "schedule/generate/combinations/mod.rs";

/// A declaration, field, variant or array element. rustfmt's indentation shows what belongs to it.
#[derive(Default)]
struct Item {
    comment: String,
    attributes: String,
    /// Its first line.
    head: String,
    /// The indented lines below that, without one level of indentation.
    body: String,
}

fn items(source: &str) -> Vec<Item> {
    let mut items = Vec::<Item>::new();
    let mut next = Item::default();
    for line in source.lines() {
        if let Some(inner) = line.strip_prefix("    ") {
            if let Some(last) = items.last_mut().filter(|_| next.attributes.is_empty()) {
                last.body += &format!("{inner}\n");
            }
        } else if line.starts_with("//") && !line.starts_with("//!") {
            let text = line.trim_start_matches('/').trim();
            next.comment += &format!("{text}\n");
        } else if line.starts_with('#') {
            next.attributes += line;
        } else if !line.is_empty() && !line.starts_with(['/', '}', ']', ')']) {
            let head = line.trim_start_matches("pub(crate) ");
            let head = head.trim_start_matches("pub(super) ");
            next.head = head.trim_start_matches("pub ").to_owned();
            items.push(std::mem::take(&mut next));
        }
    }
    items
}

/// The top-level item of a file whose first line begins with `head`.
fn item(file: &str, head: &str) -> Item {
    let source = fs::read_to_string(root().join("sim/src").join(file)).unwrap();
    let mut items = items(&source).into_iter();
    let found = items.find(|item| item.head.starts_with(head));
    found.unwrap_or_else(|| panic!("sim/src/{file} lacks `{head}`"))
}

fn kebab(identifier: &str) -> String {
    let mut name = String::new();
    for letter in identifier.chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('-');
        }
        name.push(letter.to_ascii_lowercase());
    }
    name.replace('_', "-").trim_end_matches('-').to_owned()
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
    words.filter(|word| !word.is_empty())
}

impl Item {
    /// Its fields, variants or elements. `rest` holds unknown keys, and is none itself.
    fn members(&self) -> Vec<Self> {
        let mut members = items(&self.body);
        members.retain(|member| member.head != "rest: Rest,");
        members
    }

    fn attribute(&self, key: &str) -> Option<&str> {
        let (_, rest) = self.attributes.split_once(&format!("{key} = \""))?;
        rest.split('"').next()
    }

    /// Its released name in a file: a string in its first line, or the name that serde gives it.
    fn name(&self) -> String {
        let stated = self.attribute("rename").or(self.head.split('"').nth(1));
        let derived = || kebab(words(&self.head).next().unwrap());
        stated.map_or_else(derived, str::to_owned)
    }

    fn description(&self) -> &str {
        let text = self.comment.trim();
        assert!(!text.is_empty(), "describe `{}` in a comment", self.head);
        text
    }
}

/// Pairs of a clear name and a released one.
struct Names(Vec<(String, String)>);

impl Names {
    const NONE: Self = Self(Vec::new());

    /// A table of `names.rs`.
    fn of(constant: &str) -> Self {
        let table = item("schedule/names.rs", &format!("const {constant}:"));
        let pair = |pair: &Item| (pair.name(), pair.head.split('"').nth(3).unwrap().to_owned());
        Self(table.members().iter().map(pair).collect())
    }

    /// The name to use, and the older one if there are two.
    fn cells(&self, released: &str) -> (String, String) {
        match self.0.iter().find(|pair| pair.1 == released) {
            Some((clear, _)) => (code(clear), code(released)),
            None => (code(released), String::new()),
        }
    }

    /// The same in one cell.
    fn cell(&self, released: &str) -> String {
        match self.cells(released) {
            (name, older) if older.is_empty() => name,
            (name, older) => format!("{name} ({older})"),
        }
    }
}

fn row(member: &Item, names: &Names) -> [String; 2] {
    [names.cell(&member.name()), member.description().to_owned()]
}

/// A table of the members of a type.
fn members(title: &str, of: &Item, names: &Names) -> String {
    let members = of.members();
    let rows = members.iter().map(|member| row(member, names));
    table([title, "meaning"], rows)
}

/// A struct's description, and its keys.
fn section(file: &str, head: &str) -> String {
    let of = item(file, head);
    let keys = members("key", &of, &Names::NONE);
    format!("{}\n\n{keys}", of.description())
}

/// The keys of a request or a fault. The key `tag` holds the field `field`, which names its kind.
fn tagged(of: &Item, field: &str, tag: &str) -> String {
    let keys = Names::of("KEYS");
    let members = of.members();
    let rows = members.iter().map(|member| match member.name() == field {
        true => [keys.cell(tag), member.description().to_owned()],
        false => row(member, &keys),
    });
    table(["key", "meaning"], rows)
}

/// The variants of an enum, each with its keys.
fn kinds(title: &str, of: &Item) -> String {
    let names = Names::of("FAULTS");
    let keys = Names::of("KEYS");
    let key = |field: &Item| {
        let is_optional = field.attributes.contains("serde(default");
        let mark = if is_optional { ", optional" } else { "" };
        let [name, description] = row(field, &keys);
        format!("{name}{mark}: {description}")
    };
    let rows = of.members().into_iter().map(|kind| {
        let keys: Vec<_> = kind.members().iter().map(key).collect();
        let [name, description] = row(&kind, &names);
        [name, description, keys.join("<br>")]
    });
    table([title, "meaning", "keys"], rows)
}

/// The options of an `options!`, each with the kinds that its pattern names.
fn options(file: &str) -> String {
    let names = Names::of("FAULTS");
    let owner = |pattern: &str| {
        let (path, fields) = pattern.split_once('{').unwrap();
        let (name, _) = names.cells(&kebab(words(path).last().unwrap()));
        match words(fields).last() {
            Some("true") => format!("{name} with `adhoc`"),
            Some("false") => format!("{name} without `adhoc`"),
            _ => name,
        }
    };
    let rows = item(file, "options!").members().into_iter().map(|option| {
        let text = format!("{} {}", option.head, option.body);
        let (_, patterns) = text.split_once(" for ").unwrap();
        let owners: Vec<_> = patterns.split('|').map(owner).collect();
        let [name, description] = row(&option, &Names::NONE);
        [name, owners.join(", "), description]
    });
    table(["option", "of", "meaning"], rows)
}

/// The fields of `Schedule`, and the keys of its `rest` that `cli/unknown.rs` accepts.
fn keys() -> String {
    let mut keys = item(MODEL, "struct Schedule").members();
    let source = fs::read_to_string(root().join("sim/src/cli/unknown.rs")).unwrap();
    let (_, list) = source.split_once("![").unwrap();
    for constant in words(list.split(']').next().unwrap()) {
        let mut imports = source
            .lines()
            .filter(|line| line.starts_with("use crate::"));
        let import = imports.find(|line| words(line).any(|word| word == constant));
        let module: Vec<_> = words(import.unwrap()).skip(2).take(2).collect();
        let file = format!("{}.rs", module.join("/"));
        keys.push(item(&file, &format!("const {constant}:")));
    }
    let rows = keys.iter().map(|key| row(key, &Names::NONE));
    let none = &Names::NONE;
    [
        table(["key", "meaning"], rows),
        members("key of `phases`", &item(MODEL, "struct Phases"), none),
        members("`store`", &item(MODEL, "enum StoreProfile"), none),
        members(
            "key of `seeds`",
            &item("env/random.rs", "enum Purpose"),
            none,
        ),
        format!(
            "A schedule has at most {} servers, {} requests, {} faults and {} MiB of text. \
             Times go up to `{}`, and seeds up to {}.",
            limits::SERVERS_MAX,
            limits::WORKLOAD_MAX,
            limits::FAULTS_MAX,
            format::TEXT_MAX >> 20,
            limits::TIME_MAX,
            limits::SEED_MAX
        ),
    ]
    .concat()
}

fn servers() -> String {
    let file = "schedule/options/server.rs";
    let mut keys = item(MODEL, "struct Server").members();
    keys.extend(item(file, "options!").members());
    let rows = keys.iter().map(|key| row(key, &Names::NONE));
    table(["key", "meaning"], rows) + &section(file, "struct PoolOption")
}

fn targets() -> String {
    let targets = item("schedule/words.rs", "enum Target").members();
    let rows = targets.iter().map(|target| {
        let name = match target.name().as_str() {
            "named" => "NAME".to_owned(),
            "driver-of" => "driver-of(CONTEXT)".to_owned(),
            name => name.to_owned(),
        };
        [code(&name), target.description().to_owned()]
    });
    table(["target", "meaning"], rows)
}

/// An enum's description, and its values.
fn values(key: &str, file: &str, head: &str, names: &Names) -> String {
    let of = item(file, head);
    format!("{}\n\n{}", of.description(), members(key, &of, names))
}

#[test]
fn schedules() {
    let none = &Names::NONE;
    let actions = &Names::of("ACTIONS");
    let requests = [
        tagged(&item(MODEL, "struct ScheduledRequest"), "what", "ask"),
        kinds("request", &item(MODEL, "enum Request")),
        options("schedule/options/request.rs"),
    ];
    let faults = [
        tagged(&item(FAULT, "struct Fault "), "kind", "kind"),
        kinds("kind", &item(FAULT, "enum FaultKind")),
        options("schedule/options/mod.rs"),
    ];
    let crash_points = [
        members(
            "`operation`",
            &item(CRASH_POINT, "enum OperationKind"),
            none,
        ),
        members("`action`", &item(CRASH_POINT, "enum CrashAction"), actions),
        members("`writes`", &item(CRASH_POINT, "enum Family"), none),
    ];
    let load = ["struct Capacity", "struct Load "].map(|head| section("schedule/load.rs", head));
    let aliases = Names::of("SETTINGS");
    let settings = settings::names().into_iter().map(|name| aliases.cell(name));
    for (part, text) in [
        ("keys", keys()),
        ("servers", servers()),
        ("targets", targets()),
        ("requests", requests.concat()),
        ("faults", faults.concat()),
        (
            "topologies",
            values("topology", FAULT, "enum Topology", none),
        ),
        ("crash points", crash_points.concat()),
        ("launches", values("`how`", FAULT, "enum LaunchFault", none)),
        ("manager", values("`how`", FAULT, "enum ManagerFault", none)),
        ("load", load.concat()),
        (
            "distance",
            section("schedule/distance.rs", "struct Distance"),
        ),
        (
            "quotas",
            section("schedule/quotas.rs", "struct ScheduledQuota"),
        ),
        ("settings", settings.collect::<Vec<_>>().join(",\n") + "."),
    ] {
        check("simulation/schedule.md", part, &text);
    }
}

/// The keys of the struct that serde reads. Most are described in the public struct that it becomes.
fn file_keys(file: &str, public: &str) -> String {
    let described = item(file, &format!("struct {public} ")).members();
    let keys = item(file, &format!("struct {public}File")).members();
    let rows = keys.iter().map(|key| {
        let name = key.name();
        let field = described.iter().find(|field| field.name() == name);
        let alias = key.attribute("alias");
        let names = Names(Vec::from_iter(
            alias.map(|it| (it.to_owned(), name.clone())),
        ));
        row(field.unwrap_or(key), &names)
    });
    table(["key", "meaning"], rows)
}

/// The elements of an array. One that names a constant takes its name from there, and its
/// description too if it has none.
fn elements(file: &str, array: &str) -> Vec<Item> {
    let mut elements = item(file, &format!("const {array}:")).members();
    for element in elements.iter_mut().filter(|it| !it.head.contains('"')) {
        let head = format!("const {}:", words(&element.head).next().unwrap());
        let constant = item(file, &head);
        let weight = element.head.split_once(',').unwrap().1;
        element.head = format!("\"{}\",{weight}", constant.name());
        if element.comment.is_empty() {
            element.comment = constant.comment;
        }
    }
    elements
}

#[test]
fn suites() {
    let names = Names::of("FAULTS");
    let list = |title, file, array| {
        let elements = elements(file, array);
        table(
            [title, "meaning"],
            elements.iter().map(|it| row(it, &names)),
        )
    };
    let weighted = |array| {
        let rows = elements(COMBINATIONS, array).into_iter().map(|element| {
            let [name, description] = row(&element, &names);
            let weight = words(&element.head).last().unwrap();
            [name, weight.to_owned(), description]
        });
        table(["combination", "weight", "meaning"], rows)
    };
    let kinds = doyen_sim::schedule::generate::swarm::KINDS;
    let kinds = kinds.map(|(kind, weight)| format!("{} {weight}", names.cells(kind).0));
    let topologies = list("topology", "schedule/generate/topology.rs", "TOPOLOGIES");
    let features = list("feature", "schedule/generate/selection.rs", "FEATURES");
    for (part, text) in [
        ("keys", file_keys("run/suite.rs", "Suite")),
        ("profile", file_keys(PROFILE, "Profile")),
        ("faults", kinds.join(",\n") + "."),
        ("topologies", topologies),
        ("combinations", weighted("COMBOS")),
        ("long combinations", weighted("RARE")),
        ("features", features),
    ] {
        check("simulation/suite.md", part, &text);
    }
}

#[test]
#[should_panic(expected = "describe `later: u32,`")]
fn a_key_without_a_description_fails() {
    let source = "struct A {\n    /// Known.\n    known: u32,\n    later: u32,\n}\n";
    members("key", &items(source)[0], &Names::NONE);
}
