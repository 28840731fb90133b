//! Ends a followed log, an event stream or a stream of rows once its login is revoked or has expired.

use super::Connection;
use crate::api::App;
use crate::api::http::operation::Operation;
use crate::api::http::request::ApiRequest;
use axum::body::Body;
use axum::response::Response;
use futures_util::{StreamExt, stream};
use hyper::body::Body as _;
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The body ends with an error, so that the client cannot take it for complete.
pub(crate) fn while_logged_in(
    app: &Arc<App>,
    operation: Operation,
    request: &ApiRequest,
    connection: &Connection,
    response: Response,
) -> Response {
    let may_be_endless = matches!(
        operation,
        Operation::Events | Operation::GetJobLog | Operation::GetContextLog | Operation::GetJobRows
    );
    let identity = request.caller.identity.as_ref().filter(|_| may_be_endless);
    let (Some(identity), None) = (identity, response.body().size_hint().exact()) else {
        return response;
    };
    let (app, identity) = (Arc::clone(app), Arc::clone(identity));
    let (headers, connection) = (request.headers.clone(), connection.clone());
    let logged_out = Box::pin(async move {
        let access = &app.extras.access;
        while let Some(logins) = &access.logins {
            tokio::time::sleep(CHECK_INTERVAL).await;
            // Changed permissions end it too: the stream filters by the old ones.
            let verdict = access.log_in(logins, &headers, &connection).await;
            if verdict.as_ref() != Ok(&identity) {
                break;
            }
        }
    });
    response.map(|body| {
        let chunks = body.into_data_stream().take_until(logged_out);
        Body::from_stream(stream::unfold(Some(chunks), |chunks| async move {
            let mut chunks = chunks?;
            match chunks.next().await {
                Some(chunk) => Some((chunk, Some(chunks))),
                None => {
                    chunks.take_result()?;
                    Some((Err(axum::Error::new("the login is no longer valid")), None))
                }
            }
        }))
    })
}
