//! The content of a record: its JSON text, and the value that was serialised to it.

use serde::{Deserialize, Serialize, Serializer};
use std::any::Any;
use std::fmt;
use std::ops::Deref;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

/// A value that can be stored as a record.
pub trait Record: Serialize + for<'de> Deserialize<'de> + Clone + Send + Sync + 'static {}

impl<T: Serialize + for<'de> Deserialize<'de> + Clone + Send + Sync + 'static> Record for T {}

/// The content of a record: a JSON text, shared by the transaction that writes it, the store and
/// its readers.
///
/// A reader gets what the text holds, in a simulation as from a real store. Two contents are equal
/// when their texts are.
#[derive(Clone, Deserialize)]
#[serde(from = "String")]
pub struct Content(Arc<Inner>);

struct Inner {
    text: String,
    origin: Origin,
}

/// The value that a text was serialised from.
enum Origin {
    /// The text came from outside.
    Unknown,
    /// The text may have lost a part of it.
    Checked(Box<dyn Any + Send + Sync>),
    /// One of Doyen's own records, which readers copy instead of parsing. The simulator's oracles
    /// compare it with its text.
    Own(Box<dyn Any + Send + Sync>),
}

// The contents are immutable.
impl RefUnwindSafe for Inner {}

impl Content {
    /// Serialises a value.
    ///
    /// # Panics
    /// If [`Self::try_of`] fails.
    #[must_use]
    #[track_caller]
    pub fn of<T: Record>(value: &T) -> Self {
        match Self::try_of(value) {
            Ok(content) => content,
            Err(error) => unstorable::<T>(&error),
        }
    }

    /// Serialises a value, and checks that its text can be read again.
    ///
    /// # Errors
    /// JSON cannot hold the value, such as a map with tuples as keys. Or its text is not a `T`, such
    /// as the `null` that stands for a NaN.
    pub fn try_of<T: Record>(value: &T) -> Result<Self, serde_json::Error> {
        let text = serde_json::to_string(value)?;
        if let Err(error) = serde_json::from_str::<T>(&text) {
            let reason = format_args!("its JSON does not read back: {error}");
            return Err(serde::ser::Error::custom(reason));
        }
        let origin = Origin::Checked(Box::new(value.clone()));
        Ok(Self(Arc::new(Inner { text, origin })))
    }

    #[track_caller]
    pub(crate) fn of_own<T: Record>(record: &T) -> Self {
        let text = match serde_json::to_string(record) {
            Ok(text) => text,
            Err(error) => unstorable::<T>(&error),
        };
        let origin = Origin::Own(Box::new(record.clone()));
        Self(Arc::new(Inner { text, origin }))
    }

    /// Its text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0.text
    }

    /// The value that the text holds.
    ///
    /// # Errors
    /// The parser's error, if the text is not a `T`.
    pub fn read<T: Record>(&self) -> Result<T, serde_json::Error> {
        if let Origin::Own(record) = &self.0.origin
            && let Some(record) = record.downcast_ref::<T>()
        {
            return Ok(record.clone());
        }
        serde_json::from_str(self)
    }

    /// Whether `value` equals the original value, if that is known. A difference shows that the
    /// text does not represent what its writer meant.
    #[must_use]
    pub fn means<T: Record + PartialEq>(&self, value: &T) -> bool {
        self.made_of::<T>().is_none_or(|made_of| made_of == value)
    }

    fn made_of<T: 'static>(&self) -> Option<&T> {
        match &self.0.origin {
            Origin::Unknown => None,
            Origin::Checked(value) | Origin::Own(value) => value.downcast_ref(),
        }
    }
}

#[track_caller]
pub(crate) fn unstorable<T>(error: &serde_json::Error) -> ! {
    panic!(
        "a `{}` cannot be stored as a record: {error}. Use texts or integers as the keys of maps, \
         finite numbers, and a type that deserialises what it serialises",
        std::any::type_name::<T>()
    )
}

impl Deref for Content {
    type Target = str;

    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl From<String> for Content {
    fn from(text: String) -> Self {
        let origin = Origin::Unknown;
        Self(Arc::new(Inner { text, origin }))
    }
}

impl From<&str> for Content {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl Serialize for Content {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self)
    }
}

impl PartialEq for Content {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Content {}

impl PartialEq<str> for Content {
    fn eq(&self, other: &str) -> bool {
        **self == *other
    }
}

impl PartialEq<&str> for Content {
    fn eq(&self, other: &&str) -> bool {
        **self == **other
    }
}

impl PartialEq<String> for Content {
    fn eq(&self, other: &String) -> bool {
        **self == **other
    }
}

impl fmt::Display for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self)
    }
}

impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&**self, f)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "only tests use it")]
mod tests {
    use super::*;
    use crate::records::singleton::{Epoch, PulseRecord};
    use std::collections::BTreeMap;

    #[test]
    fn writer_and_reader_agree() {
        let heartbeat = PulseRecord {
            epoch: Epoch(3),
            count: 7,
            rest: Default::default(),
        };
        let made = Content::of(&heartbeat);
        let read: Content = serde_json::from_str(&serde_json::to_string(&made).unwrap()).unwrap();
        assert_eq!(made, read);
        assert_eq!(made.read::<PulseRecord>().unwrap(), heartbeat);
        assert_eq!(read.read::<PulseRecord>().unwrap(), heartbeat);
    }

    #[test]
    fn other_type_reads_the_text() {
        let made = Content::of(&"x".to_owned());
        assert_eq!(made.read::<serde_json::Value>().unwrap(), "x");
        assert!(made.read::<PulseRecord>().is_err());
    }

    #[test]
    #[should_panic(expected = "cannot be stored as a record: key must be a string")]
    fn what_json_cannot_hold_panics() {
        let _ = Content::of(&BTreeMap::from([((1_u32, 2_u32), 3_u64)]));
    }

    #[test]
    fn unreadable_text_is_refused() {
        #[derive(Clone, Serialize, Deserialize)]
        struct Sparse {
            #[serde(skip_serializing_if = "Vec::is_empty")]
            items: Vec<u8>,
        }
        Content::try_of(&Sparse { items: vec![1] }).unwrap();
        let error = Content::try_of(&Sparse { items: Vec::new() }).unwrap_err();
        assert!(error.to_string().contains("read back: missing field"));
    }

    #[test]
    fn reader_gets_only_the_text() {
        let content = Content::of(&Some(None::<u8>));
        let read = content.read::<Option<Option<u8>>>().unwrap();
        assert_eq!(read, None);
        assert!(!content.means(&read));
    }
}
