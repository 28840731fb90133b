//! `doyen completions` and `doyen man-pages`, generated from the command line's definition.

use clap::Command;
use clap_complete::Shell;
use clap_mangen::Man;
use doyen_support::exit;
use doyen_support::text;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{fs, io};

const COMPLETIONS_EXAMPLES: &str = "\
Examples:
  source <(doyen completions bash)
  doyen completions zsh > ~/.zfunc/_doyen
  doyen completions fish > ~/.config/fish/completions/doyen.fish

The packages install these three.";

const MAN_PAGES_EXAMPLES: &str = "\
Examples:
  doyen man-pages ~/.local/share/man/man1
  man doyen-submit

The packages install them.";

#[derive(Debug, clap::Subcommand)]
pub(crate) enum ManualVerb {
    /// Print the completion script for a shell
    #[command(after_help = COMPLETIONS_EXAMPLES)]
    Completions {
        /// The shell
        shell: Shell,
    },
    /// Write a man page for each command
    #[command(after_help = MAN_PAGES_EXAMPLES)]
    ManPages {
        /// Where the pages go; created if it is missing
        #[arg(value_name = "DIR")]
        folder: PathBuf,
    },
}

pub(super) fn run(verb: &ManualVerb) -> ExitCode {
    let mut command = public_command();
    match verb {
        ManualVerb::Completions { shell } => {
            // clap_complete panics on a closed pipe, so it writes to memory.
            let mut script = Vec::new();
            clap_complete::generate(*shell, &mut command, "doyen", &mut script);
            text::line(String::from_utf8_lossy(&script).trim_end());
        }
        ManualVerb::ManPages { folder } => {
            command.build();
            let written = fs::create_dir_all(folder).and_then(|()| write_pages(&command, folder));
            if let Err(error) = written {
                let message = format!("cannot write into {}: {error}", folder.display());
                return text::fail(exit::FAILED, &message);
            }
        }
    }
    ExitCode::SUCCESS
}

/// The command line without the commands that only Doyen's own processes run. clap_complete would
/// offer those although they are hidden, and clap cannot remove a subcommand.
fn public_command() -> Command {
    let all = super::help::command();
    let public = all.get_subcommands().filter(|verb| !verb.is_hide_set());
    Command::new("doyen")
        .version(env!("CARGO_PKG_VERSION"))
        .about(all.get_about().cloned().unwrap_or_default())
        .after_help(all.get_after_help().cloned().unwrap_or_default())
        .args(all.get_arguments())
        .subcommands(public)
        .subcommand_required(true)
        .disable_help_subcommand(true)
}

/// Writes the page of a command and those of its subcommands.
fn write_pages(command: &Command, folder: &Path) -> io::Result<()> {
    let man = Man::new(command.clone())
        .date(env!("CARGO_PKG_VERSION"))
        .source("Doyen")
        .manual("Doyen Manual");
    let mut page = Vec::new();
    man.render(&mut page)?;
    // The examples are laid out in columns, which roff would fill into paragraphs.
    let page = String::from_utf8_lossy(&page).replace(".SH EXTRA\nExamples:", ".SH EXAMPLES\n.nf");
    fs::write(folder.join(man.get_filename()), page)?;
    let mut subcommands = command.get_subcommands();
    subcommands.try_for_each(|subcommand| write_pages(subcommand, folder))
}
