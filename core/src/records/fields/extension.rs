//! Fields that were added to a released record. Its struct cannot grow, so they are kept in its `rest`.
//!
//! They are checked when the record is decoded: a damaged one makes the whole record unreadable, as a
//! damaged field of the struct does. So in a decoded record, an [`Extension`] is valid or absent.
//! Only a record's [table](super::tables) can declare one.
//!
//! The decoded value cannot be kept in the record: `rest` is a public map of JSON, which users build
//! and change. Code that needs a field often keeps its value, as the supervisor does for ready spares.

use super::writers::{JobStage, Writer};
use crate::records::Rest;
use crate::store::content::unstorable;
use serde::Serialize;
use serde::de::{DeserializeOwned, Error};
use serde_json::Value;
use std::marker::PhantomData;

/// Such a field of the record `R`, with a value of type `T`.
pub(in crate::records) struct Extension<R, T> {
    name: &'static str,
    rest: fn(&R) -> &Rest,
    rest_mut: fn(&mut R) -> &mut Rest,
    value: PhantomData<T>,
}

impl<R, T: Serialize + DeserializeOwned> Extension<R, T> {
    pub(super) const fn new(
        name: &'static str,
        rest: fn(&R) -> &Rest,
        rest_mut: fn(&mut R) -> &mut Rest,
    ) -> Self {
        Self {
            name,
            rest,
            rest_mut,
            value: PhantomData,
        }
    }

    fn decode(&self, rest: &Rest) -> Result<Option<T>, serde_json::Error> {
        rest.get(self.name).map(T::deserialize).transpose()
    }

    pub(super) fn check<E: Error>(&self, rest: &Rest) -> Result<(), E> {
        let damaged = |error| E::custom(format_args!("field `{}`: {error}", self.name));
        self.decode(rest).map(drop).map_err(damaged)
    }

    /// Copies the field from a record that a driver wrote, if `W` allows it. Returns the bytes copied.
    pub(super) fn take<W>(&self, record: &mut R, written: &R, stage: JobStage) -> usize
    where
        W: for<'a> Writer<Option<&'a Value>>,
    {
        let new = self.json(written);
        if !W::driver_may_write(&self.json(record), &new, stage) {
            return 0;
        }
        self.clear(record);
        let Some(new) = new else { return 0 };
        (self.rest_mut)(record).insert(self.name.to_owned(), new.clone());
        new.to_string().len()
    }

    fn json<'a>(&self, record: &'a R) -> Option<&'a Value> {
        (self.rest)(record).get(self.name)
    }

    /// The field of a record that was decoded, or built with [`Self::set`].
    pub(in crate::records) fn get(&self, record: &R) -> Option<T> {
        self.decode((self.rest)(record)).ok().flatten()
    }

    pub(in crate::records) fn is_in(&self, record: &R) -> bool {
        self.json(record).is_some()
    }

    /// The text of a field, without a copy.
    pub(in crate::records) fn text<'a>(&self, record: &'a R) -> Option<&'a str> {
        self.json(record)?.as_str()
    }

    /// Removes the field, so that the next [`Self::set`] replaces it whole.
    pub(in crate::records) fn clear(&self, record: &mut R) {
        (self.rest_mut)(record).remove(self.name);
    }

    /// Members that a newer release added to an object stay (W7).
    ///
    /// # Panics
    /// If the record would be unreadable.
    pub(in crate::records) fn set(&self, record: &mut R, value: &T) {
        let rest = (self.rest_mut)(record);
        let value = serde_json::to_value(value).unwrap_or_else(|error| unstorable::<T>(&error));
        match (rest.get_mut(self.name), value) {
            (Some(Value::Object(old)), Value::Object(new)) => old.extend(new),
            (_, value) => {
                rest.insert(self.name.to_owned(), value);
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

    fn field<T: Serialize + DeserializeOwned>() -> Extension<Rest, T> {
        Extension::new("a", |rest| rest, |rest| rest)
    }

    #[test]
    #[should_panic(expected = "key must be a string")]
    fn what_json_cannot_hold_panics() {
        field().set(&mut Rest::new(), &BTreeMap::from([((1_u8, 2_u8), 3_u8)]));
    }

    #[test]
    #[should_panic(expected = "cannot be stored")]
    fn an_unreadable_merge_panics() {
        #[derive(Serialize, Deserialize)]
        enum Either {
            Left(u8),
            Right(u8),
        }
        let mut rest = Rest::new();
        field().set(&mut rest, &Either::Left(1));
        field().set(&mut rest, &Either::Right(1));
    }
}
