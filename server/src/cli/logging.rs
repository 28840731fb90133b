//! Logs of the program: to standard error, as text or as JSON, filtered by `DOYEN_LOG`.

use clap::ValueEnum;
use std::io::{IsTerminal, Write};
use tracing_appender::non_blocking::{NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::EnvFilter;

/// How log lines look.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Human-readable lines.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// How many lines may wait to be written.
const LINES_MAX: usize = 4_096;

/// The environment variable with the filter, e.g. `info,doyen_core=debug`.
pub const FILTER: &str = "DOYEN_LOG";

/// The verifier logs each certificate that it refuses, without the host. Its callers report that.
const FILTER_DEFAULT: &str = "info,rustls_platform_verifier=off";

/// Starts logging; a second call does nothing. A separate thread writes the lines, and they are
/// dropped if it is far behind: a stalled reader of standard error must not stall the server.
/// Dropping the guard flushes them.
///
/// # Errors
///
/// `DOYEN_LOG` is not a valid filter.
pub fn start(format: LogFormat, log: Box<dyn Write + Send>) -> Result<WorkerGuard, String> {
    let text = std::env::var(FILTER).unwrap_or_else(|_| FILTER_DEFAULT.to_owned());
    let filter = EnvFilter::try_new(crate::compat::log_filter(&text))
        .map_err(|error| format!("{FILTER}: found `{text}`, expected e.g. info: {error}"))?;
    let (lines, guard) = NonBlockingBuilder::default()
        .buffered_lines_limit(LINES_MAX)
        .finish(log);
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(lines)
        // Otherwise it reports on standard error, and panics, if standard error cannot be written:
        // a full disk would end every driver and its jobs.
        .log_internal_errors(false)
        .with_target(false);
    // A second start in one process (tests) keeps the first one's format.
    let _ = match format {
        LogFormat::Text => builder
            .with_ansi(std::io::stderr().is_terminal())
            .try_init(),
        LogFormat::Json => builder
            .json()
            .flatten_event(true)
            .with_target(true)
            .try_init(),
    };
    Ok(guard)
}
