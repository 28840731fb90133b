//! Java's properties format, as Spark reads it.

use std::str::Chars;

/// All that Java takes for white space within a line.
const SPACES: [char; 3] = [' ', '\t', '\u{c}'];

/// One entry. No `Debug`: it may hold a secret.
pub struct Property {
    /// Where it begins, from 1.
    pub line: usize,
    pub key: String,
    pub value: String,
}

#[derive(Debug, thiserror::Error)]
#[error(
    "line {0} has a \\u without the four hexadecimal digits of a character: write a backslash as \\\\"
)]
pub struct BadEscape(usize);

/// The entries of a file as editors save it. Unlike Java, this skips byte order marks, which
/// concatenated files also have at the start of inner lines.
pub fn parse(text: &str) -> Result<Vec<Property>, BadEscape> {
    entries(text, |line| line.trim_start_matches('\u{feff}'))
}

/// The entries that Spark itself finds.
pub(super) fn parse_as_spark(text: &str) -> Result<Vec<Property>, BadEscape> {
    entries(text, |line| line)
}

fn entries(text: &str, clean: fn(&str) -> &str) -> Result<Vec<Property>, BadEscape> {
    let text = text.replace("\r\n", "\n");
    let lines = text.split(['\n', '\r']).map(clean);
    let mut lines = (1..).zip(lines.map(|line| line.trim_start_matches(SPACES)));
    let mut found = Vec::new();
    while let Some((line, mut part)) = lines.next() {
        if matches!(part, "" | "\\") || part.starts_with(['#', '!']) {
            continue;
        }
        let mut entry = part.to_owned();
        while (part.len() - part.trim_end_matches('\\').len()) % 2 == 1 {
            entry.pop();
            part = lines.next().map_or("", |(_, next)| next);
            entry.push_str(part);
        }
        let (key, value) = split(&entry);
        let (key, value) = unescape(key).zip(unescape(value)).ok_or(BadEscape(line))?;
        let value = trimmed(&value).to_owned();
        found.push(Property { line, key, value });
    }
    Ok(found)
}

/// Spark trims a value after Java has read it, however it is escaped.
fn trimmed(value: &str) -> &str {
    value.trim_matches(|c| c <= ' ' && c != '\r' && c != '\n')
}

fn split(entry: &str) -> (&str, &str) {
    let mut is_escaped = false;
    let end = entry.find(|c| {
        let ends_key = !is_escaped && (c == '=' || c == ':' || SPACES.contains(&c));
        is_escaped = c == '\\' && !is_escaped;
        ends_key
    });
    let (key, rest) = entry.split_at(end.unwrap_or(entry.len()));
    let rest = rest.trim_start_matches(SPACES);
    (key, rest.strip_prefix(['=', ':']).unwrap_or(rest))
}

/// Escapes stand for units of UTF-16, so a character may take two.
fn unescape(text: &str) -> Option<String> {
    let mut units = Vec::new();
    let mut rest = text.chars();
    while let Some(first) = rest.next() {
        let character = match (first == '\\').then(|| rest.next()).flatten() {
            None => first,
            Some('n') => '\n',
            Some('r') => '\r',
            Some('t') => '\t',
            Some('f') => '\u{c}',
            Some('u') => {
                units.push(code_unit(&mut rest)?);
                continue;
            }
            Some(other) => other,
        };
        units.extend_from_slice(character.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).ok()
}

fn code_unit(rest: &mut Chars<'_>) -> Option<u16> {
    let unit = (0..4).try_fold(0, |unit, _| Some(unit * 16 + rest.next()?.to_digit(16)?))?;
    u16::try_from(unit).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_those_of_java() {
        let cases: &[(&str, &[(&str, &str)])] = &[
            ("# c\ra 1\r\n! c\\\nb:2", &[("a", "1"), ("b", "2")]),
            ("\u{feff}# c\n\u{feff}a\u{c}= =1 ", &[("a", "=1")]),
            ("a\\ b\\=\\:\\u0063=1\nd", &[("a b=:c", "1"), ("d", "")]),
            ("a=1\\\r\n  #2\\\n\nb=3\\", &[("a", "1#2"), ("b", "3")]),
            ("a=1\\ \nb=2\\\\\nc", &[("a", "1"), ("b", "2\\"), ("c", "")]),
            ("a=\\t\\ud83d\\ude00\\f\\q\\n", &[("a", "😀\u{c}q\n")]),
            ("a=\u{a0}1\u{a0}", &[("a", "\u{a0}1\u{a0}")]),
        ];
        for (text, expected) in cases {
            let found = parse(text).unwrap();
            let found: Vec<_> = found.iter().map(|it| (&*it.key, &*it.value)).collect();
            assert_eq!(found, *expected, "{text:?}");
        }
    }

    #[test]
    fn bad_escape_names_its_line() {
        for value in ["C:\\users", "\\u12", "\\u+123", "\\ud83d"] {
            assert!(matches!(parse(&format!("\ra={value}")), Err(BadEscape(2))));
        }
    }
}
