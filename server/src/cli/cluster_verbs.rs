//! `doyen members` and `doyen leave`: requests to a running server.

use super::args::ClusterArgs;
use super::client::drain::Drain;
use super::client::output;
use crate::client::error::Error;
use crate::client::http::Client;
use crate::client::message::Request;
use crate::client::with_client;
use doyen_core::identity::Role;
use doyen_core::process::{ClusterView, MemberView};
use doyen_core::records::singleton::Epoch;
use doyen_support::exit;
use doyen_support::text::{fail, keyed_table, line, rendered, width};
use reqwest::Method;
use std::process::ExitCode;
use std::time::Duration;

const OTHER_COLUMNS_WIDTH: u16 = 66;

/// What `/cluster` has beside the view. An older server has none of it.
#[derive(serde::Deserialize)]
struct Drained {
    drains: Option<Vec<Drain>>,
}

/// Shows who is in the cluster.
pub(super) fn members(args: &ClusterArgs) -> ExitCode {
    run(args, async |client| {
        let response = client.call(&Request::get(&["cluster"])).await?;
        if args.json {
            return output::json(&response.body);
        }
        line(&for_people(&response.json()?, width()));
        for drain in response.json::<Drained>()?.drains.unwrap_or_default() {
            line(&drain.line());
        }
        Ok(())
    })
}

/// Asks a server to leave.
pub(super) fn leave(args: &ClusterArgs) -> ExitCode {
    run(args, async |client| {
        let [server] = client.servers() else {
            let reason = "`leave` stops one server: name it with a single --url";
            return Err(Error::Usage(reason.to_owned()));
        };
        let request = Request::new(Method::POST, &["cluster", "leave"]);
        let response = client.call(&request).await?;
        if args.json {
            return output::json(&response.body);
        }
        let server = server.as_str().trim_end_matches('/');
        let said = String::from_utf8_lossy(&response.body);
        line(&format!("{server} is leaving the cluster: {}", said.trim()));
        Ok(())
    })
}

/// Scripts use these two as probes, so they do not retry unless asked, and every failure is 1.
fn run(args: &ClusterArgs, work: impl AsyncFnOnce(&Client) -> Result<(), Error>) -> ExitCode {
    match with_client(&args.connection, Duration::ZERO, work) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(exit::FAILED, &error),
    }
}

/// The view as text of this width.
fn for_people(view: &ClusterView, width: u16) -> String {
    let Epoch(epoch) = view.epoch;
    let holder = view
        .holder
        .as_ref()
        .map_or_else(|| "none".to_owned(), |holder| holder.address.to_string());
    let mut lines = vec![format!(
        "Singleton holder: {holder} (epoch {epoch})\n\
         Membership as seen by {}: generation {}, {}",
        view.identity.address,
        view.generation.0,
        if view.converged {
            "converged"
        } else {
            "not converged"
        },
    )];
    if let Some(reason) = &view.not_ready {
        lines.push(format!("Not ready: {reason}"));
    }
    let has_drivers = view.members.iter().any(|member| member.context.is_some());
    let mut headings = vec![
        "address",
        "status",
        "age",
        "role",
        "holder",
        "reachable",
        "version",
    ];
    if has_drivers {
        headings.push("context");
    }
    // An address is copied or searched for, so a line grows instead.
    let addresses = view.members.iter().map(|member| row(member, view)[0].len());
    let longest = u16::try_from(addresses.max().unwrap_or(0)).unwrap_or(u16::MAX);
    let mut table = keyed_table(
        &headings,
        width.max(longest.saturating_add(OTHER_COLUMNS_WIDTH)),
    );
    for member in &view.members {
        let mut row = row(member, view);
        if has_drivers {
            row.push(member.context.clone().unwrap_or_default());
        }
        table.add_row(row);
    }
    lines.push(String::new());
    lines.push(rendered(&table));
    lines.join("\n")
}

fn row(member: &MemberView, view: &ClusterView) -> Vec<String> {
    let holds = view.holder.as_ref() == Some(&member.identity);
    let (role, address) = match member.role {
        Role::Server => ("server", member.identity.address.to_string()),
        // A driver listens on no port: its address is only a placeholder.
        Role::Driver => ("driver", "-".to_owned()),
    };
    vec![
        address,
        format!("{:?}", member.status),
        member.age.map_or_else(String::new, |age| age.to_string()),
        role.to_owned(),
        if holds { "*" } else { "" }.to_owned(),
        if member.reachable { "yes" } else { "NO" }.to_owned(),
        member.version.clone(),
    ]
}

#[cfg(test)]
#[path = "cluster_verbs_tests.rs"]
mod tests;
