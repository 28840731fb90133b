//! Spark's UI of every context, on a port of its own.
//!
//! A driver runs users' code, so its pages are not trusted. They run in a sandbox without an origin,
//! from which a browser sends no login. Instead the first segment of each path is a [`Pass`] for one
//! attempt of one context, which the console's link issues after a login. A browser's pass
//! also needs [`keys`].
//!
//! The sandbox keeps a page's scripts from Doyen's API and from other contexts. While its page is
//! open, a script can still use this UI as the viewer, show what it wants, and lead the tab
//! elsewhere with what it has read. The UI cannot remember which sections were opened, and a
//! plugin's scripts, styles and images load only from below `/static`.
//!
//! Each request checks the viewer's right in the store, and gets 503 while that is unavailable.
//! Grants end with their context, so a guest then has only the links of their own jobs.

mod keys;
pub(crate) mod link;
mod proxy;

use crate::App;
use crate::connect::Port;
use crate::console::notice;
use crate::http::access::Connection;
use crate::http::reply::{self, Outcome};
use crate::http::server::{ServeLimits, serve_on};
use crate::http::{browser, held};
use crate::ui_link::{Link, UiPage};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::{ACCEPT_ENCODING, ALLOW, HeaderValue, REFRESH};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use doyen_auth::audit::{self, Entry};
use doyen_auth::caller::{Caller, Excerpt};
use doyen_auth::seal::Sealed;
use doyen_core::identity::ContextId;
use doyen_core::records::context::IntentNumber;
use doyen_core::time::Stamp;
use doyen_service::Error;
use doyen_service::browser_logins::LoginId;
use doyen_service::limits::Pool;
use doyen_service::spark_ui::{UiLocation, locate};
use doyen_support::net::tunnel::{NoUi, ServerTls};
use doyen_support::time::now;
use keys::{BrowserKey, Proof};
use maud::{Markup, html};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// A revoked token and changed permissions take this long to close a UI. Grants and logouts are
/// checked for each request.
const PASS_LIFETIME: Duration = Duration::from_secs(900);
const CONNECTIONS_MAX: usize = 512;
/// Requests that are open at drivers. No user gets all.
const REQUESTS_MAX: usize = 384;

/// Lets its holder read one attempt's UI as the viewer.
#[derive(Serialize, Deserialize)]
struct Pass {
    context: ContextId,
    attempt: IntentNumber,
    viewer: Excerpt,
    login: Option<LoginId>,
    ends: Stamp,
    /// The console's origin, which issues the next pass.
    console: String,
    /// Only the browser that got it may use it.
    #[serde(default)]
    is_bound: bool,
}

impl Sealed for Pass {
    const PURPOSE: &str = "spark-ui";
}

/// A request with a pass.
struct Visit {
    pass: Pass,
    /// The pass as the path has it.
    sealed: String,
    proof: Proof,
    takes_gzip: bool,
    page: UiPage,
}

struct Door {
    app: Arc<App>,
    cluster_tls: Option<ServerTls>,
    requests: Pool,
}

/// Serves until the process exits.
pub(super) async fn serve(app: Arc<App>, port: Port) {
    let limits = ServeLimits {
        connections_max: CONNECTIONS_MAX,
        ..ServeLimits::default()
    };
    let door = Door {
        app,
        cluster_tls: port.cluster_tls,
        requests: Pool::new(REQUESTS_MAX),
    };
    let router = Router::new().fallback(answer).with_state(Arc::new(door));
    let forever = std::future::pending();
    if let Err(error) = serve_on(port.listener, port.https, router, limits, forever).await {
        tracing::error!(%error, "cannot serve Spark's UI");
    }
}

async fn answer(State(door): State<Arc<Door>>, request: Request) -> Response {
    let connection = Connection::of(&request);
    let (request, _) = request.into_parts();
    if request.method == Method::OPTIONS {
        return proxy::preflight();
    }
    if ![Method::GET, Method::HEAD].contains(&request.method) {
        // A page, like every response on this port, which shows a client of the REST API its
        // mistake.
        let text = html! { p { "This port only shows Spark's UI." } };
        let mut page = notice::page(StatusCode::METHOD_NOT_ALLOWED, &text);
        page.headers_mut()
            .insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
        return page;
    }
    let outcome = Box::pin(door.route(request, connection)).await;
    as_page(outcome).await
}

async fn as_page(outcome: Outcome) -> Response {
    match outcome {
        Ok(response) => response,
        Err(failure) => notice::of_failure(failure, Markup::default()).await,
    }
}

