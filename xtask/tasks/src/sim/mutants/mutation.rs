//! Finds the mutations of one source file, and writes them into its text.
//!
//! | change | made to |
//! | --- | --- |
//! | `negated` | a condition of `if`, `while` or a match arm, an operand of a logical operator, or any comparison |
//! | `always-true` | an operand of a logical and, or the condition of a match arm |
//! | `always-false` | an operand of a logical or, or the condition of `if` or `while` |
//! | `deleted` | a statement that is a call or an assignment |
//!
//! Constants, arithmetic, patterns (`if let`, `let … else`), tests, assertions, macro statements
//! and arguments, `const fn` and `fmt` are not mutated.

use doyen_core::splitmix::mix;
use serde::Serialize;
use std::cmp::Reverse;
use std::fmt;
use std::ops::{Range, RangeInclusive};
use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{Attribute, BinOp, Block, Expr, Signature, Stmt};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(into = "&str")]
pub(super) enum Change {
    /// A condition has the opposite value.
    Negated,
    /// An operand of `&&`, or the guard of a match arm, is forgotten.
    AlwaysTrue,
    /// An operand of `||`, or a whole `if`, is forgotten.
    AlwaysFalse,
    /// A call or an assignment is forgotten.
    Deleted,
}

impl From<Change> for &str {
    fn from(change: Change) -> Self {
        match change {
            Change::Negated => "negated",
            Change::AlwaysTrue => "always-true",
            Change::AlwaysFalse => "always-false",
            Change::Deleted => "deleted",
        }
    }
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct Mutation {
    pub(super) file: String,
    pub(super) line: usize,
    function: String,
    pub(super) change: Change,
    /// The condition or statement, on one line.
    pub(super) code: String,
    /// How many earlier mutations of the file have the same function, change and code.
    #[serde(skip)]
    twins: usize,
    #[serde(skip)]
    bytes: Range<usize>,
    #[serde(skip)]
    pub(super) function_lines: RangeInclusive<usize>,
}

impl fmt::Display for Mutation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let change: &str = self.change.into();
        write!(
            f,
            "{}:{}: {change} `{:.100}`",
            self.file, self.line, self.code
        )
    }
}

impl Mutation {
    /// Unique in its file. It has no line number, so edits elsewhere do not change it.
    pub(super) fn name(&self) -> String {
        let change: &str = self.change.into();
        let name = format!("{}: {change} `{}`", self.function, self.code);
        match self.twins {
            0 => name,
            earlier => format!("{name} #{}", earlier + 1),
        }
    }

    /// Its place in the random order of `seed`. Edits elsewhere do not change it, so a sample can be
    /// run again after work on its survivors.
    pub(super) fn rank(&self, seed: u64) -> u64 {
        let texts = [&self.file, &self.function, &self.code].map(String::as_str);
        let texts = texts.into_iter().chain([self.change.into()]);
        let words = texts.flat_map(str::bytes).map(u64::from);
        words
            .chain([self.twins as u64])
            .fold(mix(seed), |hash, word| mix(hash ^ word))
    }

    /// The text before and after the code that puts it behind the switch `doyen_core::mutation`.
    fn wrapping(&self, number: usize) -> (String, &'static str) {
        match self.change {
            Change::Negated => (format!("crate::mutation::negate({number}, "), ")"),
            Change::AlwaysTrue => (format!("crate::mutation::force({number}, true, "), ")"),
            Change::AlwaysFalse => (format!("crate::mutation::force({number}, false, "), ")"),
            Change::Deleted => (format!("if !crate::mutation::is_on({number}) {{ "), " }"),
        }
    }
}

/// The text with these mutations, each behind its number. Every line keeps its number.
pub(super) fn apply(text: &str, mut mutations: Vec<(usize, &Mutation)>) -> String {
    // Outer ones first. Their ranges nest or are apart.
    mutations.sort_by_key(|(_, it)| (it.bytes.start, Reverse(it.bytes.end)));
    let wrapped = mutations.iter();
    let wrapped = wrapped.map(|(number, it)| (&it.bytes, it.wrapping(*number)));
    let closing = wrapped
        .clone()
        .rev()
        .map(|(bytes, (_, after))| (bytes.end, after.to_owned()));
    let opening = wrapped.map(|(bytes, (before, _))| (bytes.start, before));
    let mut insertions: Vec<_> = closing.chain(opening).collect();
    insertions.sort_by_key(|(at, _)| *at);
    let mut text = text.to_owned();
    for (at, inserted) in insertions.iter().rev() {
        text.insert_str(*at, inserted);
    }
    text
}

/// What a file holds outside of `#[cfg]`, which marks tests and checks of invariants.
#[derive(Default)]
pub(super) struct Survey<'a> {
    pub(super) mutations: Vec<Mutation>,
    /// The modules that it declares, and that have files of their own.
    pub(super) modules: Vec<String>,
    file: &'a str,
    text: &'a str,
    /// The name and the lines of the function that is being visited.
    function: Option<(String, RangeInclusive<usize>)>,
}

impl<'a> Survey<'a> {
    pub(super) fn of(file: &'a str, text: &'a str) -> syn::Result<Self> {
        let mut survey = Self {
            file,
            text,
            ..Self::default()
        };
        survey.visit_file(&syn::parse_file(text)?);
        Ok(survey)
    }

    /// A `const fn` cannot ask the switch, and `fmt` decides nothing.
    fn function(&mut self, attributes: &[Attribute], signature: &Signature, body: &Block) {
        if is_conditional(attributes) || signature.constness.is_some() || signature.ident == "fmt" {
            return;
        }
        let lines = signature.ident.span().start().line..=body.brace_token.span.close().end().line;
        let outer = self.function.replace((signature.ident.to_string(), lines));
        self.visit_block(body);
        self.function = outer;
    }

