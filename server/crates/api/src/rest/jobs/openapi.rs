//! The description of `/jobs`.

use crate::description::common::name;
use crate::description::{Description, JSON, TEXT, array, binary, boolean, schema, string};
use serde_json::json;

const TAG: &str = "jobs";

fn of_existing(summary: &str) -> Description {
    Description::new(TAG, summary)
        .path("id", &name(), "The job's id.")
        .error(404, "There is no such job.")
}

pub(crate) fn list() -> Description {
    let limit = json!({"type": "integer", "format": "int32", "default": 50});
    let time = json!({"type": "string", "examples": ["2025-03-05T09:10:11Z", "2025-03-05", "24h"]});
    Description::new(TAG, "List jobs, newest first")
        .details(
            "Jobs that are not yet validated or were refused are left out, unless they had been \
             queued. A page has the jobs that were submitted last, sorted by `startTime`. Follow \
             the cursor, at any server, until a page has none; the last page may be empty, and a \
             stale first page has no cursor. Each job is on one page, whatever ends meanwhile. \
             The first request with a filter scans the history, which can take seconds; `since` \
             shortens that.",
        )
        .query(
            "limit",
            &limit,
            "The size of a page; over 10,000 counts as 10,000.",
        )
        .query(
            "status",
            &string(),
            "Statuses, separated by commas. `failed`, `succeeded` and `cancelled` work too.",
        )
        .query("context", &string(), "The name or id of a context.")
        .query("user", &string(), "Who submitted them.")
        .query(
            "name",
            &string(),
            "A part of the main class, or of the name of a binary or the context, in any case.",
        )
        .query(
            "idPrefix",
            &string(),
            "The first characters of their ids. It also finds the jobs that are left out \
             otherwise, but no imported ones.",
        )
        .query(
            "describe",
            &boolean(false),
            "Add `description`. A page then has at most 100 jobs.",
        )
        .query(
            "since",
            &time,
            "Started at or after this date (`2025-03-05`), time (`2025-03-05 09:10`, \
             `2025-03-05T09:10:11+01:00`) or age (`90m`, `1h30m`, `2d`, `1w`). Without an offset \
             it is UTC.",
        )
        .query("until", &time, "Started before this time, or age.")
        .query(
            "cursor",
            &string(),
            "`Doyen-Next-Cursor` of the previous page.",
        )
        .json(200, &array(&schema("Job")), "One page, without results.")
        .header(
            200,
            "Doyen-Next-Cursor",
            &string(),
            "Absent on the last page.",
        )
        .header(
            200,
            "Link",
            &string(),
            "The next page's URL, with `rel=\"next\"`.",
        )
}

const SUBMIT: &str = "\
    Give `cp` and `mainClass`, in the query or the body, or else `appName` and \
    `classPath`. Without `context` the job gets an ad-hoc context, and takes its \
    settings too. In the body, `cp` may be a list, and `dependent-jar-uris` adds to \
    `appName`. `timeout` is at most `request-timeout`, and does not count the start of \
    an ad-hoc context. A job that is rejected after the wait has ended is `ERROR` under \
    its id.";

pub(crate) fn submit() -> Description {
    let url = json!({"type": "string", "pattern": "^https?://", "maxLength": 2048});
    let body = json!({"type": "object", "examples": [{"input": {"string": "a b a"}}]});
    let others = ["getJob", "getJobLog", "killJob"];
    Description::new(TAG, "Run a job")
        .details(SUBMIT)
        .query(
            "cp",
            &string(),
            "Names of binaries and URIs, separated by commas.",
        )
        .query(
            "mainClass",
            &string(),
            "The job's class; an executable's first argument.",
        )
        .query("appName", &string(), "The older form of `cp`: one binary.")
        .query("classPath", &string(), "The older form of `mainClass`.")
        .query("context", &string(), "The name of a running context.")
        .waits_for_result()
        .query(
            "callbackUrl",
            &url,
            "Receives a POST when the job has ended. Credentials in it are sent as Basic \
             authentication. Another scheme than `http:` or `https:` gets 500, as in \
             spark-jobserver.",
        )
        .idempotency_key()
        .configuration(body, "The job's configuration.")
        .json(
            200,
            &schema("JobOutcome"),
            "The job has ended, perhaps by a failure: with `sync=true`, or before it was \
             validated.",
        )
        .links(200, &others, "id", "$response.body#/jobId")
        .json(
            202,
            &schema("Job"),
            "The job is stored, and is validated or queued.",
        )
        .links(202, &others, "id", "$response.body#/jobId")
        .links(202, &["getJobConfig"], "id", "$response.body#/jobId")
        .error(
            400,
            "The configuration is invalid, or the job cannot be loaded or rejects it. The \
             `status` or `result` says which: `VALIDATION FAILED`, `JOB LOADING FAILED`, \
             `Invalid job type for this context`, `Cannot parse config` or `callbackUrl cannot \
             be used`.",
        )
        .error(404, "The binary, class or context does not exist.")
        .error(
            410,
            "The job of this `Idempotency-Key` has run, and is no longer kept.",
        )
        .error(409, "The context is stopping.")
        .error(
            500,
            "`timeout` has expired and the job continues, or its context did not start.",
        )
        .error(
            503,
            "With `NO SLOTS AVAILABLE`, the context's slots and queue are full.",
        )
}

