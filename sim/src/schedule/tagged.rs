//! Reads and writes flat tables that mix a kind, its fields, the fields of its owner, and unknown
//! keys: `{ at = "20s", kind = "pause", target = "s1", later = 1 }`.
//!
//! Serde's `flatten` would put the fields of a kind into the catch-all map too, so they would be
//! written twice. Here a kind is an externally tagged enum of struct variants. Its derived code
//! lists the fields that it knows, and the remaining keys go to `rest`.

use super::model::Rest;
use super::names::{ACTIONS, FAULTS, KEYS};
use serde::Deserialize;
use serde::de::value::{MapAccessDeserializer, StrDeserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Error as _, IntoDeserializer,
    MapAccess, VariantAccess, Visitor,
};
use serde::ser::Error as _;
use std::fmt;

/// Why a table cannot be read. The text names the key and what was expected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(super) struct TableError(String);

impl serde::de::Error for TableError {
    fn custom<T: fmt::Display>(text: T) -> Self {
        Self(text.to_string())
    }

    fn missing_field(field: &'static str) -> Self {
        Self(format!("`{}` is missing", KEYS.clear(field)))
    }
}

/// The name under which a table has a key: the released one, or else its clear one.
fn key_in<'a>(table: &Rest, released: &'a str) -> &'a str {
    if table.contains_key(released) {
        released
    } else {
        KEYS.clear(released)
    }
}

/// Removes a field from a table and parses it.
pub(super) fn take<T: DeserializeOwned>(
    key: &str,
    table: &mut Rest,
) -> Result<Option<T>, TableError> {
    let key = key_in(table, key);
    let value = table.remove(key);
    value
        .map(|value| T::deserialize(value).map_err(|error| at_key(key, &error)))
        .transpose()
}

/// The same for a required field.
pub(super) fn need<T: DeserializeOwned>(
    key: &'static str,
    table: &mut Rest,
) -> Result<T, TableError> {
    take(key, table)?.ok_or_else(|| TableError::missing_field(key))
}

/// Reads the kind that `tag` names, with its fields. Also returns the remaining keys.
pub(super) fn read<T: DeserializeOwned>(
    tag: &'static str,
    table: Rest,
) -> Result<(T, Rest), TableError> {
    let mut rest = Rest::new();
    let kind = T::deserialize(Tagged {
        tag,
        table,
        rest: &mut rest,
    })?;
    Ok((kind, rest))
}

/// Writes a kind and its fields into a table.
pub(super) fn write<T: serde::Serialize>(
    tag: &str,
    kind: &T,
    table: &mut Rest,
) -> Result<(), toml::ser::Error> {
    let value = toml::Value::try_from(kind)?;
    let toml::Value::Table(outer) = value else {
        return Err(toml::ser::Error::custom(
            "a kind is an enum of struct variants",
        ));
    };
    for (name, fields) in outer {
        table.insert(tag.to_owned(), toml::Value::String(name));
        if let toml::Value::Table(fields) = fields {
            table.extend(fields);
        }
    }
    Ok(())
}

/// Whether a field has its default value and need not be written.
pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Reads a table with `read`. It runs inside the table's own deserializer, so that an error has the
/// table's position.
pub(super) fn with<'de, T, D: Deserializer<'de>>(
    from: D,
    read: fn(Rest) -> Result<T, TableError>,
) -> Result<T, D::Error> {
    struct Whole<T>(fn(Rest) -> Result<T, TableError>);

    impl<'de, T> Visitor<'de> for Whole<T> {
        type Value = T;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a table")
        }

        fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<T, A::Error> {
            let table = Rest::deserialize(MapAccessDeserializer::new(map))?;
            (self.0)(table).map_err(A::Error::custom)
        }
    }

    from.deserialize_map(Whole(read))
}

fn at_key(key: &str, error: &toml::de::Error) -> TableError {
    TableError(format!("`{key}`: {}", error.message()))
}

struct Tagged<'a> {
    tag: &'static str,
    table: Rest,
    rest: &'a mut Rest,
}

impl<'de> Deserializer<'de> for Tagged<'_> {
    type Error = TableError;

    fn deserialize_any<V: Visitor<'de>>(self, _visitor: V) -> Result<V::Value, TableError> {
        Err(TableError::custom("a kind is an enum"))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        mut self,
        _name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, TableError> {
        let tag = key_in(&self.table, self.tag);
        let one_of = FAULTS.list(variants);
        let missing = || TableError(format!("`{tag}` is missing: expected one of {one_of}"));
        let written: String = take(self.tag, &mut self.table)?.ok_or_else(missing)?;
        let name = FAULTS.released(&written).to_owned();
        if !variants.contains(&name.as_str()) {
            let text = format!("`{tag}`: `{written}` is not known: expected one of {one_of}");
            return Err(TableError(text));
        }
        visitor.visit_enum(Variant {
            name,
            table: self.table,
            rest: self.rest,
        })
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf
        option unit unit_struct newtype_struct seq tuple tuple_struct map struct identifier
        ignored_any
    }
}

struct Variant<'a> {
    name: String,
    table: Rest,
    rest: &'a mut Rest,
}

impl<'de> EnumAccess<'de> for Variant<'_> {
    type Error = TableError;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(
        self,
        seed: V,
    ) -> Result<(V::Value, Self), TableError> {
        let name: StrDeserializer<'_, TableError> = self.name.as_str().into_deserializer();
        Ok((seed.deserialize(name)?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_> {
    type Error = TableError;

    fn unit_variant(self) -> Result<(), TableError> {
        *self.rest = self.table;
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(
        self,
        _seed: T,
    ) -> Result<T::Value, TableError> {
        Err(TableError::custom("a kind has named fields"))
    }

    fn tuple_variant<V: Visitor<'de>>(
        self,
        _len: usize,
        _visitor: V,
    ) -> Result<V::Value, TableError> {
        Err(TableError::custom("a kind has named fields"))
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, TableError> {
        let mut table = self.table;
        let mut known = Vec::new();
        for field in fields {
            let key = key_in(&table, field);
            match table.remove(key) {
                Some(toml::Value::String(action)) if *field == "what" => {
                    known.push((key, ACTIONS.released(&action).into()));
                }
                Some(value) => known.push((key, value)),
                None => {}
            }
        }
        *self.rest = table;
        visitor.visit_map(Fields {
            left: known.into_iter(),
            next: None,
        })
    }
}

struct Fields {
    left: std::vec::IntoIter<(&'static str, toml::Value)>,
    next: Option<(&'static str, toml::Value)>,
}

impl<'de> MapAccess<'de> for Fields {
    type Error = TableError;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, TableError> {
        self.next = self.left.next();
        let Some((key, _)) = &self.next else {
            return Ok(None);
        };
        let key: StrDeserializer<'_, TableError> = KEYS.released(key).into_deserializer();
        seed.deserialize(key).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(
        &mut self,
        seed: V,
    ) -> Result<V::Value, TableError> {
        let Some((key, value)) = self.next.take() else {
            return Err(TableError::custom("a value without a key"));
        };
        seed.deserialize(value).map_err(|error| at_key(key, &error))
    }
}
