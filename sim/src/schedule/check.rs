//! Validates a schedule against its limits and its own names.

use super::coverage_point::CoveragePoint;
use super::model::{
    At, FORMAT, Family, Fault, FaultKind, OperationKind, Request, Schedule, ScheduledRequest,
    Target, Topology,
};
pub use super::path::{Path, Step};
use super::properties::Tag;
use super::settings;
use doyen_core::config::Limits;
use doyen_core::records::spare::is_slot_name;
use std::collections::BTreeSet;
use std::fmt;

#[doc(hidden)]
pub use self::InvalidValue as Wrong;

/// The maximum number of servers.
pub const SERVERS_MAX: usize = doyen_core::gossip::MEMBERS_MAX;
/// The maximum number of requests in `workload`.
pub const WORKLOAD_MAX: usize = 10_000;
/// The maximum number of faults.
pub const FAULTS_MAX: usize = 1_000;
/// The maximum length of a run, and of any time in it.
pub const TIME_MAX: At = At::from_secs(3_600);
/// The minimum period of a repeating fault.
pub const ROUND_MIN: At = At::from_millis(10);
/// The maximum of a rate per thousand.
pub const PERMILLE_MAX: u32 = 1_000;
/// The maximum number of packets in a burst of losses.
pub const BURST_MAX: u32 = 10_000;
/// The maximum drift of a clock, in parts per million.
pub const DRIFT_MAX: i32 = 500_000;
/// The maximum `nth` of a crash point.
pub const NTH_MAX: u32 = 1_000_000;
/// The maximum step of the store's clock, in milliseconds: ten days.
pub const STAMP_STEP_MAX: i64 = 864_000_000;
/// The maximum length of a name, in bytes.
pub const NAME_MAX: usize = 100;
/// The maximum length of a story, in bytes.
pub const STORY_MAX: usize = 20_000;
/// The maximum seed, which is TOML's largest integer.
pub const SEED_MAX: u64 = i64::MAX as u64;

/// An invalid value in a schedule.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {what}")]
pub struct InvalidValue {
    /// The path of the value.
    pub path: Path,
    /// What is wrong with it, and what was expected.
    pub what: String,
}

type CheckResult = Result<(), InvalidValue>;

pub(super) fn wrong(path: Path, what: impl Into<String>) -> CheckResult {
    Err(InvalidValue {
        path,
        what: what.into(),
    })
}

/// Validates a schedule.
///
/// # Errors
/// The first invalid value, with its path.
pub fn check(schedule: &Schedule) -> CheckResult {
    head(schedule)?;
    super::measures::check(schedule)?;
    schedule.quotas()?;
    size(schedule)?;
    servers(schedule)?;
    let names = Names::of(schedule);
    phases(schedule)?;
    super::load::check(schedule)?;
    super::distance::check(schedule)?;
    workload(schedule, &names)?;
    faults(schedule, &names)
}

fn head(schedule: &Schedule) -> CheckResult {
    if schedule.format != FORMAT {
        let what = format!("`{}`: this release writes format {FORMAT}", schedule.format);
        return wrong(Path::key("format"), what);
    }
    if schedule.name.len() > NAME_MAX {
        return wrong(Path::key("name"), format!("longer than {NAME_MAX} bytes"));
    }
    if schedule.story.len() > STORY_MAX {
        return wrong(Path::key("story"), format!("longer than {STORY_MAX} bytes"));
    }
    let seeds = schedule.seeds.values().map(|seed| ("seeds", *seed));
    for (key, seed) in [("seed", schedule.seed)].into_iter().chain(seeds) {
        if seed > SEED_MAX {
            return wrong(Path::key(key), format!("`{seed}`: the limit is {SEED_MAX}"));
        }
    }
    let both = |point: &&CoveragePoint| schedule.happens.contains(point);
    if let Some(point) = schedule.never.iter().find(both) {
        let what = format!("`{}` is in `happens` too", point.word());
        return wrong(Path::key("never"), what);
    }
    Ok(())
}

