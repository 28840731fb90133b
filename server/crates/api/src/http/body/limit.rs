//! How large each kind of body may be, and the refusal of a larger one.

use crate::App;
use crate::http::reply::{self, Failure};
use axum::http::StatusCode;
use doyen_config::BODY_MAX;
use doyen_service::jobs::application::TOO_LARGE_REMEDY;

const CONTENT_LENGTH_KEY: &str = "akka.http.server.parsing.max-content-length";
/// The default of `max-content-length`, which is spark-jobserver's.
pub(in crate::http) const CONTENT_BYTES_DEFAULT: u64 = 30 << 20;
const RAISE_IT: &str = "have the operator raise that key";
/// How Akka begins the refusal. On spark-jobserver's routes, clients may look for it.
const AKKAS_WORDS: &str = "The request content was malformed:\n";

/// How large a kind of body may be.
#[derive(Clone, Copy)]
pub(crate) struct Limit {
    pub(super) bytes: u64,
    /// What a 413 calls it.
    name: &'static str,
    remedy: &'static str,
    preface: &'static str,
    /// How many copies of the text its request may hold at once.
    pub(super) copies: usize,
}

impl Limit {
    /// Above the 2 MiB that Linux takes of arguments and variables, and below the 4 MiB of the message in
    /// which a driver passes them on.
    pub(crate) const APPLICATION: Self =
        Self::new(3 << 20, "for an application", "pass data in a file", 8);
    /// The default of Livy's `livy.rsc.rpc.max.size`.
    pub(crate) const CODE: Self = Self::new(50 << 20, "for a statement", "pass data in a file", 3);
    /// Ten times what is stored of settings, since a file may have comments.
    pub(super) const CONTEXT: Self = Self::settings("for the settings of a context").of_jobserver();
    /// Only the server's limit applies.
    pub(crate) const JOB: Self =
        Self::new(u64::MAX, CONTENT_LENGTH_KEY, RAISE_IT, 4).of_jobserver();
    /// Spark's parser needs some hundred times the size of a query.
    pub(crate) const QUERY: Self = Self::new(
        1 << 20,
        "for a query",
        "split the script, or read its values from a file",
        10,
    );
    /// A session has little beside its settings.
    pub(crate) const SESSION: Self = Self::settings("for Livy's API");

    const fn new(bytes: u64, name: &'static str, remedy: &'static str, copies: usize) -> Self {
        Self {
            bytes,
            name,
            remedy,
            preface: "",
            copies,
        }
    }

    const fn settings(name: &'static str) -> Self {
        Self::new(BODY_MAX as u64, name, "pass data in a file", 8)
    }

    const fn of_jobserver(self) -> Self {
        Self {
            preface: AKKAS_WORDS,
            ..self
        }
    }

    /// For a binary or a data file.
    pub(super) const fn of_upload(app: &App) -> Self {
        Self::new(
            app.settings.max_content_length,
            CONTENT_LENGTH_KEY,
            RAISE_IT,
            0,
        )
        .of_jobserver()
    }

    pub(super) fn of_application_file(app: &App) -> Self {
        let limits = app.service.file_limits();
        Self::new(limits.uploaded, limits.uploaded_key, TOO_LARGE_REMEDY, 0)
    }

    /// The server's limit applies to a text with a limit of its own only if it was lowered.
    pub(super) fn at(self, app: &App) -> Self {
        let configured = app
            .settings
            .max_content_length
            .min(app.settings.max_text_length);
        let applies = self.bytes == u64::MAX || configured < self.bytes.min(CONTENT_BYTES_DEFAULT);
        match applies {
            true => Self {
                bytes: configured,
                name: CONTENT_LENGTH_KEY,
                remedy: RAISE_IT,
                ..self
            },
            false => self,
        }
    }

    /// The 413 for `subject`, with its length if that was announced.
    pub(super) fn refusal(self, subject: &str, length: Option<u64>) -> Failure {
        let preface = self.preface;
        let bytes = self.bytes;
        let name = self.name;
        let remedy = self.remedy;
        let length = length.map_or_else(String::new, |length| format!("it has {length} bytes; "));
        let text = format!(
            "{preface}{subject} exceeds the size limit of {bytes} bytes ({name}): {length}{remedy}"
        );
        reply::text(StatusCode::PAYLOAD_TOO_LARGE, &text).into()
    }
}
