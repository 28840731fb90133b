//! Each variable gets a `let` of its own: `let (a, b) = (x, y);` separates a name from its value.
//!
//! The rule reads tokens, so it also sees the statements in macros.

use super::{Complaint, Source};
use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};

const REMEDY: &str = "`let (a, b) = (x, y)`: write one `let` for each variable";

/// A file that does not parse gets no complaint; the compiler reports it.
pub(super) fn check(source: &Source) -> Vec<Complaint> {
    let mut lines = Vec::new();
    if has_candidate(&source.text) {
        collect(source.text.parse().unwrap_or_default(), &mut lines);
    }
    let complaint = |line| Complaint::new(&source.path, line, REMEDY);
    lines.into_iter().map(complaint).collect()
}

/// Parsing is slow without optimisation, and most files can be ruled out by their text.
fn has_candidate(text: &str) -> bool {
    let statements = text.split("let (").skip(1);
    let mut values = statements.filter_map(|rest| rest.split_once('='));
    values.any(|(_, value)| value.trim_start().starts_with('('))
}

fn collect(stream: TokenStream, lines: &mut Vec<usize>) {
    let tokens: Vec<TokenTree> = stream.into_iter().collect();
    for (index, token) in tokens.iter().enumerate() {
        match token {
            TokenTree::Group(group) => collect(group.stream(), lines),
            TokenTree::Ident(word) if word == "let" && binds_tuple(&tokens[index + 1..]) => {
                lines.push(word.span().start().line);
            }
            _ => {}
        }
    }
}

/// Whether the tokens after a `let` are `(…) = (…);`, perhaps with a type, and are not a swap.
fn binds_tuple(tokens: &[TokenTree]) -> bool {
    let statement = tokens.split(|token| is_punct(token, ';')).next();
    let Some(
        [
            TokenTree::Group(names),
            between @ ..,
            TokenTree::Group(values),
        ],
    ) = statement
    else {
        return false;
    };
    let equals = between.iter().position(|token| is_punct(token, '='));
    let names = elements(names);
    let values = elements(values);
    let is_swap = names != values && values.iter().all(|value| names.contains(value));
    equals.is_some_and(|at| at + 1 == between.len()) && values.len() > 1 && !is_swap
}

/// The text between the commas of a tuple, without `mut`. Empty for other brackets.
fn elements(group: &Group) -> Vec<String> {
    if group.delimiter() != Delimiter::Parenthesis {
        return Vec::new();
    }
    let words = group.stream().into_iter().map(|token| token.to_string());
    let words: Vec<String> = words.filter(|word| word != "mut").collect();
    let elements = words.split(|word| word == ",").map(<[String]>::concat);
    elements.filter(|element| !element.is_empty()).collect()
}

fn is_punct(token: &TokenTree, character: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == character)
}

#[cfg(test)]
mod tests {
    use super::super::source;
    use super::*;

    fn lines(statement: &str) -> Vec<usize> {
        let text = format!("fn f() {{\n    {statement}\n}}\n");
        let complaints = check(&source("core/src/a.rs", &text));
        complaints.iter().map(|complaint| complaint.line).collect()
    }

    #[test]
    fn tuple_of_values_is_reported() {
        for statement in [
            "let (a, b) = (x, y);",
            "let (mut a, b, (c, d)) =\n(f(1, 2), [0; 2], pair,);",
            "let (a, b): (u8, Vec<u8>) = (0, Vec::new());",
            "let (a, b) = (a.clone(), b.clone());",
            "m! { x => { let (a, b) = (x, y); } }",
        ] {
            assert_eq!(lines(statement), [2], "{statement}");
        }
    }

    #[test]
    fn other_destructuring_is_accepted() {
        for statement in [
            "let (a, b) = f(x, y);",
            "let (a, b) = (x, y).max(z);",
            "let (a, b) = (f)(x, y);",
            "let (a, b) = (*pair);",
            "let (a, mut b) = (b, a);",
            "(a, b) = (x, y);",
            "let (Some(a), Some(b)) = (x, y) else { panic!() };",
            "if let (Some(a), 1) = (x, y) {} g(a, b);",
            "g(\"let (a, b) = (x, y);\"); // let (a, b) = (x, y);",
        ] {
            assert_eq!(lines(statement), [0; 0], "{statement}");
        }
    }
}
