//! An attempt includes its executors (rule E14): kill those of earlier attempts, confirm that they
//! are gone, and only then start the next attempt. Pure.
//!
//! The host lists executors at the cluster manager, passes the list to [`Clearance::next`], carries
//! out the [`Step`] and lists again. The outcome of a kill is never passed in: the next list shows
//! it. Nothing is stored, so after a failure the procedure starts over.
//!
//! | the list shows, of earlier attempts | before the limit | at the limit |
//! |---|---|---|
//! | nothing, or only executors that are gone | start | start |
//! | executors that run | kill them | start unconfirmed |
//! | executors that are ending; or the manager does not answer | wait | start unconfirmed |
//! | only executors on lost hosts | start unconfirmed | start unconfirmed |
//!
//! # Rules
//!
//! **E14** Executors carry their attempt's tag (M1) from before Spark starts. On a standalone
//! master and on YARN, the stored application id also finds them. Before a restart or a move
//! (E10) starts Spark, the executors of the context's lower intents are killed, and the start waits
//! a limited time for their hosts' confirmation. The new driver does this in client mode. In
//! cluster mode the launching server does it before it submits, since the executors may hold the
//! cores that the driver needs. A late kill cannot hit a later attempt. If no attempt follows a
//! lost driver, the servers that are asked to kill it (E10) kill its executors.

use crate::identity::{ClusterId, Incarnation};
use crate::jobs::application::Tag;
use crate::planted::planted;
use crate::records::context::{ContextRecord, IntentNumber};
use crate::time::Time;
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest wait for a confirmation.
const LIMIT_MAX: Duration = Duration::from_secs(30);
/// The wait takes at most a start's timeout divided by this, so that the start can still succeed.
const PART_OF_TIMEOUT: u32 = 3;
/// A kill that shows no effect is repeated after this time.
const KILL_AGAIN_AFTER: Duration = Duration::from_secs(3);

/// Executors of one application, as its cluster manager lists them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Executors {
    /// The id by which the manager kills them: an application's id, or a pod's name.
    pub id: String,
    /// The tag of their driver, if they carry one.
    pub tag: Option<Tag>,
    /// Their state.
    pub state: ExecutorState,
    /// Where they run, or why their state is unknown.
    pub detail: String,
}

/// The state of executors, as their cluster manager reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ExecutorState {
    /// They run or wait for resources, and no kill was requested.
    Running,
    /// A kill was requested, and their host has not confirmed their exit.
    Ending,
    /// The manager has lost their host, so no confirmation will come.
    Lost,
    /// Their hosts have seen them exit.
    Gone,
}

/// Selects the executors of a context's earlier attempts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Earlier {
    next: Tag,
    application_id: Option<String>,
}

/// What the host does next.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// Kill these, which may be none, and list again after a moment.
    Kill(Vec<Executors>),
    /// No executor of an earlier attempt runs.
    Start,
    /// Start, and report that executors may still run, for this reason.
    StartUnconfirmed(String),
}

/// The wait of one attempt for the end of its predecessors' executors.
#[derive(Clone, Debug)]
pub struct Clearance {
    earlier: Earlier,
    deadline: Time,
    settle: Duration,
    killed: BTreeMap<String, Time>,
    /// Since when all killed executors are listed as gone.
    gone_since: Option<Time>,
}

impl Executors {
    /// An entry of a manager's list.
    #[must_use]
    pub const fn new(id: String, tag: Option<Tag>, state: ExecutorState, detail: String) -> Self {
        Self {
            id,
            tag,
            state,
            detail,
        }
    }
}

impl Earlier {
    /// The attempts before the one with the tag `next`. `application_id` is the last one that the
    /// context has stored; it finds an application that carries no tag.
    #[must_use]
    pub const fn new(next: Tag, application_id: Option<String>) -> Self {
        Self {
            next,
            application_id,
        }
    }

    /// The attempts before the one with this tag; `None` for a context's first driver.
    #[must_use]
    pub fn before(next: Tag, context: &ContextRecord) -> Option<Self> {
        planted!(HostChangeKeepsExecutors if !context.failed_hosts().is_empty() => return None);
        context
            .had_earlier_driver()
            .then(|| Self::new(next, context.restarts().application_id))
    }

