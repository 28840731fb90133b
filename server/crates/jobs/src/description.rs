//! A job as people know it: its name, SQL or code, command line and outcome. The command line and the
//! console show these instead of the stored forms.
//!
//! Users wrote every text here, so whoever shows one escapes it.

use crate::application::{NAME_SETTING, POLICY_SETTING, REQUESTED_SETTINGS, UPLOAD_PREFIX};
use crate::project::{ARCHIVE_NAME, IN_PROJECT};
use crate::statement::Kind as Language;
use doyen_core::records::job_kind::JobKind;
use serde::Deserialize;
use serde_json::Value;
use std::fmt;

const TITLE_CHARACTERS_MAX: usize = 80;

/// What a reader has of a job, from its record or from the REST API.
#[derive(Clone, Copy)]
pub struct StoredJob<'a> {
    pub kind: JobKind<'a>,
    /// As far as the reader may see it; `Null` if it is unavailable.
    pub config: &'a Value,
    /// The name of its context, unless that was made for this job alone.
    pub shared_context: Option<&'a str>,
}

/// What a job runs. No `Debug`: its code may hold secrets.
pub struct Description<'a> {
    pub kind: JobKind<'a>,
    /// One short line: the name, or the beginning of the code, or else the kind's title.
    pub title: String,
    /// An application's `--name`.
    pub name: Option<&'a str>,
    /// That of a query or a statement.
    pub code: Option<Code<'a>>,
    job: StoredJob<'a>,
}

/// SQL, Python or Scala, as it was sent.
#[derive(Clone, Copy)]
pub struct Code<'a> {
    pub language: Language,
    pub text: &'a str,
}

impl<'a> Description<'a> {
    pub fn of(job: StoredJob<'a>) -> Self {
        let name = settings(job)[NAME_SETTING].as_str();
        let name = name.filter(|_| job.kind.is_application());
        let code = Code::of(job);
        let title = name.or(code.map(|code| code.text)).map(one_line);
        let title = title.filter(|title| !title.is_empty());
        Self {
            kind: job.kind,
            title: title.unwrap_or_else(|| job.kind.title().to_owned()),
            name,
            code,
            job,
        }
    }

    /// The `doyen run` of an application or the `doyen sql` of a query, quoted for a shell. People
    /// pass such lines on, so even the owner gets no secrets: `mask` is `spark_settings::masked`.
    pub fn command_line(&self, mask: fn(&str, &Value) -> Value) -> Option<String> {
        let config = &mask("", self.job.config);
        let job = StoredJob { config, ..self.job };
        let words = match self.kind {
            JobKind::Application(_) => run_command(job)?,
            JobKind::Query => sql_command(job, self.code?.text),
            _ => return None,
        };
        let words: Vec<String> = words.0.iter().map(|word| shell_word(word)).collect();
        Some(words.join(" "))
    }
}

impl<'a> Code<'a> {
    fn of(StoredJob { kind, config, .. }: StoredJob<'a>) -> Option<Self> {
        let (language, text) = match kind {
            JobKind::Query => (Language::Sql, query_text(config)?),
            JobKind::Statement => (
                Language::deserialize(&config["kind"]).ok()?,
                config["code"].as_str()?,
            ),
            _ => return None,
        };
        Some(Self { language, text })
    }

    /// The language, as a heading.
    pub const fn label(self) -> &'static str {
        match self.language {
            Language::Sql => "SQL",
            Language::PySpark => "Python",
            Language::Spark => "Scala",
        }
    }
}

/// The result of a `FINISHED` job, which `Display` puts into words.
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Of an application.
    Exited(i64),
    /// Of a query, or a statement whose output is a table.
    Rows(u64),
    /// What a statement has printed or returned; it may be empty.
    Output(String),
    /// A statement has raised an error. Its job is `FINISHED` all the same.
    Raised {
        class: String,
        message: String,
        traceback: String,
    },
}

impl Outcome {
    /// `None` if the result is the job's own return value, to be shown as JSON.
    pub fn of(kind: JobKind<'_>, result: &Value) -> Option<Self> {
        match kind {
            JobKind::Application(_) => result["exitCode"].as_i64().map(Self::Exited),
            JobKind::Query => result["rowCount"].as_u64().map(Self::Rows),
            JobKind::Statement => Some(Self::of_statement(result)),
            _ => None,
        }
    }

    fn of_statement(result: &Value) -> Self {
        if result["status"] == "error" {
            return Self::Raised {
                class: text(&result["ename"]),
                message: text(&result["evalue"]),
                traceback: items(&result["traceback"]).map(text).collect(),
            };
        }
        let mut parts: Vec<String> = items(&result["candidates"]).map(text).collect();
        for (media_type, data) in entries(&result["data"]) {
            let has_columns = data.get("schema").or(data.get("headers")).is_some();
            parts.push(match (data["data"].as_array(), media_type.as_str()) {
                (Some(rows), _) if has_columns => return Self::Rows(rows.len() as u64),
                (_, "text/plain" | "application/json") => text(data),
                _ => format!("(output of type {media_type})"),
            });
        }
        Self::Output(parts.join("\n").trim_end().to_owned())
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exited(code) => write!(f, "exited with code {code}"),
            Self::Rows(1) => f.write_str("1 row"),
            Self::Rows(count) => write!(f, "{count} rows"),
            Self::Output(text) if text.is_empty() => f.write_str("no output"),
            Self::Output(text) => f.write_str(text),
            Self::Raised { class, message, .. } => write!(f, "raised {class}: {message}"),
        }
    }
}

