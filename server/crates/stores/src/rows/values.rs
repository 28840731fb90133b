//! Values as JSON and as plain text. No value is rounded or cut.

use arrow_array::cast::AsArray;
use arrow_array::types::{
    Date32Type, Decimal128Type, DurationMicrosecondType, Float32Type, Float64Type, Int8Type,
    Int16Type, Int32Type, Int64Type, Time64NanosecondType, TimestampMicrosecondType,
};
use arrow_array::{Array, MapArray, RecordBatch};
use arrow_schema::{DataType, Field};
use base64::prelude::{BASE64_STANDARD, Engine};
use doyen_support::text::cut;
use serde::Serialize;
use std::io::{self, Write};
use std::ops::Range;

/// The maximum text in a buffer. An array of nulls is far larger as text than as Arrow.
const TEXT_BYTES_MAX: usize = 32 * 1024 * 1024;
const MICROS_PER_DAY: i64 = 86_400_000_000;

/// The type of a column in Spark, such as `decimal(10,2)`.
pub fn type_name(field: &Field) -> &str {
    field.metadata().get("spark.type").map_or("", |name| name)
}

pub(crate) fn is_null(array: &dyn Array, row: usize) -> bool {
    array.data_type() == &DataType::Null || array.is_null(row)
}

/// The cells of one row for display, each cut to a number of characters; `None` for a null.
pub fn cells(
    batch: &RecordBatch,
    row: usize,
    characters: usize,
) -> io::Result<Vec<Option<String>>> {
    let mut text = Vec::new();
    let mut cell = |column: &dyn Array| {
        if is_null(column, row) {
            return Ok(None);
        }
        text.clear();
        plain(column, row, &mut text)?;
        Ok(Some(cut(&String::from_utf8_lossy(&text), characters)))
    };
    batch.columns().iter().map(|column| cell(column)).collect()
}

/// Fails if a row's text has grown beyond its limit.
pub(super) fn check_length(out: &[u8]) -> io::Result<()> {
    match out.len() > TEXT_BYTES_MAX {
        true => Err(io::Error::other(format!(
            "a row has more than {} MiB as text: read it with format=arrow",
            TEXT_BYTES_MAX >> 20
        ))),
        false => Ok(()),
    }
}

pub(super) fn json(array: &dyn Array, row: usize, out: &mut Vec<u8>) -> io::Result<()> {
    check_length(out)?;
    match array.data_type() {
        _ if is_null(array, row) => out.write_all(b"null"),
        DataType::Utf8 => serialize(array.as_string::<i32>().value(row), out),
        _ if is_quoted(array, row) => {
            out.push(b'"');
            plain(array, row, out)?;
            out.write_all(b"\"")
        }
        _ => plain(array, row, out),
    }
}

/// Whether JSON has a string for it. A decimal is one, since most parsers would round a number.
fn is_quoted(array: &dyn Array, row: usize) -> bool {
    match array.data_type() {
        DataType::Float32 => !array.as_primitive::<Float32Type>().value(row).is_finite(),
        DataType::Float64 => !array.as_primitive::<Float64Type>().value(row).is_finite(),
        DataType::Boolean => false,
        other => !other.is_integer() && !other.is_nested(),
    }
}

/// A value that is not null, without quotes. Nested values are JSON.
pub(super) fn plain(array: &dyn Array, row: usize, out: &mut Vec<u8>) -> io::Result<()> {
    macro_rules! value {
        ($type:ty) => {
            array.as_primitive::<$type>().value(row)
        };
    }
    match array.data_type() {
        DataType::Boolean => serialize(&array.as_boolean().value(row), out),
        DataType::Int8 => serialize(&value!(Int8Type), out),
        DataType::Int16 => serialize(&value!(Int16Type), out),
        DataType::Int32 => serialize(&value!(Int32Type), out),
        DataType::Int64 => serialize(&value!(Int64Type), out),
        DataType::Float32 => float(value!(Float32Type), out),
        DataType::Float64 => float(value!(Float64Type), out),
        DataType::Decimal128(..) => {
            let decimals = array.as_primitive::<Decimal128Type>();
            out.write_all(decimals.value_as_string(row).as_bytes())
        }
        DataType::Utf8 => out.write_all(array.as_string::<i32>().value(row).as_bytes()),
        DataType::Binary => {
            let bytes = array.as_binary::<i32>().value(row);
            out.write_all(BASE64_STANDARD.encode(bytes).as_bytes())
        }
        DataType::Date32 => date(value!(Date32Type).into(), out),
        DataType::Time64(_) => time(value!(Time64NanosecondType), out),
        DataType::Timestamp(_, zone) => {
            let micros = value!(TimestampMicrosecondType);
            date(micros.div_euclid(MICROS_PER_DAY), out)?;
            out.push(b'T');
            time(micros.rem_euclid(MICROS_PER_DAY) * 1_000, out)?;
            out.extend(zone.as_ref().map(|_| b'Z'));
            Ok(())
        }
        DataType::Duration(_) => duration(value!(DurationMicrosecondType), out),
        DataType::List(_) => {
            let list = array.as_list::<i32>();
            let items = range(list.value_offsets(), row);
            sequence(*b"[]", items, out, |item, out| {
                json(list.values(), item, out)
            })
        }
        DataType::Map(..) => map(array.as_map(), row, out),
        DataType::Struct(fields) => {
            let fields = fields.iter().zip(array.as_struct().columns());
            sequence(*b"{}", fields, out, |(field, values), out| {
                serialize(field.name(), out)?;
                out.push(b':');
                json(values, row, out)
            })
        }
        other => Err(io::Error::other(format!("unknown type {other}"))),
    }
}

