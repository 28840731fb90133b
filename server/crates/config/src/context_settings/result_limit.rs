//! The context setting that limits the rows of one query.

use super::SettingError;
use crate::units::{show_size, size};
use serde_json::Value;

pub const SETTING: &str = "doyen.sql.max-result-size";
const DEFAULT: u64 = 4 << 30;
/// Well within what an index of pieces can name.
const MAX: u64 = 32 << 30;

/// The limit in bytes, for this value of the setting.
///
/// # Errors
/// What the setting may be.
pub fn of(value: Option<&Value>) -> Result<u64, SettingError> {
    let Some(value) = value.filter(|value| !value.is_null()) else {
        return Ok(DEFAULT);
    };
    let bytes = value.as_str().map_or_else(|| value.as_u64(), size);
    bytes
        .filter(|bytes| (1..=MAX).contains(bytes))
        .ok_or_else(|| {
            let expected = format!("a size up to {}, such as 500m", show_size(MAX));
            SettingError::invalid(SETTING, value, expected)
        })
}

/// The error of a query whose result is over this limit.
pub fn exceeded(limit: u64) -> String {
    format!(
        "the result is larger than {}: select fewer rows or columns, write them to a table, or \
         raise the context setting {SETTING}",
        show_size(limit)
    )
}
