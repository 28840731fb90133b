//! Standard output: tables for people, unchanged bytes for programs.

use crate::client::error::Error;
use crate::client::http::Client;
use crate::client::message::Response;
use comfy_table::{ColumnConstraint, Row, Width};
use doyen_api::rest::responses::{Exception, Success};
use doyen_support::terminal::{readable, without_commands};
use doyen_support::text;
use serde::de::IgnoredAny;
use std::io::{ErrorKind, IsTerminal, Write};

/// Writes what a server sent. Returns whether somebody still reads it.
///
/// A terminal gets no control characters, since it would obey them.
pub(super) fn bytes(bytes: &[u8]) -> Result<bool, Error> {
    write(std::io::stdout().lock(), bytes)
}

/// The same to standard error, for a log beside a result.
pub(super) fn error_bytes(bytes: &[u8]) -> Result<bool, Error> {
    write(std::io::stderr().lock(), bytes)
}

fn write(mut out: impl Write + IsTerminal, bytes: &[u8]) -> Result<bool, Error> {
    let written = if out.is_terminal() {
        write_without_commands(&mut out, bytes)
    } else {
        out.write_all(bytes)
    };
    match written.and_then(|()| out.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(Error::Failed(format!("cannot write the output: {error}"))),
    }
}

/// A piece of a stream may begin or end within a character, so what is not UTF-8 passes as it is.
fn write_without_commands(out: &mut impl Write, bytes: &[u8]) -> std::io::Result<()> {
    bytes.utf8_chunks().try_for_each(|chunk| {
        out.write_all(without_commands(chunk.valid()).as_bytes())?;
        out.write_all(chunk.invalid())
    })
}

/// Writes JSON as a server sent it, so that its numbers keep their digits.
pub(crate) fn json(body: &[u8]) -> Result<(), Error> {
    bytes(body.trim_ascii_end())?;
    bytes(b"\n").map(drop)
}

/// Writes a response if it is JSON, whatever fields it has.
pub(super) fn body(response: &Response) -> Result<(), Error> {
    response.json::<IgnoredAny>()?;
    json(&response.body)
}

/// Writes a table. Only the columns in `wrapped` are broken to fit the terminal, since the others
/// are copied into further commands.
pub(super) fn table(headings: &[&str], wrapped: &[&str], rows: Vec<Vec<String>>) {
    let is_terminal = std::io::stdout().is_terminal();
    let mut table = text::table(headings, text::width());
    for (column, heading) in table.column_iter_mut().zip(headings) {
        if is_terminal && wrapped.contains(heading) {
            column.set_constraint(ColumnConstraint::LowerBoundary(Width::Fixed(14)));
        } else {
            column.set_constraint(ColumnConstraint::ContentWidth);
        }
    }
    table.add_rows(rows);
    text::line(&text::rendered(&table));
}

/// A table whose last columns are omitted while they are empty, as with an older server.
pub(super) fn table_with(
    headings: &[&str],
    optional: &[&str],
    wrapped: &[&str],
    rows: Vec<Vec<String>>,
) {
    let (all, rows) = without_empty(headings, optional, rows);
    table(&all, wrapped, rows);
}

/// The headings and the rows, without those of the last columns that are empty.
pub(super) fn without_empty<'a>(
    headings: &[&'a str],
    optional: &[&'a str],
    mut rows: Vec<Vec<String>>,
) -> (Vec<&'a str>, Vec<Vec<String>>) {
    let mut all = [headings, optional].concat();
    for column in (headings.len()..all.len()).rev() {
        if rows.iter().all(|row| row[column].is_empty()) {
            all.remove(column);
            for row in &mut rows {
                row.remove(column);
            }
        }
    }
    (all, rows)
}

/// How a table with one line for each row is made to fit a terminal.
pub(super) struct Fit<'a> {
    pub(super) width: u16,
    /// The columns whose texts may be cut.
    pub(super) cut: &'a [&'a str],
    /// Those that are left out if that is not enough, in this order.
    pub(super) dropped: &'a [&'a str],
}

