//! Fields that were added to a released record. Its struct cannot grow, so they are kept in its `rest`.
//!
//! They are checked when the record is decoded: a damaged one makes the whole record unreadable, as a
//! damaged field of the struct does. So in a decoded record, an [`Extension`] is valid or absent.
//! Each must be listed in its record's function in [`super::decoders`].
//!
//! The decoded value cannot be kept in the record: `rest` is a public map of JSON, which users build
//! and change. Code that needs a field often keeps its value, as the supervisor does for ready spares.

use super::Rest;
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
    pub(super) fn set(&self, rest: &mut Rest, value: &T) {
        // Plain structures with text keys, for which serde_json cannot fail.
        let value = serde_json::to_value(value).unwrap_or_default();
        match (rest.get_mut(self.0), value) {
            (Some(Value::Object(old)), Value::Object(new)) => old.extend(new),
            (_, value) => {
                rest.insert(self.0.to_owned(), value);
            }
        }
    }
}
