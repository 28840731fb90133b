//! Predicts from the beginning of a script or a Python file why it will not run.
//!
//! Only what fails with certainty is an error. What may still work is a warning.

use anyhow::{anyhow, bail};

use super::encoding::{self, Encoding};

/// How much of a file is read.
pub const HEAD_BYTES: usize = 64 * 1024;

const SAVE: &str = "save it as UTF-8 without a byte order mark";
const CRLF: &str = "the script has Windows line ends (CRLF), which its interpreter may misread: \
                    convert them to LF, e.g. with dos2unix";
const SHELLS: [&str; 3] = ["sh", "bash", "dash"];

/// Whether a file is an ELF executable, or was meant to begin with `#!`.
pub fn is_meant_as_program(head: &[u8]) -> bool {
    head.starts_with(b"\x7fELF") || encoding::text(head).trim_start().starts_with("#!")
}

/// Checks the file of a job of the engine `process`, and returns a warning if there is one.
pub fn check_executable(head: &[u8]) -> anyhow::Result<Option<String>> {
    if head.starts_with(b"\x7fELF") {
        return Ok(None);
    }
    if head.starts_with(b"#!") {
        return check_line_ends(&String::from_utf8_lossy(head));
    }
    if !is_meant_as_program(head) {
        let warning = "the file is no ELF executable and does not begin with `#!`, so no job can \
                       run it: a script needs a first line such as `#!/bin/sh`";
        return Ok(Some(warning.to_owned()));
    }
    let cause = if Encoding::of_file(head) != Encoding::Utf8 {
        format!("it is in UTF-16; {SAVE}")
    } else if head.starts_with("\u{feff}".as_bytes()) {
        format!("it has a byte order mark before `#!`; {SAVE}")
    } else {
        "it has an empty line or a space before `#!`; remove that".to_owned()
    };
    Err(anyhow!("the script cannot run: {cause}"))
}

/// Checks a single file of Python source, and returns a warning if there is one.
pub fn check_python(head: &[u8]) -> anyhow::Result<Option<String>> {
    if Encoding::of_file(head) != Encoding::Utf8 {
        bail!("Python cannot read the file: it is in UTF-16; {SAVE}");
    }
    // The head may end inside a character.
    let error = str::from_utf8(head)
        .err()
        .filter(|error| error.error_len().is_some());
    let Some(error) = error.filter(|_| !head.starts_with(b"PK\x03\x04")) else {
        return Ok(None);
    };
    let text = String::from_utf8_lossy(head);
    let names_encoding = |line: &str| line.contains("coding:") || line.contains("coding=");
    let line = head[..error.valid_up_to()]
        .split(|byte| *byte == b'\n')
        .count();
    Ok((!text.lines().take(2).any(names_encoding)).then(|| {
        format!("line {line} is not valid UTF-8 (is it Latin-1?), which Python may refuse: {SAVE}")
    }))
}

/// The kernel takes a carriage return for a part of the first line's last word.
fn check_line_ends(script: &str) -> anyhow::Result<Option<String>> {
    let first = script.split('\n').next().unwrap_or_default();
    let words = first.trim_start_matches("#!").split([' ', '\t']);
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    let name = |word: &str| word.rsplit('/').next().unwrap_or_default().to_owned();
    let is_shell = |word: &&str| SHELLS.contains(&name(word).as_str());
    let fails = match words.as_slice() {
        _ if !first.contains('\r') => false,
        [program, ..] if program.contains('\r') || is_shell(program) => true,
        // `env -S` splits at a carriage return too.
        [program, argument, ..] => name(program) == "env" && !argument.starts_with('-'),
        _ => false,
    };
    if fails {
        let cause = "its first line ends in a carriage return, as on Windows (CRLF)";
        bail!("the script cannot run: {cause}; convert the line ends to LF, e.g. with dos2unix");
    }
    let is_at_risk =
        first.contains('\r') || (words.iter().any(is_shell) && script.contains("\r\n"));
    Ok(is_at_risk.then(|| CRLF.to_owned()))
}
