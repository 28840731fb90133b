//! `doyen.defaults` selects the defaults of a release. A key that is set wins over them.
//!
//! A context stores the version that it was created with among its settings. Whichever server
//! launches its driver gives it that version, in place of the server's own.

mod spark_block;
mod table;
#[cfg(test)]
mod tests;

pub use table::CHANGES;

use crate::checks::{Context, is_loopback};
use crate::features::access;
use crate::hocon::{Document, Hidden, parse_value};
use crate::keys;
use crate::report::{Problem, Report, Source};
use crate::spark_settings::spark_key;
use crate::spray::parent;
use crate::values::Values;
use doyen_support::text::cut;
use serde::Serialize;
use serde_json::Value;
use std::fmt;

/// The key of the server's file, and the name under which a context stores its version.
pub const KEY: &str = keys::DEFAULTS;
const MASTER: &str = "spark.master";
const CONTEXT_SETTINGS: &str = "spark.context-settings";
/// How many of Spark's settings a [`Difference`] names.
const NAMED_MAX: usize = 10;
const NAME_CHARS_MAX: usize = 100;

/// A release that has changed defaults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum DefaultsVersion {
    /// Those of the table of keys.
    #[default]
    V0_5,
    V0_6,
}

/// One row of [`CHANGES`].
#[derive(Clone, Copy, Debug)]
pub struct Change {
    pub since: DefaultsVersion,
    pub key: &'static str,
    default: NewDefault,
    pub condition: Condition,
    /// What a user notices.
    pub effect: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NewDefault {
    /// As HOCON.
    Value(&'static str),
    Unset,
    /// See [`spark_block`].
    SparkSettings,
}

/// The servers at which a [`Change`] applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    Always,
    Logins,
    LoopbackOrLogins,
}

/// What the [`Condition`]s ask about.
#[derive(Clone, Copy)]
pub(crate) struct Exposure {
    has_logins: bool,
    is_on_loopback: bool,
}

/// What a newer version would change for one configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Difference {
    pub key: String,
    pub now: &'static str,
    pub then: &'static str,
    pub effect: &'static str,
}

impl DefaultsVersion {
    pub const NEWEST: Self = Self::V0_6;
    const ALL: [Self; 2] = [Self::V0_5, Self::V0_6];

    pub const fn name(self) -> &'static str {
        match self {
            Self::V0_5 => "0.5",
            Self::V0_6 => "0.6",
        }
    }

    fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.name() == name)
    }

    /// That of a context, from the settings of its record.
    pub fn of_context(settings: &str) -> Self {
        let settings: Value = serde_json::from_str(settings).unwrap_or_default();
        Self::of_setting(settings.get(KEY))
    }

    /// The same from the setting [`KEY`]. An unknown version is that of a newer server.
    pub fn of_setting(value: Option<&Value>) -> Self {
        let known = |name| Self::named(name).unwrap_or(Self::NEWEST);
        value.and_then(Value::as_str).map(known).unwrap_or_default()
    }

    /// That of a server. An invalid value is an error in the report.
    pub(crate) fn of_document(document: &Document, report: &mut Report) -> Self {
        // The reader reports a value that is no name.
        let value = document.root.get(&["doyen", "defaults"]);
        let Some((value, name)) = value.and_then(|value| Some((value, value.text()?))) else {
            return Self::default();
        };
        Self::named(name).unwrap_or_else(|| {
            let known = Self::ALL.map(Self::name).join(" or ");
            report.errors.push(Problem {
                place: Some(document.sources.place(value.origin)),
                key: Some(KEY.to_owned()),
                message: format!(
                    "found `{}`, expected {known}; the defaults of a later release need that \
                     release",
                    value.shown()
                ),
            });
            Self::default()
        })
    }

    /// For `--set`.
    pub fn assignment(self) -> String {
        format!("{KEY}=\"{self}\"")
    }

    /// The master of a context for which neither Doyen's nor Spark's files name one.
    pub fn master(self) -> &'static str {
        self.shown_default(MASTER)
    }

    /// Whether this switch among a context's settings is on by default.
    pub fn turns_on(self, setting: &str) -> bool {
        self.shown_default(&format!("{CONTEXT_SETTINGS}.{setting}")) == "true"
    }

    fn changes(self) -> impl Iterator<Item = &'static Change> {
        CHANGES.iter().filter(move |change| change.since <= self)
    }

    fn shown_default(self, key: &str) -> &'static str {
        let changed = self.changes().filter(|change| change.key == key).last();
        let original = || keys::row(key).map(|row| row.default.map_or("unset", unquoted));
        let shown = changed.map(Change::after).or_else(original);
        shown.unwrap_or("ignored")
    }

    /// Moves the keys that this version reads in another place.
    pub(crate) fn rearrange(
        self,
        document: &mut Document,
        hidden: &mut [Hidden],
        report: &mut Report,
    ) {
        if self
            .changes()
            .any(|change| change.default == NewDefault::SparkSettings)
        {
            spark_block::move_to_contexts(document, hidden, report);
        }
    }

    /// Replaces the defaults of the table of keys.
    pub(crate) fn apply(self, values: &mut Values, exposure: Exposure) {
        for change in self.changes().filter(|it| it.condition.holds(exposure)) {
            match change.default {
                NewDefault::Value(text) => values.replace_default(change.key, Some(text)),
                NewDefault::Unset => values.replace_default(change.key, None),
                NewDefault::SparkSettings => {}
            }
        }
    }

    /// What the newest version would change for a configuration that has this one.
    pub(crate) fn differences(
        self,
        document: &Document,
        values: &Values,
        exposure: Exposure,
    ) -> Vec<Difference> {
        let misplaced = spark_block::names(document);
        let newer = CHANGES.iter().filter(|change| change.since > self);
        let applying = newer.filter(|change| change.condition.holds(exposure));
        let mut differences = Vec::new();
        for change in applying {
            let keys = match change.default {
                NewDefault::SparkSettings => {
                    let named = misplaced.iter().take(NAMED_MAX);
                    named.map(|name| cut(name, NAME_CHARS_MAX)).collect()
                }
                _ if is_set(change.key, document, values) => Vec::new(),
                NewDefault::Value(_) | NewDefault::Unset => vec![change.key.to_owned()],
            };
            differences.extend(keys.into_iter().map(|key| Difference {
                key,
                now: self.shown_default(change.key),
                then: change.after(),
                effect: change.effect,
            }));
        }
        differences
    }
}

