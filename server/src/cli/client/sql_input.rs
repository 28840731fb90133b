//! The line editor of the prompt, with its history.

use super::sql_script;
use crate::client::error::Error;
use doyen_support::text;
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::FileHistory;
use rustyline::validate::{ValidationContext, ValidationResult, Validator};
use rustyline::{Behavior, Config, Editor, Helper};
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

const PROMPT: &str = "sql> ";
const HISTORY_ENTRIES: usize = 1_000;

pub(super) struct Input {
    editor: Editor<Statements, FileHistory>,
    history: Option<PathBuf>,
}

/// Lets Enter begin another line until the statement has ended.
struct Statements;

impl Input {
    pub(super) fn open() -> Result<Self, Error> {
        let config = Config::builder().max_history_size(HISTORY_ENTRIES);
        let config = config.map_err(|error| failed(&error))?;
        // The rows may go to a file.
        let config = config.behavior(Behavior::PreferTerm);
        let editor = Editor::with_config(config.history_ignore_space(true).build());
        let mut editor = editor.map_err(|error| failed(&error))?;
        editor.set_helper(Some(Statements));
        let history = history_file();
        if let Some(file) = history.as_ref().filter(|file| file.exists())
            && let Err(error) = editor.load_history(file)
        {
            text::error(&format!("doyen: cannot read {}: {error}", file.display()));
        }
        Ok(Self { editor, history })
    }

    /// Blocks until the user has typed whole statements. `None` when they leave.
    pub(super) fn read(&mut self) -> Result<Option<String>, Error> {
        loop {
            match self.editor.readline(PROMPT) {
                Ok(text) if is_exit(&text) => return Ok(None),
                Ok(text) => {
                    self.remember(&text);
                    return Ok(Some(text));
                }
                Err(ReadlineError::Interrupted) => {}
                Err(ReadlineError::Eof) => return Ok(None),
                Err(error) => return Err(failed(&error)),
            }
        }
    }

    fn remember(&mut self, text: &str) {
        if self.editor.add_history_entry(text).unwrap_or(false)
            && let Some(file) = self.history.take()
        {
            let mut private = DirBuilder::new();
            private.recursive(true).mode(0o700);
            let folder = private.create(file.parent().unwrap_or(&file));
            let saved = folder.map_err(ReadlineError::Io);
            match saved.and_then(|()| self.editor.append_history(&file)) {
                Ok(()) => self.history = Some(file),
                Err(error) => text::error(&format!(
                    "doyen: the history is not saved in {}: {error}",
                    file.display()
                )),
            }
        }
    }
}

fn history_file() -> Option<PathBuf> {
    let named = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from);
    let state = named.filter(|folder| folder.is_absolute());
    let state = state.or_else(|| Some(std::env::home_dir()?.join(".local/state")));
    Some(state?.join("doyen/sql-history"))
}

fn is_exit(text: &str) -> bool {
    let word = text.trim().trim_end_matches(';').trim_end().to_lowercase();
    ["exit", "quit", "\\q"].contains(&word.as_str())
}

fn failed(error: &ReadlineError) -> Error {
    Error::Failed(format!("cannot read the terminal: {error}"))
}

impl Validator for Statements {
    fn validate(&self, context: &mut ValidationContext<'_>) -> rustyline::Result<ValidationResult> {
        let text = context.input();
        Ok(match is_exit(text) || sql_script::split(text).is_some() {
            true => ValidationResult::Valid(None),
            false => ValidationResult::Incomplete,
        })
    }
}

impl Completer for Statements {
    type Candidate = String;
}

impl Hinter for Statements {
    type Hint = String;
}

impl Highlighter for Statements {}

impl Helper for Statements {}
