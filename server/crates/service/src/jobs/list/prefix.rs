//! The beginning of a job's id. An id begins with its time, so a prefix is a span of the history.

use super::filter::position_at;
use std::ops::Range;
use std::str::FromStr;
use uuid::Uuid;

const FORM: &str = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";
/// This many hexadecimal digits of an id are its millisecond.
const TIME_DIGITS: usize = 12;

/// The first characters of a UUID, in lower case.
#[derive(Clone)]
pub struct IdPrefix(String);

impl FromStr for IdPrefix {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let fits = |(found, form): (u8, u8)| match form {
            b'-' => found == form,
            _ => found.is_ascii_hexdigit(),
        };
        match (1..=FORM.len()).contains(&text.len()) && text.bytes().zip(FORM.bytes()).all(fits) {
            true => Ok(Self(text.to_ascii_lowercase())),
            false => Err(()),
        }
    }
}

impl IdPrefix {
    pub fn matches(&self, id: &str) -> bool {
        id.starts_with(&self.0)
    }

    /// Where the jobs with this prefix lie, unless they were imported.
    pub(super) fn positions(&self) -> Range<Uuid> {
        let millis = |filler: u32| {
            let digits = self.0.chars().filter_map(|digit| digit.to_digit(16));
            let digits = digits.chain(std::iter::repeat(filler)).take(TIME_DIGITS);
            digits.fold(0, |millis, digit| millis << 4 | u64::from(digit))
        };
        let after = Some(millis(0xf) + 1).filter(|after| after >> (4 * TIME_DIGITS) == 0);
        position_at(millis(0))..after.map_or(Uuid::max(), position_at)
    }
}
