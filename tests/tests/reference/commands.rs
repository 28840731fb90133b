//! Commands and flags, from `--help`.

use super::check;
use doyen_tests::built::built;
use doyen_tests::program::find_doyen;
use doyen_tests::running::run;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

/// Every command has these flags, so only the program's own help shows them.
const GLOBAL_FLAGS: [&str; 2] = ["--log-format ", "-h, --help"];

/// A section with so many lines is shown once, and referred to afterwards.
const LONG_SECTION: usize = 8;

#[derive(Default)]
struct Page {
    text: String,
    /// Each long section, with the first command that has it.
    shown: BTreeMap<String, String>,
}

impl Page {
    /// Adds a command, such as `doyen contexts`, and its subcommands.
    fn add(&mut self, program: &Path, name: &str) {
        let mut command = Command::new(program);
        command.args(name.split(' ').skip(1)).arg("--help");
        let help = run(command.env("COLUMNS", "100")).unwrap();
        let hidden: &[&str] = if name.contains(' ') {
            &GLOBAL_FLAGS
        } else {
            &[]
        };
        let mut body = String::new();
        for section in sections(&help, hidden) {
            let content = section.trim_end();
            if let Some(first) = self.shown.get(content) {
                body += &format!("{} as for {first}\n\n", content.lines().next().unwrap());
            } else if content != "Options:" {
                body += &section;
                if content.lines().count() >= LONG_SECTION {
                    self.shown.insert(content.to_owned(), name.to_owned());
                }
            }
        }
        self.text += &format!("## {name}\n\n```text\n{}\n```\n\n", body.trim_end());
        for subcommand in subcommands(&help) {
            self.add(program, &format!("{name} {subcommand}"));
        }
    }
}

fn indent(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

/// Each unindented line with what is indented below it, without the `hidden` flags.
fn sections(help: &str, hidden: &[&str]) -> Vec<String> {
    const FLAG_INDENT_MAX: usize = 6;
    let mut sections = Vec::<String>::new();
    let mut is_hidden = false;
    for line in help.lines().map(str::trim_end) {
        if !line.is_empty() && indent(line) <= FLAG_INDENT_MAX {
            is_hidden = hidden.iter().any(|flag| line.trim().starts_with(flag));
            if indent(line) == 0 {
                sections.push(String::new());
            }
        }
        let section = sections.last_mut().unwrap();
        if line.is_empty() && !section.ends_with("\n\n") {
            section.push('\n');
        } else if !line.is_empty() && !is_hidden {
            *section += &format!("{line}\n");
        }
    }
    sections
}

/// They are listed between the usage and the arguments or options.
fn subcommands(help: &str) -> impl Iterator<Item = &str> {
    help.lines()
        .skip_while(|line| !line.starts_with("Usage:"))
        .take_while(|line| !matches!(*line, "Arguments:" | "Options:"))
        .filter(|line| indent(line) == 2)
        .filter_map(|line| line.split_whitespace().next())
        .filter(|name| *name != "help")
}

#[test]
fn of_the_server() {
    let mut page = Page::default();
    page.add(find_doyen(), "doyen");
    check("reference/commands.md", "commands", &page.text);
}

#[test]
fn of_the_simulator() {
    let mut page = Page::default();
    page.add(&built("doyen-sim"), "doyen-sim");
    check("simulation/commands.md", "commands", &page.text);
}
