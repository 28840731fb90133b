//! `doyen-sim completions` and `doyen-sim man-pages`, generated from the command line's definition.

use super::{Arguments, Exit, Outcome, say};
use anyhow::Context as _;
use clap::{Command, CommandFactory};
use clap_complete::Shell;
use std::path::{Path, PathBuf};
use std::{fs, io};

#[derive(clap::Subcommand, Debug)]
pub(super) enum Verb {
    /// Print the completion script for a shell.
    #[command(after_help = "Examples:\n  source <(doyen-sim completions bash)")]
    Completions {
        /// The shell.
        shell: Shell,
    },
    /// Write a man page for each command.
    #[command(after_help = "Examples:\n  doyen-sim man-pages ~/.local/share/man/man1")]
    ManPages {
        /// Where the pages go; created if it is missing.
        #[arg(value_name = "DIR")]
        folder: PathBuf,
    },
}

pub(super) fn run(verb: &Verb) -> Outcome {
    let mut program = Arguments::command().disable_help_subcommand(true);
    match verb {
        Verb::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(*shell, &mut program, "doyen-sim", &mut script);
            // For bash, clap_complete 4.6 spells a program with a hyphen in two ways, and so would
            // complete nothing after a subcommand.
            let script = String::from_utf8_lossy(&script);
            say(script
                .replace("doyen__subcmd__sim", "doyen__sim")
                .trim_end());
        }
        Verb::ManPages { folder } => {
            program.build();
            fs::create_dir_all(folder)
                .and_then(|()| write_pages(&program, folder))
                .with_context(|| format!("cannot write into {}", folder.display()))?;
        }
    }
    Ok(Exit::Passed)
}

/// Writes the page of a command and those of its visible subcommands.
fn write_pages(command: &Command, folder: &Path) -> io::Result<()> {
    for verb in command.get_subcommands().filter(|verb| !verb.is_hide_set()) {
        write_pages(verb, folder)?;
    }
    let man = clap_mangen::Man::new(command.clone()).source("Doyen");
    let man = man.date(env!("CARGO_PKG_VERSION")).manual("Doyen Manual");
    let mut roff = Vec::new();
    man.render(&mut roff)?;
    // `.nf` keeps the columns of the examples.
    let roff = String::from_utf8_lossy(&roff).replace(".SH EXTRA\nExamples:", ".SH EXAMPLES\n.nf");
    fs::write(folder.join(man.get_filename()), roff)
}
