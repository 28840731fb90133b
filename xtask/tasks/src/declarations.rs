//! Finds the test functions of a source file, and the needs that their attributes state.
//!
//! `ci` checks the result against the tests that were compiled.

use anyhow::{Context, Result};
use doyen_tests::needs::Need;
use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};
use syn::{Attribute, Expr, ExprLit, File, Item, Lit, Macro, Meta};

/// A function with `#[test]` or `#[tokio::test]`.
pub(crate) struct TestFunction<'a> {
    /// Its path from the root of the file: `tests::name` in an inline module.
    pub(crate) name: String,
    /// The line of its first attribute, from 1.
    pub(crate) first_line: usize,
    /// The line of its first statement, from 1.
    pub(crate) line: usize,
    /// The lines between its braces.
    pub(crate) body: Vec<&'a str>,
    /// The list of its needs, as it is written.
    declared: Option<String>,
}

impl TestFunction<'_> {
    /// Its needs; none if it states none.
    ///
    /// # Errors
    /// A word that names no need.
    pub(crate) fn needs(&self) -> Result<Vec<Need>> {
        let Some(list) = &self.declared else {
            return Ok(Vec::new());
        };
        let need = |name: &str| {
            Need::named(name.trim())
                .with_context(|| format!("`{name}` is no need: use names from tests/src/needs.rs"))
        };
        list.split(',').map(need).collect()
    }
}

/// The list in `#[needs(A, B)]`, or in `#[ignore = "needs A, B"]` where a crate cannot use `doyen-tests`.
fn declaration(attribute: &Attribute) -> Option<String> {
    match &attribute.meta {
        Meta::List(list) if is_named(attribute, "needs") => Some(list.tokens.to_string()),
        Meta::NameValue(pair) if is_named(attribute, "ignore") => match &pair.value {
            Expr::Lit(ExprLit {
                lit: Lit::Str(reason),
                ..
            }) => reason.value().strip_prefix("needs ").map(str::to_owned),
            _ => None,
        },
        _ => None,
    }
}

/// The tests in the text of a Rust file. One that does not parse has none; the compiler reports it.
pub(crate) fn test_functions(text: &str) -> Vec<TestFunction<'_>> {
    let mut found = Vec::new();
    // Parsing is slow without optimisation, and many files have no test.
    let has_tests = text.contains("#[test") || text.contains("::test");
    if has_tests && let Ok(file) = syn::parse_file(text) {
        let lines: Vec<&str> = text.lines().collect();
        collect(&file.items, "", &lines, &mut found);
    }
    found
}

/// `module` is the path of the items, empty or ending with `::`.
fn collect<'a>(items: &[Item], module: &str, lines: &[&'a str], found: &mut Vec<TestFunction<'a>>) {
    for item in items {
        match item {
            Item::Fn(function) if function.attrs.iter().any(|it| is_named(it, "test")) => {
                let braces = function.block.brace_token.span;
                let opening = braces.open().start().line;
                let body = lines.get(opening..braces.close().start().line - 1);
                found.push(TestFunction {
                    name: format!("{module}{}", function.sig.ident),
                    first_line: function.attrs[0].pound_token.span.start().line,
                    line: opening + 1,
                    body: body.unwrap_or_default().to_vec(),
                    declared: function.attrs.iter().find_map(declaration),
                });
            }
            Item::Mod(inner) => {
                if let Some((_, items)) = &inner.content {
                    collect(items, &format!("{module}{}::", inner.ident), lines, found);
                }
            }
            Item::Macro(call) => collect(&items_of(&call.mac), module, lines, found),
            _ => {}
        }
    }
}

fn is_named(attribute: &Attribute, name: &str) -> bool {
    let last = attribute.path().segments.last();
    last.is_some_and(|segment| segment.ident == name)
}

/// The items in a macro such as `proptest!`, without their parameters: `x in strategy` is not Rust.
fn items_of(call: &Macro) -> Vec<Item> {
    let tokens = call.tokens.clone().into_iter().map(|token| match token {
        TokenTree::Group(group) if group.delimiter() == Delimiter::Parenthesis => {
            Group::new(Delimiter::Parenthesis, TokenStream::new()).into()
        }
        token => token,
    });
    syn::parse2::<File>(tokens.collect()).map_or(Vec::new(), |file| file.items)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_modules_and_needs() {
        let text = "fn helper() {\n}\n#[needs(Heavy, Spark)]\n\
            #[tokio::test(flavor = \"x\")]\nasync fn long()\n{\n}\n\
            mod tests {\n    #[test]\n    #[ignore = \"needs Root\"]\n    fn inner() {}\n}\n\
            #[test]\n#[ignore = \"a child\"]\nfn empty() {}\n\
            #[doyen_tests::needs(Sprak)]\n#[test]\nfn wrong() {}\n";
        let found = test_functions(text);
        let names: Vec<_> = found.iter().map(|test| test.name.as_str()).collect();
        assert_eq!(names, ["long", "tests::inner", "empty", "wrong"]);
        assert_eq!(found[0].line, 7);
        assert_eq!(found[0].needs().unwrap(), [Need::Heavy, Need::Spark]);
        assert_eq!(found[1].needs().unwrap(), [Need::Root]);
        assert_eq!(found[2].needs().unwrap(), []);
        assert!(
            found[3]
                .needs()
                .unwrap_err()
                .to_string()
                .contains("`Sprak`")
        );
    }

    #[test]
    fn searches_macros_but_not_strings() {
        let text = "const SAMPLE: &str = \"\n#[test]\nfn quoted() {\n}\n\";\n\
            proptest! {\n#![proptest_config(few())]\n#[test]\nfn law(x in 0..9) {\nholds(x);\n}\n}\n";
        let found = test_functions(text);
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].name, "law");
        assert_eq!(found[0].body, ["holds(x);"]);
    }
}
