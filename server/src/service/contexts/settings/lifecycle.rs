//! Checks the placement and the time limits among a context's settings.

use super::Layer;
use crate::config::duration;
use crate::config::features::lifecycle::PLACEMENTS;
use serde_json::Value;

pub(super) fn check(settings: &Layer) -> Result<(), String> {
    if let Some(value) = settings.get("doyen.placement")
        && !PLACEMENTS.iter().any(|known| value == known)
    {
        let known = PLACEMENTS.join(", ");
        return Err(format!(
            "context setting doyen.placement is {value}: it may be one of {known}"
        ));
    }
    for name in ["doyen.idle-timeout", "doyen.max-age"] {
        if let Some(value) = settings.get(name).filter(|value| !is_limit(value)) {
            return Err(format!(
                "context setting {name} is {value}: it may be off, or a duration above 0 such as 30m"
            ));
        }
    }
    Ok(())
}

fn is_limit(value: &Value) -> bool {
    match value {
        Value::String(text) => {
            text == "off" || duration(text).is_some_and(|limit| !limit.is_zero())
        }
        number => number.as_u64().is_some_and(|millis| millis > 0),
    }
}
