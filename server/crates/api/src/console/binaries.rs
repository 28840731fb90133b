//! The list of binaries, with forms to upload one and to submit a job, and the page of one binary.

use super::widgets::{self, card, checksum, code, table, text, time, url};
use super::{contexts, sharing};
use crate::App;
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::records::context::ContextState;
use doyen_service::binaries::Binary;
use doyen_service::contexts::VisibleContext;
use doyen_service::grants::Kind;
use doyen_service::selection::Search;
use doyen_service::{Error, binaries};
use indicatif::HumanBytes;
use maud::{Markup, html};

/// The label, the media type, and the file extension that selects it.
const TYPES: [(&str, &str, &str); 6] = [
    ("Executable", "application/x-executable", ""),
    ("Jar", "application/java-archive", "jar"),
    ("Wheel", "application/python-wheel", "whl"),
    ("Egg", "application/python-egg", "egg"),
    ("Zip of Python modules", "application/zip", "zip"),
    ("Python file", "text/x-python", "py"),
];

pub(super) async fn list_page(
    app: &App,
    caller: &Caller,
    name: Option<&str>,
) -> Result<Markup, Error> {
    let list = || binaries::list(&app.service, caller);
    let binaries = app
        .service
        .patiently(app.settings.short_timeout, list)
        .await?;
    let contexts = contexts::live(app, caller).await?;
    let search = Search::new(name);
    let rows = binaries.iter().filter(|(name, _)| search.matches(name));
    let rows = rows.map(|(name, binary)| {
        let Binary { owner, newest, .. } = binary;
        [
            html! { a href=(url("/console/binaries/", name)) { (name) } },
            text(&format!("{:?}", newest.binary_type)),
            checksum(&newest.sha256),
            text(&HumanBytes(newest.bytes).to_string()),
            text(owner.as_deref().unwrap_or_default()),
            html! {
                (time(newest.uploaded))
                @if let Some(user) = &newest.uploader { div class="muted" { "by " (user) } }
            },
            actions(name, binary, caller),
        ]
    });
    let columns = ["Name", "Type", "Version", "Size", "Owner", "Uploaded", ""];
    let none = match search.is_empty() {
        true => "No binary has been uploaded.",
        false => "No binary has such a name.",
    };
    let rows = table(columns, rows, none);
    Ok(html! {
        (widgets::title_with_search("Binaries", name))
        div id="binaries" data-live { section class="card" { (rows) } }
        div class="columns" {
            @if caller.has(Permission::BinariesUpload) { (card("Upload a binary", &upload_form())) }
            @if caller.has(Permission::JobsStart) { (card("Submit a job", &submit_form(&contexts))) }
        }
    })
}

/// The versions and the grants of one binary.
pub(super) async fn page(app: &App, caller: &Caller, name: &str) -> Result<Markup, Error> {
    let get = || binaries::get(&app.service, caller, name);
    let binary = app
        .service
        .patiently(app.settings.short_timeout, get)
        .await?;
    let sharing =
        sharing::card(app, caller, (Kind::Binary, name), &url("/binaries/", name)).await?;
    let rows = binary.versions().map(|version| {
        [
            time(version.uploaded),
            text(version.uploader.as_deref().unwrap_or_default()),
            text(&format!("{:?}", version.binary_type)),
            text(&HumanBytes(version.bytes).to_string()),
            code(&version.sha256),
        ]
    });
    let rows = table(
        ["Uploaded", "Uploader", "Type", "Size", "SHA-256"],
        rows,
        "",
    );
    Ok(html! {
        div id="binary" data-live {
            div class="title" {
                h1 { (name) }
                @if let Some(owner) = &binary.owner { span class="muted" { "belongs to " (owner) } }
                @if caller.has(Permission::JobsRead) {
                    div class="actions" { a class="button" href=(url("/console/jobs?name=", name)) { "Jobs" } }
                }
            }
            (card("Versions, newest first", &rows))
        }
        (sharing)
    })
}

fn actions(name: &str, binary: &Binary, caller: &Caller) -> Markup {
    let question = format!("Delete all versions of the binary {name}?");
    html! {
        div class="actions" {
            @if binary.may_use && caller.has(Permission::JobsStart) {
                button type="button" data-run=(name) { "Run" }
            }
            @if binary.may_change && caller.has(Permission::BinariesDelete) {
                (widgets::delete_button("Delete", &url("/binaries/", name), &question))
            }
        }
    }
}

// A form with the method `dialog` sends nothing by itself: the script calls the API.
fn upload_form() -> Markup {
    html! {
        form id="upload" class="fields" method="dialog" {
            label class="wide" { "File" input name="file" type="file" required; }
            label { "Name" input name="binary" required; }
            label {
                "Type"
                select name="media" {
                    @for (label, media, extension) in TYPES {
                        option value=(media) data-extension=(extension) { (label) }
                    }
                }
            }
            progress class="wide" hidden {}
            div class="wide" { button class="primary" { "Upload" } }
        }
    }
}

fn submit_form(contexts: &[VisibleContext]) -> Markup {
    html! {
        form id="submit" class="fields" method="dialog" {
            label { "Binary" input name="appName" required; }
            label { "Main class" input name="classPath" required; }
            label class="wide" {
                "Context"
                input name="context" list="context-names" placeholder="Empty for an ad-hoc context";
                datalist id="context-names" data-live {
                    @for context in contexts {
                        @if context.record.state == ContextState::Running && !context.record.adhoc {
                            option value=(context.name) {}
                        }
                    }
                }
            }
            label class="wide" {
                "Configuration (HOCON or JSON)"
                textarea name="config" rows="4" spellcheck="false" {}
            }
            div class="wide" { button class="primary" { "Submit" } }
        }
    }
}
