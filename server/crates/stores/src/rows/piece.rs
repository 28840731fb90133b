//! Decodes a piece. It comes from a JVM that runs users' code, so no size in it is trusted: all that
//! is allocated here is bounded by a multiple of [`PIECE_BYTES_MAX`].

use super::PIECE_BYTES_MAX;
use anyhow::{Context as _, anyhow};
use arrow_array::RecordBatch;
use arrow_buffer::Buffer;
use arrow_ipc::Message;
use arrow_schema::{ArrowError, DataType, TimeUnit};
use flatbuffers::VerifierOptions;
use std::collections::HashMap;
use std::sync::Arc;

const CONTINUATION: [u8; 4] = [0xFF; 4];
/// Nulls and empty structs take no bytes, so the size of a piece does not limit its values.
const VALUES_MAX: u64 = 4 * PIECE_BYTES_MAX as u64;
/// Parts of a message may be shared. Counted each time, they may not come to more than this.
const MESSAGE_BYTES_MAX: usize = PIECE_BYTES_MAX as usize;
/// A field takes up to three.
const TABLES_MAX: usize = 100_000;

/// The rows of a piece. Arrow may panic on damage that it does not check for, so this is called
/// where a panic is an error.
///
/// # Errors
/// What is wrong with the piece.
pub fn decode(piece: Vec<u8>, rows: u64) -> anyhow::Result<RecordBatch> {
    let piece = Buffer::from_vec(piece);
    let (first, schema_end) = message(&piece, 0)?;
    let schema = first.header_as_schema().context("it has no schema")?;
    let schema = arrow_ipc::convert::try_fb_to_schema(schema).map_err(anyhow::Error::msg)?;
    schema
        .fields()
        .iter()
        .try_for_each(|field| check_type(field.data_type()))?;
    let (second, body_start) = message(&piece, schema_end)?;
    let batch = second.header_as_record_batch().context("it has no batch")?;
    let body = piece.slice(body_start);
    check_sizes(&batch, body.len() as u64, rows)?;
    let schema = Arc::new(schema);
    let version = second.version();
    let read = |columns: Option<&[usize]>| {
        let schema = Arc::clone(&schema);
        let dictionaries = HashMap::new();
        arrow_ipc::reader::read_record_batch(&body, batch, schema, &dictionaries, columns, &version)
    };
    read(None).map_err(|error| {
        let is_not_utf8 = |error: &ArrowError| error.to_string().contains("UTF8");
        let mut columns = schema
            .fields()
            .iter()
            .enumerate()
            .take_while(|_| is_not_utf8(&error));
        match columns.find(|(at, _)| read(Some(&[*at])).is_err_and(|why| is_not_utf8(&why))) {
            Some((_, column)) => anyhow!(
                "the column {} has a string that is not UTF-8: cast it to binary in the query",
                column.name()
            ),
            None => anyhow!("{error}"),
        }
    })
}

/// The message at this offset, and where its body begins.
fn message(piece: &[u8], at: usize) -> anyhow::Result<(Message<'_>, usize)> {
    let framed = || {
        let rest = piece.get(at..)?.strip_prefix(&CONTINUATION)?;
        let (length, rest) = rest.split_first_chunk()?;
        rest.get(..usize::try_from(u32::from_le_bytes(*length)).ok()?)
    };
    let bytes = framed().context("it is cut off, or is not Arrow")?;
    let limits = VerifierOptions {
        max_tables: TABLES_MAX,
        max_apparent_size: MESSAGE_BYTES_MAX,
        ..VerifierOptions::default()
    };
    let message = arrow_ipc::root_as_message_with_opts(&limits, bytes);
    let message = message.map_err(|error| anyhow!("its schema or header is invalid: {error}"))?;
    Ok((message, at + 8 + bytes.len()))
}

/// Admits the types that [`super::values`] can write.
fn check_type(data_type: &DataType) -> anyhow::Result<()> {
    match data_type {
        DataType::Null
        | DataType::Boolean
        | DataType::Int8
        | DataType::Int16
        | DataType::Int32
        | DataType::Int64
        | DataType::Float32
        | DataType::Float64
        | DataType::Decimal128(..)
        | DataType::Utf8
        | DataType::Binary
        | DataType::Date32
        | DataType::Time64(TimeUnit::Nanosecond)
        | DataType::Timestamp(TimeUnit::Microsecond, _)
        | DataType::Duration(TimeUnit::Microsecond) => Ok(()),
        DataType::List(item) | DataType::Map(item, _) => check_type(item.data_type()),
        DataType::Struct(fields) => fields
            .iter()
            .try_for_each(|field| check_type(field.data_type())),
        other => Err(anyhow!("it has values of the unknown type {other}")),
    }
}

fn check_sizes(batch: &arrow_ipc::RecordBatch<'_>, body: u64, rows: u64) -> anyhow::Result<()> {
    let add = |sum: u64, size: i64| sum.checked_add(u64::try_from(size).ok()?);
    let buffers = batch.buffers().into_iter().flatten();
    let bytes = buffers.map(|buffer| buffer.length()).try_fold(0, add);
    let nodes = batch.nodes().into_iter().flatten();
    let values = nodes.map(|node| node.length()).try_fold(rows, add);
    if u64::try_from(batch.length()) != Ok(rows) {
        Err(anyhow!("it has {} rows, not {rows}", batch.length()))
    } else if batch.compression().is_some() {
        Err(anyhow!("it is compressed"))
    } else if bytes.is_none_or(|bytes| bytes > body) {
        Err(anyhow!("its buffers are larger than its body"))
    } else if values.is_none_or(|values| values > VALUES_MAX) {
        Err(anyhow!("it has more than {VALUES_MAX} values"))
    } else {
        Ok(())
    }
}