fn size(schedule: &Schedule) -> CheckResult {
    let count = schedule.servers.len();
    if count == 0 || count > SERVERS_MAX {
        let what = format!("{count} servers: expected 1 to {SERVERS_MAX}");
        return wrong(Path::key("servers"), what);
    }
    let default = Limits::default().members_max;
    if count > default && !schedule.settings.contains_key(settings::MEMBERS_MAX) {
        let what = format!(
            "{count} servers, but a cluster admits {default}: add `settings.members-max = {count}`"
        );
        return wrong(Path::key("servers"), what);
    }
    Ok(())
}

fn servers(schedule: &Schedule) -> CheckResult {
    let mut names = BTreeSet::new();
    for (index, server) in schedule.servers.iter().enumerate() {
        let at = |key: &str| Path::element("servers", index, key);
        let is_plain = matches!(
            Target::try_from(server.name.clone()),
            Ok(Target::Named(_)) if server.name.len() <= NAME_MAX
        );
        if !is_plain {
            let what = format!(
                "`{}` cannot be a server's name: expected letters, digits, `-` and `_`, and not a \
                 role such as `oldest`",
                server.name
            );
            return wrong(at("name"), what);
        }
        if !names.insert(server.name.as_str()) {
            return wrong(at("name"), format!("`{}` appears twice", server.name));
        }
        time(at("start"), server.start)?;
        if let Err((option, expected)) = server.check_options() {
            return wrong(at(option), expected);
        }
        for context in server.options().contexts.unwrap_or_default() {
            name(at("contexts"), &context)?;
        }
    }
    for (index, server) in schedule.servers.iter().enumerate() {
        let at = |key: &str| Path::element("servers", index, key);
        let mut seeds = BTreeSet::new();
        for seed in &server.seed_list {
            if !names.contains(seed.as_str()) {
                return wrong(
                    at("seed-list"),
                    format!("`{seed}` is not a server of this schedule"),
                );
            }
            if !seeds.insert(seed) {
                return wrong(at("seed-list"), format!("`{seed}` appears twice"));
            }
        }
        if let Err(error) = settings::config_of(schedule, Some(server)) {
            let own = error
                .name()
                .is_some_and(|name| server.settings.contains_key(name));
            let mut path = if own || (error.name().is_none() && !server.settings.is_empty()) {
                at("settings")
            } else {
                Path::key("settings")
            };
            path.0
                .extend(error.name().map(|name| Step::Key(name.to_owned())));
            return wrong(path, error.to_string());
        }
    }
    Ok(())
}

fn phases(schedule: &Schedule) -> CheckResult {
    let phases = &schedule.phases;
    let path = |key: &str| Path(vec![Step::Key("phases".into()), Step::Key(key.into())]);
    time(path("heal"), phases.heal)?;
    time(path("end"), phases.end)?;
    if phases.end <= phases.heal {
        let what = format!(
            "`{}` is not after phases.heal, `{}`",
            phases.end, phases.heal
        );
        return wrong(path("end"), what);
    }
    Ok(())
}

fn time(path: Path, at: At) -> CheckResult {
    if at > TIME_MAX {
        return wrong(path, format!("`{at}`: the limit is {TIME_MAX}"));
    }
    Ok(())
}

fn between<T: Copy + PartialOrd + fmt::Display>(
    path: Path,
    value: T,
    low: T,
    high: T,
) -> CheckResult {
    if value < low || value > high {
        return wrong(path, format!("`{value}`: expected {low} to {high}"));
    }
    Ok(())
}

struct Names<'a> {
    servers: BTreeSet<&'a str>,
    contexts: BTreeSet<&'a str>,
    jobs: BTreeSet<&'a str>,
    binaries: BTreeSet<&'a str>,
}

