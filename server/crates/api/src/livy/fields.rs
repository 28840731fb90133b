//! The JSON body of a request. As in Livy, a number may stand for a string, `null` for a missing field,
//! and an unknown field is refused.

use crate::App;
use crate::http::body::{self, Limit};
use crate::http::reply::Failure;
use crate::http::request::ApiRequest;
use axum::body::Body;
use doyen_service::Error;
use doyen_service::limits::Share;
use doyen_service::livy::launch::Launch;
use doyen_support::allowance;
use doyen_support::encoding::{self, Encoding};
use doyen_support::text::cut;
use serde_json::{Map, Value, json};

/// The fields that were not taken yet.
pub(super) struct Fields {
    left: Map<String, Value>,
    known: Vec<&'static str>,
    memory: Option<Share>,
}

fn as_text(value: Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

fn object(bytes: Vec<u8>) -> Result<Map<String, Value>, Error> {
    let text = body::decode(Encoding::of_file(&bytes), bytes)?;
    encoding::check(&text).map_err(|why| Error::Invalid(format!("the body: {why}")))?;
    allowance::spend_on_json(&text)?;
    serde_json::from_str(&text).map_err(|error| {
        Error::Invalid(format!(
            "the body is no JSON object: {}",
            cut(&error.to_string(), 300)
        ))
    })
}

impl Fields {
    /// Reads the body, whatever its content type.
    pub(super) async fn read(
        app: &App,
        request: &ApiRequest,
        body: Body,
        limit: Limit,
    ) -> Result<Self, Failure> {
        // A proxy repeats a request that has this header.
        if request.headers.contains_key("idempotency-key") {
            let text = "Livy's API has no Idempotency-Key: leave it out, and give a unique `name`";
            return Err(Error::Invalid(text.to_owned()).into());
        }
        let parsed = body::parse(app, request, body, limit, |_, bytes| Ok(object(bytes)?)).await?;
        Ok(Self {
            left: parsed.value,
            known: Vec::new(),
            memory: parsed.memory,
        })
    }

    fn take<T>(
        &mut self,
        name: &'static str,
        expected: &str,
        read: impl FnOnce(Value) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        self.known.push(name);
        let value = self.left.remove(name).filter(|value| !value.is_null());
        let wrong = || Error::Invalid(format!("the field `{name}` must be {expected}"));
        value.map(|value| read(value).ok_or_else(wrong)).transpose()
    }

    pub(super) fn text(&mut self, name: &'static str) -> Result<Option<String>, Error> {
        self.take(name, "a string", as_text)
    }

    pub(super) fn count(&mut self, name: &'static str) -> Result<Option<u32>, Error> {
        let read = |value| as_text(value)?.parse().ok();
        self.take(name, "a whole number of 0 or more", read)
    }

    pub(super) fn texts(&mut self, name: &'static str) -> Result<Vec<String>, Error> {
        let texts = self.take(name, "a list of strings", |value| match value {
            Value::Array(items) => items.into_iter().map(as_text).collect(),
            _ => None,
        });
        Ok(texts?.unwrap_or_default())
    }

    /// Hue makes `[""]` of an empty field, and Livy skips such entries.
    fn files(&mut self, name: &'static str) -> Result<Vec<String>, Error> {
        let mut files = self.texts(name)?;
        files.retain(|file| !file.trim().is_empty());
        Ok(files)
    }

    /// The fields that batches and sessions share.
    pub(super) fn launch(&mut self) -> Result<Launch, Error> {
        let conf = self.take("conf", "an object", |value| match value {
            Value::Object(conf) => Some(conf),
            _ => None,
        });
        let setting = |(key, value): (String, Value)| match as_text(value) {
            Some(text) => Ok((key, text)),
            None => Err(Error::Invalid(format!(
                "{} in `conf` must be a string, a number or a boolean",
                cut(&key, 100)
            ))),
        };
        let conf = conf?.into_iter().flatten().map(setting);
        Ok(Launch {
            conf: conf.collect::<Result<_, _>>()?,
            name: self.text("name")?,
            proxy_user: self.text("proxyUser")?,
            queue: self.text("queue")?,
            driver_memory: self.text("driverMemory")?,
            driver_cores: self.count("driverCores")?,
            executor_memory: self.text("executorMemory")?,
            executor_cores: self.count("executorCores")?,
            num_executors: self.count("numExecutors")?,
            jars: self.files("jars")?,
            py_files: self.files("pyFiles")?,
            files: self.files("files")?,
            archives: self.files("archives")?,
        })
    }

    /// Refuses a field that was not taken. Returns the memory of those that were.
    pub(super) fn finish(mut self) -> Result<Option<Share>, Error> {
        let Some(unknown) = self.left.keys().next() else {
            return Ok(self.memory);
        };
        self.known.sort_unstable();
        Err(Error::Invalid(format!(
            "Unrecognized field \"{}\": the known ones are {}",
            cut(unknown, 100),
            self.known.join(", ")
        )))
    }
}

/// The schema of what [`Fields::text`] takes.
pub(super) fn text_schema() -> Value {
    json!({"type": ["string", "number", "boolean", "null"]})
}

/// The schema of what [`Fields::count`] takes.
pub(super) fn count_schema() -> Value {
    json!({"type": ["integer", "string", "null"], "minimum": 0})
}

/// The schema of what [`Fields::texts`] takes.
pub(super) fn texts_schema() -> Value {
    json!({"type": ["array", "null"], "items": {"type": ["string", "number", "boolean"]}})
}

/// The schema of a body with the fields of [`Fields::launch`].
pub(super) fn launch_schema() -> Value {
    let values = &texts_schema()["items"];
    let mut properties =
        json!({"conf": {"type": ["object", "null"], "additionalProperties": values}});
    for name in [
        "name",
        "proxyUser",
        "queue",
        "driverMemory",
        "executorMemory",
    ] {
        properties[name] = text_schema();
    }
    for name in ["driverCores", "executorCores", "numExecutors"] {
        properties[name] = count_schema();
    }
    for name in ["jars", "pyFiles", "files", "archives"] {
        properties[name] = texts_schema();
    }
    json!({"type": "object", "additionalProperties": false, "properties": properties})
}
