//! The web console: HTML pages at `/` and under `/console`.
//!
//! The console only reads. Each page is admitted as the API operation whose data it shows, and its
//! script sends actions to the REST API, so logins, permissions, owners, the `Origin` check and the
//! audit log are those of the API.
//!
//! The overview and the cluster's page also work while the store is unavailable, except with single
//! sign-on. A page updates itself on each event and every 3 s, and backs off to 30 s. A visible tab
//! is one follower, or two if it shows a log; a hidden one holds no connection.
//!
//! Titles, searches and the names of stages use only what the viewer may read. Only its owner sees
//! the SQL of a query with `sync=true`, and SQL or code with a recognized secret. A statement's
//! code is for its owner and for users with `all-users`.

mod binaries;
mod cause;
mod charts;
mod cluster;
mod context_history;
mod contexts;
mod data;
mod frame;
mod job;
mod jobs;
mod journal;
mod livy;
pub(crate) mod notice;
mod notices;
mod outcome;
mod overview;
mod query;
mod quotas;
mod sessions;
mod sharing;
pub(crate) mod sign_on;
mod spares;
mod stages;
mod timeline;
mod widgets;

pub use journal::Journal;

use super::App;
use super::http::access::Connection;
use super::http::admission::Admission;
use super::http::reply::{Failure, Outcome};
use super::http::request::ApiRequest;
use super::http::route::{Demand, Route, matches};
use super::rest::routes::Operation;
use Navigation::{Below, Section};
use axum::http::Method;
use axum::response::Response;
use doyen_core::load::Class;
use doyen_core::records::livy::Kind;
use doyen_service::Error;
use maud::Markup;
use std::sync::Arc;

/// What the console needs beyond the state of the API.
#[derive(Default)]
pub struct Console {
    pub journal: Arc<Journal>,
    /// How many jobs run at once in one context.
    pub slots: u32,
}

/// The properties of a page.
pub(super) struct PageRoute {
    page: Page,
    /// The navigation links to the first.
    pub(super) paths: &'static [&'static str],
    /// The route of the API whose permission the page needs.
    api: &'static Route,
    demand: Demand,
    navigation: Navigation,
}

/// Where a page is in the navigation bar, whose sections are in the order of the table.
#[derive(Clone, Copy)]
enum Navigation {
    /// It is a section with this label.
    Section(&'static str),
    Below(Page),
}

macro_rules! pages {
    (|$app:ident, $request:ident, $caller:ident, $name:ident, $search:ident| $(
        $page:ident: [$($path:literal),+], $operation:ident, $demand:ident, $navigation:expr,
        $content:expr;
    )*) => {
        #[derive(Clone, Copy, PartialEq, Eq)]
        pub(super) enum Page { $($page),* }

        pub(super) const PAGES: &[PageRoute] = &[$(PageRoute {
            page: Page::$page,
            paths: &[$($path),+],
            api: Operation::$operation.route(),
            demand: Demand::$demand,
            navigation: $navigation,
        }),*];

        async fn content($app: &App, page: Page, $request: &ApiRequest) -> Result<Markup, Failure> {
            let $caller = &$request.caller;
            let $name = $request.segment(1);
            let $search = $request.query.get("name");
            Ok(match page { $(Page::$page => $content),* })
        }
    };
}

// A row has the fields of `PageRoute`, and then the content.
pages! {
    |app, request, caller, name, search|

    Overview: ["/", "/console"], GetCluster, List, Section("Overview"),
        overview::page(app, caller).await;
    // It reserves no memory, since an operator needs it most under load.
    Cluster: ["/console/cluster"], GetCluster, Plain, Section("Cluster"),
        cluster::page(app, caller).await?;
    Contexts: ["/console/contexts"], ListContexts, List, Section("Contexts"),
        contexts::list_page(app, caller, search).await?;
    Context: ["/console/contexts/{name}"], GetContext, List, Below(Page::Contexts),
        contexts::page(app, caller, name).await?;
    Jobs: ["/console/jobs"], ListJobs, LongList, Section("Jobs"),
        jobs::page(app, request).await?;
    Job: ["/console/jobs/{id}"], GetJob, List, Below(Page::Jobs),
        job::page(app, caller, name).await?;
    Batches: ["/console/batches"], ListBatches, List, Section("Batches"),
        livy::page(app, request, Kind::Batch).await?;
    Sessions: ["/console/sessions"], ListSessions, List, Section("Sessions"),
        livy::page(app, request, Kind::Session).await?;
    // The rows of a query reserve their own memory.
    Query: ["/console/sql"], SubmitQuery, Plain, Section("SQL"),
        query::page(app, request).await?;
    Binaries: ["/console/binaries"], ListBinaries, List, Section("Binaries"),
        binaries::list_page(app, caller, search).await?;
    Binary: ["/console/binaries/{name}"], GetBinary, List, Below(Page::Binaries),
        binaries::page(app, caller, name).await?;
    Data: ["/console/data"], ListData, List, Section("Data"),
        data::list_page(app, caller, search).await?;
    DataFile: ["/console/data/{name}"], ListDataGrants, List, Below(Page::Data),
        data::page(app, caller, name).await?;
}

impl Page {
    /// The page that a request asks for.
    pub(super) fn of(request: &ApiRequest) -> Option<Self> {
        let is_requested = |path: &&str| matches(path, &request.segments);
        let route = PAGES
            .iter()
            .find(|route| route.paths.iter().any(is_requested))?;
        (request.method == Method::GET).then_some(route.page)
    }

    const fn route(self) -> &'static PageRoute {
        &PAGES[self as usize]
    }
}

/// Renders a page. A failure keeps the status and headers that the API would send.
pub(super) async fn get(
    app: &App,
    page: Page,
    request: &mut ApiRequest,
    connection: &Connection,
) -> Response {
    // Without `console`, the path is that of the API.
    if !request.segments.is_empty() {
        request.segments.remove(0);
    }
    let access = &app.extras.access;
    let admitted = access.admit(page.route().api, request, connection).await;
    // Every user who is logged in gets the overview, with the parts that they may read.
    let is_open = page == Page::Overview && request.caller.name().is_some();
    let rendered = match admitted {
        Err(refusal) if !is_open => Err(refusal),
        _ => render(app, page, request).await,
    };
    match rendered {
        Ok(response) => response,
        Err(failure) => frame::failure(app, page, request, failure.into_response()).await,
    }
}

async fn render(app: &App, page: Page, request: &ApiRequest) -> Outcome {
    let route = page.route();
    let demand = route.demand.for_request(route.api, request);
    let admission = match Admission::begin(app, request, demand, Some(Class::Read)).await {
        // These pages report the outage.
        Err(Error::StoreUnavailable(_)) if !route.api.needs_cluster() => {
            Admission::begin(app, request, demand, None).await?
        }
        admission => admission?,
    };
    if route.api.needs_cluster() {
        app.service.wait_until_joined(false).await;
    }
    let content = content(app, page, request).await?;
    admission.finish(
        app,
        request,
        frame::page(app, page, request, &content, Response::default()),
    )
}
