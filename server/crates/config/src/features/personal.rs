//! Personal contexts: keys and settings. `context_settings::file` checks their template.

use crate::key::{KeyDoc, Kind, key};
use crate::values::Values;
use serde_json::Value;

pub const ENABLED: &str = "doyen.personal-contexts.enabled";
pub(crate) const SETTINGS: &str = "doyen.personal-contexts.settings";

pub(super) const KEYS: &[KeyDoc] = &[
    key(
        ENABLED,
        Kind::Switch,
        "false",
        "Run SQL and Spark Connect that name no context in the caller's own, which is created when \
         it is needed.",
    ),
    key(
        SETTINGS,
        Kind::Object,
        "{}",
        "The settings of such contexts, over `spark.context-settings`. Their \
         `doyen.idle-timeout` is 30m unless it is set here.",
    ),
];

/// The settings of personal contexts; `None` if there are none.
pub(crate) fn read(values: &Values) -> Option<Value> {
    values.switch(ENABLED).then(|| values.json(SETTINGS))
}
