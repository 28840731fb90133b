//! The list of contexts, and the page of one context.

use super::widgets::{self, badge, card, code, facts, table, text, time, url};
use super::{context_history, jobs, sessions, sharing};
use crate::App;
use crate::ui_link::{self, Link};
use doyen_auth::Permission;
use doyen_auth::caller::{Caller, other_creator};
use doyen_core::jobs::end_cause::EndCause;
use doyen_core::records::context::{ContextRecord, ContextState};
use doyen_core::records::grants::{Grantee, Right};
use doyen_core::time::Stamp;
use doyen_jobs::connect::has_spark;
use doyen_service::Error;
use doyen_service::contexts::ended::{self, NAMES_MAX};
use doyen_service::contexts::history::describe_end;
use doyen_service::contexts::{self, VisibleContext, objects, silence};
use doyen_service::grants::Kind;
use doyen_service::jobs::content::adhoc_label;
use doyen_service::jobs::list::{JobQuery, Load, loads};
use doyen_service::owners::owner_name;
use doyen_service::selection::Search;
use maud::{Markup, html};

pub(super) fn link(context: &VisibleContext) -> Markup {
    let address = address(&context.record, &context.name);
    html! { a href=(url("/console/contexts/", address)) { (title(&context.record, &context.name)) } }
}

/// An ad-hoc context is called after its job, since its name begins with a UUID.
fn title(context: &ContextRecord, name: &str) -> String {
    let label = adhoc_label(name).filter(|_| context.adhoc);
    label.map_or_else(|| name.to_owned(), |label| format!("{label} (ad hoc)"))
}

/// The context of one run or session is `FINISHED` also if that has failed, so it is shown as `ENDED`.
pub(super) fn state_badge(context: &ContextRecord) -> Markup {
    let was_for_one = context.adhoc || EndCause::of(context) == Some(EndCause::Livy);
    badge(match context.state {
        ContextState::Finished if was_for_one => "ENDED",
        _ => context.state.name(),
    })
}

/// The name or id of a context for a path. The name of an ended context can be reused.
fn address<'a>(context: &'a ContextRecord, name: &'a str) -> &'a str {
    match context.state.is_final() {
        true => context.id.as_str(),
        false => name,
    }
}

/// The live contexts for another page; none if the caller may not read contexts.
pub(super) async fn live(app: &App, caller: &Caller) -> Result<Vec<VisibleContext>, Error> {
    match caller.has(Permission::ContextsRead) {
        true => contexts::list(&app.service, caller).await,
        false => Ok(Vec::new()),
    }
}

pub(super) async fn list_page(
    app: &App,
    caller: &Caller,
    name: Option<&str>,
) -> Result<Markup, Error> {
    let patience = app.settings.short_timeout;
    let search = Search::new(name);
    // Concurrent parts share their read of the contexts.
    let read = || {
        Box::pin(async {
            tokio::try_join!(
                live(app, caller),
                super::spares::section(app, caller),
                ended::list(&app.service, caller, &search),
                loads(&app.service, caller),
                silence::read(&app.service)
            )
        })
    };
    let (live, spares, ended, loads, silences) = app.service.patiently(patience, read).await?;
    let live = live.iter().filter(|context| search.matches(&context.name));
    let live = live.map(|context| {
        let record = &context.record;
        [
            link(context),
            state(record, silences.since(record)),
            code(record.server().unwrap_or_default()),
            slots(app, loads.get(&record.id)),
            text(&owner_name(&context.owner)),
            time(record.started),
            html! { div class="actions" { (spark_ui(app, record, record.url.as_deref())) (stop(&context.name, record, &context.owner, caller)) } },
        ]
    });
    let columns = ["Name", "State", "Server", "Slots", "Owner", "Started", ""];
    let none = match search.is_empty() {
        true => "No context is running.",
        false => "No running context has such a name.",
    };
    let live = table(columns, live, none);
    let rows = ended.contexts.iter().map(|context| {
        let record = &context.record;
        [
            link(context),
            state_badge(record),
            text(&owner_name(&context.owner)),
            record.ended.map(time).unwrap_or_default(),
            html! { span class="clamp" { (describe_end(record).unwrap_or_default()) } },
            spark_ui(app, record, None),
        ]
    });
    let rows = table(
        ["Name", "State", "Owner", "Ended", "Cause", ""],
        rows,
        "None.",
    );
    let recent = html! {
        (rows)
        @if ended.is_partial {
            p class="empty" { "Only the first " (NAMES_MAX) " names of ended contexts were searched." }
        }
    };
    Ok(html! {
        (widgets::title_with_search("Contexts", name))
        @if caller.has(Permission::ContextsStart) { (creation_form()) }
        div id="contexts" data-live { (card("Active", &live)) (spares) (card("Recently ended", &recent)) }
    })
}

