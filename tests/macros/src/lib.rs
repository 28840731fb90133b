//! The attribute that states the prerequisites of a test. `doyen_tests::needs` lists them.

use proc_macro::{Delimiter, Group, TokenStream, TokenTree};

/// Marks a test as ignored, with its needs as the reason. When it is run all the same, it first checks
/// each need, and panics with the remedy if one is missing. It stands above `#[test]`.
#[proc_macro_attribute]
pub fn needs(list: TokenStream, function: TokenStream) -> TokenStream {
    let mut head: Vec<TokenTree> = function.into_iter().collect();
    let Some(TokenTree::Group(body)) = head.pop() else {
        return tokens(r#"compile_error!("`needs` belongs above a test function");"#);
    };
    let list = list.to_string();
    let names: Vec<&str> = list.split(',').map(str::trim).collect();
    let check = |name| tokens(&format!("::doyen_tests::needs::Need::{name}.require();"));
    let statements = names.iter().map(check).chain([body.stream()]).collect();
    let mut checked = Group::new(Delimiter::Brace, statements);
    checked.set_span(body.span());
    let mut test = tokens(&format!(r#"#[ignore = "needs {}"]"#, names.join(", ")));
    test.extend(head);
    test.extend([TokenTree::Group(checked)]);
    test
}

fn tokens(code: &str) -> TokenStream {
    code.parse().expect("a list of needs has only names")
}
