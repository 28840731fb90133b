//! `doyen sql`. It reads Arrow and writes the format itself, so that it always knows at which row
//! to resume, at any server.

use super::args::SqlArgs;
use super::interrupts::Interrupts;
use super::jobs::Job;
use super::{ids, jobs, logs, output, sql_wait};
use crate::client::connection::read_bounded;
use crate::client::error::Error;
use crate::client::failover::{Failure, Retries};
use crate::client::http::Client;
use crate::client::message::{Body, Request, is_success};
use arrow_array::RecordBatch;
use arrow_buffer::Buffer;
use arrow_ipc::reader::StreamDecoder;
use comfy_table::ContentArrangement;
use doyen_api::rest::responses::{JobOutcome, JobStatus, Open};
use doyen_stores::rows::encoder::{Encoder, Format};
use doyen_stores::rows::{QueryResult, values};
use doyen_support::text;
use reqwest::Method;
use serde_json::{Map, Value, json};
use std::fs::File;
use std::io;
use std::path::Path;
use std::time::Duration;

/// A server takes less, and says so.
const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// A table is laid out in memory, so a long one is printed as several.
const TABLE_ROWS: usize = 1_000;

pub(super) async fn run(client: &Client, args: &SqlArgs, json: bool) -> Result<(), Error> {
    let timeout = args.timeout.unwrap_or(Duration::MAX);
    let job = if let Some(id) = &args.job {
        sql_wait::ended(client, &ids::resolve(client, id).await?, timeout).await?
    } else {
        let request = request(args, &body(args, &statements(args)?)?);
        let mut interrupts = Interrupts::listen_unless_ignored()?;
        let job = sql_wait::run(client, &request, timeout, &mut interrupts).await?;
        let id = &job.job_id;
        interrupts.exit_at_next(format!("job {id} has ended; see `doyen sql --job {id}`"));
        job
    };
    show(client, job, if json { "json" } else { &args.format }).await?;
    Ok(())
}

/// Prints the rows of a query that has ended, and returns their number.
pub(super) async fn show(client: &Client, job: Job, format: &str) -> Result<u64, Error> {
    let job = JobOutcome::from(job);
    let id = &job.job_id;
    client.progress.clear();
    let result = job.result.as_ref().map_or("null", |result| result.get());
    if matches!(job.status, Some(Open::Known(JobStatus::Error))) {
        // The stack is Spark's, and says nothing about the query.
        let message = jobs::exception(job.result.as_deref()).message;
        return Err(Error::JobFailed(format!("job {id} failed: {message}")));
    }
    jobs::check(&job)?;
    let result: QueryResult = serde_json::from_str(result)
        .map_err(|_| Error::Failed(format!("job {id} is no query; use `doyen wait`")))?;
    for warning in &result.warnings {
        client.progress.note(&format!("warning: {warning}"));
    }
    let printer = Printer {
        format: format.parse().ok(),
        encoder: None,
        row_count: result.row_count,
        printed: 0,
    };
    print(client, id, printer).await.map(|()| result.row_count)
}

