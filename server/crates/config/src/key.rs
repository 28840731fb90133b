//! One key of the configuration: its name, its type and its effect.

use super::aliases::current_name;
use super::hocon::value::{Located, Tree};
use super::units::{duration, show_duration, show_size, size};
use anyhow::{anyhow, bail};
use doyen_core::config::switch;
use doyen_core::identity::Address;
use serde::Serialize;
use serde_json::Value;
use std::time::Duration;

/// The type of a key's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Any text, number or boolean.
    Text,
    /// A text that is not empty.
    Name,
    /// A path of a file or folder.
    Path,
    /// The name of a Java class.
    Class,
    /// `true` or `false`.
    Switch,
    /// A whole number from the first to the second.
    Whole(u64, u64),
    /// A TCP port, 0 included.
    Port,
    /// A duration above zero.
    Duration,
    /// A time, or this word for none.
    DurationOr(&'static str),
    /// A number of bytes.
    Size,
    /// A list of `HOST:PORT`.
    Addresses,
    /// A list of origins of web pages.
    Origins,
    /// A list of names of hosts.
    HostNames,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// An object, kept as it is.
    Object,
    /// Anything: the key is not read.
    Any,
}

impl Kind {
    /// The expected form, for messages.
    #[must_use]
    pub fn expected(self) -> String {
        match self {
            Self::Text => "a string".to_owned(),
            Self::Name => "a non-empty string".to_owned(),
            Self::Path => "a path".to_owned(),
            Self::Class => "a class name".to_owned(),
            Self::Switch => "true or false".to_owned(),
            Self::Whole(low, u64::MAX) => format!("a whole number from {low}"),
            Self::Whole(low, high) => format!("a whole number from {low} to {high}"),
            Self::Port => "a port, 0 to 65535".to_owned(),
            Self::Duration => {
                "a duration above 0, e.g. 20s, 500 ms, 1 minute; no unit: milliseconds".to_owned()
            }
            Self::DurationOr(word) => format!("a duration, e.g. 20s, 500 ms, or {word}"),
            Self::Size => "a size, e.g. 30m, 512k, 10 MB; no unit: bytes".to_owned(),
            Self::Addresses => "a list of HOST:PORT, e.g. [\"10.0.0.11:2552\"]".to_owned(),
            Self::Origins => "a list of origins, e.g. [\"https://jobs.example.org\"]".to_owned(),
            Self::HostNames => {
                "a list of host names without ports, e.g. [\"jobs.example.org\"]".to_owned()
            }
            Self::Choice(words) => format!("one of {}", words.join(", ")),
            Self::Object => "an object".to_owned(),
            Self::Any => "anything".to_owned(),
        }
    }
}

/// Whether a key has an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It takes effect.
    Used,
    /// It is read and ignored, for this reason.
    None(&'static str),
    /// It will have an effect in a later release; reported.
    NotYet(&'static str),
}

/// One row of the table of keys.
#[derive(Clone, Copy, Debug)]
pub struct KeyDoc {
    /// Its path; `*` at the end stands for anything below.
    pub key: &'static str,
    /// The type of its value.
    pub kind: Kind,
    /// Its default, as HOCON; `None` if leaving it unset has its own meaning.
    pub default: Option<&'static str>,
    /// Whether it has an effect.
    pub effect: Effect,
    /// What it means.
    pub meaning: &'static str,
}

/// A parsed value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Typed {
    /// A text, class name or path.
    Text(String),
    /// A switch.
    Switch(bool),
    /// A whole number or port.
    Whole(u64),
    /// A time; `None` for the word that stands for none.
    Duration(Option<Duration>),
    /// Bytes.
    Size(u64),
    /// Addresses.
    Addresses(Vec<Address>),
    /// Origins or host names, as browsers write them.
    Names(Vec<String>),
    /// An object or anything.
    Json(Value),
}

impl Typed {
    /// The value for messages, as the configuration would write it.
    #[must_use]
    pub fn shown(&self) -> String {
        match self {
            Self::Text(text) => text.clone(),
            Self::Switch(on) => on.to_string(),
            Self::Whole(number) => number.to_string(),
            Self::Duration(Some(time)) => show_duration(*time),
            Self::Duration(None) => "off".to_owned(),
            Self::Size(bytes) => show_size(*bytes),
            Self::Addresses(list) if list.is_empty() => "(none)".to_owned(),
            Self::Addresses(list) => list
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join(", "),
            Self::Names(list) if list.is_empty() => "(none)".to_owned(),
            Self::Names(list) => list.join(", "),
            Self::Json(value) => value.to_string(),
        }
    }
}

impl KeyDoc {
    /// Reads a value of this kind.
    ///
    /// # Errors
    ///
    /// A message that says what was expected.
    pub fn read(&self, value: &Located) -> Result<Typed, String> {
        self.typed(value).map_err(|error| format!("{error:#}"))
    }

    fn typed(&self, value: &Located) -> anyhow::Result<Typed> {
        let text = value.text();
        let typed = match self.kind {
            Kind::Text | Kind::Path | Kind::Class => text.map(|text| Typed::Text(text.to_owned())),
            Kind::Name => text
                .filter(|text| !text.trim().is_empty())
                .map(|text| Typed::Text(text.to_owned())),
            Kind::Switch => text.and_then(switch).map(Typed::Switch),
            Kind::Whole(low, high) => whole(text, low, high),
            Kind::Port => whole(text, 0, u64::from(u16::MAX)),
            Kind::Duration => text
                .and_then(duration)
                .filter(|time| !time.is_zero())
                .map(|time| Typed::Duration(Some(time))),
            Kind::DurationOr(word) if text == Some(word) => Some(Typed::Duration(None)),
            Kind::DurationOr(_) => text
                .and_then(duration)
                .map(|time| Typed::Duration(Some(time))),
            Kind::Size => text.and_then(size).map(Typed::Size),
            Kind::Addresses => return addresses(value),
            Kind::Origins => return names(value, self.kind, origin),
            Kind::HostNames => return names(value, self.kind, host_name),
            Kind::Choice(words) => text
                .filter(|text| words.contains(text))
                .map(|text| Typed::Text(text.to_owned())),
            Kind::Object => {
                matches!(value.tree, Tree::Map(_)).then(|| Typed::Json(value.to_json()))
            }
            Kind::Any => Some(Typed::Json(value.to_json())),
        };
        typed.ok_or_else(|| anyhow!(self.kind.expected()))
    }
}

