//! Fields that were added to a released record. Its struct cannot grow, so they are kept in its `rest`.
//!
//! They are checked when the record is decoded: a damaged one makes the whole record unreadable, as a
//! damaged field of the struct does. So in a decoded record, an [`Extension`] is valid or absent.
//! Each must be listed in its record's function in [`super::decoders`]; `core/tests/extensions.rs`
//! finds one that is not.
//!
//! The decoded value cannot be kept in the record: `rest` is a public map of JSON, which users build
//! and change. Code that needs a field often keeps its value, as the supervisor does for ready spares.

use super::Rest;
use crate::store::content::unstorable;
use serde::Serialize;
use serde::de::{DeserializeOwned, Error};
use serde_json::Value;
use std::marker::PhantomData;

/// The name and the type of such a field.
pub(super) struct Extension<T>(&'static str, PhantomData<T>);

impl<T: Serialize + DeserializeOwned> Extension<T> {
    pub(super) const fn new(name: &'static str) -> Self {
        Self(name, PhantomData)
    }

    pub(super) const fn name(&self) -> &'static str {
        self.0
    }

    fn decode(&self, rest: &Rest) -> Result<Option<T>, serde_json::Error> {
        rest.get(self.0).map(T::deserialize).transpose()
    }

    pub(super) fn check<E: Error>(&self, rest: &Rest) -> Result<(), E> {
        let damaged = |error| E::custom(format_args!("field `{}`: {error}", self.0));
        self.decode(rest).map(drop).map_err(damaged)
    }

    /// The field of a record that was decoded, or built with [`Self::set`].
    pub(super) fn get(&self, rest: &Rest) -> Option<T> {
        self.decode(rest).ok().flatten()
    }

    pub(super) fn is_in(&self, rest: &Rest) -> bool {
        rest.contains_key(self.0)
    }

    /// The text of a field, without a copy.
    pub(super) fn text<'a>(&self, rest: &'a Rest) -> Option<&'a str> {
        rest.get(self.0)?.as_str()
    }

    /// Removes the field, so that the next [`Self::set`] replaces it whole.
    pub(super) fn clear(&self, rest: &mut Rest) {
        rest.remove(self.0);
    }

    /// Members that a newer release added to an object stay (W7).
    ///
    /// # Panics
    /// If the record would be unreadable.
    pub(super) fn set(&self, rest: &mut Rest, value: &T) {
        let value = serde_json::to_value(value).unwrap_or_else(|error| unstorable::<T>(&error));
        match (rest.get_mut(self.0), value) {
            (Some(Value::Object(old)), Value::Object(new)) => old.extend(new),
            (_, value) => {
                rest.insert(self.0.to_owned(), value);
            }
        }
        if let Err(error) = self.decode(rest) {
            unstorable::<T>(&error);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;
    use std::collections::BTreeMap;

    #[test]
    #[should_panic(expected = "key must be a string")]
    fn what_json_cannot_hold_panics() {
        Extension::new("a").set(&mut Rest::new(), &BTreeMap::from([((1_u8, 2_u8), 3_u8)]));
    }

    #[test]
    #[should_panic(expected = "cannot be stored")]
    fn an_unreadable_merge_panics() {
        #[derive(Serialize, Deserialize)]
        enum Either {
            Left(u8),
            Right(u8),
        }
        let field = Extension::new("a");
        let mut rest = Rest::new();
        field.set(&mut rest, &Either::Left(1));
        field.set(&mut rest, &Either::Right(1));
    }
}