/// What a server sends to a `callbackUrl`.
pub(crate) fn callback() -> Description {
    let header = |name: &str, required: bool, text: &str| {
        json!({
            "name": name, "in": "header", "required": required, "schema": string(),
            "description": text,
        })
    };
    let body = json!({"required": true, "content": {JSON: {"schema": schema("JobOutcome")}}});
    Description::new(TAG, "A job with a callbackUrl has ended")
        .details(
            "It is sent at least once, with the headers of Standard Webhooks. A submission that \
             is refused for another reason than its validation has none.",
        )
        .field("security", json!([]))
        .field("requestBody", body)
        .parameter(header("webhook-id", true, "The same in every attempt."))
        .parameter(header("webhook-timestamp", true, "Seconds since 1970."))
        .parameter(header(
            "webhook-signature",
            false,
            "If the server has a secret for callbacks.",
        ))
        .empty(200, "Any 2xx status ends the attempts.")
}

pub(crate) fn get() -> Description {
    of_existing("Get a job and its result")
        .query("describe", &boolean(false), "Add `description`.")
        .json(200, &schema("Job"), "The job.")
}

pub(crate) fn kill() -> Description {
    of_existing("Kill a job")
        .details(
            "The kill goes through steps until the job has ended, and the `stack` of its error \
             names the last one after `rung:`. A queued job is `not started`. Else its Spark \
             jobs and streams are `cancelled`. A JVM job's thread is `interrupted` 0.5 s later, \
             or at once if it has a stream. A Python job or an executable is `terminated` by \
             SIGTERM after 3 s, and `killed` 2 s later with what it has started. An application \
             first gets its grace period.",
        )
        .json(200, &schema("KillOutcome"), "It has ended.")
        .error(404, "It had finished or was killed before.")
        .error(
            500,
            "The kill is still in progress after 9 s. A JVM thread that ignores interrupts keeps \
             its slot until it returns or its context is deleted.",
        )
}

pub(crate) fn config() -> Description {
    of_existing("Get a job's configuration")
        .details(
            "Secrets are masked for all but the owner. An application's also has \
             `requestedSettings`, including those for its own context, with secrets masked for \
             everyone.",
        )
        .json(200, &json!({"type": "object"}), "What was posted, as JSON.")
        .error(404, "It was submitted with `sync=true`.")
}

pub(crate) fn log() -> Description {
    let stream = json!({"type": "string", "enum": ["stdout", "stderr"]});
    of_existing("Read or follow a job's log")
        .log()
        .query(
            "stream",
            &stream,
            "Only this stream of an application, with offsets of its own. No notes are added. \
             Without `from`, an incomplete `stdout` is a 404, or aborts the response.",
        )
        .header(
            200,
            "Doyen-Log-Stream",
            &stream,
            "Repeats `stream`. Earlier releases ignore that.",
        )
        .header(
            200,
            "Doyen-Log-Mixed",
            &string(),
            "`true` if `stdout` has output that was not separated: the job is no application, or \
             its driver is of 0.4.0 or older.",
        )
        .header(
            200,
            "Doyen-Log-Loss",
            &string(),
            "Why a part of `stdout` has never reached the log.",
        )
        .error(404, "`stream=stdout` is incomplete, and `from` is absent.")
}

/// Names with values that are taken as text.
fn texts(description: &str) -> serde_json::Value {
    json!({
        "type": "object", "description": description,
        "propertyNames": {"pattern": "^[^\\x00-\\x20=}]+$"},
        "additionalProperties": {"type": ["string", "number", "boolean"]},
    })
}

const PARAMETERS: &str = "\
    The values of `:NAME`. A number has the type of the same literal in SQL: `int`, `bigint`, \
    `decimal`, or with an exponent `double`. For another type, give an object with `type` and \
    `value`: a `date` as `2026-01-31`, a `timestamp` as `2026-01-31T12:00:00+01:00`, a \
    `timestamp_ntz` without the offset, `binary` in Base64, a `decimal` of up to 38 digits, or a \
    `double`, which may be `NaN`, `Infinity` or `-Infinity`.";