impl Fit<'_> {
    const CUT_WIDTH_MIN: u16 = 14;
    const PADDING: u16 = 2;

    pub(super) fn table(&self, mut headings: Vec<&str>, mut rows: Vec<Vec<String>>) -> String {
        let mut dropped = self.dropped.iter();
        loop {
            let mut table = text::table(&headings, self.width);
            table.set_delimiter('\0').set_truncation_indicator("…");
            for cells in &rows {
                let mut row = Row::from(cells);
                row.max_height(1);
                table.add_row(row);
            }
            let mut widths = table.column_max_content_widths();
            if !self.narrow(&headings, &mut widths)
                && let Some(column) =
                    dropped.find_map(|name| headings.iter().position(|it| it == name))
            {
                headings.remove(column);
                for row in &mut rows {
                    row.remove(column);
                }
                continue;
            }
            let fixed = |width: u16| Width::Fixed(width.saturating_add(Self::PADDING));
            table.set_constraints(
                widths
                    .into_iter()
                    .map(fixed)
                    .map(ColumnConstraint::Absolute),
            );
            return text::rendered(&table);
        }
    }

    /// Cuts the widest columns first. Returns whether the table fits then.
    fn narrow(&self, headings: &[&str], widths: &mut [u16]) -> bool {
        let padded = widths
            .iter()
            .map(|it| usize::from(*it) + usize::from(Self::PADDING));
        let excess = padded.sum::<usize>().saturating_sub(self.width.into());
        (0..excess).all(|_| {
            let columns = widths.iter_mut().zip(headings);
            let cuttable = columns.filter(|(_, name)| self.cut.contains(name));
            let widest = cuttable.map(|(width, _)| width).max();
            let widest = widest.filter(|width| **width > Self::CUT_WIDTH_MIN);
            widest.map(|width| *width -= 1).is_some()
        })
    }
}

/// As much of a checksum as tells versions apart.
pub(super) fn checksum(sha256: &str) -> String {
    sha256.chars().take(12).collect()
}

/// Writes one `label  value` line for each value that is not empty.
pub(super) fn fields(fields: &[(&str, String)]) {
    let width = fields.iter().map(|(label, _)| label.len()).max();
    let width = width.unwrap_or(0);
    for (label, value) in fields.iter().filter(|(_, value)| !value.is_empty()) {
        let value = value
            .trim_end()
            .replace('\n', &format!("\n{:width$}  ", ""));
        text::line(&format!("{label:width$}  {value}"));
    }
}

/// A field of a response as text; empty if it is absent.
pub(super) fn cell(field: Option<impl ToString>) -> String {
    field.map(|value| value.to_string()).unwrap_or_default()
}

/// A time of a response, to the second.
pub(super) fn time(text: &str) -> String {
    match text.split_once('.') {
        None if text == "Empty" => String::new(),
        Some((seconds, _)) if text.ends_with('Z') => format!("{seconds}Z"),
        _ => text.to_owned(),
    }
}

/// An error object as text: its class and message, then its stack.
pub(super) fn error_object(error: &Exception) -> String {
    let parts = [&error.error_class, &error.message, &error.stack].map(|part| readable(part));
    let [class, message, stack] = parts.each_ref().map(|part| part.trim_end());
    let head = match (class, message) {
        ("", message) => message.to_owned(),
        (class, message) => format!("{class}: {message}"),
    };
    match stack {
        "" => head,
        stack if stack.starts_with(&head) => stack.to_owned(),
        stack => format!("{head}\n{stack}"),
    }
}

/// Writes the warnings of a response to standard error.
pub(super) fn warnings(client: &Client, success: &Success) {
    for warning in success.warnings.iter().flatten() {
        client.progress.note(&format!("warning: {warning}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_fits_every_width() {
        let row = [
            "019b6f3a-1c2d-7e4f",
            &"日本 語".repeat(40),
            &"a.py,".repeat(40),
        ];
        for width in 40..400 {
            let fit = Fit {
                width,
                cut: &["title", "binary"],
                dropped: &["binary"],
            };
            let rows = vec![row.map(str::to_owned).to_vec()];
            let table = fit.table(vec!["job", "title", "binary"], rows);
            let [_, line] = table.lines().collect::<Vec<_>>()[..] else {
                panic!("{table}");
            };
            let cells = line.chars().map(|c| 1 + usize::from(c > '\u{3000}'));
            assert!(
                cells.sum::<usize>() <= usize::from(width),
                "{width}: {table}"
            );
            assert!(line.contains(row[0]) && line.contains('…'), "{table}");
            assert_eq!(line.contains("a.py"), width >= 52, "{width}: {table}");
        }
    }

    #[test]
    fn terminal_gets_no_control_codes() {
        let written = b"\x1b[1;31mred\x1b[m\r\x1b[K\x1b[2J\x07\n\x1b[3\n\xc3";
        let mut shown = Vec::new();
        write_without_commands(&mut shown, written).unwrap();
        assert_eq!(shown, b"red\r\n[3\n\xc3");
    }
}