    /// `forgotten` is the change that amounts to omitting this condition.
    fn condition(&mut self, condition: &Expr, forgotten: Change) {
        match condition {
            Expr::Paren(inner) => self.condition(&inner.expr, forgotten),
            // The operands of `&&` and `||` are mutated one by one.
            Expr::Binary(binary) if matches!(binary.op, BinOp::And(_) | BinOp::Or(_)) => {}
            Expr::Let(_) => {}
            _ => {
                self.add(condition, Change::Negated);
                self.add(condition, forgotten);
            }
        }
    }

    fn add(&mut self, node: &impl Spanned, change: Change) {
        let Some((function, function_lines)) = self.function.clone() else {
            return;
        };
        let span = node.span();
        let bytes = span.byte_range();
        let words: Vec<_> = self.text[bytes.clone()].split_whitespace().collect();
        let code = words.join(" ");
        let twins = self.mutations.iter();
        let twins =
            twins.filter(|it| it.change == change && it.code == code && it.function == function);
        // A comparison is met as a condition too.
        if twins.clone().any(|it| it.bytes == bytes) {
            return;
        }
        let twins = twins.count();
        self.mutations.push(Mutation {
            file: self.file.to_owned(),
            line: span.start().line,
            function,
            change,
            code,
            twins,
            bytes,
            function_lines,
        });
    }
}

fn is_conditional(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|it| it.path().is_ident("cfg"))
}

impl Visit<'_> for Survey<'_> {
    fn visit_item_mod(&mut self, module: &syn::ItemMod) {
        match &module.content {
            _ if is_conditional(&module.attrs) => {}
            None => self.modules.push(module.ident.to_string()),
            Some(_) => visit::visit_item_mod(self, module),
        }
    }

    fn visit_item_impl(&mut self, block: &syn::ItemImpl) {
        if !is_conditional(&block.attrs) {
            visit::visit_item_impl(self, block);
        }
    }

    fn visit_item_const(&mut self, _: &syn::ItemConst) {}

    fn visit_item_fn(&mut self, function: &syn::ItemFn) {
        self.function(&function.attrs, &function.sig, &function.block);
    }

    fn visit_impl_item_fn(&mut self, function: &syn::ImplItemFn) {
        self.function(&function.attrs, &function.sig, &function.block);
    }

    fn visit_stmt(&mut self, statement: &Stmt) {
        if let Stmt::Expr(expression, Some(_)) = statement {
            let attributes = match expression {
                Expr::Call(call) => &call.attrs,
                Expr::MethodCall(call) => &call.attrs,
                Expr::Try(call) => &call.attrs,
                Expr::Await(call) => &call.attrs,
                Expr::Assign(assignment) => &assignment.attrs,
                Expr::Binary(assignment) => &assignment.attrs,
                _ => return visit::visit_stmt(self, statement),
            };
            if is_conditional(attributes) {
                return;
            }
            self.add(statement, Change::Deleted);
        }
        visit::visit_stmt(self, statement);
    }

    fn visit_pat_guard(&mut self, pattern: &syn::PatGuard) {
        self.condition(&pattern.guard, Change::AlwaysTrue);
        visit::visit_pat_guard(self, pattern);
    }

    fn visit_expr(&mut self, expression: &Expr) {
        use BinOp::{And, Eq, Ge, Gt, Le, Lt, Ne, Or};
        match expression {
            Expr::If(branch) => self.condition(&branch.cond, Change::AlwaysFalse),
            Expr::While(repetition) => self.condition(&repetition.cond, Change::AlwaysFalse),
            Expr::Binary(binary) => match binary.op {
                And(_) => {
                    self.condition(&binary.left, Change::AlwaysTrue);
                    self.condition(&binary.right, Change::AlwaysTrue);
                }
                Or(_) => {
                    self.condition(&binary.left, Change::AlwaysFalse);
                    self.condition(&binary.right, Change::AlwaysFalse);
                }
                Eq(_) | Ne(_) | Lt(_) | Le(_) | Gt(_) | Ge(_) => self.add(binary, Change::Negated),
                _ => {}
            },
            _ => {}
        }
        visit::visit_expr(self, expression);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mutations(text: &str) -> Vec<Mutation> {
        Survey::of("a.rs", text).unwrap().mutations
    }

    #[test]
    fn nested_mutations_have_own_numbers() {
        let text = "/// µ\nfn f() { if let A = a && (b < c) { x = d == e; } }";
        let all = mutations(text);
        let mutated = apply(text, all.iter().enumerate().collect());
        assert_eq!(
            mutated.replace("crate::mutation::", ""),
            "/// µ\nfn f() { if let A = a && (negate(0, force(1, true, b < c))) \
             { if !is_on(2) { x = negate(3, d == e); } } }"
        );
    }

    #[test]
    fn skips_tests_assertions_and_constants() {
        let text = "mod a; #[cfg(test)] mod b; #[cfg(test)] mod c { fn f() { g(); } }\n\
                    const fn f() { g(); }\n\
                    fn f() { debug_assert!(a < b); #[cfg(debug_assertions)] self.check(); }";
        let survey = Survey::of("a.rs", text).unwrap();
        assert_eq!(survey.modules, ["a"]);
        assert_eq!(survey.mutations.len(), 0, "{:?}", survey.mutations);
    }

    /// It does depend on the seed.
    #[test]
    fn rank_ignores_edits_elsewhere() {
        let before = mutations("fn f() { g(); g(); }");
        let after = mutations("\nfn f() { h(); g(); g(); }");
        assert_eq!(before[1].rank(1), after[2].rank(1));
        assert_ne!(before[1].rank(1), before[1].rank(2));
        assert_ne!(before[1].rank(1), before[0].rank(1));
    }
}
