//! Splits a text into tokens, one at a time.

use super::fault::{Fault, Origin};
use doyen_support::encoding::{NOT_UTF_8, UNDECODABLE};
use hocon::ScalarType;
use std::borrow::Cow;

/// The error for a line that ends in CR alone. HOCON takes CR for a space, so one comment would hide
/// the rest of such a file.
pub(super) const BARE_CR: &str =
    "a line ends with a carriage return alone: save the text with LF or CRLF line ends";

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Kind<'t> {
    /// A quoted string, without quotes and escapes.
    Quoted(Cow<'t, str>),
    /// An unquoted string, a number, a boolean or null.
    Bare(&'t str, ScalarType),
    /// `${` or `${?`. The path and the closing brace are tokens of their own.
    Substitution {
        optional: bool,
    },
    /// One of `{ } [ ] , : =`.
    Mark(char),
    /// `+=`.
    Append,
    Newline,
    End,
}

#[derive(Clone, Debug)]
pub(super) struct Token<'t> {
    pub(super) kind: Kind<'t>,
    pub(super) origin: Origin,
    /// The white space before it, on its line.
    pub(super) space: &'t str,
}

pub(super) struct Lexer<'t> {
    rest: &'t str,
    origin: Origin,
}

impl<'t> Lexer<'t> {
    pub(super) const fn new(text: &'t str, source: usize) -> Self {
        let origin = super::start(source);
        Self { rest: text, origin }
    }

