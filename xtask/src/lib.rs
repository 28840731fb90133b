//! What runs before the workspace is compiled: checks of the machine, downloads, and the call of Cargo.
//!
//! The tasks themselves are the programs `doyen-demo` in `demo` and `doyen-tasks` in `xtask/tasks`.

pub mod build;
pub mod conda;
pub mod demo;
pub mod java;
pub mod machine;
pub mod venv;

/// What `cargo xtask help` prints.
pub const HELP: &str = include_str!("help.txt");

/// The commands that [`HELP`] lists.
pub fn commands() -> impl Iterator<Item = &'static str> {
    let lines = HELP.lines().skip_while(|line| *line != "Commands:").skip(1);
    lines.map_while(|line| line.split_whitespace().next())
}