/// An object if the keys are strings, else an array of pairs.
fn map(map: &MapArray, row: usize, out: &mut Vec<u8>) -> io::Result<()> {
    let entries = range(map.value_offsets(), row);
    let parts = [map.keys(), map.values()];
    if map.key_type() != &DataType::Utf8 {
        return sequence(*b"[]", entries, out, |entry, out| {
            sequence(*b"[]", parts, out, |part, out| json(part, entry, out))
        });
    }
    sequence(*b"{}", entries, out, |entry, out| {
        json(map.keys(), entry, out)?;
        out.push(b':');
        json(map.values(), entry, out)
    })
}

/// Items between brackets, with commas.
pub(super) fn sequence<T>(
    [open, close]: [u8; 2],
    items: impl IntoIterator<Item = T>,
    out: &mut Vec<u8>,
    mut write: impl FnMut(T, &mut Vec<u8>) -> io::Result<()>,
) -> io::Result<()> {
    out.push(open);
    for (index, item) in items.into_iter().enumerate() {
        out.extend((index > 0).then_some(b','));
        write(item, out)?;
    }
    out.push(close);
    Ok(())
}

/// Arrow has checked that offsets are not negative.
fn range(offsets: &[i32], row: usize) -> Range<usize> {
    let offset = |index: usize| usize::try_from(offsets[index]).unwrap_or(0);
    offset(row)..offset(row + 1)
}

pub(super) fn serialize(value: &(impl Serialize + ?Sized), out: &mut Vec<u8>) -> io::Result<()> {
    Ok(serde_json::to_writer(out, value)?)
}

/// The shortest digits that are read as the same number.
fn float(number: impl Serialize + Into<f64> + Copy, out: &mut Vec<u8>) -> io::Result<()> {
    let wide: f64 = number.into();
    if wide.is_finite() {
        serialize(&number, out)
    } else if wide.is_nan() {
        out.write_all(b"NaN")
    } else if wide > 0.0 {
        out.write_all(b"Infinity")
    } else {
        out.write_all(b"-Infinity")
    }
}

/// ISO 8601, for days since 1970. Spark has far more years than `time`, but the calendar repeats
/// every 400 of them.
fn date(days: i64, out: &mut Vec<u8>) -> io::Result<()> {
    const CYCLE_DAYS: i64 = 146_097;
    let epoch = time::OffsetDateTime::UNIX_EPOCH.date();
    let date = epoch + time::Duration::days(days.rem_euclid(CYCLE_DAYS));
    let year = i64::from(date.year()) + 400 * days.div_euclid(CYCLE_DAYS);
    let month = u8::from(date.month());
    let day = date.day();
    match year {
        0..=9999 => write!(out, "{year:04}-{month:02}-{day:02}"),
        _ => write!(out, "{year:+05}-{month:02}-{day:02}"),
    }
}

fn time(nanos_of_day: i64, out: &mut Vec<u8>) -> io::Result<()> {
    let nanos = nanos_of_day.unsigned_abs();
    let seconds = nanos / 1_000_000_000;
    let hour = seconds / 3_600;
    let minute = seconds / 60 % 60;
    let second = seconds % 60;
    write!(out, "{hour:02}:{minute:02}:{second:02}")?;
    fraction(nanos % 1_000_000_000, out)
}

/// ISO 8601, in seconds.
fn duration(micros: i64, out: &mut Vec<u8>) -> io::Result<()> {
    let sign = if micros < 0 { "-" } else { "" };
    let micros = micros.unsigned_abs();
    write!(out, "{sign}PT{}", micros / 1_000_000)?;
    fraction(micros % 1_000_000 * 1_000, out)?;
    out.write_all(b"S")
}

fn fraction(nanos: u64, out: &mut Vec<u8>) -> io::Result<()> {
    match nanos {
        0 => Ok(()),
        _ if nanos.is_multiple_of(1_000) => write!(out, ".{:06}", nanos / 1_000),
        _ => write!(out, ".{nanos:09}"),
    }
}
