//! Error codes, error classes and exit codes, from their definitions.

use super::{check, code, table};
use doyen_tests::program::root;
use std::fs;
use std::path::Path;

/// The table of a list in Markdown whose items are a code span, a colon and its meaning.
fn of_list(head: &str, list: &str) -> String {
    let rows = list.lines().map(|item| {
        let (name, meaning) = item.strip_prefix("- ").unwrap().split_once(": ").unwrap();
        [name, meaning].map(str::to_owned)
    });
    table([head, "meaning"], rows)
}

/// Fails if a source below this folder names an error class that `listed` lacks.
fn assert_classes_are_listed(folder: &Path, listed: &str) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        let is_source = [".rs", ".scala", ".py"].iter().any(|it| name.ends_with(it));
        if name.starts_with("test") {
            continue;
        }
        if path.is_dir() {
            assert_classes_are_listed(&path, listed);
        } else if is_source {
            let source = fs::read_to_string(&path).unwrap();
            for rest in source.split("\"doyen.").skip(1) {
                let class = rest.split('"').next().unwrap();
                // `Warm` is the main class of a warm JVM.
                let is_error = class.starts_with(char::is_uppercase)
                    && class.chars().all(char::is_alphabetic)
                    && class != "Warm";
                assert!(
                    !is_error || listed.contains(&format!("`doyen.{class}`")),
                    "ERROR_CLASSES lacks doyen.{class} of {}",
                    path.display()
                );
            }
        }
    }
}

/// Checks the tables that come from the two lists in the description of the OpenAPI document.
pub(super) fn check_codes_and_classes(description: &str) {
    let parts = description.split("\n\n");
    let lists: Vec<_> = parts.filter(|part| part.starts_with("- ")).collect();
    let [codes, classes] = lists[..] else {
        panic!("expected two lists in {description}");
    };
    check("reference/rest.md", "error codes", &of_list("code", codes));
    let text = of_list("class", classes);
    check("reference/errors.md", "error classes", &text);
    for folder in ["core/src", "server/crates", "server/drivers", "server/src"] {
        assert_classes_are_listed(&root().join(folder), classes);
    }
}

#[test]
fn exit_codes() {
    let read = |file: &str| fs::read_to_string(root().join(file)).unwrap();
    let source = read("server/src/client/error.rs");
    let numbers = read("server/crates/support/src/exit.rs");
    let (_, rest) = source.split_once("enum Error {\n").unwrap();
    let (variants, arms) = rest.split_once("\n}\n").unwrap();
    let mut rows = vec![(0, "Success.".to_owned())];
    for variant in variants.split_terminator("(String),") {
        let lines = variant.lines().map(str::trim);
        let comment: Vec<_> = lines.filter_map(|it| it.strip_prefix("/// ")).collect();
        let name = variant.split_whitespace().next_back().unwrap();
        let (_, arm) = arms.split_once(&format!("Self::{name}(_)")).unwrap();
        let constant = arm.split_once("exit::").unwrap().1.split(',').next();
        let declaration = format!("const {}: u8 = ", constant.unwrap());
        let number = numbers
            .split_once(&declaration)
            .unwrap()
            .1
            .split(';')
            .next();
        rows.push((number.unwrap().parse::<u8>().unwrap(), comment.join(" ")));
    }
    rows.sort_by_key(|(number, _)| *number);
    let rows = rows
        .into_iter()
        .map(|(number, meaning)| [code(&number.to_string()), meaning]);
    let text = table(["exit code", "meaning"], rows);
    check("reference/commands.md", "exit codes", &text);
}
