//! How long an application may take to stop.

use super::SettingError;
use crate::units::duration;
use serde_json::Value;
use std::time::Duration;

pub const SETTING: &str = "doyen.application.grace-period";
pub const DEFAULT: Duration = Duration::from_secs(20);
/// A kill must end in a foreseeable time. `spark-submit` has no grace period.
pub const MAX: Duration = Duration::from_secs(3_600);

/// The period that this value of the setting gives; `None` if it is not set.
///
/// # Errors
/// What the value may be. A bare number would count as milliseconds, which nobody means.
pub fn of(value: Option<&Value>) -> Result<Option<Duration>, SettingError> {
    let Some(value) = value.filter(|value| !value.is_null()) else {
        return Ok(None);
    };
    let text = value
        .as_str()
        .filter(|text| text.trim().ends_with(char::is_alphabetic));
    let period = text.and_then(duration).filter(|period| *period <= MAX);
    let expected = "a duration with its unit, from 0s to 1h";
    period
        .map(Some)
        .ok_or_else(|| SettingError::invalid(SETTING, value, expected))
}
