//! The overview: what is wrong, since when, and what to do about it.

use super::notices::{self, Notice, Rank};
use super::{charts, cluster, contexts, jobs, quotas};
use crate::App;
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::identity::Role;
use doyen_core::output::ClusterEvent;
use doyen_core::view::ClusterView;
use doyen_service::Error;
use doyen_service::contexts::{VisibleContext, ended};
use doyen_service::jobs::list::{JobQuery, Load, activity, own_load};
use doyen_service::selection::Search;
use doyen_support::health::{Cause, Problem, Severity};
use maud::{Markup, html};

/// What the overview reads from the store.
struct Work {
    live: Vec<VisibleContext>,
    ended: Vec<VisibleContext>,
    load: Load,
    charts: Markup,
    quotas: Markup,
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
    problems.extend(
        work.iter()
            .flat_map(|work| notices::of_contexts(&work.live, &work.ended)),
    );
    let servers = || view.members.iter().filter(|m| m.role == Role::Server);
    let up = servers()
        .filter(|m| m.reachable && m.status.is_listed())
        .count();
    let expected = servers().count() + cluster::absent(app, &view).len();
    html! {
        h1 { "Overview" }
        div id="overview" data-live {
            (notices::list(problems))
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
            @if let Ok(work) = &work { (work.charts) (work.quotas) (work.recent) }
        }
    }
}

fn tile(label: &str, value: &str, page: &str) -> Markup {
    html! { a class="card tile" href={ "/console/" (page) } { span { (label) } strong { (value) } } }
}

/// The parts that the caller may not read are empty.
async fn work(app: &App, caller: &Caller) -> Result<Work, Error> {
    let service = &app.service;
    let ended = async {
        match caller.has(Permission::ContextsRead) {
            true => ended::list(service, caller, &Search::default()).await,
            false => Ok(ended::EndedContexts::default()),
        }
    };
    let of_jobs = Box::pin(async {
        if !caller.has(Permission::JobsRead) {
            return Ok(Default::default());
        }
        let (load, quotas, activity) = tokio::try_join!(
            own_load(service, caller),
            quotas::card(app, caller),
            activity::get(service, caller)
        )?;
        Ok::<_, Error>((load, quotas, charts::last_hour(activity.as_ref())))
    });
    // Concurrent parts share their reads of the live jobs and of the grants.
    let recent = jobs::recent(app, caller, JobQuery::default());
    let (live, recent, ended, (load, quotas, charts)) =
        tokio::try_join!(contexts::live(app, caller), recent, ended, of_jobs)?;
    Ok(Work {
        live,
        ended: ended.contexts,
        load,
        charts,
        quotas,
        recent,
    })
}

/// The notices about this server. `/readyz` shows the same without a login.
fn of_server(app: &App, view: &ClusterView, read_error: Option<&String>) -> Vec<Notice> {
    let mut problems = Vec::new();
    if !view.ready {
        let why = view.not_ready.as_deref().unwrap_or("it is not a member");
        let remedy = "Use another server, and check this one's cluster port, store and log.";
        let what = "This server is not ready";
        problems.push(Notice::new(Rank::Outage, what, remedy).because(why));
    }
    let mut health = app.health();
    // This page's read can fail before the store counts as lost.
    let is_explained = health
        .problems
        .iter()
        .any(|problem| problem.cause.severity() == Severity::Outage);
    if let Some(error) = read_error.filter(|_| !is_explained) {
        health.problems.push(Problem {
            cause: Cause::StoreUnavailable,
            evidence: health.store.unwrap_or_else(|| error.clone()),
            since: None,
        });
    }
    problems.extend(notices::of_problems(&health.problems));
    for warning in app.service.headroom().warnings() {
        let remedy = "See the manual's page on sizing.";
        let notice = Notice::new(Rank::Load, "A store is running out of room", remedy);
        problems.push(notice.because(&warning.to_string()));
    }
    let load = [
        app.service.overload_warning(),
        app.service.backlog().warning(),
    ];
    if load.iter().any(Option::is_some) {
        let remedy = "Slow down the clients that send the most, or give the store a faster disk.";
        let notice = Notice::new(Rank::Load, "The site gets more than it can serve", remedy);
        problems.push(
            load.iter()
                .flatten()
                .fold(notice, |notice, why| notice.because(why)),
        );
    }
    if !app.settings.warnings.is_empty() {
        let remedy = "Change it and restart this server.";
        let notice = Notice::new(Rank::Advice, "The configuration has warnings", remedy);
        problems.push(
            app.settings
                .warnings
                .iter()
                .fold(notice, |notice, why| notice.because(why)),
        );
    }
    problems
}

fn of_members(app: &App, view: &ClusterView, caller: &Caller) -> Vec<Notice> {
    let history = app.extras.console.journal.history(caller);
    let mut problems = Vec::new();
    let servers = view.members.iter().filter(|m| m.role == Role::Server);
    for server in servers.filter(|server| !server.reachable) {
        let since = history.last(|event| {
            matches!(event, ClusterEvent::Unreachable { member } if *member == server.identity)
        });
        let what = html! { "The server " (server.identity.address.to_string()) " is unreachable" };
        let remedy = "Check its host and the network. It is downed unless it responds soon.";
        problems.push(Notice::new(Rank::Server, what, remedy).since(since));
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
        problems.push(Notice::new(Rank::Server, what, remedy).since(since));
    }
    let warning = history.events.iter().find_map(|(at, event)| match event {
        ClusterEvent::Warning { text } if notices::is_recent(*at) => Some((*at, text)),
        _ => None,
    });
    if let Some((at, text)) = warning {
        let remedy = "Compare the configurations of the servers.";
        let notice = Notice::new(Rank::Advice, "The cluster has logged a warning", remedy);
        problems.push(notice.because(text).since(Some(at)));
    }
    problems
}