    /// All attempts of a context whose driver is killed; `None` if another attempt may follow,
    /// which ends their executors itself.
    #[must_use]
    pub fn of_ending(cluster: &ClusterId, context: &ContextRecord) -> Option<Self> {
        let last = Tag::new(cluster, &context.id, IntentNumber(u64::MAX), Incarnation(0));
        let stored = context
            .application_id
            .clone()
            .or(context.restarts().application_id);
        (context.ending.is_some() || context.state.is_final()).then(|| Self::new(last, stored))
    }

    /// The stored application, if it is not among these ids. Its executors may still run, although
    /// the manager has forgotten it or lists it without a tag.
    #[must_use]
    pub fn missing_from<'a>(&self, mut ids: impl Iterator<Item = &'a str>) -> Option<Executors> {
        let id = self.application_id.clone()?;
        let detail = "the cluster manager does not list it".to_owned();
        (!ids.any(|other| other == id))
            .then(|| Executors::new(id, None, ExecutorState::Lost, detail))
    }

    /// Whether these executors are selected. Those of `next` and of later attempts never are, so a
    /// late kill is safe.
    #[must_use]
    pub fn includes(&self, id: &str, tag: Option<Tag>) -> bool {
        match tag {
            Some(tag) => tag.precedes(&self.next),
            None => self.application_id.as_deref() == Some(id),
        }
    }
}

impl Clearance {
    /// How long a start with this timeout waits.
    #[must_use]
    pub fn limit(start_timeout: Duration) -> Duration {
        let part = start_timeout.checked_div(PART_OF_TIMEOUT);
        part.unwrap_or_default().min(LIMIT_MAX)
    }

    /// Waits until `deadline` at most. `settle` is how long executors that were killed may outlive
    /// their manager's report that they are gone.
    #[must_use]
    pub const fn new(earlier: Earlier, deadline: Time, settle: Duration) -> Self {
        Self {
            earlier,
            deadline,
            settle,
            killed: BTreeMap::new(),
            gone_since: None,
        }
    }

    /// Decides from the manager's list, or from its error.
    pub fn next(&mut self, now: Time, listing: Result<&[Executors], &str>) -> Step {
        let is_late = now >= self.deadline;
        let listing = match listing {
            Ok(listing) => listing,
            Err(why) if is_late => return Step::StartUnconfirmed(why.to_owned()),
            Err(_) => return Step::Kill(Vec::new()),
        };
        let is_left = |executors: &&Executors| {
            planted!(StartsBesideExecutors if executors.state == ExecutorState::Ending => return false);
            executors.state != ExecutorState::Gone
                && self.earlier.includes(&executors.id, executors.tag)
        };
        let left: Vec<&Executors> = listing.iter().filter(is_left).collect();
        let is_awaited = |executors: &&Executors| executors.state != ExecutorState::Lost;
        if left.iter().any(is_awaited) {
            self.gone_since = None;
            return match is_late {
                true => Step::StartUnconfirmed(describe(&left)),
                false => Step::Kill(self.due(now, &left)),
            };
        }
        let settled = self.gone_since.get_or_insert(now).after(self.settle);
        if !self.killed.is_empty() && now < settled && !is_late {
            Step::Kill(Vec::new())
        } else if left.is_empty() {
            Step::Start
        } else {
            Step::StartUnconfirmed(describe(&left))
        }
    }

    fn due(&mut self, now: Time, left: &[&Executors]) -> Vec<Executors> {
        let mut due = Vec::new();
        for &executors in left {
            let last = self.killed.get(&executors.id);
            if executors.state == ExecutorState::Running
                && last.is_none_or(|last| now >= last.after(KILL_AGAIN_AFTER))
            {
                self.killed.insert(executors.id.clone(), now);
                due.push(executors.clone());
            }
        }
        due
    }
}

