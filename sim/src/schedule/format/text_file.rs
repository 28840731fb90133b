//! Reads schedules and suites as editors save them: any line ends, with a byte order mark, or in
//! UTF-16.

use super::TEXT_MAX;
use anyhow::{Context as _, Result, anyhow, bail};
use std::io::Read;
use std::path::Path;

/// Reads a file as text with `\n` line ends. An error begins with the file's name.
pub(crate) fn read_text(file: &Path) -> Result<String> {
    let limit = TEXT_MAX as u64 + 1;
    let mut bytes = Vec::new();
    let read = std::fs::File::open(file).and_then(|file| file.take(limit).read_to_end(&mut bytes));
    let text = match read {
        Ok(length) if length > TEXT_MAX => Err(anyhow!("too large: the limit is {TEXT_MAX} bytes")),
        Ok(_) => decode(&bytes),
        Err(error) => Err(error.into()),
    };
    let text = text.with_context(|| file.display().to_string())?;
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

fn decode(bytes: &[u8]) -> Result<String> {
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => utf8(rest)?,
    };
    if text.contains('\0') {
        let cause = "contains NUL bytes, as UTF-32 or UTF-16 without a byte order mark does";
        bail!("{cause}: save the file as UTF-8");
    }
    Ok(text)
}

/// Guessing a legacy code page could silently change names, so those are refused.
fn utf8(bytes: &[u8]) -> Result<String> {
    String::from_utf8(bytes.to_vec()).map_err(|error| {
        let valid = &bytes[..error.utf8_error().valid_up_to()];
        let line = valid.split(|byte| *byte == b'\n').count();
        anyhow!("line {line} is not valid UTF-8: save the file as UTF-8")
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String> {
    let (pairs, rest) = bytes.as_chunks();
    let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
    let text = String::from_utf16(&units).ok().filter(|_| rest.is_empty());
    text.context("is not valid UTF-16: save the file as UTF-8")
}

/// Adds the likely cause to a syntax error: something that came along when the text was copied from a
/// web page or a word processor.
pub(crate) fn with_hint(message: &str, text: &str, offset: usize) -> String {
    let start = text.get(..offset).and_then(|before| before.rfind('\n'));
    let line = text[start.map_or(0, |at| at + 1)..].lines().next();
    let line = line.unwrap_or_default();
    if line.starts_with("```") {
        return format!("{message} (the line is a Markdown code fence: remove it)");
    }
    let hint = line.chars().find_map(|c| match c {
        '“' | '”' | '„' | '‘' | '’' => Some((c, "a typographic quote: use \"")),
        '\u{200b}' | '\u{feff}' => Some((c, "an invisible character: remove it")),
        c if c.is_whitespace() && !c.is_ascii() => Some((c, "a special space: use a plain one")),
        _ => None,
    });
    match hint {
        Some((c, what)) => format!("{message} (the line has U+{:04X}, {what})", u32::from(c)),
        None => message.to_owned(),
    }
}
