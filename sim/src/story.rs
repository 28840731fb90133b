//! Describes a failing schedule in sentences, and as a test to paste.

use crate::oracle::Violation;
use crate::schedule::model::{
    CrashAction, Family, Fault, FaultKind, LaunchFault, ManagerFault, OperationKind, Schedule,
    ScheduledRequest, Target, Topology,
};
use crate::trace::describe;

/// The story of a failure: its servers, requests and faults, and the violation.
#[must_use]
pub fn tell(schedule: &Schedule, violation: &Violation) -> String {
    let names: Vec<_> = schedule
        .servers
        .iter()
        .map(|server| server.name.clone())
        .collect();
    let mut sentences = vec![match names.as_slice() {
        [only] => format!("Server {only} runs alone."),
        several => format!("Servers {} run.", and(several)),
    }];
    let mut events: Vec<_> = schedule
        .workload
        .iter()
        .map(|request| (request.at, request_text(request)))
        .chain(
            schedule
                .faults
                .iter()
                .map(|fault| (fault.at, fault_text(fault))),
        )
        .collect();
    events.sort_by_key(|(at, _)| *at);
    sentences.extend(
        events
            .into_iter()
            .map(|(at, text)| format!("At {at} {text}.")),
    );
    sentences.push(format!(
        "Then, at {}, {} is violated: {}.",
        violation.at,
        violation.oracle,
        violation.what.trim_end_matches('.')
    ));
    sentences.join("\n")
}

/// A test that runs the schedule, ready to paste into `sim/tests`.
#[must_use]
pub fn test(schedule: &Schedule) -> String {
    let name = schedule.name.replace('-', "_");
    let file = &schedule.name;
    format!(
        "// Put {file}.toml, which has the story, into tests/corpus.\n\
         #[test]\nfn schedule_{name}() {{\n    common::check_schedule(\"{file}\");\n}}"
    )
}

fn request_text(request: &ScheduledRequest) -> String {
    let key = request.key.as_ref().map(|key| format!(" with key {key}"));
    let of = &request.of;
    let what = describe::request(&request.what);
    format!("a client asks {of} {what}{}", key.unwrap_or_default())
}

pub(crate) fn fault_text(fault: &Fault) -> String {
    let mut what = kind_text(&fault.kind);
    if fault.options().is_in_background() {
        what.insert_str(0, "for background tasks ");
    }
    if fault.options().is_detected() {
        what = what.replace("awaits repair", "its clients detect that");
    }
    match fault.until {
        Some(until) => format!("{what}, until {until}"),
        None => what,
    }
}

#[expect(clippy::too_many_lines, reason = "one table of all fault kinds")]
fn kind_text(kind: &FaultKind) -> String {
    match kind {
        FaultKind::Cut { topology, refuses } => {
            let how = if *refuses { "refused" } else { "dropped" };
            format!("{}; packets are {how}", topology_text(topology))
        }
        FaultKind::Flap {
            topology,
            refuses,
            period,
            cut,
        } => {
            let how = if *refuses {
                "; packets are refused"
            } else {
                ""
            };
            let what = topology_text(topology);
            format!("{what}, for {cut} of every {period}{how}")
        }
        FaultKind::Swizzle { targets, step } => {
            format!(
                "{} lose their links one by one, every {step}",
                all_of(targets)
            )
        }
        FaultKind::Link {
            from,
            to,
            latency,
            jitter,
            loss,
            burst,
            duplicate,
            reorder,
        } => format!(
            "the links from {} to {} get {latency} more latency with up to {jitter} of jitter; \
             of 1000 packets, {loss} are lost (in bursts of {burst}), {duplicate} duplicated and \
             {reorder} reordered",
            all_of(from),
            all_of(to)
        ),
        FaultKind::Replay { from, to } => format!("an old message of {from} reaches {to} again"),
        FaultKind::Pause { target } => format!("{target} is paused"),
        FaultKind::Crash { target } => format!("{target} is killed"),
        FaultKind::CrashLoop { target, every } => format!("{target} is killed every {every}"),
        FaultKind::CrashAll { drivers: false } => "all servers are killed".to_owned(),
        FaultKind::CrashAll { drivers: true } => "all servers and drivers are killed".to_owned(),
        FaultKind::Leave { target } => format!("{target} is asked to leave"),
        FaultKind::Start { target } => format!("{target} is started"),
        FaultKind::AtAct {
            target,
            act,
            nth,
            what,
            writes,
        } => format!(
            "a crash point is armed: {}, {target} {}",
            nth_text(*nth, *act, *writes),
            action_text(*what)
        ),
        FaultKind::ClockDrift { target, ppm } => {
            format!("the clock of {target} drifts by {ppm} ppm")
        }
        FaultKind::ClockStep {
            target,
            by,
            suspended: false,
        } => format!("the clock of {target} jumps ahead by {by}"),
        FaultKind::ClockStep {
            target,
            by,
            suspended: true,
        } => format!("the host of {target} is suspended for {by}"),
        FaultKind::ClockFreeze { target } => format!("the clock of {target} freezes"),
        FaultKind::StampStep { millis } => format!("the store's clock jumps by {millis} ms"),
        FaultKind::StoreSlow { targets, latency } => {
            format!("the store takes {latency} longer for {}", all_of(targets))
        }
        FaultKind::StoreAway { targets, refuses } => {
            let how = if *refuses {
                "refuses connections from"
            } else {
                "does not answer"
            };
            format!("the store {how} {}", all_of(targets))
        }
        FaultKind::SessionLost { targets } => {
            format!("the store's sessions of {} are lost", all_of(targets))
        }
        FaultKind::AnswersLost { targets, permille } => format!(
            "{permille} of 1000 commits of {} lose their responses",
            all_of(targets)
        ),
        FaultKind::EventsMerged { targets, permille } => format!(
            "{permille} of 1000 store notifications for {} are merged",
            all_of(targets)
        ),
        FaultKind::EngineDeath { target } => format!("the engine of {target} dies"),
        FaultKind::Launches { target, how } => {
            let how = match how {
                LaunchFault::Late => "are delayed",
                LaunchFault::Doubled => "happen twice",
                LaunchFault::Unreported => "are not reported",
                LaunchFault::Failing => "fail",
                LaunchFault::Orphaned => "leave orphans",
                LaunchFault::DiskFull | LaunchFault::NoRoom => "lack disk space",
                LaunchFault::Dying | LaunchFault::NoEngine => "start no engine",
            };
            format!("launches by {target} {how}")
        }
        FaultKind::IgnoresTerm { target } => {
            format!("the engine of {target} ignores SIGTERM")
        }
        FaultKind::PidReused { target } => {
            format!("{target} dies and its pid is reused")
        }
        FaultKind::DataLost { target } => {
            format!("the data folder on the host of {target} is emptied")
        }
        FaultKind::Manager { how } => format!("the cluster manager {}", manager_text(*how)),
        FaultKind::StoreRollback { by } => format!("the store goes back by {by} and awaits repair"),
        FaultKind::RecordLost { record } => {
            format!("the store loses `{record:?}` and awaits repair").to_lowercase()
        }
    }
}

