//! The cluster page: members by age, the singleton's moves and recent events.

use super::contexts;
use super::journal::{History, Move};
use super::widgets::{badge, card, code, facts, table, text, time};
use crate::App;
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::gossip::Status;
use doyen_core::identity::{Address, Identity, Role};
use doyen_core::output::{ClusterEvent, TakenBy};
use doyen_core::view::{ClusterView, MemberView};
use doyen_service::Error;
use doyen_service::cluster::ShownNames;
use doyen_service::contexts::VisibleContext;
use maud::{Markup, html};

const EVENTS_SHOWN: usize = 20;

pub(super) async fn page(app: &App, caller: &Caller) -> Result<Markup, Error> {
    caller.require(Permission::ClusterRead)?;
    // `drivers` leaves out the contexts that the caller may not see.
    let view = app.service.own_view();
    let history = app.extras.console.journal.history(caller);
    // The page must also work without the store.
    let contexts = contexts::live(app, caller).await.unwrap_or_default();
    let moves = history.moves.iter().map(|moved| {
        [
            time(moved.at),
            text(&moved.epoch.to_string()),
            address(&moved.holder),
            cause(moved, &history),
        ]
    });
    let events = history.events.iter().filter_map(|(at, event)| {
        let description = describe(event)?;
        Some([time(*at), text(&description)])
    });
    let gossip = match view.converged {
        true => "converged",
        false => "not converged",
    };
    let cluster = view.cluster.as_ref().map_or("", |id| id.as_str());
    let summary = facts(&[
        ("Seen from", address(&view.identity)),
        (
            "Singleton holder",
            view.holder.as_ref().map_or_else(|| text("none"), address),
        ),
        ("Epoch", text(&view.epoch.to_string())),
        ("Gossip", text(gossip)),
        (
            "Split-brain strategy",
            text(&app.extras.strategy.to_string()),
        ),
        ("Load", text(&load(app))),
        ("Cluster id", code(cluster)),
    ]);
    let drained = drained(app, caller).await;
    let none = "None since this server started.";
    let drivers = drivers(&view, &contexts, caller);
    let moves = table(["Seen at", "Epoch", "New holder", "Cause"], moves, none);
    let events = table(["Time", "Event"], events.take(EVENTS_SHOWN), none);
    Ok(html! {
        h1 { "Cluster" }
        div id="cluster" data-live {
            (summary)
            (card("Servers, oldest first", &servers(app, &view)))
            (drained)
            (card("Moves of the singleton", &moves))
            (card("Drivers", &drivers))
            (card("Recent events", &events))
        }
    })
}

/// The wait for the store, the backlog, and the refusals since this server started.
fn load(app: &App) -> String {
    let status = app.service.admission_status();
    let refusals = app.extras.meters.requests().overloads.clone();
    let refusals = refusals
        .iter()
        .map(|(cause, count)| format!("; {count} refused for {}", cause.name()));
    format!(
        "{} requests wait for the store, the oldest for {} ms; {} context operations are undecided{}",
        status.waiting,
        status.delay.as_millis(),
        app.service.backlog().operations,
        refusals.collect::<String>()
    )
}

/// Nothing unless a server is drained.
async fn drained(app: &App, caller: &Caller) -> Markup {
    let drains = doyen_service::drains::glance(&app.service, caller).await;
    let Some(drains) = drains.filter(|drains| !drains.servers.is_empty()) else {
        return html! {};
    };
    let rows = drains.servers.iter().map(|(server, drain)| {
        let reason = drain.reason.as_deref().unwrap_or_default();
        [
            code(server),
            time(drain.since),
            text(&drain.user),
            text(reason),
        ]
    });
    card(
        "Drained servers",
        &table(["Address", "Since", "By", "Reason"], rows, ""),
    )
}

/// The configured servers that are not members.
pub(super) fn absent<'a>(app: &'a App, view: &ClusterView) -> Vec<&'a Address> {
    let is_member = |seed: &Address| {
        let mut members = view.members.iter();
        members.any(|member| member.role == Role::Server && member.identity.address == *seed)
    };
    let seeds = app.extras.seeds.iter();
    seeds.filter(|seed| !is_member(seed)).collect()
}

