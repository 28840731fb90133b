//! The overview: what is wrong, since when, and what to do about it.

use super::widgets::{self, time};
use super::{cluster, contexts, jobs};
use crate::api::App;
use crate::auth::Permission;
use crate::auth::caller::Caller;
use crate::service::Error;
use crate::service::cluster::health;
use crate::service::contexts::{Listed, ended};
use crate::service::jobs::list::{JobQuery, Load, own_load};
use doyen_core::identity::Role;
use doyen_core::output::ClusterEvent;
use doyen_core::records::context::ContextState;
use doyen_core::time::Stamp;
use doyen_core::view::ClusterView;
use maud::{Markup, html};

/// The death of a context, or a warning about a peer, is a problem for so long.
const RECENT_MS: u64 = 3_600_000;

struct Problem {
    /// `bad` if requests fail because of it, else `warn`.
    tone: &'static str,
    what: Markup,
    since: Option<Stamp>,
    remedy: &'static str,
}

impl Problem {
    fn bad(what: &str, since: Option<Stamp>, remedy: &'static str) -> Self {
        Self {
            tone: "bad",
            ..Self::warning(widgets::text(what), since, remedy)
        }
    }

    const fn warning(what: Markup, since: Option<Stamp>, remedy: &'static str) -> Self {
        Self {
            tone: "warn",
            what,
            since,
            remedy,
        }
    }
}

/// What the overview reads from the store.
struct Work {
    live: Vec<Listed>,
    ended: Vec<Listed>,
    load: Load,
    recent: Markup,
}

/// It is shown also while the store is unavailable.
pub(super) async fn page(app: &App, caller: &Caller) -> Markup {
    let work = work(app, caller).await.map_err(|error| match error {
        Error::StoreUnavailable(reason) => reason,
        other => other.to_string(),
    });
    let view = app.service.own_view();
    let mut problems = of_server(app, &view, work.as_ref().err());
    let sees_cluster = caller.has(Permission::ClusterRead);
    if sees_cluster {
        problems.extend(of_members(app, &view, caller));
    }
    problems.extend(work.iter().flat_map(of_contexts));
    let servers = || view.members.iter().filter(|m| m.role == Role::Server);
    let up = servers()
        .filter(|m| m.reachable && m.status.is_listed())
        .count();
    let expected = servers().count() + cluster::absent(app, &view).len();
    html! {
        h1 { "Overview" }
        div id="overview" data-live {
            @if problems.is_empty() { p class="notice good" { strong { "No problems found." } } }
            @for problem in &problems {
                div class={ "notice " (problem.tone) } {
                    strong class="clamp" { (problem.what) }
                    span {
                        @if let Some(since) = problem.since { "Since " (time(since)) ". " }
                        (problem.remedy)
                    }
                }
            }
            div class="tiles" {
                @if sees_cluster { (tile("Servers up", &format!("{up} of {expected}"), "cluster")) }
                @if let Ok(work) = &work {
                    @if caller.has(Permission::ContextsRead) {
                        (tile("Active contexts", &work.live.len().to_string(), "contexts"))
                    }
                    @if caller.has(Permission::JobsRead) {
                        (tile("Running jobs", &work.load.running.to_string(), "jobs?status=RUNNING"))
                        (tile("Queued jobs", &work.load.queued.to_string(), "jobs?status=QUEUED"))
                    }
                }
            }
            @if let Ok(work) = &work { (work.recent) }
        }
    }
}

fn tile(label: &str, value: &str, page: &str) -> Markup {
    html! { a class="card tile" href={ "/console/" (page) } { span { (label) } strong { (value) } } }
}

/// The parts that the caller may not read are empty.
async fn work(app: &App, caller: &Caller) -> Result<Work, Error> {
    let mut work = Work {
        live: contexts::live(app, caller).await?,
        ended: Vec::new(),
        load: Load::default(),
        recent: jobs::recent(app, caller, JobQuery::default()).await?,
    };
    if caller.has(Permission::ContextsRead) {
        work.ended = ended::list(&app.service, caller).await?.contexts;
    }
    if caller.has(Permission::JobsRead) {
        work.load = own_load(&app.service, caller).await?;
    }
    Ok(work)
}

