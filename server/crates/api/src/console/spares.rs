//! The pools of warm spares, on the page of contexts.

use super::widgets::{badge, card, code, meter, table, text, time};
use crate::App;
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_service::Error;
use doyen_service::contexts::spares::{self, PoolStatus, SpareState};
use maud::{Markup, html};

/// Empty without pools, and for users who may not see them.
pub(super) async fn section(app: &App, caller: &Caller) -> Result<Markup, Error> {
    if !caller.has(Permission::ClusterRead) {
        return Ok(html! {});
    }
    let pools = spares::list(&app.service, caller).await?;
    let columns = ["Pool", "Ready", "Spares", "Last failure"];
    let rows = table(columns, pools.iter().map(row), "");
    Ok(html! { @if !pools.is_empty() { (card("Warm spares", &rows)) } })
}

fn row(pool: &PoolStatus) -> [Markup; 4] {
    let ready = pool.count(SpareState::Ready) as u64;
    [
        text(&pool.name),
        meter(
            ready,
            pool.size.into(),
            &format!("{ready} of {}", pool.size),
        ),
        html! {
            @for spare in &pool.spares {
                div { (badge(spare.state.name())) " " (code(spare.server.as_deref().unwrap_or_default())) }
            }
        },
        html! {
            @if let Some((at, error)) = &pool.failure {
                @if let Some(at) = at { (time(*at)) " " }
                (error.message)
            }
        },
    ]
}