fn servers(app: &App, view: &ClusterView) -> Markup {
    let members = view.members.iter().filter(|m| m.role == Role::Server);
    let members = members.map(|member| {
        let identity = Some(&member.identity);
        let status = match member.status {
            Status::Joining => "Joining",
            Status::WeaklyUp => "WeaklyUp",
            Status::Up => "Up",
            Status::Leaving => "Leaving",
            Status::Exiting => "Exiting",
            Status::Down => "Down",
        };
        [
            address(&member.identity),
            badge(status),
            reachability(member),
            html! {
                @if view.holder.as_ref() == identity { (badge("singleton")) " " }
                @if view.leader.as_ref() == identity { (badge("leader")) " " }
                @if view.identity == member.identity { (badge("this server")) }
            },
            text(&member.version),
        ]
    });
    let absent = absent(app, view).into_iter().map(|seed| {
        let name = code(&seed.to_string());
        [name, badge("absent"), text(""), text(""), text("")]
    });
    let columns = ["Address", "Status", "Reachability", "Roles", "Version"];
    table(columns, members.chain(absent), "No member is known yet.")
}

fn drivers(view: &ClusterView, contexts: &[VisibleContext], caller: &Caller) -> Markup {
    let names = ShownNames::of(contexts);
    let drivers = view.members.iter().filter_map(|member| {
        let name = member.context.as_deref()?;
        let context = match names.find(name) {
            Some(context) => contexts::link(context),
            None if caller.has(Permission::AllUsers) => text(name),
            None => return None,
        };
        Some([context, reachability(member)])
    });
    table(["Context", "Connection"], drivers, "None.")
}

fn address(member: &Identity) -> Markup {
    html! { code title=(member.to_string()) { (member.address.to_string()) } }
}

fn reachability(member: &MemberView) -> Markup {
    badge(match member.reachable {
        true => "reachable",
        false => "unreachable",
    })
}

fn cause(moved: &Move, history: &History) -> Markup {
    let Some(cause) = moved.cause else {
        let previous = history.moves.iter().find(|m| m.epoch.next() == moved.epoch);
        let was_lost = previous.is_some_and(|previous| {
            let lost = history.last(|event| {
                matches!(event, ClusterEvent::ProofOfDeath { member, .. } if *member == previous.holder)
            });
            lost.is_some_and(|at| at <= moved.at)
        });
        return html! {
            @if was_lost { "The previous holder died. " }
            span class="muted" { "See the new holder's console or log for the cause." }
        };
    };
    text(match cause {
        TakenBy::Founding => "The cluster was bootstrapped.",
        TakenBy::Grant => "The previous holder shut down and handed over.",
        TakenBy::Proof => "The previous holder crashed.",
        TakenBy::Challenge => "The previous holder was silent or hung.",
        TakenBy::Vacancy => "The previous holder lost the store.",
        TakenBy::Split => "The previous holder was downed.",
    })
}

fn describe(event: &ClusterEvent) -> Option<String> {
    Some(match event {
        ClusterEvent::Founded { .. } | ClusterEvent::Refounded { .. } => {
            "This server bootstrapped the cluster.".to_owned()
        }
        ClusterEvent::Listed { .. } => "This server joined the cluster.".to_owned(),
        ClusterEvent::RosterChanged { listed, .. } => {
            let members: Vec<String> = listed.iter().map(|m| m.address.to_string()).collect();
            format!("The members are now {}.", members.join(", "))
        }
        ClusterEvent::SingletonMoved { holder, .. } => {
            format!("The singleton moved to {}.", holder.address)
        }
        ClusterEvent::Unreachable { member } => format!("{} is unreachable.", member.address),
        ClusterEvent::Reachable { member } => format!("{} is reachable again.", member.address),
        ClusterEvent::Challenged { member } => {
            format!("No heartbeat from the holder {}.", member.address)
        }
        ClusterEvent::ProofOfDeath { member, .. } => format!("{} is dead.", member.address),
        ClusterEvent::SteppedDown { .. } => "This server lost the singleton.".to_owned(),
        ClusterEvent::StoreReachable { reachable: true } => "The store is available.".to_owned(),
        ClusterEvent::StoreReachable { reachable: false } => "The store is unavailable.".to_owned(),
        ClusterEvent::HostBroken { server, fault } => format!("{server} {fault}."),
        ClusterEvent::HostRecovered { server } => format!("{server} starts contexts again."),
        ClusterEvent::Warning { text } => text.clone(),
        _ => return None,
    })
}