fn whole(text: Option<&str>, low: u64, high: u64) -> Option<Typed> {
    let number: u64 = text?.parse().ok()?;
    (low..=high)
        .contains(&number)
        .then_some(Typed::Whole(number))
}

fn texts(value: &Located) -> Option<Vec<String>> {
    match &value.tree {
        Tree::List(items) => items
            .iter()
            .map(|item| item.text().map(str::to_owned))
            .collect(),
        Tree::Scalar(_) => Some(
            value
                .text()?
                .split(',')
                .map(|part| part.trim().to_owned())
                .filter(|part| !part.is_empty())
                .collect(),
        ),
        Tree::Map(_) => None,
    }
}

fn addresses(value: &Located) -> anyhow::Result<Typed> {
    let expected = || anyhow!(Kind::Addresses.expected());
    let mut list = Vec::new();
    for text in texts(value).ok_or_else(expected)? {
        if text.contains('<') && text.contains('>') {
            bail!("HOST:PORT; `{text}` is a placeholder of the documentation: write the real one");
        }
        let address: Address = text
            .parse()
            .map_err(|_| anyhow!("{}; `{text}` is not valid", expected()))?;
        if address.port() == 0 {
            bail!("ports from 1 to 65535; `{text}` has port 0");
        }
        list.push(address);
    }
    Ok(Typed::Addresses(list))
}

/// A list of texts, which `read` normalises as browsers do.
fn names(value: &Located, kind: Kind, read: fn(&str) -> Option<String>) -> anyhow::Result<Typed> {
    let expected = || anyhow!(kind.expected());
    let read =
        |text: String| read(&text).ok_or_else(|| anyhow!("{}; `{text}` is not valid", expected()));
    let list = texts(value).ok_or_else(expected)?;
    list.into_iter()
        .map(read)
        .collect::<Result<_, _>>()
        .map(Typed::Names)
}

/// A host name in lower case, without a port.
fn host_name(text: &str) -> Option<String> {
    let is_name = format!("{text}:1").parse::<Address>().is_ok();
    (is_name && !text.contains(':')).then(|| text.to_ascii_lowercase())
}

/// An origin as browsers write it: in lower case, without the default port.
fn origin(text: &str) -> Option<String> {
    let text = text.to_ascii_lowercase();
    let (scheme, place) = text.split_once("://")?;
    let usual = match scheme {
        "https" => ":443",
        "http" => ":80",
        _ => return None,
    };
    let place = place.strip_suffix(usual).unwrap_or(place);
    let is_place = |place: &str| {
        place
            .parse::<Address>()
            .is_ok_and(|found| found.port() != 0)
    };
    (is_place(place) || is_place(&format!("{place}:1"))).then(|| format!("{scheme}://{place}"))
}

#[derive(Serialize)]
struct Row<'a> {
    key: &'a str,
    takes: String,
    default: Option<&'a str>,
    effect: &'a str,
    reason: Option<&'a str>,
    meaning: &'a str,
    /// The current name, if `key` is an older one.
    alias_of: Option<&'a str>,
}

impl KeyDoc {
    /// The current name of the key, if this row has an older one.
    #[doc(hidden)]
    pub fn alias_of(&self) -> Option<&'static str> {
        Some(current_name(self.key)).filter(|current| *current != self.key)
    }

    /// The row as JSON, for programs and for the book.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let (effect, reason) = match self.effect {
            Effect::Used => ("used", None),
            Effect::None(reason) => ("none", Some(reason)),
            Effect::NotYet(reason) => ("not-yet", Some(reason)),
        };
        serde_json::json!(Row {
            key: self.key,
            takes: self.kind.expected(),
            default: self.default,
            effect,
            reason,
            meaning: self.meaning,
            alias_of: self.alias_of(),
        })
    }
}

/// A row for a key that is used. An empty `default` means that it has none.
pub(super) const fn key(
    key: &'static str,
    kind: Kind,
    default: &'static str,
    meaning: &'static str,
) -> KeyDoc {
    let default = if default.is_empty() {
        None
    } else {
        Some(default)
    };
    KeyDoc {
        key,
        kind,
        default,
        effect: Effect::Used,
        meaning,
    }
}

/// A row for a key that is known, but has no effect.
pub(super) const fn other(key: &'static str, effect: Effect) -> KeyDoc {
    KeyDoc {
        key,
        kind: Kind::Any,
        default: None,
        effect,
        meaning: "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origins_are_normalised() {
        for (text, expected) in [
            ("https://jobs.example.org", Some("https://jobs.example.org")),
            (
                "HTTPS://Jobs.example.org:443",
                Some("https://jobs.example.org"),
            ),
            ("http://10.0.0.5:8443", Some("http://10.0.0.5:8443")),
            ("http://[::1]:80", Some("http://[::1]")),
            ("https://jobs.example.org/", None),
            ("jobs.example.org", None),
            ("https://", None),
            ("https://h:0", None),
            ("ftp://h", None),
            ("*", None),
        ] {
            assert_eq!(origin(text).as_deref(), expected, "{text}");
        }
    }
}
