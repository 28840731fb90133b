//! Durations and sizes as HOCON writes them.

use std::time::Duration;

const DURATIONS: &[(&[&str], u128)] = &[
    (
        &["", "ms", "milli", "millis", "millisecond", "milliseconds"],
        1_000_000,
    ),
    (&["ns", "nano", "nanos", "nanosecond", "nanoseconds"], 1),
    (
        &["us", "micro", "micros", "microsecond", "microseconds"],
        1_000,
    ),
    (&["s", "second", "seconds"], 1_000_000_000),
    (&["m", "minute", "minutes"], 60_000_000_000),
    (&["h", "hour", "hours"], 3_600_000_000_000),
    (&["d", "day", "days"], 86_400_000_000_000),
];

const SIZES: &[(&[&str], u128)] = &[
    (&["", "B", "b", "byte", "bytes"], 1),
    (&["K", "k", "Ki", "KiB", "kibibyte", "kibibytes"], 1 << 10),
    (&["M", "m", "Mi", "MiB", "mebibyte", "mebibytes"], 1 << 20),
    (&["G", "g", "Gi", "GiB", "gibibyte", "gibibytes"], 1 << 30),
    (&["T", "t", "Ti", "TiB", "tebibyte", "tebibytes"], 1 << 40),
    (&["kB", "kilobyte", "kilobytes"], 1_000),
    (&["MB", "megabyte", "megabytes"], 1_000_000),
    (&["GB", "gigabyte", "gigabytes"], 1_000_000_000),
    (&["TB", "terabyte", "terabytes"], 1_000_000_000_000),
];

/// Parses a duration: a number and an optional unit, by default milliseconds.
#[must_use]
pub fn duration(text: &str) -> Option<Duration> {
    let nanos = amount(text, DURATIONS)?;
    Some(Duration::from_nanos(u64::try_from(nanos).ok()?))
}

/// Parses a size in bytes: a number and an optional unit, by default bytes.
#[must_use]
pub fn size(text: &str) -> Option<u64> {
    u64::try_from(amount(text, SIZES)?).ok()
}

/// A decimal number times its unit, rounded down to the smallest unit, in integer arithmetic.
fn amount(text: &str, units: &[(&[&str], u128)]) -> Option<u128> {
    let text = text.trim();
    let end = text
        .find(|c: char| !c.is_ascii_digit() && c != '.')
        .unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    let unit = unit.trim();
    let (_, factor) = units.iter().find(|(names, _)| names.contains(&unit))?;
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if whole.is_empty() || whole.len() > 20 || fraction.len() > 15 {
        return None;
    }
    let scale = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    Some(digits.checked_mul(*factor)? / scale)
}
