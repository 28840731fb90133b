//! The fields of each record: how a flight recording shows them, and whether a driver may change them.
//!
//! A record's table is in [`tables`]. It has a row for each field of the struct, and one for each
//! [`extension`]. The decoder of the extensions, the record's [`Shape`] and the relay's access rule
//! are generated from it, so none of them can omit a field.

mod extension;
mod shape;
pub(crate) mod tables;
#[cfg(test)]
mod tests;
mod writers;

pub(crate) use shape::Shape;
pub(crate) use writers::JobStage;

/// A struct that has a table.
pub(crate) trait Table {
    /// What a flight recording may contain of it.
    const SHAPE: Shape;
}

/// Tables of structs that are written as a whole. The rows are:
///
/// ```text
/// field: shape;                        a field of the struct
/// CONSTANT: type = "name", shape;      an extension
/// ```
///
/// The `rest` of a struct with extensions needs `deserialize_with = "TheStruct::decode_rest"`.
macro_rules! fields {
    ($(
        $record:ident { $($field:ident: $field_shape:expr;)+ }
        $(+ extensions {
            $($(#[$doc:meta])* $constant:ident: $type:ty = $name:literal, $shape:expr;)+
        })?
    )+) => {$(
        // A field without a row is "missing in initializer" here.
        const _: fn($record) -> $record = |record| $record { $($field: record.$field,)+ };

        #[deny(unreachable_patterns, reason = "two fields have the same stored name")]
        const _: fn(&str) = |name| match name {
            $(stringify!($field) => {})+
            $($($name => {})+)?
            _ => {}
        };

        impl Table for $record {
            const SHAPE: Shape = Shape::Object(
                &[],
                &[$((stringify!($field), $field_shape),)+ $($(($name, $shape),)+)?],
            );
        }

        $(impl $record {
            $($(#[$doc])*
            pub(in crate::records) const $constant: Extension<Self, $type> =
                Extension::new($name, |record| &record.rest, |record| &mut record.rest);)+

            #[deny(dead_code, reason = "the struct's `rest` must name it in `deserialize_with`")]
            pub(in crate::records) fn decode_rest<'de, D: serde::Deserializer<'de>>(
                fields: D,
            ) -> Result<Rest, D::Error> {
                let rest = serde::Deserialize::deserialize(fields)?;
                $(Self::$constant.check::<D::Error>(&rest)?;)+
                Ok(rest)
            }
        })?
    )+};
}
use fields;

/// Tables of records that both servers and a driver write. Each row also names one of the
/// [`writers`], which the relay enforces (rule V3).
macro_rules! shared_fields {
    ($(
        $record:ident { $($field:ident: $field_shape:expr, by $field_writer:ident;)+ }
        $(+ extensions {
            $($(#[$doc:meta])*
            $constant:ident: $type:ty = $name:literal, $shape:expr, by $writer:ident;)+
        })?
    )+) => {$(
        fields! {
            $record { $($field: $field_shape;)+ }
            $(+ extensions { $($(#[$doc])* $constant: $type = $name, $shape;)+ })?
        }

        impl $record {
            /// Copies from a record that a driver wrote the fields that it may change. Returns the
            /// size in bytes of the extensions among them.
            pub(crate) fn take_driver_fields(&mut self, written: &Self, stage: JobStage) -> usize {
                $(if $field_writer::driver_may_write(&self.$field, &written.$field, stage) {
                    self.$field.clone_from(&written.$field);
                })+
                0 $($(+ Self::$constant.take::<$writer>(self, written, stage))+)?
            }
        }
    )+};
    ($($incomplete:tt)*) => {
        compile_error!(
            "a row is incomplete; write `field: shape, by Writer;`, or for an extension \
             `CONSTANT: type = \"name\", shape, by Writer;`"
        );
    };
}
use shared_fields;