    pub(super) fn next(&mut self) -> Result<Token<'t>, Fault> {
        let space = self.take_while(|c| c != '\n' && is_space(c));
        if self.rest.starts_with('#') || self.rest.starts_with("//") {
            self.comment()?;
        }
        let origin = self.origin;
        let kind = match self.rest.chars().next() {
            None => Kind::End,
            Some('\n') => self.fixed(1, Kind::Newline),
            Some(mark @ ('{' | '}' | '[' | ']' | ',' | ':' | '=')) => {
                self.fixed(1, Kind::Mark(mark))
            }
            Some('+') if self.rest.starts_with("+=") => self.fixed(2, Kind::Append),
            Some('$') if self.rest.starts_with("${") => {
                let optional = self.rest.starts_with("${?");
                self.fixed(2 + usize::from(optional), Kind::Substitution { optional })
            }
            Some('"') if self.rest.starts_with("\"\"\"") => self.triple_quoted()?,
            Some('"') => self.quoted()?,
            Some('-' | '0'..='9') => self.number()?,
            Some(first) if ends_unquoted(first) => return Err(reserved(first, origin)),
            Some(_) => self.unquoted(),
        };
        Ok(Token {
            kind,
            origin,
            space,
        })
    }

    fn take(&mut self, bytes: usize) -> &'t str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        let last_line = match taken.rsplit_once('\n') {
            None => taken,
            Some((before, last_line)) => {
                self.origin.line += 1 + before.matches('\n').count();
                self.origin.column = 1;
                last_line
            }
        };
        self.origin.column += last_line.chars().count();
        taken
    }

    fn take_while(&mut self, wanted: impl Fn(char) -> bool) -> &'t str {
        match self.rest.find(|c| !wanted(c)).unwrap_or(self.rest.len()) {
            0 => "",
            bytes => self.take(bytes),
        }
    }

    fn fixed(&mut self, bytes: usize, kind: Kind<'t>) -> Kind<'t> {
        self.take(bytes);
        kind
    }

    fn comment(&mut self) -> Result<(), Fault> {
        self.take_while(|c| c != '\n' && c != '\r');
        let origin = self.origin;
        if self.take_while(|c| c != '\n').chars().all(is_space) {
            return Ok(());
        }
        Err(Fault::at(origin, BARE_CR))
    }

    /// A number, or text that only begins like one, such as `1.2.3`.
    fn number(&mut self) -> Result<Kind<'t>, Fault> {
        let origin = self.origin;
        let text = self.take_while(|c| matches!(c, '0'..='9' | 'e' | 'E' | '+' | '-' | '.'));
        // A long identifier such as an account number keeps its leading zeros, as in the library.
        let is_identifier = text.trim_start_matches('-').starts_with('0')
            && !text.contains(['.', 'e', 'E'])
            && text.parse::<i64>().is_err();
        if !is_identifier && text.parse::<f64>().is_ok() {
            return Ok(Kind::Bare(text, ScalarType::Number));
        }
        if text.contains('+') {
            return Err(reserved('+', origin));
        }
        Ok(Kind::Bare(text, ScalarType::String))
    }

    fn unquoted(&mut self) -> Kind<'t> {
        let rest = self.rest;
        for (word, kind) in [
            ("true", ScalarType::Boolean),
            ("false", ScalarType::Boolean),
            ("null", ScalarType::Null),
        ] {
            if rest.starts_with(word) {
                return Kind::Bare(self.take(word.len()), kind);
            }
        }
        let ends = |&(at, c): &(usize, char)| {
            ends_unquoted(c) || is_space(c) || (c == '/' && rest[at..].starts_with("//"))
        };
        let end = rest.char_indices().find(ends);
        let text = self.take(end.map_or(rest.len(), |(at, _)| at));
        Kind::Bare(text, ScalarType::String)
    }

    fn triple_quoted(&mut self) -> Result<Kind<'t>, Fault> {
        let origin = self.origin;
        self.take(3);
        let Some(end) = self.rest.find("\"\"\"") else {
            return Err(Fault::at(origin, "unterminated string"));
        };
        if let Some(at) = self.rest[..end].find(UNDECODABLE) {
            self.take(at);
            return Err(Fault::at(self.origin, NOT_UTF_8));
        }
        // The last three quotes of a run close the string.
        let quotes = self.rest[end..].bytes().take_while(|b| *b == b'"').count();
        let text = self.take(end + quotes - 3);
        Ok(self.fixed(3, Kind::Quoted(text.into())))
    }

    fn quoted(&mut self) -> Result<Kind<'t>, Fault> {
        let origin = self.origin;
        let is_plain = |c| c >= ' ' && c != '"' && c != '\\';
        self.take(1);
        let mut text = Cow::from(self.take_while(is_plain));
        loop {
            match self.rest.chars().next() {
                Some('"') => return Ok(self.fixed(1, Kind::Quoted(text))),
                Some('\\') => text.to_mut().push(self.escape()?),
                None | Some('\n' | '\r') => return Err(Fault::at(origin, "unterminated string")),
                Some(UNDECODABLE) => return Err(Fault::at(self.origin, NOT_UTF_8)),
                Some(control) => {
                    let code = u32::from(control);
                    let message =
                        format!("a tab or control character in a string: write \\u{code:04x}");
                    return Err(Fault::at(self.origin, message));
                }
            }
            text.to_mut().push_str(self.take_while(is_plain));
        }
    }

    fn escape(&mut self) -> Result<char, Fault> {
        let escaped = match self.rest.as_bytes().get(1) {
            Some(same @ (b'"' | b'\\' | b'/')) => char::from(*same),
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            Some(b'u') => return self.unicode_escape(),
            _ => {
                let message = "invalid escape in a string: write \\\\ for a backslash";
                return Err(Fault::at(self.origin, message));
            }
        };
        self.take(2);
        Ok(escaped)
    }

    /// `\uXXXX`, or two of them that form a surrogate pair.
    fn unicode_escape(&mut self) -> Result<char, Fault> {
        let unit = |at: usize| {
            let digits = self.rest.get(at..at + 6)?.strip_prefix("\\u")?;
            u16::from_str_radix(digits, 16)
                .ok()
                .filter(|_| !digits.starts_with('+'))
        };
        let decoded = char::decode_utf16([0, 6].into_iter().map_while(unit)).next();
        let message = match decoded {
            Some(Ok(escaped)) => {
                self.take(6 * escaped.len_utf16());
                return Ok(escaped);
            }
            Some(Err(_)) => "this \\u escape is half of a surrogate pair",
            None => "\\u needs four hexadecimal digits: write \\\\ for a backslash",
        };
        Err(Fault::at(self.origin, message))
    }
}

/// White space as Java defines it, with the no-break spaces and the byte order mark.
fn is_space(c: char) -> bool {
    matches!(c, '\u{1c}'..='\u{1f}' | '\u{feff}') || (c.is_whitespace() && c != '\u{85}')
}

fn ends_unquoted(c: char) -> bool {
    !c.is_ascii_alphanumeric() && (c < ' ' || "$\"{}[]:=,+#`^?!@*&\\".contains(c))
}

fn reserved(c: char, origin: Origin) -> Fault {
    let message = match c {
        UNDECODABLE => NOT_UTF_8.to_owned(),
        ..' ' => format!("unexpected control character {:#04x}", u32::from(c)),
        _ => {
            format!("`{c}` is not allowed outside quotes: write the key or value in double quotes")
        }
    };
    Fault::at(origin, message)
}
