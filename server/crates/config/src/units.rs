//! Formats durations and sizes for messages. Core parses them.

pub use doyen_core::config::duration;
pub(crate) use doyen_core::config::size;
use std::time::Duration;

/// A warning if this duration has no unit. People who leave it out mostly mean seconds.
pub(super) fn missing_unit(text: &str) -> Option<String> {
    let text = text.trim();
    let is_bare = text.ends_with(|c: char| c.is_ascii_digit());
    duration(text).filter(|time| is_bare && !time.is_zero())?;
    Some(format!(
        "a number without a unit means milliseconds: write {text}s for seconds, or {text}ms"
    ))
}

/// Formats a duration in the largest unit that gives a whole number.
#[must_use]
pub(crate) fn show_duration(duration: Duration) -> String {
    let millis = duration.as_millis();
    if millis == 0 {
        return "0 s".to_owned();
    }
    for (name, factor) in [("h", 3_600_000), ("s", 1_000)] {
        if millis.is_multiple_of(factor) {
            return format!("{} {name}", millis / factor);
        }
    }
    format!("{millis} ms")
}

/// Formats a size.
#[must_use]
pub(crate) fn show_size(bytes: u64) -> String {
    for (name, factor) in [("GiB", 1_u64 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)] {
        if bytes >= factor && bytes.is_multiple_of(factor) {
            return format!("{} {name}", bytes / factor);
        }
    }
    format!("{bytes} bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_follow_the_specification() {
        for (text, millis) in [
            ("20s", 20_000),
            ("20 s", 20_000),
            ("0.5 s", 500),
            ("1.001s", 1_001),
            ("30", 30),
            ("250ms", 250),
            ("1 minute", 60_000),
            ("72h", 259_200_000),
            ("5 days", 432_000_000),
            ("0", 0),
        ] {
            assert_eq!(
                duration(text),
                Some(Duration::from_millis(millis)),
                "{text}"
            );
        }
        for text in [
            "",
            "s",
            "20 x",
            "-1s",
            "1e3",
            "1 s s",
            "ten seconds",
            "99999999999999999999d",
        ] {
            assert_eq!(duration(text), None, "{text}");
        }
    }

    #[test]
    fn sizes_follow_the_specification() {
        for (text, bytes) in [
            ("30m", 31_457_280),
            ("10 MB", 10_000_000),
            ("10 MiB", 10_485_760),
            ("512k", 524_288),
            ("4 GiB", 4_294_967_296),
            ("100", 100),
            ("1.5K", 1_536),
        ] {
            assert_eq!(size(text), Some(bytes), "{text}");
        }
        for text in ["", "10 KB", "m", "-1", "10 parsecs"] {
            assert_eq!(size(text), None, "{text}");
        }
    }

    #[test]
    fn formatted_values_round_trip() {
        for text in ["20s", "72h", "250ms", "61s", "0"] {
            let value = duration(text).unwrap();
            assert_eq!(duration(&show_duration(value)), Some(value), "{text}");
        }
        for text in ["30m", "10 MB", "1"] {
            let value = size(text).unwrap();
            assert_eq!(size(&show_size(value)), Some(value), "{text}");
        }
    }
}
