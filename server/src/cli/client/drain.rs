//! `doyen drain`. The singleton holder does the work; this command only requests and watches it.

use super::interrupts::Interrupts;
use super::output;
use crate::client::connection::duration;
use crate::client::error::Error;
use crate::client::http::Client;
use crate::client::message::Request;
use doyen_support::text;
use reqwest::Method;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

pub(super) const EXAMPLES: &str = "\
Examples:
  doyen drain host2 --dry-run
  doyen drain host2 --timeout 30m --reason 'new kernel'
  doyen drain host2 --undo

A context with a restart policy starts no more jobs, and moves when its running
jobs have ended. At the timeout it moves anyway, and those jobs run again.
Other contexts are listed, and never stopped. The server stays drained, also
after Ctrl-C or a reboot, until --undo.

Exit codes: 0 nothing is left on the server; 1 idle contexts are left, a move has
failed, or the drain is not in effect; 4 jobs still run, or contexts still move.";

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Longer than a take-over of the singleton, with the default times.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(45);
/// How long after the deadline drivers may take to stop or lose their lease, and to start elsewhere.
const MOVE_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a repeat without a timeout waits for jobs once the deadline has passed.
const OVERDUE_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Debug, clap::Args)]
pub(crate) struct DrainArgs {
    /// Its address as `doyen members` shows it, or only its host
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    server: String,
    /// How long running jobs may take [default: 5m, or until the deadline of a drain under way]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    timeout: Option<Duration>,
    /// A note for other operators, which `doyen members` shows
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// Only keep new contexts off the server; move nothing, and wait for no job
    #[arg(long, conflicts_with_all = ["timeout", "dry_run"])]
    cordon: bool,
    /// Change nothing; show the server's contexts, and what a drain does with each
    #[arg(long)]
    dry_run: bool,
    /// Let the server take contexts again; those that have moved do not return
    #[arg(long, conflicts_with_all = ["timeout", "reason", "cordon", "dry_run"])]
    undo: bool,
}

#[derive(Deserialize)]
struct Report {
    server: String,
    drain: Option<Drain>,
    complete: bool,
    has_target: bool,
    contexts: Vec<Context>,
    /// The response, for `--json`.
    #[serde(skip)]
    body: Vec<u8>,
}

/// The drain of a server, as responses show it.
#[derive(Deserialize)]
pub(in crate::cli) struct Drain {
    server: String,
    since: String,
    deadline: Option<String>,
    user: String,
    reason: Option<String>,
    confirmed: bool,
}

#[derive(Deserialize)]
struct Context {
    name: String,
    user: String,
    server: Option<String>,
    fate: Fate,
    restart_cause: Option<String>,
    running_jobs: u32,
    waiting_jobs: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Fate {
    Moves,
    Restarting,
    Moved,
    Stops,
    Ends,
    Stays,
    Blocked,
    #[serde(other)]
    Unknown,
}

impl Drain {
    /// `None` unless its deadline is ahead.
    fn time_left(&self) -> Option<Duration> {
        let deadline = OffsetDateTime::parse(self.deadline.as_ref()?, &Rfc3339).ok()?;
        (deadline - OffsetDateTime::now_utc()).try_into().ok()
    }

    pub(in crate::cli) fn line(&self) -> String {
        let since = output::time(&self.since);
        let mut line = format!("Drained: {} since {since}, by {}", self.server, self.user);
        line.extend(self.reason.iter().map(|reason| format!(" ({reason})")));
        line.push_str(&match &self.deadline {
            Some(at) => format!("; jobs may run until {}", output::time(at)),
            None => "; its contexts do not move".to_owned(),
        });
        if !self.confirmed {
            line.push_str("; NOT confirmed by the singleton holder");
        }
        line
    }
}

impl Context {
    fn outlook(&self) -> String {
        let server = self.server.as_deref().unwrap_or_default();
        match self.fate {
            Fate::Moves if self.running_jobs > 0 => {
                "moves after its jobs, or at the timeout".into()
            }
            Fate::Moves => "moves".into(),
            Fate::Restarting => format!(
                "is starting on {server} ({})",
                self.restart_cause.as_deref().unwrap_or_default()
            ),
            Fate::Moved => format!("has moved to {server}"),
            Fate::Stops => "stops".into(),
            Fate::Ends => "ends with its job".into(),
            Fate::Stays => "stays: it has no restart policy".into(),
            Fate::Blocked => "stays: no other server can take it".into(),
            Fate::Unknown => "may be here: its server is not recorded".into(),
        }
    }

