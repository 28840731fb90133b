//! The data files, with a form to upload one, and the page of one file.

use super::sharing;
use super::widgets::{self, card, checksum, code, facts, table, text, url};
use crate::App;
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::records::data::DataRecord;
use doyen_core::records::grants::Right;
use doyen_service::grants::Kind;
use doyen_service::owners::owner_name;
use doyen_service::selection::Search;
use doyen_service::{Error, data};
use indicatif::HumanBytes;
use maud::{Markup, html};

const FILES_SHOWN: usize = 50;

pub(super) async fn list_page(
    app: &App,
    caller: &Caller,
    name: Option<&str>,
) -> Result<Markup, Error> {
    let list = || data::list(&app.service, caller);
    let search = Search::new(name);
    let mut files = app
        .service
        .patiently(app.settings.short_timeout, list)
        .await?;
    files.retain(|file| search.matches(&file.name));
    let rows = files
        .iter()
        .rev()
        .take(FILES_SHOWN)
        .map(|file| row(file, caller));
    let none = match search.is_empty() {
        true => "No data file has been uploaded.",
        false => "No data file has such a name.",
    };
    let rows = table(["Name", "Checksum", "Size", "Owner", ""], rows, none);
    Ok(html! {
        (widgets::title_with_search("Data files", name))
        div id="data" data-live {
            section class="card" {
                (rows)
                @if files.len() > FILES_SHOWN {
                    p class="more muted" { "The newest " (FILES_SHOWN) " of " (files.len()) ". Search for the others." }
                }
            }
        }
        @if caller.has(Permission::DataUpload) { (card("Upload a data file", &upload_form())) }
    })
}

pub(super) async fn page(app: &App, caller: &Caller, name: &str) -> Result<Markup, Error> {
    let file = data::describe(&app.service, caller, name).await?;
    let sharing = sharing::card(app, caller, (Kind::DataFile, name), &url("/data/", name)).await?;
    let summary = facts(&[
        ("Owner", text(&owner_name(&file.current_owner()))),
        ("Size", text(&HumanBytes(file.bytes).to_string())),
        ("SHA-256", code(data::sha256(&file))),
    ]);
    Ok(html! { h1 { (name) } (summary) (sharing) })
}

fn row(file: &DataRecord, caller: &Caller) -> [Markup; 5] {
    let path = url("/data/", &file.name);
    let right = data::right_to(caller, file);
    let question = format!("Delete the data file {}?", file.name);
    [
        html! { a href=(url("/console/data/", &file.name)) { (file.name) } },
        checksum(data::sha256(file)),
        text(&HumanBytes(file.bytes).to_string()),
        text(&owner_name(&file.current_owner())),
        html! {
            div class="actions" {
                @if right >= Some(Right::Use) { a class="button" href=(path) download=(file.name) { "Download" } }
                @if right == Some(Right::Own) && caller.has(Permission::DataDelete) {
                    (widgets::delete_button("Delete", &path, &question))
                }
            }
        },
    ]
}

fn upload_form() -> Markup {
    html! {
        form id="upload-data" class="fields" method="dialog" {
            label { "File" input name="file" type="file" required; }
            label { "Start of its name" input name="stem" required; }
            div { button class="primary" { "Upload" } }
            progress class="wide" hidden {}
        }
    }
}
