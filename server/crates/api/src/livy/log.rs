//! The log of a batch or a session. A long part is read page by page, as the client takes it.

use super::{LivyLog, Reader};
use crate::App;
use crate::http::reply::{self, Outcome};
use crate::http::request::ApiRequest;
use axum::body::Bytes;
use axum::http::StatusCode;
use doyen_core::records::livy::Kind;
use doyen_service::Error;
use doyen_service::livy::log::{LineRange, LogPage};
use doyen_service::livy::objects;
use futures_util::{StreamExt, stream};

pub(crate) async fn get(app: &App, request: &ApiRequest, kind: Kind) -> Outcome {
    let reader = Reader::of(app, request);
    let range = super::line_range(request)?;
    let (id, LogPage { from, total, lines }) =
        read(&reader, kind, request.segment(1), range).await?;
    let next = from + lines.len() as u64;
    let end = range
        .from
        .map_or(total, |from| from.saturating_add(range.size).min(total));
    let first = LivyLog {
        id,
        from,
        total,
        log: lines,
    };
    if next >= end || first.log.is_empty() {
        return Ok(reply::json(StatusCode::OK, &first));
    }
    let rest = stream::try_unfold((reader, next), move |(reader, next)| async move {
        if next >= end {
            return Ok(None);
        }
        let range = LineRange {
            from: Some(next),
            size: end - next,
        };
        let (_, page) = read(&reader, kind, &id.to_string(), range).await?;
        // A gap aborts the response, so that the client cannot take it for complete.
        if page.from != next || page.lines.is_empty() {
            return Err(Error::unavailable(
                "that part of the log was dropped just now; ask again",
            ));
        }
        let mut items = reply::to_json(&page.lines)?;
        items[0] = b',';
        items.pop();
        Ok(Some((
            Bytes::from(items),
            (reader, next + page.lines.len() as u64),
        )))
    });
    Ok(reply::json_stream(reply::with_more_items(&first, rest.boxed())?).await?)
}

async fn read(
    reader: &Reader,
    kind: Kind,
    id: &str,
    range: LineRange,
) -> Result<(u32, LogPage), Error> {
    objects::log(&reader.service, &reader.client()?, kind, id, range).await
}
