//! Writes configurations as compact JSON with sorted keys, and with numbers as they were written.
//!
//! Only spellings that JSON forbids change: `007` becomes `7`, and `1.` becomes `1.0`.

use super::lexer::{Kind, Lexer};
use super::limits::DEPTH_MAX;
use super::value::{Located, Tree};
use doyen_support::allowance::{self, Scope};
use hocon::ScalarType;
use std::ops::Range;

/// A resolved value as JSON.
pub(super) fn write(value: &Located, out: &mut Vec<u8>) {
    match &value.tree {
        Tree::Scalar(scalar) => write_scalar(&scalar.raw, scalar.value_type, out),
        Tree::List(items) => {
            out.push(b'[');
            for (index, item) in items.iter().enumerate() {
                out.extend((index > 0).then_some(b','));
                write(item, out);
            }
            out.push(b']');
        }
        Tree::Map(fields) => {
            out.push(b'{');
            for (index, (key, value)) in fields.iter().enumerate() {
                out.extend((index > 0).then_some(b','));
                write_scalar(key, ScalarType::String, out);
                out.push(b':');
                write(value, out);
            }
            out.push(b'}');
        }
    }
}

fn write_scalar(text: &str, kind: ScalarType, out: &mut Vec<u8>) {
    match kind {
        ScalarType::Number => write_number(text, out),
        ScalarType::Boolean | ScalarType::Null => out.extend(text.as_bytes()),
        // Writing a string into memory cannot fail.
        _ => serde_json::to_writer(out, text).unwrap_or_default(),
    }
}

/// Keeps every digit. Only what JSON forbids is changed: `007`, `-.5` and `1.`.
fn write_number(text: &str, out: &mut Vec<u8>) {
    out.extend(text.starts_with('-').then_some(b'-'));
    let digits = text.trim_start_matches('-').trim_start_matches('0');
    let mut rest = digits.bytes().peekable();
    out.extend((!rest.peek().is_some_and(u8::is_ascii_digit)).then_some(b'0'));
    while let Some(byte) = rest.next() {
        out.push(byte);
        if byte == b'.' && !rest.peek().is_some_and(u8::is_ascii_digit) {
            out.push(b'0');
        }
    }
}

/// The same result without a tree, for a JSON object that has no key twice. A tree takes up to a
/// hundred times the memory of its text. `None` means that the parser must read the text.
pub(super) fn copy(text: &str) -> Option<Vec<u8>> {
    let mut copier = Copier {
        lexer: Lexer::new(text, 0),
        out: Vec::with_capacity(text.len()),
    };
    (copier.next()? == Kind::Mark('{')).then_some(())?;
    copier.object(1)?;
    (copier.next()? == Kind::End).then_some(copier.out)
}

struct Copier<'t> {
    lexer: Lexer<'t>,
    out: Vec<u8>,
}

/// Where a field lies in the output.
struct Field {
    whole: Range<usize>,
    key_end: usize,
}

impl<'t> Copier<'t> {
    fn next(&mut self) -> Option<Kind<'t>> {
        loop {
            match self.lexer.next().ok()?.kind {
                Kind::Newline => {}
                other => return Some(other),
            }
        }
    }

    fn value(&mut self, first: &Kind<'_>, depth: usize) -> Option<()> {
        match first {
            Kind::Quoted(text) => write_scalar(text, ScalarType::String, &mut self.out),
            Kind::Bare(text, kind) => write_scalar(text, *kind, &mut self.out),
            Kind::Mark('{') if depth < DEPTH_MAX => self.object(depth + 1)?,
            Kind::Mark('[') if depth < DEPTH_MAX => {
                self.out.push(b'[');
                self.elements(']', |copier, first| copier.value(first, depth + 1))?;
                self.out.push(b']');
            }
            _ => return None,
        }
        Some(())
    }

    /// Calls `element` with the first token of each element, up to the closing bracket.
    fn elements(
        &mut self,
        close: char,
        mut element: impl FnMut(&mut Self, &Kind<'t>) -> Option<()>,
    ) -> Option<()> {
        let mut first = self.next()?;
        if first == Kind::Mark(close) {
            return Some(());
        }
        loop {
            element(self, &first)?;
            match self.next()? {
                Kind::Mark(',') => self.out.push(b','),
                other => return (other == Kind::Mark(close)).then_some(()),
            }
            first = self.next()?;
        }
    }

    fn object(&mut self, depth: usize) -> Option<()> {
        self.out.push(b'{');
        let start = self.out.len();
        let _fields_memory = Scope::begin();
        let mut fields = Vec::new();
        self.elements('}', |copier, key| {
            matches!(key, Kind::Quoted(_)).then_some(())?;
            let begin = copier.out.len();
            copier.value(key, depth)?;
            let key_end = copier.out.len() - 1;
            (copier.next()? == Kind::Mark(':')).then_some(())?;
            copier.out.push(b':');
            let first = copier.next()?;
            copier.value(&first, depth)?;
            let whole = begin..copier.out.len();
            fields.push(Field { whole, key_end });
            allowance::spend(size_of::<Field>()).ok()
        })?;
        let out = &self.out;
        let key = |field: &Field| &out[field.whole.start..field.key_end];
        if !fields.is_sorted_by(|a, b| key(a) < key(b)) {
            fields.sort_unstable_by_key(key);
            fields.is_sorted_by(|a, b| key(a) < key(b)).then_some(())?;
            let mut sorted = Vec::with_capacity(out.len() - start);
            for field in fields {
                sorted.extend((!sorted.is_empty()).then_some(b','));
                sorted.extend_from_slice(&out[field.whole]);
            }
            self.out[start..].copy_from_slice(&sorted);
        }
        self.out.push(b'}');
        Some(())
    }
}