impl Door {
    async fn route(self: Arc<Self>, request: Parts, connection: Connection) -> Outcome {
        let seal = self.app.service.seal().await?;
        let target = request.uri.path_and_query().map_or("", |it| it.as_str());
        let target = target.trim_start_matches('/');
        let (sealed, page) = target.split_once('/').unwrap_or((target, ""));
        let page = UiPage::parse(page)?;
        // The console may be on another host, and so cannot set the cookie.
        if let Some(BrowserKey(pass)) = seal.open(sealed) {
            let mut response = browser::redirect(&format!("/{pass}/{page}"));
            let mut attributes = format!("Path=/{pass}/; Max-Age={}", PASS_LIFETIME.as_secs());
            let url = link::port_url(&self.app, &request.headers);
            attributes.extend(url.filter(|it| it.scheme() == "https").map(|_| "; Secure"));
            browser::set_cookie(&mut response, keys::COOKIE, sealed, &attributes);
            return Ok(response);
        }
        let unknown = || Error::not_found("Open Spark's UI by its link in Doyen's console.");
        let visit = Visit {
            pass: seal.open(sealed).ok_or_else(unknown)?,
            proof: Proof::of(seal, &request.headers, sealed),
            takes_gzip: request
                .headers
                .get(ACCEPT_ENCODING)
                .is_some_and(|it| it.as_bytes().starts_with(b"gzip,")),
            sealed: sealed.to_owned(),
            page,
        };
        if !visit.page.kills() {
            return self.visit(&visit).await;
        }
        // A task of its own, so that it is audited also if the browser hangs up.
        let kill = tokio::spawn(async move {
            let mut response = as_page(self.visit(&visit).await).await;
            response.headers_mut().remove(REFRESH);
            let caller = visit.pass.viewer.caller();
            let path = format!("/{}", visit.page);
            let entry = kill_entry(
                &caller,
                visit.pass.context.as_str(),
                &path,
                response.status(),
            );
            let access = &self.app.extras.access;
            access.record(entry, &request.headers, &connection).await;
            response
        });
        Ok(kill
            .await
            .map_err(|error| Error::Internal(error.to_string()))?)
    }

    async fn visit(&self, visit: &Visit) -> Outcome {
        let Visit { pass, page, .. } = visit;
        if now() >= pass.ends {
            return pass.renew(page);
        }
        // Elements load Spark's own scripts and styles, and can send neither key.
        if pass.is_bound && matches!(visit.proof, Proof::Missing) && !page.is_static() {
            return Ok(pass.refuse_stranger(page));
        }
        if let Some(login) = &pass.login
            && login.is_logged_out(&self.app.service).await?
        {
            return pass.renew(page);
        }
        let caller = pass.viewer.caller();
        let location = match locate(&self.app.service, &caller, &pass.context).await {
            // Spark numbers the jobs of each attempt from 0.
            Ok(location) if location.is_relayed() && location.attempt == Some(pass.attempt) => {
                location
            }
            // Another role of the viewer may still have a grant.
            Ok(_) | Err(Error::NotFound(_) | Error::NotTheOwner(_)) => return pass.renew(page),
            Err(error) => return Err(error.into()),
        };
        if page.kills() && !(location.may_kill && matches!(visit.proof, Proof::Cookie { .. })) {
            let text = "Only the context's owner may kill here, with the permission jobs:delete, and \
                        in the browser that opened the console's link.";
            return Err(Error::NotAllowed(text.to_owned()).into());
        }
        let forwarded = self.forward(&location, &caller, visit);
        let outcome = timeout(self.app.settings.request_timeout, forwarded).await;
        outcome.map_err(|_| Error::unavailable("Spark's UI did not respond in time."))?
    }

    async fn forward(&self, location: &UiLocation, caller: &Caller, visit: &Visit) -> Outcome {
        let text = |why: &NoUi| {
            format!(
                "The UI of context {} is not available: {why}.",
                location.context.name
            )
        };
        let place = self.requests.try_take(caller.name(), 1);
        let place = place.ok_or_else(|| Error::unavailable(text(&NoUi::Busy)))?;
        let tunnel = match location.open(self.cluster_tls.as_ref()).await? {
            Ok(tunnel) => tunnel,
            Err(NoUi::Elsewhere(url)) => return Ok(visit.page.at(&url)?),
            Err(why @ (NoUi::NoSpark | NoUi::Busy)) => {
                return Err(Error::unavailable(text(&why)).into());
            }
            Err(why) => return Err(Error::not_found(text(&why)).into()),
        };
        let response = proxy::get(tunnel, visit).await;
        let response = response
            .map_err(|error| Error::unavailable(format!("Spark's UI has failed: {error}")))?;
        Ok(response.map(|body| held::until_sent(body, place)))
    }
}

impl Pass {
    /// The console's link knows where the page is now.
    fn renew(&self, page: &UiPage) -> Outcome {
        if page.kills() {
            let text = "Nothing was killed: that page is out of date. Go back, and reload it.";
            return Err(reply::text(StatusCode::CONFLICT, text).into());
        }
        Ok(browser::redirect(&self.link(page)))
    }

    /// A redirect would never end in a browser without cookies.
    fn refuse_stranger(&self, page: &UiPage) -> Response {
        let text = html! {
            p { "This address works only in the browser that opened the console's link, and needs cookies." }
            @if !page.kills() { p { a id="own" href=(self.link(page)) { "Open the page with your own login" } } }
        };
        notice::page(StatusCode::FORBIDDEN, &text)
    }

    fn link(&self, page: &UiPage) -> String {
        let link = Link {
            attempt: Some(self.attempt),
            page: page.clone(),
            ..Link::to(&self.context)
        };
        format!("{}{link}", self.console)
    }
}

fn kill_entry<'a>(
    caller: &'a Caller,
    context: &'a str,
    path: &'a str,
    status: StatusCode,
) -> Entry<'a> {
    Entry {
        context: Some(context),
        ..Entry::of_get(
            caller,
            path,
            status.as_u16(),
            match status {
                StatusCode::FORBIDDEN => audit::Outcome::Refused,
                status if status.is_client_error() => audit::Outcome::Failed,
                status if status.is_server_error() => audit::Outcome::Unknown,
                _ => audit::Outcome::Ok,
            },
        )
    }
}
