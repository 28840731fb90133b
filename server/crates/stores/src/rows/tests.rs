//! Stored pieces are decoded and written in each format, also when they are damaged.

use super::encoder::{CHUNK_BYTES, Encoder, Format};
use super::piece::decode;
use arrow_array::{
    ArrayRef, Date32Array, Int64Array, ListArray, NullArray, RecordBatch, StringArray,
    TimestampMicrosecondArray, UInt8Array,
};
use arrow_buffer::OffsetBuffer;
use arrow_schema::{DataType, Field};
use std::panic::catch_unwind;
use std::sync::Arc;

fn column(values: impl arrow_array::Array + 'static) -> RecordBatch {
    RecordBatch::try_from_iter([("a", Arc::new(values) as ArrayRef)]).unwrap()
}

fn chunks(format: Format, batch: &RecordBatch) -> std::io::Result<Vec<Vec<u8>>> {
    let mut encoder = Encoder::begin(format, &batch.schema(), batch.num_rows() as u64)?;
    let mut chunks = Vec::new();
    let mut left = Some(batch.clone());
    while let Some(batch) = left {
        left = encoder.write(&batch)?;
        chunks.push(encoder.take());
    }
    encoder.end()?;
    chunks.push(encoder.take());
    Ok(chunks)
}

fn piece(batch: &RecordBatch) -> Vec<u8> {
    chunks(Format::Arrow, batch).unwrap().concat()
}

fn text(format: Format, batch: &RecordBatch) -> String {
    String::from_utf8(chunks(format, batch).unwrap().concat()).unwrap()
}

fn nulls_in_one_row(count: usize) -> RecordBatch {
    let item = Arc::new(Field::new("item", DataType::Null, true));
    let offsets = OffsetBuffer::from_lengths([count]);
    let nulls = NullArray::new(count);
    column(ListArray::new(item, offsets, Arc::new(nulls), None))
}

#[test]
fn extreme_dates_and_times() {
    let days = column(Date32Array::from(vec![
        i32::MIN,
        -719_528,
        11_016,
        i32::MAX,
    ]));
    let expected = "a\n-5877641-06-23\n0000-01-01\n2000-02-29\n+5881580-07-11\n";
    assert_eq!(text(Format::Csv, &days), expected);
    let moments = column(TimestampMicrosecondArray::from(vec![
        i64::MIN,
        -1,
        i64::MAX,
    ]));
    let expected = "a\n-290308-12-21T19:59:05.224192\n1969-12-31T23:59:59.999999\n\
                    +294247-01-10T04:00:54.775807\n";
    assert_eq!(text(Format::Csv, &moments), expected);
}

#[test]
fn spreadsheet_text_is_never_a_formula() {
    for (given, written) in [
        ("=1+1", "'=1+1"),
        (" \t@a", " \t'@a"),
        ("＋1", "'＋1"),
        ("a;-1", "a;'-1"),
        ("a\n\"=1", "\"a\n\"\"'=1\""),
        ("a-b=c", "a-b=c"),
    ] {
        let batch = column(StringArray::from(vec![given]));
        let expected = format!("\u{feff}a\r\n{written}\r\n");
        assert_eq!(text(Format::Spreadsheet, &batch), expected);
    }
    let number = column(Int64Array::from(vec![-1]));
    assert_eq!(text(Format::Spreadsheet, &number), "\u{feff}a\r\n-1\r\n");
}

#[test]
fn chunks_join_to_one_document() {
    let chunks = chunks(
        Format::Json,
        &column(Int64Array::from_iter_values(0..100_000)),
    )
    .unwrap();
    assert!(chunks.len() > 3 && chunks.iter().all(|chunk| chunk.len() < CHUNK_BYTES + 20));
    let document: serde_json::Value = serde_json::from_slice(&chunks.concat()).unwrap();
    let rows = document["rows"].as_array().unwrap();
    assert!(rows.len() == 100_000 && rows.iter().zip(0..).all(|(row, n)| row[0] == n));
}

#[test]
fn small_piece_cannot_exhaust_memory() {
    let error = decode(piece(&nulls_in_one_row(1 << 30)), 1)
        .unwrap_err()
        .to_string();
    assert!(error.contains("values"), "{error}");
    let batch = decode(piece(&nulls_in_one_row(1 << 23)), 1).unwrap();
    let error = chunks(Format::Json, &batch).unwrap_err().to_string();
    assert!(error.contains("format=arrow"), "{error}");
    let error = decode(piece(&column(UInt8Array::from(vec![1]))), 1)
        .unwrap_err()
        .to_string();
    assert!(error.contains("unknown type"), "{error}");
}

/// A failed allocation would abort this test, as it would a server.
#[test]
fn damaged_piece_never_changes_row_count() {
    let whole = piece(&column(StringArray::from(vec![Some("ab"), None])));
    assert!(
        decode(whole.clone(), 3)
            .unwrap_err()
            .to_string()
            .contains("not 3")
    );
    let mut refused = 0;
    for at in 0..whole.len() {
        let changed = [0x00, 0x01, 0x7F, 0xFF].map(|byte| {
            let mut piece = whole.clone();
            piece[at] = byte;
            piece
        });
        for piece in changed.into_iter().chain([whole[..at].to_vec()]) {
            match catch_unwind(|| decode(piece, 2)) {
                Ok(Ok(batch)) => assert_eq!(batch.num_rows(), 2),
                _ => refused += 1,
            }
        }
    }
    assert!(refused > whole.len(), "{refused}");
}
