//! `--config` and `--set`: the configuration that goes with a job or a context.

use crate::client::connection::read_bounded;
use crate::client::error::Error;
use crate::client::message::Body;
use anyhow::{Context as _, anyhow};
use doyen_config::{Hidden, body_to_json, hidden_in_body};
use serde::de::IgnoredAny;
use serde_json::Value;
use std::cmp::Reverse;
use std::fs::File;
use std::path::Path;

/// Above any `max-content-length` that is of use: a server holds a configuration in memory.
const FILE_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// One `KEY=VALUE`.
#[derive(Clone, Debug)]
pub(super) struct Setting {
    pub(super) key: String,
    pub(super) value: String,
}

impl Setting {
    pub(super) fn parse(text: &str) -> anyhow::Result<Self> {
        match text.split_once('=') {
            Some((key, value)) if !key.trim().split('.').any(str::is_empty) => Ok(Self {
                key: key.trim().to_owned(),
                value: value.to_owned(),
            }),
            _ => Err(anyhow!("expected KEY=VALUE, e.g. input.path=/data/a.csv")),
        }
    }

    /// One whose value is a string, even if it reads as JSON.
    pub(super) fn text(key: &str, value: &str) -> Self {
        Self {
            key: key.to_owned(),
            value: quoted(value),
        }
    }

    /// As HOCON. A value that is not JSON is a string, so no character in it has a meaning.
    fn line(&self, prefix: &str) -> String {
        let path: Vec<String> = self.key.split('.').map(quoted).collect();
        let value = match serde_json::from_str::<IgnoredAny>(&self.value) {
            Ok(_) => self.value.clone(),
            Err(_) => quoted(&self.value),
        };
        format!("{prefix}{} = {value}\n", path.join("."))
    }
}

/// The file (`-` is standard input), overridden by the settings, whose keys get the prefix.
pub(super) fn body(file: Option<&Path>, settings: &[Setting], prefix: &str) -> Result<Body, Error> {
    let mut text = String::new();
    if let Some(path) = file {
        text = if path == Path::new("-") {
            read_bounded(Ok(std::io::stdin()), path, FILE_BYTES_MAX)?
        } else {
            read_bounded(File::open(path), path, FILE_BYTES_MAX)?
        };
        if !settings.is_empty() {
            text = without_braces(&text)
                .map_err(|error| Error::Usage(format!("{}: {error}", path.display())))?;
        }
    }
    text.extend(settings.iter().map(|setting| setting.line(prefix)));
    Ok(Body::Text(text.into()))
}

/// The fields of a configuration, such that more can follow.
fn without_braces(text: &str) -> anyhow::Result<String> {
    let json = body_to_json(text).map_err(anyhow::Error::msg)?;
    let fields = json.trim().strip_prefix('{');
    let fields = fields.and_then(|rest| rest.strip_suffix('}'));
    let fields = fields.context("expected an object of settings")?;
    // The server keeps those of Spark. They come first, so that they stay hidden from the job.
    let mut hidden = hidden_in_body(text, None).map_err(anyhow::Error::msg)?;
    hidden.sort_by_key(|hidden| Reverse(hidden.path.len()));
    let line = |Hidden { path, value }: &Hidden| {
        let path: Vec<String> = path.iter().map(|key| quoted(key)).collect();
        format!("{} = {}\n", path.join("."), value.to_json())
    };
    Ok(hidden
        .iter()
        .map(line)
        .chain([format!("{fields}\n")])
        .collect())
}

fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}