fn state(context: &ContextRecord, silent_since: Option<Stamp>) -> Markup {
    html! {
        (state_badge(context))
        @if let Some(since) = silent_since {
            " " span class="badge warn" { "driver silent" }
            " " span class="muted" { "last sign of life: " (time(since)) }
        }
    }
}

fn creation_form() -> Markup {
    html! {
        details id="new-context" class="card" {
            summary { "New context" }
            form id="create" class="fields" method="dialog" {
                label { "Name" input name="context" required pattern=r"\p{Alphabetic}.*" title="A name starts with a letter"; }
                label { "Cores" input name="num-cpu-cores" type="number" min="1" placeholder="Default"; }
                label { "Memory per executor" input name="memory-per-node" placeholder="Such as 2g"; }
                label class="wide" {
                    "Other settings (HOCON)"
                    textarea name="settings" rows="3" spellcheck="false" placeholder="doyen.idle-timeout = 1h" {}
                }
                div class="wide" { button class="primary" { "Create" } " " span id="starting" class="muted" role="status" hidden {} }
            }
        }
    }
}

pub(super) async fn page(app: &App, caller: &Caller, name: &str) -> Result<Markup, Error> {
    let get = || contexts::last_visible(&app.service, caller, name);
    let found = app
        .service
        .patiently(app.settings.short_timeout, get)
        .await?;
    let record = &found.record;
    let name = caller
        .visible_name(&record.name, &record.user, &found.owner)
        .unwrap_or(&record.name);
    // This limits the search of the history, with a margin for clock skew.
    let since = Some(Stamp(record.started.0.saturating_sub(60_000)));
    let mut query = JobQuery {
        since,
        ..JobQuery::default()
    };
    query.criteria.context = Some(record.id.to_string());
    let path = url("/contexts/", address(record, name));
    let while_live = async {
        match record.state.is_final() {
            true => Ok((html! {}, html! {})),
            false => tokio::try_join!(
                named_objects(app, caller, name),
                sharing::card(app, caller, (Kind::Context, name), &path),
            ),
        }
    };
    let (loads, recent, sessions, history, (objects, sharing)) = tokio::try_join!(
        loads(&app.service, caller),
        jobs::recent(app, caller, query),
        sessions::cards(app, caller, &record.id),
        context_history::card(app, caller, record, &found.owner),
        Box::pin(while_live),
    )?;
    Ok(html! {
        div id="context" data-live {
            div class="title" {
                h1 { (title(record, name)) }
                (state(record, found.silent_since))
                div class="actions" {
                    (spark_ui(app, record, found.url.as_deref()))
                    a class="button" href={ (path) "/config" } { "Settings" }
                    (stop(name, record, &found.owner, caller))
                }
            }
            (summary(app, &found, loads.get(&record.id)))
            @if let Some(error) = &record.error {
                (widgets::error("Why it ended", error))
            } @else if let Some(cause) = describe_end(record) {
                (card("Why it ended", &html! { p { (cause) } }))
            }
            (sessions)
            (recent)
            (objects)
            (history)
        }
        (sharing)
        @if caller.has(Permission::ContextsLog) { (widgets::log(&path, record.id.as_str())) }
    })
}

