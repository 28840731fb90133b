//! The tables of limits and timeouts: `limits.txt` and `timeouts.txt`, with the values of the
//! constants that they name.

use super::{check, table};
use doyen_tests::program::root;
use std::fs;

const PAGE: &str = "reference/limits.md";

/// A product of whole numbers, shifts and powers of two.
fn evaluate(product: &str) -> u64 {
    let number = |text: &str| -> u64 {
        let digits = text.trim_end_matches(".0").replace('_', "").parse();
        digits.unwrap_or_else(|_| panic!("cannot evaluate {product}"))
    };
    product
        .split(" * ")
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

fn time(millis: u64) -> String {
    match millis % 1_000 {
        0 => format!("{} s", millis / 1_000),
        _ => format!("{millis} ms"),
    }
}

fn size(bytes: u64) -> String {
    let units = [(30, "GiB"), (20, "MiB"), (10, "KiB"), (0, "bytes")];
    let fits = |(shift, _): &(u32, &str)| bytes.trailing_zeros() >= *shift;
    let (shift, unit) = units.into_iter().find(fits).unwrap();
    format!("{} {unit}", with_commas(bytes >> shift))
}

/// What a constant in Rust, Scala or Python is set to, or a field in a Rust struct's default.
fn expression<'a>(source: &'a str, name: &str) -> Option<&'a str> {
    let constant = source.lines().find_map(|line| {
        let (declaration, expression) = line.split_once(" = ")?;
        let declared = declaration.split(':').next()?.split(' ').next_back()?;
        (declared == name).then_some(expression)
    });
    let field = format!("            {name}: ");
    let found = constant.or_else(|| source.lines().find_map(|line| line.strip_prefix(&field)));
    Some(found?.trim_end_matches([';', ',']))
}

/// The value of `FILE NAME`, or of `FILE NAME UNIT` if neither its name nor its type has the unit.
fn value(placeholder: &str) -> String {
    let mut words = placeholder.split(' ');
    let file = words.next().unwrap();
    let name = words.next().unwrap();
    let unit = words.next();
    let source = fs::read_to_string(root().join(file)).unwrap();
    let expression = expression(&source, name);
    let expression = expression.unwrap_or_else(|| panic!("{file} has no constant {name}"));
    if expression.contains("Duration::from_") {
        // A policy of retries has two.
        let times = expression.split("Duration::from_").skip(1).map(|call| {
            let (unit, rest) = call.split_once('(').unwrap();
            let number = evaluate(rest.split(')').next().unwrap());
            time(match unit {
                "secs" => number * 1_000,
                "millis" => number,
                _ => panic!("cannot evaluate {expression}"),
            })
        });
        return times.collect::<Vec<_>>().join(" to ");
    }
    let number = evaluate(expression);
    let is_size = name.to_uppercase().contains("BYTES");
    match unit.or(is_size.then_some("bytes")) {
        Some("bytes") => size(number),
        Some("s") => time(number * 1_000),
        Some("ms") => time(number),
        Some(other) => panic!("{placeholder}: {other} is no unit"),
        None => with_commas(number),
    }
}

/// Replaces each placeholder in braces.
fn fill(text: &str) -> String {
    let mut parts = text.split('{');
    let mut filled = parts.next().unwrap().to_owned();
    for part in parts {
        let (placeholder, rest) = part.split_once('}').unwrap();
        filled += &value(placeholder);
        filled += rest;
    }
    filled
}

/// A table for each section of a list, whose first line names the columns.
fn tables(file: &str) -> String {
    fn cells<const N: usize>(line: &str) -> [&str; N] {
        let cells: Vec<_> = line.split(" | ").collect();
        cells.try_into().unwrap()
    }
    fn filled<const N: usize>(head: &str, lines: &str) -> String {
        let rows = lines.lines().map(|line| cells::<N>(line).map(fill));
        table(cells(head), rows)
    }
    let list = fs::read_to_string(root().join("tests/tests/reference").join(file)).unwrap();
    let mut text = String::new();
    for section in list.split("\n## ").skip(1) {
        let (title, rest) = section.split_once('\n').unwrap();
        let (head, lines) = rest.split_once('\n').unwrap();
        text += &format!("### {title}\n\n");
        text += &match head.split(" | ").count() {
            2 => filled::<2>(head, lines),
            _ => filled::<4>(head, lines),
        };
    }
    text
}

#[test]
fn limits_match_the_constants() {
    check(PAGE, "limits", &tables("limits.txt"));
}

#[test]
fn timeouts_match_the_constants() {
    check(PAGE, "timeouts", &tables("timeouts.txt"));
}
