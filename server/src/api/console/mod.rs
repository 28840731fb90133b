//! The web console: HTML pages at `/` and under `/console`.
//!
//! The console only reads. Each page is admitted as the API operation whose data it shows, and its
//! script sends actions to the REST API, so logins, permissions, owners, the `Origin` check and the
//! audit log are those of the API.

mod binaries;
mod cluster;
mod contexts;
mod frame;
mod job;
mod jobs;
mod journal;
mod overview;
mod widgets;

pub(crate) use journal::Journal;

use super::App;
use super::access::{Connection, owners};
use super::operation::Operation;
use super::reply::{self, Failure};
use super::request::Asked;
use axum::http::Method;
use axum::response::Response;
use doyen_core::identity::Address;
use maud::Markup;
use std::sync::Arc;

/// What the console needs beyond the state of the API.
#[derive(Default)]
pub(crate) struct Console {
    pub(crate) journal: Arc<Journal>,
    /// The servers that should be members.
    pub(crate) seeds: Vec<Address>,
    /// How many jobs run at once in one context.
    pub(crate) slots: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Page {
    Overview,
    Cluster,
    Contexts,
    Context,
    Jobs,
    Job,
    Binaries,
}

impl Page {
    /// The page that a request asks for.
    pub(super) fn of(asked: &Asked) -> Option<Self> {
        let segments: Vec<&str> = asked.segments.iter().map(String::as_str).collect();
        let page = match segments.as_slice() {
            [] | ["console"] => Self::Overview,
            ["console", "cluster"] => Self::Cluster,
            ["console", "contexts"] => Self::Contexts,
            ["console", "contexts", _] => Self::Context,
            ["console", "jobs"] => Self::Jobs,
            ["console", "jobs", _] => Self::Job,
            ["console", "binaries"] => Self::Binaries,
            _ => return None,
        };
        (asked.method == Method::GET).then_some(page)
    }

    const fn operation(self) -> Operation {
        match self {
            Self::Overview | Self::Cluster => Operation::GetCluster,
            Self::Contexts => Operation::ListContexts,
            Self::Context => Operation::GetContext,
            Self::Jobs => Operation::ListJobs,
            Self::Job => Operation::GetJob,
            Self::Binaries => Operation::ListBinaries,
        }
    }
}

/// Renders a page. A failure keeps the status and headers that the API would send.
pub(super) async fn get(
    app: &App,
    page: Page,
    asked: &mut Asked,
    connection: &Connection,
) -> Response {
    // Without `console`, the path is that of the API.
    if !asked.segments.is_empty() {
        asked.segments.remove(0);
    }
    let access = &app.services.access;
    let admitted = access.admit(page.operation(), asked, connection).await;
    // Every user who is logged in gets the overview, with the parts that they may read.
    let is_open = page == Page::Overview && asked.caller.name().is_some();
    let content = match admitted {
        Err(refusal) if !is_open => Err(refusal),
        _ => content(app, page, asked).await,
    };
    let failure = match content {
        Ok(content) => return frame::page(page, asked, &content, Response::default()),
        Err(Failure::Answer(response)) => *response,
        Err(Failure::StoreAway(reason)) => reply::store_away(&reason),
    };
    frame::failure(page, asked, failure).await
}

async fn content(app: &App, page: Page, asked: &Asked) -> Result<Markup, Failure> {
    if page.operation().needs_cluster() {
        app.wait_until_joined(false).await;
    }
    // No response is cached under the empty name, so a page never gets stale JSON.
    let named = owners::named_object(app, page.operation(), asked, "").await?;
    match page {
        Page::Overview => Ok(overview::page(app, asked).await),
        Page::Cluster => Ok(cluster::page(app, &asked.caller).await),
        Page::Contexts => contexts::list_page(app, &asked.caller).await,
        Page::Context => contexts::page(app, asked, &named).await,
        Page::Jobs => jobs::page(app, asked).await,
        Page::Job => job::page(app, &asked.caller, named.name()).await,
        Page::Binaries => binaries::page(app, &asked.caller).await,
    }
}
