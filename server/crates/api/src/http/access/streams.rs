//! Ends a followed log, a stream of events or rows, or a Spark Connect connection once its login is
//! revoked or has expired.

use super::{Access, Connection};
use crate::App;
use crate::http::request::ApiRequest;
use crate::http::route::{Content, Route};
use axum::body::Body;
use axum::http::HeaderMap;
use axum::response::Response;
use doyen_auth::caller::Caller;
use futures_util::{StreamExt, stream};
use hyper::body::Body as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

impl Access {
    /// Returns once these headers no longer log in as this caller; never without logins.
    pub(crate) async fn logged_out(
        &self,
        caller: &Caller,
        headers: &HeaderMap,
        connection: &Connection,
    ) {
        let (Some(logins), Some(identity)) = (&self.logins, &caller.identity) else {
            return std::future::pending().await;
        };
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let verdict = match logins.recheck_ticket(identity) {
                Some(verdict) => verdict,
                None => self.log_in(logins, headers, connection).await,
            };
            // Changed permissions end it too: a stream was admitted and is filtered by the old ones.
            if verdict.as_ref() != Ok(identity) {
                return;
            }
        }
    }
}

/// The body ends with an error, so that the client cannot take it for complete.
pub(crate) fn while_logged_in(
    app: &Arc<App>,
    route: &Route,
    request: &ApiRequest,
    connection: &Connection,
    response: Response,
) -> Response {
    let may_be_endless = route.content == Content::Stream;
    let identity = request.caller.identity.as_ref().filter(|_| may_be_endless);
    if identity.is_none() || response.body().size_hint().exact().is_some() {
        return response;
    }
    let app = Arc::clone(app);
    let caller = request.caller.clone();
    let headers = request.headers.clone();
    let connection = connection.clone();
    // A task of its own: the body of a stalled client is not polled, and a check that stalled in
    // the queue for the token file would block every login.
    let mut check = JoinSet::new();
    check.spawn(async move {
        let access = &app.extras.access;
        access.logged_out(&caller, &headers, &connection).await;
    });
    let logged_out = Box::pin(async move { drop(check.join_next().await) });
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