/// What `/readyz` tells everybody.
fn of_server(app: &App, view: &ClusterView, read_error: Option<&String>) -> Vec<Problem> {
    let (mut problems, health) = (Vec::new(), health(&app.service));
    if !view.ready {
        let why = view.not_ready.as_deref().unwrap_or("it is not a member");
        let remedy = "Use another server, and check this one's cluster port, store and log.";
        let what = format!("This server is not ready: {why}");
        problems.push(Problem::bad(&what, None, remedy));
    }
    if let Some(error) = read_error {
        let why = health.store.unwrap_or_else(|| error.clone());
        let last_success = |age: u64| Stamp(widgets::now().0.saturating_sub(age));
        let remedy = "Check the store and the network to it. Running jobs continue.";
        let what = format!("The store cannot be read: {why}");
        problems.push(Problem::bad(
            &what,
            view.store_age_ms.map(last_success),
            remedy,
        ));
    }
    if let Some(why) = health.binaries {
        let remedy = "Check the binary store. Uploads and new jobs may fail until it is back.";
        let what = format!("The binary store is unavailable: {why}");
        problems.push(Problem::bad(&what, None, remedy));
    }
    for warning in &app.settings.warnings {
        let remedy = "Change the configuration and restart this server.";
        problems.push(Problem::warning(widgets::text(warning), None, remedy));
    }
    problems
}

fn of_members(app: &App, view: &ClusterView, caller: &Caller) -> Vec<Problem> {
    let history = app.extras.console.journal.history(caller);
    let mut problems = Vec::new();
    let servers = view.members.iter().filter(|m| m.role == Role::Server);
    for server in servers.filter(|server| !server.reachable) {
        let since = history.last(|event| {
            matches!(event, ClusterEvent::Unreachable { member } if *member == server.identity)
        });
        let what = html! { "The server " (server.identity.address.to_string()) " is unreachable" };
        let remedy = "Check its host and the network. It is downed unless it responds soon.";
        problems.push(Problem::warning(what, since, remedy));
    }
    // A server that is not a member does not know the others.
    for seed in cluster::absent(app, view)
        .into_iter()
        .filter(|_| view.ready)
    {
        let mut since = None;
        for (at, event) in &history.events {
            if let ClusterEvent::RosterChanged { listed, .. } = event {
                if listed.iter().any(|member| member.address == *seed) {
                    break;
                }
                since = Some(*at);
            }
        }
        let what = html! { "The server " (seed.to_string()) " is not a member" };
        let remedy = "Start it. If it runs, its /readyz says why it has not joined.";
        problems.push(Problem::warning(what, since, remedy));
    }
    let warning = history.events.iter().find_map(|(at, event)| match event {
        ClusterEvent::Warning { text } if is_recent(*at) => Some((*at, text)),
        _ => None,
    });
    if let Some((at, text)) = warning {
        let remedy = "Compare the configurations of the servers.";
        problems.push(Problem::warning(widgets::text(text), Some(at), remedy));
    }
    problems
}

fn of_contexts(work: &Work) -> Vec<Problem> {
    let mut problems = Vec::new();
    for context in &work.live {
        if context.record.state == ContextState::Restarting {
            let cause = context.record.restarts().cause;
            let what =
                html! { "The context " (contexts::link(context)) " is restarting: " (cause) };
            problems.push(Problem::warning(
                what,
                None,
                "If this recurs, read its log.",
            ));
        }
    }
    for context in &work.ended {
        let record = &context.record;
        let is_replaced = work.live.iter().any(|live| live.name == context.name);
        let has_died = record.state != ContextState::Finished;
        if has_died && !is_replaced && record.ended.is_some_and(is_recent) {
            let cause = contexts::cause_of_end(record);
            let what = html! { "The context " (contexts::link(context)) " died: " (cause) };
            let remedy = "Read its log, then create it again or give it a restart policy.";
            problems.push(Problem::warning(what, record.ended, remedy));
        }
    }
    problems
}

fn is_recent(at: Stamp) -> bool {
    widgets::now().0.saturating_sub(at.0) < RECENT_MS
}
