//! `/console/spark/ID` on the HTTP port: the lasting link to a context's UI. It leads to the driver
//! while that runs, and then to the History Server.

use super::keys::BrowserKey;
use super::{PASS_LIFETIME, Pass};
use crate::App;
use crate::console::notice;
use crate::http::access::Connection;
use crate::http::browser::{self, redirect};
use crate::http::reply::Outcome;
use crate::http::request::ApiRequest;
use crate::rest::routes::Operation;
use crate::ui_link::{Link, UiPage, is_offered};
use axum::http::header::ACCEPT;
use axum::http::{HeaderMap, StatusCode};
use doyen_core::records::context::ContextState;
use doyen_core::time::Stamp;
use doyen_jobs::connect::has_spark;
use doyen_service::jobs::application::application_of;
use doyen_service::spark_ui::{UiLocation, locate};
use doyen_service::{Error, all_servers_are_upgraded};
use doyen_support::time::now;
use maud::html;

pub(crate) const PATH: &str = "/console/spark/{id}";

pub(crate) async fn follow(
    app: &App,
    request: &mut ApiRequest,
    connection: &Connection,
) -> Outcome {
    app.extras
        .access
        .admit(Operation::GetContext.route(), request, connection)
        .await?;
    let mut link = Link::parse(request)?;
    let location = match locate(&app.service, &request.caller, &link.context).await {
        // A job outlives the grant by which it ran. This reveals nothing that the link does not have.
        Err(error @ (Error::NotFound(_) | Error::NotTheOwner(_))) => {
            return Ok(link.at_history_server(app).ok_or(error)?);
        }
        location => location?,
    };
    let context = &location.context;
    if !has_spark(context) {
        return Err(Error::not_found(format!("Context {} has no Spark.", context.name)).into());
    }
    if location.is_relayed() && link.attempt.is_none_or(|it| Some(it) == location.attempt) {
        return match is_offered(app, false) {
            true => enter(app, &request.headers, location, &link.page).await,
            false => Err(Error::unavailable("This server lacks doyen.spark-ui.port.").into()),
        };
    }
    let current = application_of(&app.service, &context.id).await?;
    let is_earlier = match (&link.application, &current.application_id) {
        (Some(wanted), Some(current)) => wanted.split('/').next() != Some(current),
        _ => link.attempt.is_some_and(|it| Some(it) < location.attempt),
    };
    if is_earlier || (link.attempt.is_some() && context.state == ContextState::Restarting) {
        let text = html! {
            p { "Context " (context.name) " has restarted, and the UI of its earlier attempt is gone." }
            p { a id="current" href=(Link::to(&context.id)) { "Open its current UI" } }
        };
        return Ok(link
            .at_history_server(app)
            .unwrap_or_else(|| notice::page(StatusCode::GONE, &text)));
    }
    if context.state.is_final() {
        link.application = link.application.or(current.application_id);
        let text = html! {
            p { "Context " (context.name) " has ended, and its UI with it." }
            p { "The pages of " a href={ "/console/jobs?context=" (context.id) } { "its jobs" } " have their errors, and the summaries of those that used Spark." }
        };
        return Ok(link
            .at_history_server(app)
            .unwrap_or_else(|| notice::page(StatusCode::GONE, &text)));
    }
    if context.state != ContextState::Running {
        let text = format!("Context {} is {}.", context.name, context.state.name());
        return Err(Error::unavailable(text).into());
    }
    let off = "This context has no UI: it was started without doyen.spark-ui.port.";
    Ok(link
        .page
        .at(&current.url.ok_or_else(|| Error::not_found(off))?)?)
}

/// Where browsers reach the UI's port.
pub(super) fn port_url(app: &App, headers: &HeaderMap) -> Option<url::Url> {
    let settings = &app.extras.spark_ui;
    settings.url.clone().or_else(|| {
        let mut url = browser::console_url(app, headers)?;
        url.set_port(settings.port).ok().map(|()| url)
    })
}

/// No script can change these headers of a navigation. Programs send neither, and may keep no cookies.
fn is_navigation(headers: &HeaderMap) -> bool {
    let accept = headers.get(ACCEPT).and_then(|it| it.to_str().ok());
    browser::has(headers, "sec-fetch-mode", "navigate")
        || accept.is_some_and(|it| it.contains("application/xhtml+xml"))
}

/// Issues a pass, and redirects to the UI's port.
async fn enter(app: &App, headers: &HeaderMap, location: UiLocation, page: &UiPage) -> Outcome {
    let urls = browser::console_url(app, headers).zip(port_url(app, headers));
    let (console, port) =
        urls.ok_or_else(|| Error::Invalid("the request has no valid Host".to_owned()))?;
    let mut login = None;
    if let Some(cookies) = app
        .extras
        .access
        .cookies()
        .filter(|it| it.are_used(headers))
    {
        let location = cookies.login(headers).await;
        login = Some(
            location
                .map_err(|_| Error::unavailable("The login cannot be checked now."))?
                .id,
        );
    }
    let seal = app.service.seal().await?;
    // A page from a server of 0.4.0 gets no key, so newer servers would refuse its scripts' requests.
    let is_bound = is_navigation(headers) && all_servers_are_upgraded(&app.service).await?;
    let mut sealed = seal.close(&Pass {
        context: location.context.id,
        attempt: location.attempt.unwrap_or_default(),
        viewer: location.viewer,
        login,
        ends: Stamp(now().0 + PASS_LIFETIME.as_secs() * 1_000),
        console: console.origin().ascii_serialization(),
        is_bound,
    });
    if is_bound || location.may_kill {
        sealed = seal.close(&BrowserKey(sealed));
    }
    Ok(redirect(&format!("{port}{sealed}/{page}")))
}