fn statements(args: &SqlArgs) -> Result<String, Error> {
    let text = match (&args.sql, args.file.as_deref().unwrap_or(Path::new("-"))) {
        (Some(sql), _) => return Ok(sql.clone()),
        (None, path) if path == Path::new("-") => {
            read_bounded(Ok(io::stdin()), path, FILE_BYTES_MAX)?
        }
        (None, path) => read_bounded(File::open(path), path, FILE_BYTES_MAX)?,
    };
    if text.is_empty() && args.file.is_none() {
        let remedy = "give statements as an argument, with --file, or on standard input";
        return Err(Error::Usage(remedy.to_owned()));
    }
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

pub(super) fn body(args: &SqlArgs, sql: &str) -> Result<Value, Error> {
    let mut parameters = Map::new();
    for (name, value) in &args.parameters {
        if parameters.insert(name.clone(), value.clone()).is_some() {
            return Err(Error::Usage(format!("--param {name} is given twice")));
        }
    }
    let mut body = json!({"sql": sql, "parameters": parameters});
    // Older servers refuse these fields, so empty ones are omitted. The last value of a name wins.
    for (field, pairs) in [("conf", &args.conf), ("variables", &args.variables)] {
        for (name, value) in pairs {
            body[field][name] = value.as_str().into();
        }
    }
    for (name, value) in super::run::variables(&args.env)? {
        body["env"][name] = value.into();
    }
    if let Some(limit) = args.time_limit {
        body["timeLimit"] = format!("{}ms", limit.as_millis()).into();
    }
    Ok(body)
}

pub(super) fn request(args: &SqlArgs, body: &Value) -> Request {
    let request = match args.context.as_deref() {
        Some(context) => Request::new(Method::POST, &["contexts", context, "sql"]),
        None => Request::new(Method::POST, &["sql"]),
    };
    request
        .idempotent(args.idempotency_key.as_deref())
        .body(Body::Text(body.to_string().into()))
}

async fn print(client: &Client, id: &str, mut printer: Printer) -> Result<(), Error> {
    let mut retries = Retries::new(client);
    loop {
        let before = printer.printed;
        let request = Request::get(&["jobs", id, "rows"])
            .query("format", Some("arrow"))
            .query("offset", Some(before));
        let failure = match client.open(&request).await? {
            Err(failure) => failure,
            Ok(response) if is_success(response.status(), response.headers()) => {
                match copy(client, response, &mut printer).await? {
                    None => return Ok(()),
                    Some(failure) => failure,
                }
            }
            Ok(response) => logs::refusal(client, response).await?,
        };
        if printer.printed > before {
            retries.reset();
        }
        retries.after(failure).await?;
    }
}

/// Prints the rows of one response. `None` if all are printed, or nobody reads them any more.
async fn copy(
    client: &Client,
    mut response: reqwest::Response,
    printer: &mut Printer,
) -> Result<Option<Failure>, Error> {
    let mut decoder = StreamDecoder::new();
    loop {
        let mut buffer = match client.watched(response.chunk()).await {
            Ok(Some(chunk)) => Buffer::from_vec(chunk.to_vec()),
            Ok(None) => return Ok(Some(Failure::new("the rows ended too early".to_owned()))),
            Err(failure) => return Ok(Some(failure)),
        };
        while !buffer.is_empty() {
            let batch = decoder.decode(&mut buffer).map_err(|error| {
                let url = response.url();
                Error::Failed(format!("{url} does not answer with Arrow: {error}"))
            })?;
            if let Some(batch) = batch
                && !printer.print(&batch)?
            {
                return Ok(None);
            }
        }
    }
}

struct Printer {
    /// `None` for a table.
    format: Option<Format>,
    encoder: Option<Encoder>,
    row_count: u64,
    printed: u64,
}

impl Printer {
    /// Returns whether more is to be printed. A result without rows has one empty batch.
    fn print(&mut self, batch: &RecordBatch) -> Result<bool, Error> {
        self.printed += batch.num_rows() as u64;
        let has_more = self.printed < self.row_count;
        let text = match self.format {
            Some(format) => self.encode(format, batch, has_more),
            None => tables(batch),
        };
        let text = text.map_err(|error| Error::Failed(format!("cannot print a row: {error}")))?;
        Ok(output::bytes(&text)? && has_more)
    }

    fn encode(
        &mut self,
        format: Format,
        batch: &RecordBatch,
        has_more: bool,
    ) -> io::Result<Vec<u8>> {
        let mut encoder = match self.encoder.take() {
            Some(encoder) => encoder,
            None => Encoder::begin(format, &batch.schema(), self.row_count)?,
        };
        let mut text = Vec::new();
        let mut left = Some(batch.clone());
        while let Some(batch) = left {
            left = encoder.write(&batch)?;
            if left.is_none() && !has_more {
                encoder.end()?;
            }
            text.append(&mut encoder.take());
        }
        self.encoder = Some(encoder);
        Ok(text)
    }
}

/// No value is cut or wrapped. Most commands have no columns, and print nothing.
fn tables(batch: &RecordBatch) -> io::Result<Vec<u8>> {
    let schema = batch.schema();
    let rows = batch.num_rows();
    let names: Vec<&str> = schema.fields().iter().map(|f| f.name().as_str()).collect();
    let mut text = String::new();
    for first in (0..rows.max(1))
        .step_by(TABLE_ROWS)
        .filter(|_| !names.is_empty())
    {
        let mut table = text::table(&names, u16::MAX);
        table.set_content_arrangement(ContentArrangement::Disabled);
        for row in first..rows.min(first + TABLE_ROWS) {
            let cells = values::cells(batch, row, usize::MAX)?.into_iter();
            table.add_row(cells.map(|cell| cell.unwrap_or_else(|| "NULL".to_owned())));
        }
        text.extend([&text::rendered(&table), "\n"]);
    }
    Ok(text::plain(&text).into_bytes())
}
