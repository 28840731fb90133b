//! The syntax of Shiro's ini files. Errors name lines and keys, never values: those may be passwords.

/// One `key = value`.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Line {
    pub(super) number: usize,
    /// `main` before the first header.
    pub(super) section: String,
    pub(super) key: String,
    pub(super) value: String,
}

impl Line {
    pub(super) fn error(&self, message: &str) -> String {
        format!("{}: {}: {message}", self.number, self.key)
    }
}

pub(super) fn parse(text: &str) -> Result<Vec<Line>, String> {
    let mut lines = Vec::new();
    let mut section = "main";
    let mut physical = (1..).zip(text.lines().map(str::trim));
    while let Some((number, first)) = physical.next() {
        if first.is_empty() || first.starts_with(['#', ';']) {
            continue;
        }
        if let Some(name) = first
            .strip_prefix('[')
            .and_then(|rest| rest.strip_suffix(']'))
        {
            section = name.trim();
            continue;
        }
        let mut line = first.to_owned();
        while (line.len() - line.trim_end_matches('\\').len()) % 2 == 1 {
            line.pop();
            line.push_str(physical.next().map_or("", |(_, next)| next));
        }
        let (key, value) = split(&line).ok_or(format!("{number}: expected KEY = VALUE"))?;
        lines.push(Line {
            number,
            section: section.to_owned(),
            key,
            value: value.to_owned(),
        });
    }
    Ok(lines)
}

/// The key ends at the first `=`, `:` or space that no backslash escapes.
fn split(line: &str) -> Option<(String, &str)> {
    let is_separator = |c: char| c.is_whitespace() || c == '=' || c == ':';
    let mut key = String::new();
    let mut characters = line.char_indices();
    while let Some((at, character)) = characters.next() {
        match character {
            '\\' => key.extend(characters.next().map(|(_, escaped)| escaped)),
            _ if is_separator(character) => {
                let value = line[at..].trim_start_matches(is_separator);
                return (!key.is_empty()).then_some((key, value));
            }
            _ => key.push(character),
        }
    }
    None
}

/// Splits at commas outside double quotes. Inside quotes, two quotes stand for one.
pub(super) fn items(value: &str) -> Vec<String> {
    let (mut items, mut item) = (Vec::new(), String::new());
    let mut is_quoted = false;
    let mut characters = value.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '"' if is_quoted && characters.next_if_eq(&'"').is_some() => item.push('"'),
            '"' => is_quoted = !is_quoted,
            ',' if !is_quoted => items.push(std::mem::take(&mut item)),
            _ => item.push(character),
        }
    }
    items.push(item);
    items.iter().map(|item| item.trim().to_owned()).collect()
}