impl<'a> Names<'a> {
    fn of(schedule: &'a Schedule) -> Self {
        let mut names = Self {
            servers: schedule.servers.iter().map(|s| s.name.as_str()).collect(),
            contexts: BTreeSet::new(),
            jobs: BTreeSet::new(),
            binaries: BTreeSet::new(),
        };
        for request in &schedule.workload {
            match &request.what {
                Request::CreateContext { context } => {
                    names.contexts.insert(context);
                }
                Request::Submit { job, .. } => {
                    names.jobs.insert(job);
                }
                Request::UploadBinary { binary, .. } => {
                    names.binaries.insert(binary);
                }
                _ => {}
            }
        }
        names
    }

    fn target(&self, path: Path, target: &Target, store: bool) -> CheckResult {
        match target {
            Target::Named(name) if !self.servers.contains(name.as_str()) => {
                let known: Vec<_> = self.servers.iter().copied().collect();
                let known = known.join("`, `");
                let what =
                    format!("`{name}` is not a server of this schedule; its servers are `{known}`");
                wrong(path, what)
            }
            Target::DriverOf(context)
                if !self.contexts.contains(context.as_str()) && !is_slot_name(context) =>
            {
                let what = format!("`{target}`: nothing in the workload creates `{context}`");
                wrong(path, what)
            }
            Target::Store if !store => wrong(
                path,
                "`store` is only allowed in a topology; see `store-unavailable`",
            ),
            Target::Named(_)
            | Target::Oldest
            | Target::Youngest
            | Target::Leader
            | Target::SingletonHost
            | Target::FirstSeed
            | Target::DriverOf(_)
            | Target::Store => Ok(()),
        }
    }
}

fn in_order(list: &str, index: usize, at: At, before: &mut At) -> CheckResult {
    if at < *before {
        let what =
            format!("`{at}` is earlier than the entry before, `{before}`: sort the list by time");
        return wrong(Path::element(list, index, "at"), what);
    }
    *before = at;
    Ok(())
}

fn workload(schedule: &Schedule, names: &Names<'_>) -> CheckResult {
    if schedule.workload.len() > WORKLOAD_MAX {
        return wrong(
            Path::key("workload"),
            format!("more than {WORKLOAD_MAX} requests"),
        );
    }
    let mut before = At(0);
    for (index, request) in schedule.workload.iter().enumerate() {
        in_order("workload", index, request.at, &mut before)?;
        scheduled_request(index, request, schedule.phases.end, names)?;
    }
    Ok(())
}

fn scheduled_request(
    index: usize,
    scheduled: &ScheduledRequest,
    end: At,
    names: &Names<'_>,
) -> CheckResult {
    let at = |key: &str| Path::element("workload", index, key);
    if let Err((option, expected)) = scheduled.check_options() {
        return wrong(at(option), expected);
    }
    if let Some(binary) = scheduled.options().binary
        && !names.binaries.contains(binary.as_str())
    {
        return wrong(
            at("binary"),
            format!("`{binary}`: nothing in the workload uploads it"),
        );
    }
    if scheduled.at > end {
        return wrong(
            at("at"),
            format!("`{}` is after phases.end, `{end}`", scheduled.at),
        );
    }
    if matches!(scheduled.of, Target::Store | Target::DriverOf(_)) {
        return wrong(at("of"), format!("`{}` is not a server", scheduled.of));
    }
    names.target(at("of"), &scheduled.of, false)?;
    if scheduled
        .key
        .as_ref()
        .is_some_and(|key| key.is_empty() || key.len() > NAME_MAX)
    {
        return wrong(at("key"), format!("expected 1 to {NAME_MAX} bytes"));
    }
    request(index, &scheduled.what, names)
}