impl fmt::Display for DefaultsVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl Change {
    /// The default of the version before, for display.
    pub fn before(&self) -> &'static str {
        let mut versions = DefaultsVersion::ALL.into_iter();
        let previous = versions.rfind(|version| *version < self.since);
        previous.unwrap_or_default().shown_default(self.key)
    }

    /// The new default, for display.
    pub fn after(&self) -> &'static str {
        match self.default {
            NewDefault::Value(text) => unquoted(text),
            NewDefault::Unset => "unset",
            NewDefault::SparkSettings => "applied",
        }
    }
}

impl Condition {
    /// As a phrase that follows the new default.
    pub const fn phrase(self) -> Option<&'static str> {
        match self {
            Self::Always => None,
            Self::Logins => Some("with logins"),
            Self::LoopbackOrLogins => Some("on loopback or with logins"),
        }
    }

    const fn holds(self, exposure: Exposure) -> bool {
        match self {
            Self::Always => true,
            Self::Logins => exposure.has_logins,
            Self::LoopbackOrLogins => exposure.has_logins || exposure.is_on_loopback,
        }
    }
}

impl Exposure {
    /// For a driver that has only a part of the configuration. See [`settle_conditions`].
    pub(crate) const OF_DRIVER: Self = Self {
        has_logins: false,
        is_on_loopback: true,
    };

    pub(crate) fn of(values: &Values) -> Self {
        // What is wrong with the logins is reported when they are read for use.
        let mut context = Context {
            values,
            report: &mut Report::default(),
            is_site_host: false,
        };
        Self {
            has_logins: access::logins(&mut context).is_on(),
            is_on_loopback: is_loopback(&values.text("spark.jobserver.bind-address")),
        }
    }
}

/// Sets the keys whose new default would be unsafe at this server, for a driver that cannot tell.
pub(crate) fn settle_conditions(document: &mut Document, values: &Values) {
    let exposure = Exposure::of(values);
    for Change { key, condition, .. } in CHANGES {
        let path: Vec<&str> = key.split('.').collect();
        if condition.holds(Exposure::OF_DRIVER)
            && !condition.holds(exposure)
            && values.has_default(key)
            && let Some(text) = keys::row(key).and_then(|row| row.default)
            && let Some((fields, name)) = parent(&mut document.root, &path)
        {
            fields.insert(name.to_owned(), parse_value(text));
        }
    }
}

/// Whether a key is set. A setting of Spark may be so in any spelling.
fn is_set(key: &str, document: &Document, values: &Values) -> bool {
    let name = key.strip_prefix(CONTEXT_SETTINGS);
    let of_spark = spark_key(name.map_or(key, |name| name.trim_start_matches('.')));
    *values.source(key) != Source::Default
        || of_spark.is_some_and(|it| spark_block::of_contexts(document).contains(&it.key))
}

fn unquoted(text: &str) -> &str {
    text.trim_matches('"')
}
