//! Wall-clock times in UTC, as durations since the Unix epoch.

use anyhow::{Result, anyhow};
use std::time::Duration;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use time::macros::format_description;

/// `2026-03-05T02:10:11.120Z`, as in a server's log.
pub(crate) fn show(wall: Duration) -> String {
    let format =
        format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z");
    let nanos = i128::try_from(wall.as_nanos()).unwrap_or(i128::MAX);
    let time = OffsetDateTime::from_unix_timestamp_nanos(nanos).ok();
    let text = time.and_then(|time| time.format(format).ok());
    text.unwrap_or_else(|| format!("{} s after 1970", wall.as_secs()))
}

/// RFC 3339. The seconds are optional, and the zone defaults to UTC.
pub(crate) fn parse(text: &str) -> Result<Duration> {
    let error = || {
        anyhow!(
            "`{text}` is not a time: expected one like 2026-03-05T02:10, which is UTC, or \
             2026-03-05T03:10:30+01:00"
        )
    };
    let (date, rest) = text.trim().split_once(['T', ' ']).ok_or_else(error)?;
    let (clock, zone) = rest.split_at(rest.find(['Z', '+', '-']).unwrap_or(rest.len()));
    let seconds = if clock.len() == 5 { ":00" } else { "" };
    let zone = if zone.is_empty() { "Z" } else { zone };
    let time = OffsetDateTime::parse(&format!("{date}T{clock}{seconds}{zone}"), &Rfc3339);
    let since_epoch = time.map_err(|_| error())? - OffsetDateTime::UNIX_EPOCH;
    since_epoch.try_into().map_err(|_| error())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_zone_is_utc() {
        for text in [
            "2026-03-05T02:10",
            "2026-03-05 02:10:00",
            "2026-03-05T02:10:00.000Z",
            "2026-03-04T21:10-05:00",
        ] {
            assert_eq!(show(parse(text).unwrap()), "2026-03-05T02:10:00.000Z");
        }
        for text in [
            "02:10",
            "2026-03-05",
            "2026-13-05T02:10",
            "1960-01-01T00:00",
        ] {
            let error = parse(text).unwrap_err().to_string();
            assert!(error.contains("expected"), "{text}");
        }
    }
}