fn request(index: usize, what: &Request, names: &Names<'_>) -> CheckResult {
    let at = |key: &str| Path::element("workload", index, key);
    match what {
        Request::CreateContext { context }
        | Request::DeleteContext { context }
        | Request::ReadContext { context } => name(at("context"), context),
        Request::Submit {
            context,
            job,
            lasts,
            ..
        } => {
            name(at("context"), context)?;
            name(at("job"), job)?;
            time(at("lasts"), *lasts)
        }
        Request::Kill { job } | Request::ReadJob { job } if !names.jobs.contains(job.as_str()) => {
            wrong(
                at("job"),
                format!("`{job}`: nothing in the workload submits it"),
            )
        }
        Request::Kill { .. } | Request::ReadJob { .. } => Ok(()),
        Request::UploadBinary { binary, .. } | Request::DeleteBinary { binary } => {
            name(at("binary"), binary)
        }
        Request::UploadData { file }
        | Request::DeleteData { file }
        | Request::DeleteDataFile { file } => name(at("file"), file),
        Request::Drain { server, timeout } => {
            names.target(at("server"), &Target::Named(server.clone()), false)?;
            timeout.map_or(Ok(()), |timeout| time(at("timeout"), timeout))
        }
        Request::UndoDrain { server } => {
            names.target(at("server"), &Target::Named(server.clone()), false)
        }
        Request::UploadApplicationFile { .. } | Request::ResetContexts { .. } => Ok(()),
        Request::Grant { name: object, .. } | Request::HandOver { name: object, .. } => {
            name(at("name"), object)
        }
        Request::CreateBatch { batch, lasts, .. } => {
            name(at("batch"), batch)?;
            time(at("lasts"), *lasts)
        }
        Request::CreateSession { session, .. } | Request::CancelStatement { session, .. } => {
            name(at("session"), session)
        }
        Request::PostStatement {
            statement, lasts, ..
        } => {
            name(at("statement"), statement)?;
            time(at("lasts"), *lasts)
        }
        Request::ReadLivy { object } | Request::DeleteLivy { object } => name(at("object"), object),
    }
}

fn name(path: Path, text: &str) -> CheckResult {
    let is_word = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if text.is_empty() || text.len() > NAME_MAX || !text.chars().all(is_word) {
        let what =
            format!("`{text}` is not a valid name: expected letters, digits, `-`, `_` and `.`");
        return wrong(path, what);
    }
    Ok(())
}

fn faults(schedule: &Schedule, names: &Names<'_>) -> CheckResult {
    if schedule.faults.len() > FAULTS_MAX {
        return wrong(
            Path::key("faults"),
            format!("more than {FAULTS_MAX} faults"),
        );
    }
    let mut before = At(0);
    for (index, fault) in schedule.faults.iter().enumerate() {
        in_order("faults", index, fault.at, &mut before)?;
        let at = |key: &str| Path::element("faults", index, key);
        let heal = schedule.phases.heal;
        if fault.at >= heal {
            let what = format!("`{}` is not before phases.heal, `{heal}`", fault.at);
            return wrong(at("at"), what);
        }
        if let Some(until) = fault.until {
            if until <= fault.at {
                let what = format!("`{until}` is not after its `at`, `{}`", fault.at);
                return wrong(at("until"), what);
            }
            if until > heal {
                let what =
                    format!("`{until}` is after phases.heal, `{heal}`, when every fault ends");
                return wrong(at("until"), what);
            }
        }
        for (key, target) in fault.kind.properties().targets.by_key() {
            names.target(at(key), target, key == "topology")?;
        }
        limits(fault, &at)?;
        let mut earlier = schedule.faults.iter().take(index);
        if fault.kind.is(Tag::Damage) && earlier.any(|other| other.kind.is(Tag::Damage)) {
            let what = "a schedule has at most one `store-rollback` or `record-lost`";
            return wrong(at("kind"), what);
        }
        if let Err((option, expected)) = fault.check_options() {
            return wrong(at(option), expected);
        }
    }
    Ok(())
}

