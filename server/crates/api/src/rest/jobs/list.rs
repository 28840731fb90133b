//! `GET /jobs`.

use super::report::{JobDescription, JobReport};
use crate::App;
use crate::http::reply::{self, CacheableBody, Failure, Outcome};
use crate::http::request::ApiRequest;
use crate::http::request::Params;
use axum::http::header::LINK;
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::Response;
use doyen_core::time::Stamp;
use doyen_jobs::description;
use doyen_service::jobs::content::headlines;
use doyen_service::jobs::list::{self, JobQuery, Kinds};
use doyen_service::selection::Search;
use doyen_support::typed_time;
use std::collections::BTreeMap;
use uuid::Uuid;

const NEXT_CURSOR: HeaderName = HeaderName::from_static("doyen-next-cursor");

/// How many jobs are listed without `limit`.
const LIMIT_DEFAULT: usize = 50;
/// A longer list is encoded off the thread that serves HTTP.
const ENCODED_IN_PLACE_MAX: usize = 1_000;
/// Each description costs a read of its job.
const DESCRIBED_MAX: usize = 100;

pub(crate) async fn list(app: &App, request: &ApiRequest) -> Outcome {
    let mut query = parse(&request.query)?;
    let describes = request.query.boolean("describe")? == Some(true);
    if describes {
        query.limit = query.limit.min(DESCRIBED_MAX);
    }
    let mut page = list::list(&app.service, &request.caller, &query).await?;
    let headlines = match describes {
        true => headlines(&app.service, &request.caller, &page.jobs).await?,
        false => BTreeMap::new(),
    };
    let next = page.next.take();
    let is_long = page.jobs.len() > ENCODED_IN_PLACE_MAX;
    let encode = move || {
        let reports = page.jobs.iter().map(|job| {
            let mut report = JobReport::of(job);
            report.description = headlines.get(&job.id).map(|headline| JobDescription {
                title: headline.title.as_str().into(),
                raised: headline
                    .outcome
                    .as_ref()
                    .map(|outcome| matches!(outcome, description::Outcome::Raised { .. })),
                ..JobDescription::default()
            });
            report
        });
        let reports: Vec<_> = reports.collect();
        reply::holding(reply::json(StatusCode::OK, &reports), Some(page.memory))
    };
    let mut response = match is_long {
        true => app.service.limits.compute(&request.caller, encode).await?,
        false => encode(),
    };
    if let Some(cursor) = &next {
        link_next(&mut response, request, cursor);
    }
    if request.query.get("cursor").is_some() {
        // A stale response has no headers, and would look like the last page.
        response.extensions_mut().remove::<CacheableBody>();
    }
    Ok(response)
}

fn link_next(response: &mut Response, request: &ApiRequest, cursor: &str) {
    let query = url::form_urlencoded::Serializer::new(String::new())
        .extend_pairs(request.query.iter().filter(|(name, _)| *name != "cursor"))
        .append_pair("cursor", cursor)
        .finish();
    let link = format!("</jobs?{query}>; rel=\"next\"");
    for (name, value) in [(NEXT_CURSOR, cursor), (LINK, &link)] {
        if let Ok(value) = HeaderValue::from_str(value) {
            response.headers_mut().insert(name, value);
        }
    }
}

/// The parameters of the list, which the console has too.
pub(crate) fn parse(query: &Params) -> Result<JobQuery, Failure> {
    let limit = query.integer("limit")?;
    Ok(JobQuery {
        criteria: query.criteria(),
        name: Search::new(query.get("name")),
        kinds: Kinds::All,
        since: time(query, "since")?,
        until: time(query, "until")?,
        id: query.parsed("idPrefix", "the beginning of a job's id")?,
        cursor: cursor(query)?,
        limit: limit.map_or(LIMIT_DEFAULT, |limit| usize::try_from(limit).unwrap_or(0)),
    })
}

fn cursor(query: &Params) -> Result<Option<Uuid>, Failure> {
    let Some(text) = query.get("cursor") else {
        return Ok(None);
    };
    match Uuid::try_parse(text) {
        Ok(position) if position.get_version_num() == 7 => Ok(Some(position)),
        _ => {
            let reason = format!(
                "'{text}' is not a cursor: use the header Doyen-Next-Cursor of the previous page"
            );
            Err(reply::bad_parameter("cursor", &reason).into())
        }
    }
}

fn time(query: &Params, name: &str) -> Result<Option<Stamp>, Failure> {
    let moment = query.get(name).map(typed_time::moment).transpose();
    moment.map_err(|reason| reply::bad_parameter(name, &reason.to_string()).into())
}