fn summary(app: &App, found: &contexts::Context, load: Option<&Load>) -> Markup {
    let record = &found.record;
    let is_live = !record.state.is_final();
    let lacks_ui = record.state == ContextState::Running
        && has_spark(record)
        && spark_ui(app, record, found.url.as_deref()).0.is_empty();
    facts(&[
        ("Server", code(record.server().unwrap_or_default())),
        ("Slots", html! { @if is_live { (slots(app, load)) } }),
        ("Owner", text(&owner_name(&found.owner))),
        (
            "Creator",
            text(other_creator(&record.user, &found.owner).unwrap_or_default()),
        ),
        ("Started", time(record.started)),
        ("Ended", record.ended.map(time).unwrap_or_default()),
        (
            "Application",
            code(found.application_id.as_deref().unwrap_or_default()),
        ),
        (
            "Waiting for",
            text(found.waiting_for.as_deref().unwrap_or_default()),
        ),
        (
            "Attempt",
            html! { @if record.restart_policy().is_some() { (record.attempt()) } },
        ),
        (
            "Spark UI",
            html! { @if lacks_ui { (widgets::spark_ui_is_off()) } },
        ),
        ("Name", html! { @if record.adhoc { (code(&record.name)) } }),
        ("Id", code(record.id.as_str())),
    ])
}

/// Nothing if the context has no named objects, or the caller may not read them.
async fn named_objects(app: &App, caller: &Caller, context: &str) -> Result<Markup, Error> {
    if !caller.has(Permission::ObjectsRead) {
        return Ok(html! {});
    }
    let list = objects::list(&app.service, caller, context).await?;
    let may_drop = list.total > 0 && objects::may_delete(&app.service, caller, context).await;
    let rows = list.objects.iter().map(|object| {
        let path = url(&(url("/contexts/", context) + "/objects/"), &object.name);
        let question = format!("Drop the named object {}?", object.name);
        let drop = widgets::delete_button("Drop", &path, &question);
        [
            html! { strong { (object.name) } },
            code(&object.kind),
            html! { @if may_drop { div class="actions" { (drop) } } },
        ]
    });
    Ok(html! {
        @if list.total > 0 {
            section id="objects" class="card" {
                h2 {
                    "Named objects"
                    @if list.total > list.objects.len() {
                        span class="muted" { "the first " (list.objects.len()) " of " (list.total) }
                    }
                }
                (table(["Name", "Type", ""], rows, ""))
            }
        }
    })
}

fn slots(app: &App, load: Option<&Load>) -> Markup {
    let Load { running, queued } = load.copied().unwrap_or_default();
    let max = app.extras.console.slots;
    let label = match queued {
        0 => format!("{running} of {max}"),
        _ => format!("{running} of {max}, {queued} queued"),
    };
    widgets::meter(running, max.into(), &label)
}

fn spark_ui(app: &App, context: &ContextRecord, address: Option<&str>) -> Markup {
    if ui_link::exists(app, context) {
        return widgets::spark_ui(&Link::to(&context.id).to_string());
    }
    // A job can influence this address, so no other scheme becomes a link.
    let address = address.filter(|a| a.starts_with("http://") || a.starts_with("https://"));
    address.map(widgets::spark_ui).unwrap_or_default()
}

fn stop(name: &str, context: &ContextRecord, owner: &Grantee, caller: &Caller) -> Markup {
    let may_stop =
        caller.has(Permission::ContextsDelete) && caller.right_to(owner) == Some(Right::Own);
    if context.state.is_final() || !may_stop {
        return html! {};
    }
    let question = format!("Stop the context {name} and kill its jobs?");
    widgets::delete_button("Stop", &url("/contexts/", name), &question)
}
