//! Dates and durations as people type them, for REST, the console and the command line.

use anyhow::anyhow;
use doyen_core::time::Stamp;
use std::time::{Duration, UNIX_EPOCH};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// A duration such as `30s`, `1.5h`, `2 days` or `1 h 5 min`. A bare number means milliseconds in a
/// configuration file, which nobody expects here, so only `0` may lack a unit.
pub fn duration(text: &str) -> Option<Duration> {
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut rest = text.trim();
    let mut total = Duration::ZERO;
    if rest == "0" {
        return Some(total);
    }
    loop {
        let (number, after) = rest.split_at(rest.find(|c| !is_numeric(c))?);
        let (unit, after) = after.split_at(after.find(is_numeric).unwrap_or(after.len()));
        let (unit, factor) = match unit.trim() {
            "" => return None,
            "sec" | "secs" => ("s", 1),
            "min" | "mins" => ("m", 1),
            "w" | "week" | "weeks" => ("d", 7),
            unit => (unit, 1),
        };
        let part = doyen_core::config::duration(&format!("{number}{unit}"))?;
        total = total.checked_add(part.checked_mul(factor)?)?;
        if after.is_empty() {
            return Some(total);
        }
        rest = after;
    }
}

/// A date, a date with a time, or the duration that has passed since. Without an offset it is UTC,
/// as all times that Doyen prints are. A time before 1970 counts as 1970.
pub fn moment(text: &str) -> anyhow::Result<Stamp> {
    moment_at(text, UNIX_EPOCH.elapsed().unwrap_or_default())
}

fn moment_at(text: &str, now: Duration) -> anyhow::Result<Stamp> {
    let trimmed = text.trim();
    let millis = match duration(trimmed.strip_suffix(" ago").unwrap_or(trimmed)) {
        Some(age) => i128::try_from(now.saturating_sub(age).as_millis()).ok(),
        None => date_time(trimmed).map(|time| time.unix_timestamp_nanos() / 1_000_000),
    };
    let millis = millis.ok_or_else(|| {
        anyhow!(
            "'{text}' is not a time like 2025-03-05T09:10:11Z or 2025-03-05 or 2025-03-05 09:10 \
             (UTC), nor a duration like 90m or 2d"
        )
    })?;
    Ok(Stamp(u64::try_from(millis).unwrap_or(0)))
}

/// Completes the text to RFC 3339.
fn date_time(text: &str) -> Option<OffsetDateTime> {
    let (date, rest) = text.split_at_checked("2025-03-05".len())?;
    let rest = match rest {
        "" => "00:00",
        _ => rest.strip_prefix(['T', 't', ' '])?,
    };
    let clock_end = rest.find(|c: char| !c.is_ascii_digit() && c != ':' && c != '.');
    let (clock, zone) = rest.split_at(clock_end.unwrap_or(rest.len()));
    let seconds = if clock.len() == "09:10".len() {
        ":00"
    } else {
        ""
    };
    let offset = match zone.trim() {
        "" | "Z" | "z" | "UTC" => "Z".to_owned(),
        zone => {
            // A `+` that was not escaped in a URL arrives as a space.
            let sign = if zone.starts_with('-') { '-' } else { '+' };
            let (hours, minutes) = zone
                .strip_prefix(sign)
                .unwrap_or(zone)
                .split_at_checked(2)?;
            match minutes {
                "" => format!("{sign}{hours}:00"),
                _ => format!("{sign}{hours}:{}", minutes.trim_start_matches(':')),
            }
        }
    };
    OffsetDateTime::parse(&format!("{date}T{clock}{seconds}{offset}"), &Rfc3339).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::instant;

    #[test]
    fn dates_times_and_ages() {
        let now = Duration::from_secs(1_798_296_869);
        for (text, expected) in [
            ("2026-12-26", "2026-12-26T00:00:00.000Z"),
            ("2026-12-26 14:54:29", "2026-12-26T14:54:29.000Z"),
            (" 2026-12-26 14:54 UTC", "2026-12-26T14:54:00.000Z"),
            ("2026-12-26T14:54:29.120Z", "2026-12-26T14:54:29.120Z"),
            ("2026-12-26T14:54:29+02:00", "2026-12-26T12:54:29.000Z"),
            ("2026-12-26T14:54:29 02:00", "2026-12-26T12:54:29.000Z"),
            ("2026-12-26 14:54:29 -0130", "2026-12-26T16:24:29.000Z"),
            ("2026-12-26 14:54:29+01", "2026-12-26T13:54:29.000Z"),
            ("1969-01-01", "1970-01-01T00:00:00.000Z"),
            ("0", "2026-12-26T14:54:29.000Z"),
            ("24h", "2026-12-25T14:54:29.000Z"),
            ("1 h 4 min ago", "2026-12-26T13:50:29.000Z"),
            ("1w", "2026-12-19T14:54:29.000Z"),
            ("36500d", "1970-01-01T00:00:00.000Z"),
        ] {
            assert_eq!(
                moment_at(text, now).map(instant).unwrap(),
                expected,
                "{text}"
            );
        }
    }

    #[test]
    fn anything_else_is_refused() {
        let texts = "|30|1h30|1 2h|h|-1h|1M|2026|2025-02-30|26.12.2026|2026-12-26 14|\
                     2026-12-26 25:00|2026-12-26 14:54 CET|2026-12-26 02:54 PM|2026-12-2ü|yesterday";
        for text in texts.split('|') {
            assert!(moment(text).is_err(), "{text}");
        }
    }
}