/// Names the first few: an application may have thousands of pods.
fn describe(left: &[&Executors]) -> String {
    const NAMED_MAX: usize = 3;
    let name = |executors: &&Executors| format!("{} ({})", executors.id, executors.detail);
    let named: Vec<String> = left.iter().take(NAMED_MAX).map(name).collect();
    match left.len().saturating_sub(NAMED_MAX) {
        0 => named.join(", "),
        more => format!("{}, and {more} more", named.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::ExecutorState::{Ending, Gone, Lost, Running};
    use super::*;
    use crate::identity::ContextId;

    const WAIT: Step = Step::Kill(Vec::new());

    fn tag(cluster: &str, context: &str, intent: u64) -> Tag {
        let cluster = ClusterId::new(cluster);
        let context = ContextId::new(context);
        Tag::new(&cluster, &context, IntentNumber(intent), Incarnation(7))
    }

    fn of(intent: u64, state: ExecutorState) -> Executors {
        let tag = Some(tag("k", "c", intent));
        Executors::new(format!("app-{intent}"), tag, state, "there".into())
    }

    /// The attempt with intent 5, which waits for 20 s.
    fn clearance(settle: u64) -> Clearance {
        let earlier = Earlier::new(tag("k", "c", 5), Some("stored".into()));
        Clearance::new(earlier, at(20), Duration::from_secs(settle))
    }

    fn at(seconds: u64) -> Time {
        Time::default().after(Duration::from_secs(seconds))
    }

    #[test]
    fn start_awaits_confirmed_kills() {
        let mut clearance = clearance(0);
        let mut next = |now, listing: &[Executors]| clearance.next(at(now), Ok(listing));
        let both = vec![of(1, Running), of(3, Running)];
        assert_eq!(next(0, &both), Step::Kill(both.clone()));
        assert_eq!(next(1, &both), WAIT);
        let again = Step::Kill(vec![of(3, Running)]);
        assert_eq!(next(3, &[of(1, Ending), of(3, Running)]), again);
        assert_eq!(next(9, &[of(1, Gone), of(3, Ending)]), WAIT);
        assert_eq!(next(10, &[of(1, Gone)]), Step::Start);
    }

    #[test]
    fn kills_only_earlier_attempts() {
        let other = |id: &str, tag| Executors::new(id.into(), tag, Running, String::new());
        let mut listing = vec![
            of(5, Running),
            of(6, Running),
            other("context", Some(tag("k", "d", 1))),
            other("cluster", Some(tag("l", "c", 1))),
            other("untagged", None),
            other("stored", Some(tag("k", "c", 5))),
        ];
        assert_eq!(clearance(2).next(at(0), Ok(&listing)), Step::Start);
        listing.push(other("stored", None));
        let step = clearance(0).next(at(0), Ok(&listing));
        assert_eq!(step, Step::Kill(vec![other("stored", None)]));
    }

    #[test]
    fn starts_unconfirmed_at_limit() {
        let unconfirmed = |why: &str| Step::StartUnconfirmed(why.into());
        assert_eq!(clearance(0).next(at(19), Err("no master")), WAIT);
        let step = clearance(0).next(at(20), Err("no master"));
        assert_eq!(step, unconfirmed("no master"));
        for state in [Running, Ending] {
            let step = clearance(0).next(at(20), Ok(&[of(1, state)]));
            assert_eq!(step, unconfirmed("app-1 (there)"));
        }
    }

    #[test]
    fn lost_host_is_not_awaited() {
        let mut clearance = clearance(0);
        let step = clearance.next(at(0), Ok(&[of(1, Lost), of(2, Ending)]));
        assert_eq!(step, WAIT);
        let step = clearance.next(at(1), Ok(&[of(1, Lost), of(2, Gone)]));
        assert_eq!(step, Step::StartUnconfirmed("app-1 (there)".into()));
    }

    #[test]
    fn forgotten_application_is_unconfirmed() {
        let mut clearance = clearance(0);
        assert_eq!(clearance.earlier.missing_from(["stored"].into_iter()), None);
        let missing = clearance.earlier.missing_from(["other"].into_iter());
        let step = clearance.next(at(0), Ok(missing.as_slice()));
        assert!(matches!(step, Step::StartUnconfirmed(why) if why.starts_with("stored")));
    }

    #[test]
    fn kill_gets_time_to_settle() {
        let mut clearance = clearance(2);
        clearance.next(at(0), Ok(&[of(1, Running)]));
        assert_eq!(clearance.next(at(4), Ok(&[of(1, Gone)])), WAIT);
        assert_eq!(clearance.next(at(6), Ok(&[of(1, Gone)])), Step::Start);
    }

    #[test]
    fn wait_leaves_most_of_timeout() {
        let limit = |seconds| Clearance::limit(Duration::from_secs(seconds)).as_secs();
        assert_eq!([limit(30), limit(60), limit(300)], [10, 20, 30]);
    }
}
