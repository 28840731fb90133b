//! Text that a program wrote for a terminal, as a reader would have seen it there.

use super::text::cut;
use std::str::Chars;

/// The text without escape sequences. Of a line that carriage returns rewrote, the last state is kept.
pub fn readable(text: &str) -> String {
    let plain = without_commands(text);
    let lines = plain.split('\n');
    let lines = lines.map(|line| line.rsplit('\r').find(|state| !state.is_empty()));
    let lines: Vec<&str> = lines.map(Option::unwrap_or_default).collect();
    lines.join("\n")
}

/// The text without escape sequences and control characters, except line ends and tabs.
pub fn without_commands(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    let mut rest = text.chars();
    while let Some(character) = rest.next() {
        match character {
            '\x1b' => skip_sequence(&mut rest),
            '\n' | '\r' | '\t' => plain.push(character),
            _ if character.is_control() => {}
            _ => plain.push(character),
        }
    }
    plain
}

/// The first line that is not blank, truncated to this many characters.
pub fn headline(text: &str, characters: usize) -> String {
    let text = readable(text);
    cut(text.trim().lines().next().unwrap_or_default(), characters)
}

/// Skips what follows an escape character (ECMA-48), but never a line break, nor text that
/// cannot be a part of the sequence.
fn skip_sequence(rest: &mut Chars<'_>) {
    let text = rest.as_str();
    let mut characters = text.char_indices().take_while(|(_, c)| *c != '\n');
    let last = match characters.next() {
        Some((_, '[')) => characters
            .find(|(_, c)| !(' '..='?').contains(c))
            .filter(|(_, c)| ('@'..='~').contains(c)),
        Some((_, ']')) => characters.find(|(at, c)| *c == '\x07' || text[..*at].ends_with('\x1b')),
        Some((_, ' '..='/')) => characters.next().filter(|(_, c)| c.is_ascii_graphic()),
        other => other.filter(|(_, c)| c.is_ascii_graphic()),
    };
    let end = last.map_or(0, |(at, c)| at + c.len_utf8());
    *rest = text[end..].chars();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escape_sequences_and_rewritten_lines() {
        for (written, seen) in [
            ("\x1b[1;31mrød\x1b[0m\x1b(B.", "rød."),
            ("10%\r100%\r\nnext\n", "100%\nnext\n"),
            ("\x1b]0;title\x07a\x1b]8;;http://h\x1b\\b", "ab"),
            ("cut \x1b[3\nnext\x1b", "cut [3\nnext"),
            ("\x1b[3ошибка 7 Error", "[3ошибка 7 Error"),
            ("10%\x1b[3\r20% done", "20% done"),
            ("\x1bø\x1b(ø\x1b\x1b[0m.", "ø(ø."),
        ] {
            assert_eq!(readable(written), seen);
        }
        assert_eq!(headline("\n first line\nsecond", 5), "first…");
    }
}
