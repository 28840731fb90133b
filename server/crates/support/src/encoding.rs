//! Turns bytes into text without guessing.

/// Replaces bytes that are not valid in their encoding. The lexer accepts it in comments only, so a
/// Latin-1 comment is harmless and a Latin-1 value is an error with its line and column.
pub const UNDECODABLE: char = '\0';

/// The error for [`UNDECODABLE`].
pub const NOT_UTF_8: &str =
    "the text is not valid UTF-8 here (is it Latin-1 or UTF-16?): convert it to UTF-8";

/// A character encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Utf8,
    Latin1,
    Utf16Be,
    Utf16Le,
}

impl Encoding {
    /// The encoding with this `charset` name, in lower case.
    pub fn named(charset: &str) -> Option<Self> {
        match charset {
            "utf-8" | "utf8" | "us-ascii" => Some(Self::Utf8),
            "iso-8859-1" | "latin1" => Some(Self::Latin1),
            "utf-16" | "utf-16be" => Some(Self::Utf16Be),
            "utf-16le" => Some(Self::Utf16Le),
            _ => None,
        }
    }

    /// The encoding of a text file: UTF-8, unless it begins with the byte order mark of UTF-16 or
    /// with two characters that have a zero byte each, which no text in UTF-8 does.
    pub const fn of_file(bytes: &[u8]) -> Self {
        match bytes {
            [0xFE, 0xFF, ..] | [0, 1..=0xFF, 0, 1..=0xFF, ..] => Self::Utf16Be,
            [0xFF, 0xFE, ..] | [1..=0xFF, 0, 1..=0xFF, 0, ..] => Self::Utf16Le,
            _ => Self::Utf8,
        }
    }

    /// Decodes `bytes`. A byte order mark overrides this encoding.
    pub fn decode(self, bytes: &[u8]) -> String {
        let (encoding, bytes) = match bytes {
            [0xEF, 0xBB, 0xBF, rest @ ..] => (Self::Utf8, rest),
            [0xFE, 0xFF, rest @ ..] => (Self::Utf16Be, rest),
            [0xFF, 0xFE, rest @ ..] => (Self::Utf16Le, rest),
            _ => (self, bytes),
        };
        match encoding {
            Self::Utf8 => utf8(bytes),
            Self::Latin1 => bytes.iter().copied().map(char::from).collect(),
            Self::Utf16Be => utf16(bytes, u16::from_be_bytes),
            Self::Utf16Le => utf16(bytes, u16::from_le_bytes),
        }
    }
}

/// Decodes a text file: UTF-8 or UTF-16, with `\n` for every line ending.
/// Invalid bytes are harmless in a comment; [`check`] finds them elsewhere.
pub fn text(bytes: &[u8]) -> String {
    let text = Encoding::of_file(bytes).decode(bytes);
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Fails if this part of a decoded text had invalid bytes.
pub fn check(text: &str) -> Result<(), &'static str> {
    match text.contains(UNDECODABLE) {
        true => Err(NOT_UTF_8),
        false => Ok(()),
    }
}

/// The number of the first line of a decoded text that had invalid bytes, from 1.
pub(crate) fn undecodable_line(text: &str) -> Option<usize> {
    let index = text.lines().position(|line| line.contains(UNDECODABLE))?;
    Some(index + 1)
}

/// A line without surrounding white space. Concatenated files have byte order marks at the start
/// of inner lines, so those are removed too.
pub fn trim_line(line: &str) -> &str {
    line.trim_start_matches('\u{feff}').trim()
}

/// All lines, each through [`trim_line`].
pub fn trimmed_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(trim_line)
}

fn utf8(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().first().map(|_| UNDECODABLE));
    }
    text
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> String {
    let (pairs, odd) = bytes.as_chunks::<2>();
    char::decode_utf16(pairs.iter().copied().map(unit))
        .map(|decoded| decoded.unwrap_or(UNDECODABLE))
        .chain(odd.iter().map(|_| UNDECODABLE))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concatenated_files_give_clean_lines() {
        let joined = text("\u{feff}a \r\n\u{feff} b\rc".as_bytes());
        assert_eq!(trimmed_lines(&joined).collect::<Vec<_>>(), ["a", "b", "c"]);
    }
}
