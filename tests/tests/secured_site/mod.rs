//! `doyen init`, and certificates that cannot work.

mod authority;
mod certificates;
mod init;

use doyen_tests::program::find_doyen;
use std::path::Path;
use std::process::Command;

/// Runs `doyen` in a folder, expects this exit code, and returns all that it printed.
#[track_caller]
fn doyen(folder: &Path, line: &str, code: i32) -> String {
    let mut command = Command::new(find_doyen());
    let output = command
        .args(line.split_whitespace())
        .current_dir(folder)
        .output()
        .unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "doyen {line}: {text}");
    text
}
