//! Writes rows as JSON, CSV or Arrow, a chunk at a time.

use super::values::{self, sequence, serialize};
use arrow_array::{Array, RecordBatch};
use arrow_ipc::writer::StreamWriter;
use arrow_schema::Schema;
use std::io::{self, Write};
use std::str::FromStr;

/// A chunk of text ends with the row that makes it this long.
pub const CHUNK_BYTES: usize = 256 * 1024;
const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";
/// A cell that begins with one of these is a formula; some locales take the wide forms too.
const FORMULA_SIGNS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Json,
    Csv,
    /// CSV in which no text can become a formula.
    Spreadsheet,
    Arrow,
}

impl FromStr for Format {
    type Err = ();

    fn from_str(name: &str) -> Result<Self, ()> {
        match name {
            "json" => Ok(Self::Json),
            "csv" => Ok(Self::Csv),
            "spreadsheet" => Ok(Self::Spreadsheet),
            "arrow" => Ok(Self::Arrow),
            _ => Err(()),
        }
    }
}

pub struct Encoder {
    format: Format,
    /// The text that has not been taken.
    out: Vec<u8>,
    /// Only for [`Format::Arrow`].
    arrow: Option<StreamWriter<Vec<u8>>>,
    has_rows: bool,
}

impl Encoder {
    /// Writes what comes before the rows. `row_count` is that of the whole result.
    pub fn begin(format: Format, schema: &Schema, row_count: u64) -> io::Result<Self> {
        let mut out = Vec::new();
        let mut arrow = None;
        match format {
            Format::Arrow => {
                arrow = Some(StreamWriter::try_new(Vec::new(), schema).map_err(io::Error::other)?);
            }
            Format::Json => {
                out.extend(b"{\"columns\":");
                sequence(*b"[]", schema.fields(), &mut out, |field, out| {
                    let name = field.name();
                    let kind = values::type_name(field);
                    serialize(&serde_json::json!({"name": name, "type": kind}), out)
                })?;
                write!(out, ",\"rowCount\":{row_count},\"rows\":[")?;
            }
            // A statement without columns, such as most commands, has no header either.
            Format::Csv | Format::Spreadsheet if schema.fields().is_empty() => {}
            Format::Csv | Format::Spreadsheet => {
                if format == Format::Spreadsheet {
                    out.extend(BYTE_ORDER_MARK);
                }
                for (index, field) in schema.fields().iter().enumerate() {
                    out.extend((index > 0).then_some(b','));
                    csv_text(format, field.name().as_bytes(), &mut out);
                }
                end_line(format, &mut out);
            }
        }
        Ok(Self {
            format,
            out,
            arrow,
            has_rows: false,
        })
    }

    /// Writes the first rows of a batch, and returns the others if there are any.
    pub fn write(&mut self, batch: &RecordBatch) -> io::Result<Option<RecordBatch>> {
        if let Some(arrow) = &mut self.arrow {
            arrow.write(batch).map_err(io::Error::other)?;
            return Ok(None);
        }
        let rows = batch.num_rows();
        let mut cell = Vec::new();
        for row in 0..rows {
            if row > 0 && self.out.len() >= CHUNK_BYTES {
                return Ok(Some(batch.slice(row, rows - row)));
            }
            match self.format {
                Format::Json => self.json_row(batch, row)?,
                _ => self.csv_row(batch, row, &mut cell)?,
            }
        }
        Ok(None)
    }

    /// Writes what follows the last row.
    pub fn end(&mut self) -> io::Result<()> {
        if self.format == Format::Json {
            self.out.extend(b"\n]}\n");
        }
        let finished = self.arrow.as_mut().map(StreamWriter::finish);
        finished.transpose().map(drop).map_err(io::Error::other)
    }

    /// What was written since the last call.
    pub fn take(&mut self) -> Vec<u8> {
        let out = self.arrow.as_mut().map(StreamWriter::get_mut);
        std::mem::take(out.unwrap_or(&mut self.out))
    }

    fn json_row(&mut self, batch: &RecordBatch, row: usize) -> io::Result<()> {
        self.out.extend(self.has_rows.then_some(b','));
        self.out.push(b'\n');
        self.has_rows = true;
        sequence(*b"[]", batch.columns(), &mut self.out, |column, out| {
            values::json(column, row, out)
        })
    }

    /// As in PostgreSQL, a null is nothing and an empty string is `""`.
    fn csv_row(&mut self, batch: &RecordBatch, row: usize, cell: &mut Vec<u8>) -> io::Result<()> {
        for (index, column) in batch.columns().iter().enumerate() {
            values::check_length(&self.out)?;
            self.out.extend((index > 0).then_some(b','));
            if values::is_null(column, row) {
                continue;
            }
            cell.clear();
            values::plain(column, row, cell)?;
            if column.data_type().is_numeric() && cell.as_slice() != b"-Infinity" {
                self.out.extend_from_slice(cell);
            } else {
                csv_text(self.format, cell, &mut self.out);
            }
        }
        end_line(self.format, &mut self.out);
        Ok(())
    }
}

fn end_line(format: Format, out: &mut Vec<u8>) {
    out.extend((format == Format::Spreadsheet).then_some(b'\r'));
    out.push(b'\n');
}

fn csv_text(format: Format, text: &[u8], out: &mut Vec<u8>) {
    let guarded = (format == Format::Spreadsheet).then(|| without_formulas(text));
    let text = guarded.as_ref().map_or(text, String::as_bytes);
    if !text.is_empty() && !text.iter().any(|byte| b",\"\r\n".contains(byte)) {
        return out.extend_from_slice(text);
    }
    out.push(b'"');
    for &byte in text {
        out.extend((byte == b'"').then_some(byte));
        out.push(byte);
    }
    out.push(b'"');
}

/// Puts an apostrophe before each sign that could begin a cell. A spreadsheet that splits at
/// semicolons or tabs ignores our quotes, so cells may also begin after those and after line ends.
fn without_formulas(text: &[u8]) -> String {
    let mut guarded = String::with_capacity(text.len() + 1);
    let mut may_begin_cell = true;
    for character in String::from_utf8_lossy(text).chars() {
        if may_begin_cell && FORMULA_SIGNS.contains(&character) {
            guarded.push('\'');
        }
        let is_skipped = character.is_whitespace() || character.is_control() || character == '"';
        may_begin_cell =
            matches!(character, ';' | '\t' | '\r' | '\n') || may_begin_cell && is_skipped;
        guarded.push(character);
    }
    guarded
}