    const fn is_leaving(&self) -> bool {
        matches!(self.fate, Fate::Moves | Fate::Restarting | Fate::Stops)
    }

    fn is_working(&self) -> bool {
        self.fate == Fate::Ends || self.running_jobs > 0 || self.waiting_jobs > 0
    }
}

impl Report {
    async fn fetch(client: &Client, request: &Request) -> Result<Self, Error> {
        let response = client.call(request).await?;
        Ok(Self {
            body: response.body.to_vec(),
            ..response.json()?
        })
    }

    fn remaining(&self) -> impl Iterator<Item = &Context> {
        self.contexts
            .iter()
            .filter(|context| context.fate != Fate::Moved)
    }

    /// How the command ends, or `None` while it waits.
    fn verdict(
        &self,
        args: &DrainArgs,
        timeout: Duration,
        waited: Duration,
        unconfirmed: Duration,
    ) -> Option<Result<(), Error>> {
        let server = &self.server;
        let failed = |text: String| Some(Err(Error::Failed(text)));
        let Some(drain) = self
            .drain
            .as_ref()
            .filter(|it| args.cordon || it.deadline.is_some())
        else {
            return failed(format!(
                "another request has withdrawn the drain of {server}"
            ));
        };
        if !drain.confirmed {
            return failed(format!(
                "the drain of {server} is stored but NOT in effect: the singleton holder has not \
                 confirmed it. Release 0.4 and older ignore drains; check the holder with `doyen \
                 members`, and upgrade it or use --undo"
            ))
            .filter(|_| unconfirmed >= CONFIRM_TIMEOUT);
        }
        if args.cordon || self.complete {
            return Some(Ok(()));
        }
        let (limit, what) = if self.remaining().any(Context::is_leaving) {
            (
                timeout.saturating_add(MOVE_TIMEOUT),
                "contexts are still moving off",
            )
        } else if self.remaining().any(Context::is_working) {
            (timeout, "jobs still run on")
        } else {
            return failed(format!(
                "{server} takes no new contexts, but still has some that cannot move; `doyen \
                 contexts delete NAME` stops one"
            ));
        };
        let text = format!("{what} {server}, which stays drained; repeat the command to wait on");
        (waited >= limit).then_some(Err(Error::TimedOut(text)))
    }

    fn show_progress(&self, client: &Client, left: Duration) {
        if !self.drain.as_ref().is_some_and(|drain| drain.confirmed) {
            return client
                .progress
                .show("waiting for the singleton holder to confirm the drain");
        }
        for context in &self.contexts {
            let mut note = format!("context {} {}", context.name, context.outlook());
            if context.running_jobs > 0 {
                note = format!("{note} (running jobs: {})", context.running_jobs);
            }
            client.progress.note(&note);
        }
        let jobs: u32 = self.remaining().map(|context| context.running_jobs).sum();
        client.progress.show(&format!(
            "contexts left: {}, running jobs: {jobs}, timeout in {} s",
            self.remaining().count(),
            left.as_secs()
        ));
    }

