//! `POST /sql` and `POST /contexts/<name>/sql`. The JVM checks the statements and the values of parameters.

use super::submit::respond;
use crate::App;
use crate::http::body::{self, Limit};
use crate::http::reply::{Failure, Outcome};
use crate::http::request::ApiRequest;
use anyhow::{Context, bail};
use axum::body::Body;
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use doyen_core::records::job_kind::JobKind;
use doyen_service::Error;
use doyen_service::jobs::query::{self, Session};
use doyen_service::jobs::submit::{self, Callback, Submission, Target};
use doyen_service::jobs::{personal, time_limit};
use doyen_support::{allowance, encoding};
use serde::de::{self, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::fmt;

const SESSION_BYTES_MAX: usize = 100;

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Posted {
    sql: String,
    #[serde(default, deserialize_with = "each_once")]
    parameters: RawValues,
    #[serde(default, deserialize_with = "each_once")]
    conf: RawValues,
    #[serde(default, deserialize_with = "each_once")]
    variables: RawValues,
    #[serde(default, deserialize_with = "each_once")]
    env: RawValues,
    session: Option<String>,
    #[serde(default)]
    resume: bool,
    #[serde(rename = "timeLimit")]
    time_limit: Option<String>,
}

type RawValues = BTreeMap<String, Box<RawValue>>;

/// Refuses a repeated key, of which a map would silently keep the last value.
fn each_once<'de, D: Deserializer<'de>>(deserializer: D) -> Result<RawValues, D::Error> {
    struct EachOnce;
    impl<'de> Visitor<'de> for EachOnce {
        type Value = RawValues;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("an object of names and values")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<RawValues, A::Error> {
            let mut given = RawValues::new();
            while let Some((name, value)) = entries.next_entry::<String, _>()? {
                if given.insert(name.clone(), value).is_some() {
                    let twice = format!("{name} is given twice");
                    return Err(de::Error::custom(twice));
                }
            }
            Ok(given)
        }
    }
    deserializer.deserialize_map(EachOnce)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Typed {
    r#type: String,
    value: Box<RawValue>,
}

/// A parameter as the JVM gets it. Its value is text, so that no digit is lost on the way.
#[derive(Serialize)]
struct Parameter {
    r#type: String,
    value: Option<String>,
}

pub(crate) async fn submit(app: &App, request: &ApiRequest, body: Body) -> Outcome {
    let query = &request.query;
    query.allow_only(&["sync", "timeout", "callbackUrl"])?;
    let posted = body::parse(app, request, body, Limit::QUERY, |request, bytes| {
        let text = text_of(&request.headers, &bytes)?;
        if text.trim_start().starts_with('{') {
            // Each parameter becomes an object.
            allowance::spend_on_json(&text.replace(':', "{")).map_err(Error::from)?;
        }
        let config = config(&text).map_err(|error| Error::Invalid(format!("{error:#}")))?;
        Ok((config, request.key("POST /contexts/sql", &bytes)?))
    });
    let posted = posted.await?;
    let (config, key) = posted.value;
    let callback = query.get("callbackUrl");
    let callback = callback.map(|url| Callback::check(&app.service, url));
    let submission = Submission {
        main_class: &JobKind::Query.encode(),
        class_path: &[],
        config,
        key,
        memory: posted.memory,
        context: Target::Context(request.segment(1)),
        sync: query.boolean("sync")?.unwrap_or(false),
        timeout: query.seconds("timeout")?,
        callback: callback.transpose()?,
    };
    let submitted = match request.segment(0) {
        "sql" => personal::submit(&app.service, &request.caller, submission).await?,
        _ => submit::submit(&app.service, &request.caller, submission).await?,
    };
    Ok(respond(app, submitted).await)
}

/// Without a charset the body is read like a file, also if curl has labelled it as a form.
fn text_of(headers: &HeaderMap, bytes: &[u8]) -> Result<String, Failure> {
    let label = headers.get(CONTENT_TYPE).and_then(|v| v.to_str().ok());
    let label = label.unwrap_or_default().to_ascii_lowercase();
    match label.contains("charset") && !label.contains("urlencoded") {
        true => Ok(encoding::text(
            body::encoding(headers)?.decode(bytes).as_bytes(),
        )),
        false => Ok(encoding::text(bytes)),
    }
}

/// The job's configuration, for a body of JSON or of SQL. No SQL begins with a brace.
fn config(body: &str) -> anyhow::Result<String> {
    let posted = match body.trim_start().starts_with('{') {
        true => serde_json::from_str(body).context("invalid query")?,
        false => Posted {
            sql: body.to_owned(),
            ..Posted::default()
        },
    };
    if posted.sql.trim().is_empty() {
        bail!("the query is empty: send SQL, or JSON with the field `sql`");
    }
    let mut parameters = BTreeMap::new();
    for (name, value) in &posted.parameters {
        let parameter = parameter(value.get());
        let parameter = parameter.with_context(|| format!("invalid parameter {name}"))?;
        parameters.insert(name, parameter);
    }
    match &posted.session {
        Some(name) if name.is_empty() || name.len() > SESSION_BYTES_MAX => {
            bail!("the name of a session has 1 to {SESSION_BYTES_MAX} bytes");
        }
        None if posted.resume => bail!("`resume` needs the field `session`"),
        _ => {}
    }
    let session = Session {
        name: posted.session,
        resumes: posted.resume,
        conf: texts(posted.conf).context("invalid conf")?,
        variables: texts(posted.variables).context("invalid variables")?,
        env: texts(posted.env).context("invalid env")?,
    };
    let limit = posted.time_limit.as_deref();
    let limit = limit.map_or(Ok(None), time_limit::parse)?;
    let config = query::config(&posted.sql, &parameters, &session, limit);
    if limit.is_some() {
        time_limit::check_size(&config)?;
    }
    Ok(config)
}

/// Numbers and booleans stay as they were written.
fn texts(given: RawValues) -> anyhow::Result<BTreeMap<String, String>> {
    let text = |(name, value): (String, Box<RawValue>)| {
        if name.is_empty() || name.contains(|c: char| c <= ' ' || c == '=' || c == '}') {
            bail!("the name {name:?} is empty, or has white space, = or }}");
        }
        match scalar(value.get()).ok().and_then(|scalar| scalar.value) {
            Some(text) => Ok((name, text)),
            None => bail!("{name} must be a string, a number or a boolean"),
        }
    };
    given.into_iter().map(text).collect()
}

fn parameter(json: &str) -> anyhow::Result<Parameter> {
    if !json.starts_with('{') {
        return scalar(json);
    }
    let Typed { r#type, value } = serde_json::from_str(json)?;
    let value = scalar(value.get())?.value;
    Ok(Parameter { r#type, value })
}

/// A number gets the type that it would have as a literal in SQL.
fn scalar(json: &str) -> anyhow::Result<Parameter> {
    let as_it_is = || Some(json.to_owned());
    let (kind, value) = match json {
        _ if json.starts_with(['{', '[']) => {
            bail!("expected a string, a number, a boolean or null")
        }
        _ if json.starts_with('"') || json == "null" => {
            let text = serde_json::from_str(json)?;
            ("string", text)
        }
        "true" | "false" => ("boolean", as_it_is()),
        _ if json.parse::<i32>().is_ok() => ("int", as_it_is()),
        _ if json.parse::<i64>().is_ok() => ("bigint", as_it_is()),
        _ if json.contains(['e', 'E']) => ("double", as_it_is()),
        _ => ("decimal", as_it_is()),
    };
    Ok(Parameter {
        r#type: kind.to_owned(),
        value,
    })
}
