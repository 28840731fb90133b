//! The overview's notices: one for each cause, the gravest first.

use super::contexts::link;
use super::widgets::{self, time};
use doyen_core::jobs::end_cause::EndCause;
use doyen_core::records::context::{ContextRecord, ContextState};
use doyen_core::time::Stamp;
use doyen_service::contexts::VisibleContext;
use doyen_service::contexts::ended::ENDED_SHOWN;
use doyen_support::health::{Problem, Severity};
use doyen_support::terminal::headline;
use maud::{Markup, Render, html};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// How long the failure of a context, or a warning about a peer, is shown.
const RECENT_MS: u64 = 3_600_000;
/// Further notices are collapsed.
const NOTICES_SHOWN: usize = 4;
const NAMES_SHOWN: usize = 3;
const CAUSE_CHARACTERS: usize = 300;

/// The gravest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    /// Requests to this server fail.
    Outage,
    /// The cluster lacks a server.
    Server,
    /// Work is delayed, or avoids a host.
    Host,
    /// Some requests are refused or wait.
    Load,
    Context,
    /// Everything works.
    Advice,
}

pub(super) struct Notice {
    rank: Rank,
    what: Markup,
    causes: Vec<String>,
    since: Option<Stamp>,
    remedy: &'static str,
}

impl Notice {
    pub(super) fn new(rank: Rank, what: impl Render, remedy: &'static str) -> Self {
        Self {
            rank,
            what: what.render(),
            causes: Vec::new(),
            since: None,
            remedy,
        }
    }

    pub(super) fn because(mut self, cause: &str) -> Self {
        self.causes.push(cause.to_owned());
        self
    }

    pub(super) fn since(self, since: Option<Stamp>) -> Self {
        Self { since, ..self }
    }
}

impl Render for Notice {
    fn render(&self) -> Markup {
        let (tone, label) = match self.rank {
            Rank::Outage => ("bad", "Outage"),
            Rank::Server => ("bad", "Cluster"),
            Rank::Host => ("warn", "Host"),
            Rank::Load => ("warn", "Load"),
            Rank::Context => ("warn", "Context"),
            Rank::Advice => ("", "Advice"),
        };
        html! {
            li class=(tone) {
                span class="badge" { (label) }
                div {
                    strong { (self.what) }
                    @for cause in &self.causes { span class="cause clamp" title=(cause) { (cause) } }
                    span class="muted" {
                        @if let Some(since) = self.since { "Since " (time(since)) ". " }
                        (self.remedy)
                    }
                }
            }
        }
    }
}

pub(super) fn list(mut notices: Vec<Notice>) -> Markup {
    if notices.is_empty() {
        return html! { p class="notice good" { strong { "No problems found." } } };
    }
    notices.sort_by_key(|notice| notice.rank);
    let (first, others) = notices.split_at(notices.len().min(NOTICES_SHOWN));
    html! {
        section id="notices" class="card" aria-label="Problems" {
            ul { @for notice in first { (notice) } }
            @if !others.is_empty() {
                details id="more-notices" {
                    summary { (others.len()) " more" }
                    ul { @for notice in others { (notice) } }
                }
            }
        }
    }
}

/// One notice for each run of problems that have the same cause.
pub(super) fn of_problems(problems: &[Problem]) -> impl Iterator<Item = Notice> {
    problems.chunk_by(|a, b| a.cause == b.cause).map(|group| {
        let cause = group[0].cause;
        let rank = match cause.severity() {
            Severity::Outage | Severity::Critical => Rank::Outage,
            Severity::Warning => Rank::Host,
            Severity::Info => Rank::Advice,
        };
        let since = group.iter().filter_map(|problem| problem.since).min();
        let notice = Notice::new(rank, cause.title(), cause.remedy()).since(since);
        group
            .iter()
            .fold(notice, |notice, problem| notice.because(&problem.evidence))
    })
}

pub(super) fn is_recent(at: Stamp) -> bool {
    widgets::now().0.saturating_sub(at.0) < RECENT_MS
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ContextProblem {
    Restarting,
    Died,
    StartFailed,
}

/// One notice for all contexts that have the same problem for the same cause.
pub(super) fn of_contexts(live: &[VisibleContext], ended: &[VisibleContext]) -> Vec<Notice> {
    let mut groups = BTreeMap::<(ContextProblem, String), Vec<&VisibleContext>>::new();
    let is_replaced = |context: &&VisibleContext| live.iter().any(|live| live.name == context.name);
    for context in live.iter().chain(ended.iter().filter(|c| !is_replaced(c))) {
        if let Some((problem, cause)) = problem_of(&context.record) {
            let cause = without_identity(&cause, &context.record);
            groups.entry((problem, cause)).or_default().push(context);
        }
    }
    let oldest_end = ended
        .get(ENDED_SHOWN - 1)
        .and_then(|last| last.record.ended);
    let is_partial = oldest_end.is_some_and(is_recent);
    let mut groups = Vec::from_iter(groups);
    groups.sort_by_key(|((problem, _), contexts)| (*problem, Reverse(contexts.len())));
    let notices = groups.iter().map(|((problem, cause), contexts)| {
        let at_least = is_partial && *problem != ContextProblem::Restarting;
        let since = contexts.iter().filter_map(|c| c.record.ended).min();
        of_group(*problem, contexts, at_least)
            .because(cause)
            .since(since)
    });
    notices.collect()
}

fn problem_of(context: &ContextRecord) -> Option<(ContextProblem, String)> {
    if context.state == ContextState::Restarting {
        return Some((ContextProblem::Restarting, context.restarts().cause));
    }
    let problem = match EndCause::of(context)? {
        EndCause::Failed => ContextProblem::Died,
        EndCause::StartFailed => ContextProblem::StartFailed,
        _ => return None,
    };
    let cause = context.error.as_ref().map(|error| error.message.clone());
    context
        .ended
        .is_some_and(is_recent)
        .then(|| (problem, cause.unwrap_or_default()))
}

/// The first line of a cause, without the words that would differ for each context.
fn without_identity(cause: &str, context: &ContextRecord) -> String {
    let cause = headline(&cause.replace(context.id.as_str(), "…"), CAUSE_CHARACTERS);
    let named = format!("ontext {} ", context.name);
    cause.replace(&named, "ontext ")
}

fn of_group(problem: ContextProblem, contexts: &[&VisibleContext], at_least: bool) -> Notice {
    let (verb, remedy) = match problem {
        ContextProblem::Restarting if contexts.len() == 1 => {
            ("is restarting", "If this recurs, read the log.")
        }
        ContextProblem::Restarting => ("are restarting", "If this recurs, read the logs."),
        ContextProblem::Died => (
            "died",
            "Read the log. A restart policy would start it again.",
        ),
        ContextProblem::StartFailed => ("failed to start", "Read the log, and check the settings."),
    };
    let what = html! {
        @if let [context] = contexts {
            "The context " (link(context)) " " (verb)
        } @else {
            @if at_least { "At least " }
            (contexts.len()) " contexts " (verb) ": "
            @for (index, context) in contexts.iter().take(NAMES_SHOWN).enumerate() {
                @if index > 0 { ", " }
                (link(context))
            }
            @if contexts.len() > NAMES_SHOWN { " and " a href="/console/contexts" { "others" } }
        }
    };
    Notice::new(Rank::Context, what, remedy)
}