    fn print(&self, args: &DrainArgs) {
        let server = &self.server;
        text::line(&match &self.drain {
            Some(drain) => drain.line(),
            None => format!("{server} is not drained: it takes new contexts."),
        });
        if !self.contexts.is_empty() && !args.undo && !args.cordon {
            let rows = self.contexts.iter().map(|context| {
                vec![
                    context.name.clone(),
                    context.user.clone(),
                    context.running_jobs.to_string(),
                    context.waiting_jobs.to_string(),
                    context.outlook(),
                ]
            });
            let headings = ["context", "user", "running", "waiting", "drain"];
            output::table(&headings, &["drain"], rows.collect());
        }
        if self.complete {
            text::line(&format!(
                "Nothing is left on it. Afterwards: doyen drain {server} --undo"
            ));
        }
    }
}

fn request(method: Method, server: &str) -> Request {
    Request::new(method, &["cluster", "drains", server])
}

pub(super) async fn run(client: &Client, args: &DrainArgs, json: bool) -> Result<(), Error> {
    let first = if args.undo {
        request(Method::DELETE, &args.server)
    } else if args.dry_run {
        request(Method::GET, &args.server)
    } else {
        request(Method::PUT, &args.server)
            .query(
                "timeout",
                args.timeout.map(|it| it.as_millis().div_ceil(1_000)),
            )
            .query("cordon", args.cordon.then_some(true))
            .query("reason", args.reason.as_ref())
    };
    let mut report = Report::fetch(client, &first).await?;
    if !report.has_target && !args.undo {
        let note = "no other server is available: while this one is drained, no context can start";
        client.progress.note(note);
    }
    let mut outcome = Ok(());
    if !args.undo && !args.dry_run {
        let goes_on = format!(
            "the drain goes on; `doyen drain {} --undo` ends it",
            report.server
        );
        let mut interrupts = Interrupts::listen_unless_ignored()?;
        let watched = interrupts.race(watch(client, args, &mut report)).await;
        outcome = watched.unwrap_or(Err(Error::Interrupted(goes_on)));
    }
    client.progress.clear();
    if json {
        output::json(&report.body)?;
    } else {
        report.print(args);
    }
    outcome
}

/// Keeps `report` current until it has a verdict.
async fn watch(client: &Client, args: &DrainArgs, report: &mut Report) -> Result<(), Error> {
    let began = Instant::now();
    let left = report.drain.as_ref().and_then(Drain::time_left);
    let timeout = args.timeout.or(left).unwrap_or(OVERDUE_TIMEOUT);
    if let Some(deadline) = report.drain.as_ref().and_then(|it| it.deadline.as_deref()) {
        let deadline = output::time(deadline);
        client
            .progress
            .note(&format!("jobs may run until {deadline}"));
    }
    let mut unconfirmed_since = None;
    loop {
        let is_confirmed = report.drain.as_ref().is_some_and(|drain| drain.confirmed);
        unconfirmed_since = (!is_confirmed).then(|| unconfirmed_since.unwrap_or_else(Instant::now));
        let unconfirmed = unconfirmed_since.map_or(Duration::ZERO, |since| since.elapsed());
        if let Some(verdict) = report.verdict(args, timeout, began.elapsed(), unconfirmed) {
            return verdict;
        }
        report.show_progress(client, timeout.saturating_sub(began.elapsed()));
        tokio::time::sleep(POLL_INTERVAL).await;
        let next = Report::fetch(client, &request(Method::GET, &report.server)).await;
        let goes_on = "the drain goes on; repeat the command to watch it";
        let next = next.inspect_err(|_| client.progress.note(goes_on))?;
        let mut ended = Vec::new();
        let names: BTreeSet<&str> = next.contexts.iter().map(|it| it.name.as_str()).collect();
        for gone in report
            .remaining()
            .filter(|it| !names.contains(it.name.as_str()))
        {
            client
                .progress
                .note(&format!("context {} is gone from the server", gone.name));
            ended.extend((gone.fate == Fate::Restarting).then(|| gone.name.clone()));
        }
        *report = next;
        if !ended.is_empty() && report.drain.is_some() {
            let text = format!(
                "these contexts have ended while they were moving: {}",
                ended.join(", ")
            );
            return Err(Error::Failed(text));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Every wait ends.
    #[test]
    fn unconfirmed_drain_never_succeeds() {
        for (cordon, confirmed, fate, seconds, expected) in [
            (true, false, "moved", 44, None),
            (true, false, "moved", 45, Some(1)),
            (false, false, "moved", 45, Some(1)),
            (true, true, "stays", 0, Some(0)),
            (false, true, "stays", 0, Some(1)),
            (false, true, "ends", 9, None),
            (false, true, "ends", 10, Some(4)),
            (false, true, "restarting", 309, None),
            (false, true, "restarting", 310, Some(4)),
        ] {
            let report = Report::deserialize(json!({
                "server": "a:1", "complete": false, "has_target": true,
                "drain": {"server": "a:1", "since": "", "deadline": "", "user": "", "confirmed": confirmed},
                "contexts": [{"name": "c", "user": "", "fate": fate, "running_jobs": 0, "waiting_jobs": 0}],
            }));
            let args = DrainArgs {
                server: "a".to_owned(),
                timeout: None,
                reason: None,
                cordon,
                dry_run: false,
                undo: false,
            };
            let waited = Duration::from_secs(seconds);
            let verdict = report
                .unwrap()
                .verdict(&args, Duration::from_secs(10), waited, waited);
            let code = verdict.map(|end| end.err().map_or(0, |error| error.exit_code()));
            assert_eq!(code, expected, "{fate} after {seconds} s");
        }
    }
}