const fn manager_text(fault: ManagerFault) -> &'static str {
    match fault {
        ManagerFault::LostResponses => "loses responses",
        ManagerFault::Duplicates => "duplicates submissions",
        ManagerFault::StaleLists => "gives stale lists",
        ManagerFault::FilteredLists => "hides applications",
        ManagerFault::Restart => "is down for a restart",
        ManagerFault::Full => "has no free worker",
        ManagerFault::WorkerUnreachable => "cannot reach a worker",
        ManagerFault::WorkerCrash => "loses a worker that crashes",
    }
}

fn nth_text(nth: u32, act: OperationKind, writes: Option<Family>) -> String {
    let act = match act {
        OperationKind::Commit => "commit",
        OperationKind::Read => "read",
        OperationKind::Effect => "effect",
        OperationKind::Send => "message",
    };
    let what = writes.map(|family| format!(" of a record `{}`", family.part()));
    let what = what.unwrap_or_default();
    match nth {
        1 => format!("at its next {act}{what}"),
        nth => format!("at its {act} number {nth}{what}"),
    }
}

const fn action_text(action: CrashAction) -> &'static str {
    match action {
        CrashAction::KillBefore => "is killed before it",
        CrashAction::KillAfter => "is killed right after it",
        CrashAction::PauseBefore => "is paused before it",
        CrashAction::PauseAfter => "is paused right after it",
        CrashAction::LoseAnswer => "loses the response",
        CrashAction::Never => "loses it before it reaches the store",
        CrashAction::ActLate => "loses the response, and it takes effect late",
        CrashAction::StoreLost => "loses the store",
        CrashAction::CommitsFail => "fails to write it, and every later write",
        CrashAction::StampLeaps => "gets a store timestamp that is an hour ahead",
    }
}

fn topology_text(topology: &Topology) -> String {
    match topology {
        Topology::Sides(sides) => {
            let sides: Vec<_> = sides.iter().map(|side| all_of(side)).collect();
            format!("the network is partitioned: {}", sides.join(" | "))
        }
        Topology::Isolate(targets) if targets.len() == 1 => {
            format!("{} is isolated", all_of(targets))
        }
        Topology::Isolate(targets) => format!("{} are each isolated", all_of(targets)),
        Topology::OneWay(from, to) => {
            format!("{} cannot reach {}, one way", all_of(from), all_of(to))
        }
        Topology::Bridge(left, bridge, right) => format!(
            "{} and {} reach each other only through {bridge}",
            all_of(left),
            all_of(right)
        ),
        Topology::MajoritiesRing => "each server reaches only a majority around itself".to_owned(),
    }
}

fn all_of(targets: &[Target]) -> String {
    if targets.is_empty() {
        return "all processes".to_owned();
    }
    let names: Vec<_> = targets.iter().map(ToString::to_string).collect();
    and(&names)
}

fn and(names: &[String]) -> String {
    match names {
        [] => "no process".to_owned(),
        [only] => only.clone(),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}
