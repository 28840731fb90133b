//! The warnings of an application's report. They are stored in the record of its log.

use doyen_support::text::cut;
use serde::{Deserialize, Serialize};

const WARNINGS_MAX: usize = 32;
const CHARACTERS_MAX: usize = 1_000;
const BYTES_MAX: usize = 12 * 1024;
const MORE: &str = "more warnings are in the application's standard error";

/// The first distinct warnings. If some were dropped, the last one says so.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Warnings(Vec<String>);

impl Warnings {
    pub fn add(&mut self, text: &str) {
        let text = cut(text, CHARACTERS_MAX);
        if self.0.iter().any(|known| *known == text || known == MORE) {
            return;
        }
        let bytes = self.0.iter().map(String::len).sum::<usize>() + text.len();
        let fits = self.0.len() < WARNINGS_MAX && bytes <= BYTES_MAX;
        self.0.push(if fits { text } else { MORE.to_owned() });
    }

    pub fn texts(&self) -> &[String] {
        &self.0
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_distinct_and_bounded() {
        let mut warnings = Warnings::default();
        for number in 0..200 {
            warnings.add(&(number / 2).to_string());
        }
        assert_eq!(warnings.texts()[WARNINGS_MAX - 1..], ["31", MORE]);
    }
}
