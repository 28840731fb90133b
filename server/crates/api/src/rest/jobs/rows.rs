//! `GET /jobs/<id>/rows`.

use crate::App;
use crate::http::reply::{self, Outcome};
use crate::http::request::ApiRequest;
use axum::body::Body;
use axum::http::header::CONTENT_DISPOSITION;
use axum::http::{HeaderName, HeaderValue};
use doyen_service::jobs::rows;
use doyen_stores::rows::encoder::Format;
use futures_util::{StreamExt, stream};

pub(super) const ARROW: &str = "application/vnd.apache.arrow.stream";
const ROW_COUNT: HeaderName = HeaderName::from_static("doyen-row-count");
const NEXT_OFFSET: HeaderName = HeaderName::from_static("doyen-next-offset");

/// An error in the first chunk has its own status. A later one aborts the response.
pub(crate) async fn get(app: &App, request: &ApiRequest) -> Outcome {
    let query = &request.query;
    query.allow_only(&["format", "offset", "limit"])?;
    let format = query.parsed("format", "json, csv, spreadsheet or arrow")?;
    let format = format.unwrap_or(Format::Json);
    let offset = query.parsed("offset", "a number of rows")?.unwrap_or(0);
    let limit = query.parsed("limit", "a number of rows")?;
    let id = request.segment(1);
    let rows = rows::open(&app.service, &request.caller, id, offset, limit).await?;
    let row_count = rows.row_count;
    let end = rows.range.end;
    let mut chunks = rows.encode(format)?.boxed();
    let first = chunks.next().await.transpose()?;
    let body = Body::from_stream(stream::iter(first.map(Ok)).chain(chunks));
    let content_type = match format {
        Format::Json => "application/json",
        Format::Csv | Format::Spreadsheet => "text/csv; charset=UTF-8",
        Format::Arrow => ARROW,
    };
    let mut response = reply::streamed(content_type, body);
    let headers = response.headers_mut();
    headers.insert(ROW_COUNT, row_count.into());
    if end < row_count {
        headers.insert(NEXT_OFFSET, end.into());
    }
    if format == Format::Spreadsheet {
        let download = HeaderValue::from_static("attachment; filename=\"rows.csv\"");
        headers.insert(CONTENT_DISPOSITION, download);
    }
    // Each piece has its own share.
    Ok(reply::holding(
        response,
        Some(app.service.limits.memory.empty_share(None)),
    ))
}