fn limits(fault: &Fault, at: &impl Fn(&str) -> Path) -> CheckResult {
    match &fault.kind {
        FaultKind::Cut { topology, .. } => sides(at("topology"), topology),
        FaultKind::Flap {
            topology,
            period,
            cut,
            ..
        } => {
            sides(at("topology"), topology)?;
            between(at("period"), *period, ROUND_MIN, TIME_MAX)?;
            between(at("cut"), *cut, At(1), *period)
        }
        FaultKind::Swizzle { targets, step } => {
            not_empty(at("targets"), targets)?;
            between(at("step"), *step, At(1), TIME_MAX)
        }
        FaultKind::Link {
            latency,
            jitter,
            loss,
            burst,
            duplicate,
            reorder,
            ..
        } => {
            time(at("latency"), *latency)?;
            time(at("jitter"), *jitter)?;
            between(at("loss"), *loss, 0, PERMILLE_MAX)?;
            between(at("burst"), *burst, 0, BURST_MAX)?;
            between(at("duplicate"), *duplicate, 0, PERMILLE_MAX)?;
            between(at("reorder"), *reorder, 0, PERMILLE_MAX)
        }
        FaultKind::CrashLoop { every, .. } => between(at("every"), *every, ROUND_MIN, TIME_MAX),
        FaultKind::AtAct {
            act,
            writes: Some(_),
            ..
        } if *act != OperationKind::Commit => {
            let what = "only commits write records: it needs `operation = \"commit\"`";
            wrong(at("writes"), what)
        }
        FaultKind::AtAct { nth, .. } => between(at("nth"), *nth, 1, NTH_MAX),
        FaultKind::ClockDrift { ppm, .. } => between(at("ppm"), *ppm, -DRIFT_MAX, DRIFT_MAX),
        FaultKind::ClockStep { by, .. } | FaultKind::StoreRollback { by } => {
            between(at("by"), *by, At(1), TIME_MAX)
        }
        FaultKind::RecordLost { record } => cluster_record(at("record"), *record),
        FaultKind::StampStep { millis } => {
            between(at("millis"), *millis, -STAMP_STEP_MAX, STAMP_STEP_MAX)
        }
        FaultKind::StoreSlow { latency, .. } => time(at("latency"), *latency),
        FaultKind::AnswersLost { permille, .. } | FaultKind::EventsMerged { permille, .. } => {
            between(at("permille"), *permille, 0, PERMILLE_MAX)
        }
        FaultKind::Replay { .. }
        | FaultKind::Pause { .. }
        | FaultKind::Crash { .. }
        | FaultKind::CrashAll { .. }
        | FaultKind::Leave { .. }
        | FaultKind::Start { .. }
        | FaultKind::ClockFreeze { .. }
        | FaultKind::StoreAway { .. }
        | FaultKind::SessionLost { .. }
        | FaultKind::EngineDeath { .. }
        | FaultKind::Launches { .. }
        | FaultKind::IgnoresTerm { .. }
        | FaultKind::PidReused { .. }
        | FaultKind::DataLost { .. }
        | FaultKind::Manager { .. } => Ok(()),
    }
}

fn not_empty(path: Path, targets: &[Target]) -> CheckResult {
    if targets.is_empty() {
        return wrong(path, "is empty: expected at least one target");
    }
    Ok(())
}

fn cluster_record(path: Path, record: Family) -> CheckResult {
    if !Family::OF_CLUSTER.contains(&record) {
        let what = "expected `cluster`, `singleton`, `pulse`, `challenge` or `split`";
        return wrong(path, what);
    }
    Ok(())
}

fn sides(path: Path, topology: &Topology) -> CheckResult {
    if let Topology::Isolate(alone) = topology {
        not_empty(path.clone(), alone)?;
    }
    let mut named = BTreeSet::new();
    for target in topology.targets() {
        // The store may be on several sides: all of them reach it.
        if *target != Target::Store && !named.insert(target) {
            return wrong(path, format!("`{target}` appears twice"));
        }
    }
    Ok(())
}
