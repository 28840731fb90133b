//! The syntax of Shiro's ini files. Messages name lines and keys, never values: those may be passwords.
//!
//! Shiro takes almost any line for an entry, so a typo there creates a user. Here it is an error.

use super::warnings::Warnings;
use anyhow::{anyhow, bail};
use doyen_support::encoding;
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Section {
    /// Also what precedes the first header.
    Main,
    Users,
    Roles,
    Urls,
}

/// One `key = value`.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Line {
    pub(super) number: usize,
    pub(super) section: Section,
    pub(super) key: String,
    /// What stands between key and value, without spaces: `=`, `:`, several of these, or nothing.
    pub(super) separator: String,
    pub(super) value: String,
}

impl Line {
    pub(super) fn error(&self, message: &str) -> anyhow::Error {
        anyhow!("{}: {}: {message}", self.number, self.key)
    }

    pub(super) fn warn(&self, warnings: &mut Warnings, message: &str) {
        warnings.add(self.number, format!("{}: {message}", self.key));
    }
}

pub(super) fn parse(text: &str, warnings: &mut Warnings) -> anyhow::Result<Vec<Line>> {
    let trimmed = encoding::trimmed_lines(text);
    let mut physical = (1..).zip(trimmed).filter(|(_, line)| !is_comment(line));
    let mut lines = Vec::new();
    // The line of the last header, and its section if that is known.
    let mut header = (1, Some(Section::Main));
    let mut first_headers = BTreeMap::new();
    let mut keys = BTreeMap::new();
    while let Some((number, first)) = physical.next() {
        if first.is_empty() {
            continue;
        }
        if first.starts_with('[') {
            header = (number, section(number, first)?);
            match header.1 {
                None => warnings.add(number, UNKNOWN_SECTION),
                Some(section) => {
                    let earlier = *first_headers.entry(section).or_insert(number);
                    if earlier != number {
                        warnings.add(number, repeated_section(earlier));
                    }
                }
            }
            continue;
        }
        encoding::check(first).map_err(|error| anyhow!("{number}: {error}"))?;
        let section = header.1;
        let section = section.ok_or_else(|| anyhow!("{}: {UNKNOWN_SECTION}", header.0))?;
        first_headers.entry(section).or_insert(number);
        let joined = join(number, first, section, &mut physical)?;
        let (key, separator, value) =
            split(&joined).ok_or_else(|| anyhow!("{number}: expected KEY = VALUE"))?;
        let line = Line {
            number,
            section,
            key,
            separator,
            value: value.to_owned(),
        };
        if let Some(earlier) = keys.insert((section, line.key.clone()), number) {
            let message = format!("this replaces line {earlier}: remove one of them");
            line.warn(warnings, &message);
        }
        lines.push(line);
    }
    Ok(lines)
}

const UNKNOWN_SECTION: &str =
    "unknown section: expected [main], [users], [roles] or [urls], in lower case";

fn repeated_section(earlier: usize) -> String {
    format!(
        "this section began at line {earlier} already; Doyen reads both parts, and Shiro only the \
         last: join them"
    )
}

fn is_comment(text: &str) -> bool {
    text.starts_with(['#', ';'])
}

/// The section of a line that begins with `[`; `None` for an unknown name.
fn section(number: usize, line: &str) -> anyhow::Result<Option<Section>> {
    let parts = line[1..].split_once(']');
    let parts = parts.filter(|(_, rest)| rest.is_empty() || is_comment(rest.trim_start()));
    let (name, _) = parts.unwrap_or((line, ""));
    encoding::check(name).map_err(|error| anyhow!("{number}: {error}"))?;
    if parts.is_none() {
        bail!("{number}: expected a header such as [users], alone on its line");
    }
    Ok(match name.trim() {
        "main" => Some(Section::Main),
        "users" => Some(Section::Users),
        "roles" => Some(Section::Roles),
        "urls" => Some(Section::Urls),
        _ => None,
    })
}

/// Appends the lines that a backslash announces. A stray one must not swallow a header or an entry.
fn join<'a>(
    number: usize,
    first: &str,
    section: Section,
    rest: &mut impl Iterator<Item = (usize, &'a str)>,
) -> anyhow::Result<String> {
    let is_entry = |text: &str| {
        matches!(section, Section::Users | Section::Roles)
            && split(text).is_some_and(|(_, separator, value)| {
                // Base64 ends with `=`.
                separator.contains('=') && !value.is_empty() && !value.starts_with(',')
            })
    };
    let mut line = first.to_owned();
    let mut last = (number, first);
    while (last.1.len() - last.1.trim_end_matches('\\').len()) % 2 == 1 {
        line.pop();
        let next = rest.next();
        let next =
            next.filter(|(_, next)| !(next.is_empty() || next.starts_with('[') || is_entry(next)));
        last = next.ok_or_else(|| {
            anyhow!(
                "{}: the line ends with a backslash, but no continuation follows: remove it, or \
                 put a password in double quotes",
                last.0
            )
        })?;
        encoding::check(last.1).map_err(|error| anyhow!("{}: {error}", last.0))?;
        line.push_str(last.1);
    }
    Ok(line)
}

/// Key, separator and value. The key ends at the first `=`, `:` or space that no backslash escapes.
fn split(line: &str) -> Option<(String, String, &str)> {
    let is_separator = |c: char| c.is_whitespace() || c == '=' || c == ':';
    let mut key = String::new();
    let mut characters = line.char_indices();
    while let Some((at, character)) = characters.next() {
        match character {
            '\\' => key.extend(characters.next().map(|(_, escaped)| escaped)),
            _ if is_separator(character) => {
                let value = line[at..].trim_start_matches(is_separator);
                let separator = line[at..line.len() - value.len()].split_whitespace();
                return (!key.is_empty()).then(|| (key, separator.collect(), value));
            }
            _ => key.push(character),
        }
    }
    None
}

/// A part of a value between commas.
pub(super) struct Item {
    pub(super) text: String,
    /// Outside quotes, it has what its author probably meant as a comment.
    pub(super) has_comment: bool,
}

/// Splits at commas outside double quotes. Inside quotes, two quotes stand for one.
pub(super) fn items(value: &str) -> Vec<Item> {
    let mut items = Vec::new();
    let mut text = String::new();
    let mut has_comment = false;
    let mut is_quoted = false;
    let mut finish = |text: &mut String, has_comment: &mut bool| {
        items.push(Item {
            text: std::mem::take(text).trim().to_owned(),
            has_comment: std::mem::take(has_comment),
        });
    };
    let mut characters = value.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '"' if is_quoted && characters.next_if_eq(&'"').is_some() => text.push('"'),
            '"' => is_quoted = !is_quoted,
            ',' if !is_quoted => finish(&mut text, &mut has_comment),
            '#' | ';' if !is_quoted => {
                // A password or the name of a group may begin with `#`.
                has_comment |= match text.trim_start() {
                    "" => characters.peek().is_none_or(|next| next.is_whitespace()),
                    before => before.ends_with(char::is_whitespace),
                };
                text.push(character);
            }
            _ => text.push(character),
        }
    }
    finish(&mut text, &mut has_comment);
    items
}
