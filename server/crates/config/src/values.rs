//! The value of each key of the table, with its source.

use super::aliases::{current_name, older_name};
use super::key::{Kind, Typed};
use super::report::Source;
use doyen_core::identity::Address;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

/// One value with its source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Setting {
    /// The name of the key as it was written: the current or the older one.
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(crate) typed: Option<Typed>,
    pub(crate) source: Source,
}

/// A value for every key that is used. The getters know the table: asking for an unknown key,
/// or for another kind, is a bug that any test of the defaults finds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Values(pub(super) BTreeMap<&'static str, Setting>);

impl Values {
    fn setting(&self, key: &str) -> &Setting {
        self.0
            .get(current_name(key))
            .unwrap_or_else(|| panic!("{key} is not in the table of keys"))
    }

    /// Whether this is a key of the table that takes a path.
    pub(super) fn is_path(&self, key: &str) -> bool {
        self.0
            .get(key)
            .is_some_and(|setting| setting.kind == Kind::Path)
    }

    /// Where the value of a key comes from.
    pub(crate) fn source(&self, key: &str) -> &Source {
        &self.setting(key).source
    }

    /// Whether a key is not set, and has a value all the same.
    pub(crate) fn has_default(&self, key: &str) -> bool {
        let setting = self.setting(key);
        setting.source == Source::Default && setting.typed.is_some()
    }

    /// All sources, by key.
    pub(crate) fn sources(&self) -> BTreeMap<&'static str, Source> {
        let keys = self
            .0
            .keys()
            .flat_map(|&key| older_name(key).into_iter().chain([key]));
        keys.map(|key| (key, self.source(key).clone())).collect()
    }

    pub(crate) fn maybe_text(&self, key: &str) -> Option<String> {
        match &self.setting(key).typed {
            Some(Typed::Text(text)) => Some(text.clone()),
            None => None,
            other => mistake(key, other.as_ref()),
        }
    }

    pub(crate) fn text(&self, key: &str) -> String {
        self.maybe_text(key).unwrap_or_else(|| mistake(key, None))
    }

    pub(crate) fn switch(&self, key: &str) -> bool {
        match &self.setting(key).typed {
            Some(Typed::Switch(on)) => *on,
            other => mistake(key, other.as_ref()),
        }
    }

    pub(crate) fn maybe_whole(&self, key: &str) -> Option<u64> {
        self.setting(key).typed.as_ref().map(|_| self.whole(key))
    }

    pub(crate) fn whole(&self, key: &str) -> u64 {
        match &self.setting(key).typed {
            Some(Typed::Whole(number)) => *number,
            other => mistake(key, other.as_ref()),
        }
    }

    pub(crate) fn port(&self, key: &str) -> u16 {
        u16::try_from(self.whole(key)).unwrap_or_else(|_| mistake(key, None))
    }

    pub(crate) fn maybe_size(&self, key: &str) -> Option<u64> {
        self.setting(key).typed.as_ref().map(|_| self.size(key))
    }

    pub(crate) fn size(&self, key: &str) -> u64 {
        match &self.setting(key).typed {
            Some(Typed::Size(bytes)) => *bytes,
            other => mistake(key, other.as_ref()),
        }
    }

    /// A time; `None` for absent and for the word that stands for none.
    pub(crate) fn maybe_time(&self, key: &str) -> Option<Duration> {
        match &self.setting(key).typed {
            Some(Typed::Duration(time)) => *time,
            None => None,
            other => mistake(key, other.as_ref()),
        }
    }

    pub(crate) fn time(&self, key: &str) -> Duration {
        self.maybe_time(key).unwrap_or_else(|| mistake(key, None))
    }

    pub(crate) fn addresses(&self, key: &str) -> Vec<Address> {
        match &self.setting(key).typed {
            Some(Typed::Addresses(list)) => list.clone(),
            other => mistake(key, other.as_ref()),
        }
    }

    pub(crate) fn names(&self, key: &str) -> Vec<String> {
        match &self.setting(key).typed {
            Some(Typed::Names(list)) => list.clone(),
            other => mistake(key, other.as_ref()),
        }
    }

    pub(crate) fn json(&self, key: &str) -> Value {
        match &self.setting(key).typed {
            Some(Typed::Json(value)) => value.clone(),
            other => mistake(key, other.as_ref()),
        }
    }
}

fn mistake<T>(key: &str, found: Option<&Typed>) -> T {
    panic!("{key} was asked for by another kind than the table of keys has: {found:?}")
}
