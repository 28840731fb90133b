//! Reads the few context settings that core's decisions depend on.

use crate::config::duration;
use serde_json::Value;
use std::time::Duration;

/// The settings of a context. The gateway has checked them, so an invalid value counts as absent.
#[derive(Clone, Debug, Default)]
pub(crate) struct ContextSettings(Value);

impl ContextSettings {
    /// Parses the JSON text in a context's record.
    pub(crate) fn parse(text: &str) -> Self {
        Self(serde_json::from_str(text).unwrap_or_default())
    }

    /// The value at a dotted path, whether objects are nested or their keys contain the dots.
    fn get(&self, path: &str) -> Option<&Value> {
        find(&self.0, path)
    }

    pub(crate) fn text(&self, path: &str) -> Option<&str> {
        self.get(path)?.as_str()
    }

    /// A duration such as `30 s`; a bare number is milliseconds.
    pub(crate) fn duration(&self, path: &str) -> Option<Duration> {
        match self.get(path)? {
            Value::String(text) => duration(text),
            number => number.as_u64().map(Duration::from_millis),
        }
    }
}

fn find<'a>(value: &'a Value, path: &str) -> Option<&'a Value> {
    value.get(path).or_else(|| {
        path.match_indices('.').find_map(|(at, _)| {
            let (first, rest) = path.split_at(at);
            find(value.get(first)?, rest.strip_prefix('.')?)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn setting_in_every_spelling() {
        for text in [
            r#"{"a":{"b":{"c":"2 s"}}}"#,
            r#"{"a.b":{"c":2000}}"#,
            r#"{"a":{"x":1},"a.b.c":"2000"}"#,
        ] {
            let found = ContextSettings::parse(text).duration("a.b.c");
            assert_eq!(found, Some(Duration::from_secs(2)), "{text}");
        }
        assert_eq!(ContextSettings::parse("[").duration("a"), None);
    }
}
