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
use super::http::admission::{Admission, Demand};
use super::http::operation::{Operation, matches};
use super::http::reply::{Failure, Outcome};
use super::http::request::ApiRequest;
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

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Page {
    Overview,
    Cluster,
    Contexts,
    Context,
    Jobs,
    Job,
    Batches,
    Sessions,
    Binaries,
    Binary,
    Data,
    DataFile,
    Query,
}

pub(super) const PAGES: &[(Page, &str)] = &[
    (Page::Overview, "/"),
    (Page::Overview, "/console"),
    (Page::Cluster, "/console/cluster"),
    (Page::Contexts, "/console/contexts"),
    (Page::Context, "/console/contexts/{name}"),
    (Page::Jobs, "/console/jobs"),
    (Page::Job, "/console/jobs/{id}"),
    (Page::Batches, "/console/batches"),
    (Page::Sessions, "/console/sessions"),
    (Page::Binaries, "/console/binaries"),
    (Page::Binary, "/console/binaries/{name}"),
    (Page::Data, "/console/data"),
    (Page::DataFile, "/console/data/{name}"),
    (Page::Query, "/console/sql"),
];

impl Page {
    /// The page that a request asks for.
    pub(super) fn of(request: &ApiRequest) -> Option<Self> {
        let (page, _) = PAGES
            .iter()
            .find(|(_, path)| matches(path, &request.segments))?;
        (request.method == Method::GET).then_some(*page)
    }

    const fn operation(self) -> Operation {
        match self {
            Self::Overview | Self::Cluster => Operation::GetCluster,
            Self::Contexts => Operation::ListContexts,
            Self::Context => Operation::GetContext,
            Self::Jobs => Operation::ListJobs,
            Self::Job => Operation::GetJob,
            Self::Batches => Operation::ListBatches,
            Self::Sessions => Operation::ListSessions,
            Self::Binaries => Operation::ListBinaries,
            Self::Binary => Operation::GetBinary,
            Self::Data => Operation::ListData,
            Self::DataFile => Operation::ListDataGrants,
            Self::Query => Operation::SubmitQuery,
        }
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
    let admitted = access.admit(page.operation(), request, connection).await;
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
    let demand = match page {
        // Rows reserve their own memory, and an operator needs the cluster's page most under load.
        Page::Query | Page::Cluster => Demand::Plain,
        Page::Jobs => Demand::of_job_list(request),
        _ => Demand::List,
    };
    let admission = match Admission::begin(app, request, demand, Some(Class::Read)).await {
        // These pages report the outage.
        Err(Error::StoreUnavailable(_)) if !page.operation().needs_cluster() => {
            Admission::begin(app, request, demand, None).await?
        }
        admission => admission?,
    };
    let content = content(app, page, request).await?;
    admission.finish(
        app,
        request,
        frame::page(app, page, request, &content, Response::default()),
    )
}

async fn content(app: &App, page: Page, request: &ApiRequest) -> Result<Markup, Failure> {
    if page.operation().needs_cluster() {
        app.service.wait_until_joined(false).await;
    }
    let caller = &request.caller;
    let name = request.segment(1);
    let search = request.query.get("name");
    Ok(match page {
        Page::Overview => overview::page(app, caller).await,
        Page::Cluster => cluster::page(app, caller).await?,
        Page::Contexts => contexts::list_page(app, caller, search).await?,
        Page::Context => contexts::page(app, caller, name).await?,
        Page::Jobs => jobs::page(app, request).await?,
        Page::Job => job::page(app, caller, name).await?,
        Page::Batches => livy::page(app, request, Kind::Batch).await?,
        Page::Sessions => livy::page(app, request, Kind::Session).await?,
        Page::Binaries => binaries::list_page(app, caller, search).await?,
        Page::Binary => binaries::page(app, caller, name).await?,
        Page::Data => data::list_page(app, caller, search).await?,
        Page::DataFile => data::page(app, caller, name).await?,
        Page::Query => query::page(app, request).await?,
    })
}
