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
/// Within one process it also keeps the original value, so a writer need not parse its own writes,
/// and a simulation need not parse any. Two contents are equal when their texts are.
#[derive(Clone, Deserialize)]
#[serde(from = "String")]
pub struct Content(Arc<Inner>);

struct Inner {
    text: String,
    /// The value that the text was serialised from; `None` if the text came from outside.
    made_of: Option<Box<dyn Any + Send + Sync>>,
}

// The contents are immutable.
impl RefUnwindSafe for Inner {}

impl Content {
    /// Serialises a value.
    #[must_use]
    pub fn of<T: Record>(value: &T) -> Self {
        // Records are plain structures with text keys, for which serde_json cannot fail.
        let text = serde_json::to_string(value).unwrap_or_default();
        let made_of = Some(Box::new(value.clone()) as Box<dyn Any + Send + Sync>);
        Self(Arc::new(Inner { text, made_of }))
    }

    /// Its text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0.text
    }

    /// The value, parsed from the text unless the original is at hand.
    ///
    /// # Errors
    /// The parser's error, if the text is not a `T`.
    pub fn read<T: Record>(&self) -> Result<T, serde_json::Error> {
        match self.made_of::<T>() {
            Some(value) => Ok(value.clone()),
            None => serde_json::from_str(self),
        }
    }

    /// Whether `value` equals the original value, if that is known. A difference shows that the
    /// text does not represent what its writer meant.
    #[must_use]
    pub fn means<T: Record + PartialEq>(&self, value: &T) -> bool {
        self.made_of::<T>().is_none_or(|made_of| made_of == value)
    }

    fn made_of<T: 'static>(&self) -> Option<&T> {
        self.0.made_of.as_ref()?.downcast_ref()
    }
}

impl Deref for Content {
    type Target = str;

    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl From<String> for Content {
    fn from(text: String) -> Self {
        let made_of = None;
        Self(Arc::new(Inner { text, made_of }))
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

    #[test]
    fn it_says_the_same_to_who_made_it_and_to_who_read_its_text() {
        let pulse = PulseRecord {
            epoch: Epoch(3),
            count: 7,
            rest: Default::default(),
        };
        let made = Content::of(&pulse);
        let read: Content = serde_json::from_str(&serde_json::to_string(&made).unwrap()).unwrap();
        assert_eq!(made, read);
        assert_eq!(made.read::<PulseRecord>().unwrap(), pulse);
        assert_eq!(read.read::<PulseRecord>().unwrap(), pulse);
    }

    #[test]
    fn it_is_read_as_another_record_by_its_text() {
        let made = Content::of(&"x".to_owned());
        assert_eq!(made.read::<serde_json::Value>().unwrap(), "x");
        assert!(made.read::<PulseRecord>().is_err());
    }
}
