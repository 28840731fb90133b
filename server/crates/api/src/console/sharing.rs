//! The grants of a context, binary or data file, with a form for its owner.

use super::widgets::{self, badge, table, text, url};
use crate::App;
use doyen_auth::caller::Caller;
use doyen_core::records::grants::Grantee;
use doyen_service::Error;
use doyen_service::grants::Kind;
use doyen_service::sharing;
use maud::{Markup, html};

/// `path` is the object's in the API. Nothing for an object that has no owner, or has just ended.
pub(super) async fn card(
    app: &App,
    caller: &Caller,
    (kind, name): (Kind, &str),
    path: &str,
) -> Result<Markup, Error> {
    let found = match sharing::list(&app.service, caller, kind, name).await {
        Err(Error::NotFound(_)) => return Ok(html! {}),
        found => found?,
    };
    if found.owner.is_none() {
        return Ok(html! {});
    }
    let is_manager = found.is_manager;
    let may_share = is_manager && caller.has(kind.permission_to_share());
    let rows = found.grants.iter().map(|(grantee, right)| {
        let query = match grantee {
            Grantee::User(user) => url("user=", user),
            Grantee::Role(role) => url("role=", role),
        };
        let question = format!("Revoke the grant to {grantee}?");
        let revoke = widgets::delete_button("Revoke", &format!("{path}/grants?{query}"), &question);
        [
            text(&grantee.to_string()),
            badge(right.name()),
            html! { @if may_share { div class="actions" { (revoke) } } },
        ]
    });
    let none = match is_manager {
        true => "It has no grants.",
        false => "You have no grant for it.",
    };
    Ok(html! {
        section id="sharing" class="card" {
            h2 { "Sharing" }
            div id="grants" data-live { (table(["Grantee", "Right", ""], rows, none)) }
            @if may_share { (form(path)) }
        }
    })
}

fn form(path: &str) -> Markup {
    html! {
        form id="share" class="fields" method="dialog" data-path={ (path) "/grants" } {
            label { "Share with" select name="kind" { option { "user" } option { "role" } } }
            label { "Name" input name="grantee" required; }
            label { "Right" select name="right" { option { "see" } option { "use" } } }
            div { button class="primary" { "Share" } }
        }
    }
}
