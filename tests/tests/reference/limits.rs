//! The tables of limits: `limits.txt`, with the values of the constants that it names.

use super::{check, table};
use doyen_tests::program::root;
use std::fs;

/// A product of numbers, shifts and powers of two, perhaps as the seconds of a `Duration`.
fn evaluate(expression: &str) -> u64 {
    let number = |text: &str| -> u64 {
        let digits = text.replace('_', "").parse();
        digits.unwrap_or_else(|_| panic!("cannot evaluate {expression}"))
    };
    let product = expression.trim_start_matches("Duration::from_secs(");
    let factors = product.trim_end_matches([')', ';']).split(" * ");
    factors
        .map(|factor| match factor.split_once(" << ") {
            Some((base, shift)) => number(base) << number(shift),
            None => match factor.strip_prefix("2**") {
                Some(exponent) => 1 << number(exponent),
                None => number(factor),
            },
        })
        .product()
}

fn with_commas(number: u64) -> String {
    match number {
        0..1_000 => number.to_string(),
        _ => format!("{},{:03}", with_commas(number / 1_000), number % 1_000),
    }
}

/// The value of a constant in Rust, Scala or Python. Its name or type says what the unit is.
fn value(file: &str, name: &str) -> String {
    let source = fs::read_to_string(root().join(file)).unwrap();
    let expression = source.lines().find_map(|line| {
        let (declaration, expression) = line.split_once(" = ")?;
        let declared = declaration.split(':').next()?.split(' ').next_back()?;
        (declared == name).then_some(expression)
    });
    let expression = expression.unwrap_or_else(|| panic!("{file} has no constant {name}"));
    let number = evaluate(expression);
    if expression.starts_with("Duration") {
        return format!("{number} s");
    }
    if !name.to_uppercase().contains("BYTES") {
        return with_commas(number);
    }
    let units = [(30, "GiB"), (20, "MiB"), (10, "KiB"), (0, "bytes")];
    let fits = |(shift, _): &(u32, &str)| number.trailing_zeros() >= *shift;
    let (shift, unit) = units.into_iter().find(fits).unwrap();
    format!("{} {unit}", with_commas(number >> shift))
}

/// Replaces each `{FILE NAME}`.
fn fill(text: &str) -> String {
    let mut parts = text.split('{');
    let mut filled = parts.next().unwrap().to_owned();
    for part in parts {
        let (constant, rest) = part.split_once('}').unwrap();
        let (file, name) = constant.split_once(' ').unwrap();
        filled += &value(file, name);
        filled += rest;
    }
    filled
}

#[test]
fn limits_are_those_of_the_constants() {
    let list = fs::read_to_string(root().join("tests/tests/reference/limits.txt")).unwrap();
    let mut text = String::new();
    for section in list.split("\n## ").skip(1) {
        let (title, lines) = section.split_once('\n').unwrap();
        let rows = lines.lines().map(|line| {
            let (what, limit) = line.split_once(" | ").unwrap();
            [what.to_owned(), fill(limit)]
        });
        text += &format!("### {title}\n\n{}", table(["what", "limit"], rows));
    }
    check("reference/errors.md", "limits", &text);
}
