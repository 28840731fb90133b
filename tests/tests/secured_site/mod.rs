//! `doyen init`, and certificates that cannot work.

mod authority;
mod certificates;
mod init;

use doyen_tests::cli::{self, Run};
use std::path::Path;

/// Runs `doyen` in a folder, expects this exit code, and returns all that it printed.
#[track_caller]
fn doyen(folder: &Path, line: &str, code: i32) -> String {
    let ended = cli::doyen(line).current_dir(folder).run();
    let text = ended.text();
    assert_eq!(ended.code, Some(code), "doyen {line}: {text}");
    text
}
