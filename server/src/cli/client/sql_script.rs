//! Finds the ends of the statements that are typed at the prompt. Spark parses each by itself.

/// The statements without their semicolons; `None` while the last one has not ended.
///
/// `BEGIN ... END` has semicolons of its own, so it lasts until the text ends with `END;`.
pub(super) fn split(text: &str) -> Option<Vec<&str>> {
    let mut statements = Vec::new();
    let mut start = 0;
    let mut words: Vec<&str> = Vec::new();
    let mut at = 0;
    while at < text.len() {
        let token = &text[at..at + token_length(&text[at..])?];
        if token == ";" && is_whole(&words) {
            if !std::mem::take(&mut words).is_empty() {
                statements.push(text[start..at].trim());
            }
            start = at + 1;
        } else if !is_blank(token) {
            words.push(token);
        }
        at += token.len();
    }
    words.is_empty().then_some(statements)
}

/// Whether a statement certainly leaves its session as it is.
pub(super) fn keeps_no_state(statement: &str) -> bool {
    let word = statement.split(|c: char| !c.is_alphabetic()).next();
    let stateless = ["select", "with", "show", "desc", "describe", "insert"];
    word.is_some_and(|word| stateless.iter().any(|it| it.eq_ignore_ascii_case(word)))
}

fn is_blank(token: &str) -> bool {
    token.starts_with("--") || token.starts_with("/*") || token.trim().is_empty()
}

fn is_whole(words: &[&str]) -> bool {
    let is = |word: &&str, keyword: &str| word.eq_ignore_ascii_case(keyword);
    if !words.first().is_some_and(|first| is(first, "begin")) {
        return true;
    }
    // Only a block ends with `END` right after a semicolon or its own `BEGIN`.
    let closes = |pair: &&[&str]| is(&pair[1], "end") && (pair[0] == ";" || is(&pair[0], "begin"));
    let ends_other = |three: &&[&str]| closes(&&three[..2]) && three[2] != ";";
    let ends =
        words.windows(2).filter(closes).count() - words.windows(3).filter(ends_other).count();
    ends >= words.iter().filter(|word| is(word, "begin")).count()
}

/// `None` for a string, name or comment that is still open.
fn token_length(text: &str) -> Option<usize> {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    match *text.as_bytes() {
        [b'-', b'-', ..] => Some(text.find('\n').unwrap_or(text.len())),
        [b'/', b'*', ..] => comment_length(text.as_bytes()),
        [b'r' | b'R', quote @ (b'\'' | b'"'), ..] => Some(text[2..].find(char::from(quote))? + 3),
        [b'`', ..] => Some(text[1..].find('`')? + 2),
        [quote @ (b'\'' | b'"'), ..] => {
            let mut is_escaped = false;
            let end = text.bytes().skip(1).position(|byte| {
                let is_end = byte == quote && !is_escaped;
                is_escaped = byte == b'\\' && !is_escaped;
                is_end
            });
            Some(end? + 2)
        }
        _ if text.starts_with(is_word) => Some(text.find(|c| !is_word(c)).unwrap_or(text.len())),
        _ => text.chars().next().map(char::len_utf8),
    }
}

/// Spark's comments nest.
fn comment_length(text: &[u8]) -> Option<usize> {
    let mut depth = 0;
    let mut at = 0;
    loop {
        match text.get(at..at + 2)? {
            b"/*" => depth += 1,
            b"*/" if depth == 1 => return Some(at + 2),
            b"*/" => depth -= 1,
            _ => {
                at += 1;
                continue;
            }
        }
        at += 2;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn semicolon_ends_a_statement() {
        for whole in [
            "select ';'",
            r"select 'it\'s;', 'a\\'",
            r#"select r'\', `a;b`, "é;""#,
            "select 1 -- a;\n+ 1",
            "select /* a; /* b; */ c; */ 1",
            "begin select case when a then 1 end; if a then select 1; end if; end",
            "BEGIN BEGIN SELECT 1; END; SELECT 2; END",
        ] {
            let text = format!("{whole} ;; use a; -- done");
            assert_eq!(split(&text), Some(vec![whole, "use a"]));
            for (end, _) in whole.char_indices().skip(1) {
                assert_eq!(split(&whole[..end]), None, "{}", &whole[..end]);
            }
        }
        assert_eq!(split(" -- nothing"), Some(Vec::new()));
    }
}