fn query_body() -> serde_json::Value {
    let scalar = json!({"type": ["string", "number", "boolean", "null"]});
    let types = "string boolean int bigint double decimal date timestamp timestamp_ntz binary";
    let typed = json!({
        "type": "object", "required": ["type", "value"], "additionalProperties": false,
        "properties": {"type": {"enum": types.split(' ').collect::<Vec<_>>()}, "value": scalar},
    });
    json!({
        "type": "object", "required": ["sql"], "additionalProperties": false,
        "properties": {
            "sql": {"type": "string", "description": "Statements, separated by semicolons."},
            "parameters": {
                "type": "object", "additionalProperties": {"oneOf": [scalar, typed]},
                "description": PARAMETERS,
            },
            "conf": texts("Settings of the query's session."),
            "variables": texts("The values of `${NAME}` and `${hivevar:NAME}`."),
            "env": texts("The values of `${env:NAME}`."),
            "session": {
                "type": "string", "minLength": 1, "maxLength": 100,
                "description": "The caller's queries with this name share settings, the current \
                    database, temporary views and cached data. The session ends with its driver, or \
                    after an idle hour.",
            },
            "resume": {
                "type": "boolean",
                "description": "Fail with the class `doyen.SessionEnded` if that session is gone, \
                    and do not begin a new one.",
            },
            "timeLimit": {
                "type": "string",
                "description": "The query fails once it has run for this long, such as `5m`.",
            },
        },
        "examples": [{"sql": "select * from range(:n)", "parameters": {"n": 3}}],
    })
}

pub(crate) fn query() -> Description {
    any_query("Run a query")
        .path("name", &name(), "The name of a running Spark context.")
        .error(404, "The context does not exist.")
        .error(409, "The context is stopping.")
}

pub(crate) fn personal_query() -> Description {
    any_query("Run a query in the caller's personal context")
        .details(
            "As `POST /contexts/{name}/sql`. If that context does not run, this creates it first, \
             which needs the permission `contexts:start`.",
        )
        .error(
            404,
            "The site has no personal contexts, or the caller's has passed to another owner.",
        )
        .error(500, "The context has failed to start.")
}

fn any_query(summary: &str) -> Description {
    let seconds = json!({"type": "integer", "format": "int32"});
    let url = json!({"type": "string", "pattern": "^https?://", "maxLength": 2048});
    Description::new(TAG, summary)
        .details(
            "The query is a job. When it has finished, `getJobRows` has its rows. The field \
             `storage` of its `result` is internal. Text may be UTF-8 or UTF-16; in plain SQL \
             every line end becomes LF, also within a string. A request may have 1 MiB. A locked \
             setting gets 400, and so does one that a session cannot change, unless the context \
             has that value. Other users see all values of `env` masked, and the secrets in the \
             other fields.",
        )
        .query("sync", &boolean(false), "Wait until the query has ended.")
        .query(
            "timeout",
            &seconds,
            "Seconds to wait for the end (10) or for acceptance (30).",
        )
        .query(
            "callbackUrl",
            &url,
            "Receives a POST when the query has ended.",
        )
        .idempotency_key()
        .body(
            &[(JSON, query_body()), (TEXT, string())],
            true,
            "JSON, or SQL without parameters.",
        )
        .json(
            200,
            &schema("JobOutcome"),
            "It has ended; `result` has `rowCount` and `warnings`.",
        )
        .json(
            202,
            &schema("Job"),
            "The job is stored, and is validated or queued.",
        )
        .error(
            400,
            "The body or a parameter is invalid, or the context has no Spark.",
        )
        .error(
            410,
            "The query of this `Idempotency-Key` has run, and is no longer kept.",
        )
        .error(500, "`timeout` has expired and the query continues.")
        .error(
            503,
            "With `NO SLOTS AVAILABLE`, the context's slots and queue are full.",
        )
}

pub(crate) fn rows() -> Description {
    let count = json!({"type": "integer", "minimum": 0, "maximum": u64::MAX});
    let format = json!({"enum": ["json", "csv", "spreadsheet", "arrow"], "default": "json"});
    let column = json!({
        "type": "object", "required": ["name", "type"],
        "properties": {"name": string(), "type": string()},
    });
    let rows = json!({
        "type": "object", "required": ["columns", "rowCount", "rows"],
        "properties": {"columns": array(&column), "rowCount": count, "rows": array(&array(&json!({})))},
    });
    of_existing("Read the rows of a query")
        .details(
            "The rows come in the query's order, and offsets are the same at every server. After \
             a failure the response is aborted without its last chunk: continue with `offset`. \
             Behind a proxy that speaks HTTP/1.0 to Doyen that looks like an end, so count the \
             rows. Readers take turns at the server's memory: a new one gets 503 after 5 s, and \
             one that stalls is cut off after `akka.http.server.idle-timeout`.",
        )
        .query(
            "format",
            &format,
            "`spreadsheet` is CSV with a byte order mark and CRLF, in which an apostrophe \
             precedes each `=`, `+`, `-` or `@` that could begin a formula.",
        )
        .query("offset", &count, "The first row, counted from 0.")
        .query("limit", &count, "The most rows to return; all by default.")
        .json(200, &rows, "The rows.")
        .content(200, "text/csv", &string(), "The rows.")
        .content(200, super::rows::ARROW, &binary(), "The rows.")
        .header(
            200,
            "Doyen-Row-Count",
            &count,
            "The rows of the whole result.",
        )
        .header(200, "Doyen-Next-Offset", &count, "Absent on the last page.")
        .error(404, "It is no query.")
        .error(409, "The query has not finished, or has failed.")
        .error(500, "The stored rows are damaged.")
}