/// The statements in the configuration of a query.
pub fn query_text(config: &Value) -> Option<&str> {
    let query = &config["doyen"];
    let mut fields = ["script", "statements", "sql"].into_iter();
    fields.find_map(|field| query.get(field))?.as_str()
}

/// An entry of a class path as its user named it: a file, a binary or a URI.
pub fn file_name(entry: &str) -> &str {
    entry.strip_prefix(UPLOAD_PREFIX).unwrap_or(entry)
}

/// The beginning of a text, with single spaces between its words.
pub fn one_line(text: &str) -> String {
    let words = text.split_whitespace();
    let mut characters = words
        .flat_map(|word| " ".chars().chain(word.chars()))
        .skip(1);
    let mut line: String = characters.by_ref().take(TITLE_CHARACTERS_MAX).collect();
    line.extend(characters.next().map(|_| '…'));
    line
}

/// The text as one word of a POSIX shell.
pub fn shell_word(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-+=.,:/@%".contains(c);
    match !text.is_empty() && text.chars().all(is_plain) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

/// Those that an application was submitted with.
fn settings(job: StoredJob<'_>) -> &Value {
    let requested = job.config.get(REQUESTED_SETTINGS);
    requested.unwrap_or(&job.config["sparkSubmit"]["conf"])
}

/// It reads no `Spec`, which refuses masked values and the fields of later releases.
fn run_command(job: StoredJob<'_>) -> Option<CommandLine> {
    let spec = job.config.get("sparkSubmit")?;
    let file = |resource: &Value| {
        let name = file_name(resource["from"].as_str().unwrap_or_default());
        let name = name.strip_prefix(IN_PROJECT).unwrap_or(name);
        match resource["alias"].as_str() {
            Some(alias) => format!("{name}#{alias}"),
            None => name.to_owned(),
        }
    };
    let mut words = CommandLine(vec!["doyen".into(), "run".into(), file(&spec["file"])]);
    words.option("--class", spec["class"].as_str());
    let folder = |name: String| name.replace(ARCHIVE_NAME, ".");
    words.option("--project", spec.get("project").map(file).map(folder));
    words.option("--with", items(&spec["requirements"]).map(text));
    words.option("--fetch", items(&spec["fetch"]).map(text));
    words.option("--context", job.shared_context);
    words.option("--name", settings(job)[NAME_SETTING].as_str());
    for (flag, field) in [
        ("--jars", "jars"),
        ("--py-files", "pyFiles"),
        ("--files", "files"),
        ("--archives", "archives"),
    ] {
        let files: Vec<String> = items(&spec[field]).map(file).collect();
        words.option(flag, (!files.is_empty()).then(|| files.join(",")));
    }
    let conf = entries(settings(job)).filter(|(key, _)| *key != NAME_SETTING);
    // `--supervise` would override any other policy.
    let policy = settings(job).get(POLICY_SETTING);
    let supervises = spec.get("supervise").is_some() && policy.is_none_or(|it| it == "on-failure");
    let conf = conf.filter(|(key, _)| !supervises || *key != POLICY_SETTING);
    words.option("--conf", conf.map(assignment));
    words.option("--env", entries(&spec["secretEnv"]).map(|(name, _)| name));
    let grace = spec["graceMs"].as_u64().map(|ms| match ms % 1_000 {
        0 => format!("{}s", ms / 1_000),
        _ => format!("{ms}ms"),
    });
    words.option("--grace-period", grace);
    words.0.extend(supervises.then(|| "--supervise".to_owned()));
    words.0.extend(spec["args"].get(0).map(|_| "--".to_owned()));
    words.0.extend(items(&spec["args"]).map(text));
    Some(words)
}

/// A file stands for SQL that is more than a short line, or has a secret.
fn sql_command(job: StoredJob<'_>, sql: &str) -> CommandLine {
    let query = &job.config["doyen"];
    let mut words = CommandLine(vec!["doyen".into(), "sql".into()]);
    words.option("--context", job.shared_context);
    match query_text(job.config) == Some(sql) && one_line(sql) == sql.trim() {
        true => words.0.push(sql.trim().to_owned()),
        false => words.option("--file", ["query.sql"]),
    }
    let parameters = entries(&query["parameters"]).map(|(name, parameter)| {
        match (parameter["type"].as_str(), parameter["value"].as_str()) {
            (_, None) => format!("{name}:null="),
            (Some("string") | None, Some(value)) => format!("{name}={value}"),
            (Some(kind), Some(value)) => format!("{name}:{kind}={value}"),
        }
    });
    words.option("--param", parameters);
    let session = &query["session"];
    words.option("--hivevar", entries(&session["variables"]).map(assignment));
    words.option("--conf", entries(&session["conf"]).map(assignment));
    words.option(
        "--env",
        entries(&session["secretEnv"]).map(|(name, _)| name),
    );
    words
}

/// A command line, not yet quoted.
struct CommandLine(Vec<String>);

impl CommandLine {
    /// Adds the flag once for each value.
    fn option(&mut self, flag: &str, values: impl IntoIterator<Item = impl Into<String>>) {
        for value in values {
            self.0.extend([flag.to_owned(), value.into()]);
        }
    }
}

fn assignment((key, value): (&String, &Value)) -> String {
    format!("{key}={}", text(value))
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}
