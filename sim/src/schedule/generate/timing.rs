//! Critical moments for faults: the protocol's timeouts, and client requests.

use super::stream::Stream;
use super::warm_up::FORMED;
use crate::schedule::model::{At, Family, Request, ScheduledRequest, Setting, Target};
use crate::schedule::settings;
use doyen_core::config::Config;
use std::collections::BTreeMap;
use std::time::Duration;

/// With a longer `gateway-hold`, a context operation is decided before it expires.
const HELD: At = At::from_secs(8);
/// A job that is submitted within this time after the end of another needs that job's slot.
const NEXT: At = At::from_secs(4);
/// Two operations on one context within this time may be decided together.
const RIVALS: At = At::from_millis(1_500);

/// A write that a request causes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DueWrite {
    /// When the request was sent.
    pub(super) asked: At,
    /// When the write happens without faults.
    pub(super) at: At,
    /// The process that writes.
    pub(super) by: Target,
    /// The kind of record that it writes.
    pub(super) writes: Family,
    /// Whether the request kills a job.
    kills: bool,
}

/// The end of a job, if it starts without waiting.
#[derive(Clone, Debug, PartialEq, Eq)]
struct End {
    at: At,
    driver: Target,
    /// Whether the same driver gets more jobs at that time.
    is_busy: bool,
}

/// The critical moments of one run.
#[derive(Clone, Debug, Default)]
pub(super) struct Edges {
    /// The protocol's timeouts. The last one is `driver-lost-after`.
    spans: Vec<At>,
    /// The time and the server of each request.
    requests: Vec<(At, Target)>,
    /// The times of the requests that create a context, and thus a driver.
    creations: Vec<At>,
    /// The writes that the requests cause.
    dues: Vec<DueWrite>,
    /// The times of context operations that another one on the same context follows closely.
    rivals: Vec<At>,
    ends: Vec<End>,
}

impl Edges {
    pub(super) fn new(common: &BTreeMap<String, Setting>, workload: &[ScheduledRequest]) -> Self {
        let mut config = Config::new(Vec::new());
        let applied = settings::apply(&mut config, common);
        debug_assert!(applied.is_ok(), "drawn settings are valid");
        let times = &config.times;
        let split = times.unreachable_after().saturating_add(times.stable_after);
        let spans = [
            times.store_unreachable_after(),
            times.challenge_after(),
            times
                .challenge_after()
                .saturating_add(times.challenge_timeout()),
            times.hung_after,
            times.unreachable_after(),
            times.stable_after,
            split,
            split.saturating_add(times.downing_delay()),
            times.rebootstrap_after(),
            times.shutdown_timeout(),
            times.operation_timeout(),
            times.driver_take,
            times.driver_lost_after.saturating_mul(4) / 5,
            times.driver_lost_after,
        ];
        Self {
            spans: spans.map(of).to_vec(),
            requests: workload
                .iter()
                .map(|request| (request.at, request.of.clone()))
                .collect(),
            creations: workload
                .iter()
                .filter(|request| creates(&request.what))
                .map(|request| request.at)
                .collect(),
            dues: workload
                .iter()
                .flat_map(|request| dues(request, of(times.operation_timeout())))
                .filter(|due| due.asked >= FORMED)
                .collect(),
            rivals: rivals(workload),
            ends: ends(workload),
        }
    }

    /// The duration of a fault: random within the limits, or slightly longer than one of the
    /// protocol's timeouts.
    pub(super) fn span(&self, min: At, max: At, stream: &mut Stream) -> At {
        let within: Vec<At> = self
            .spans
            .iter()
            .copied()
            .filter(|span| (min..=max).contains(span))
            .collect();
        if !within.is_empty() && stream.percent(40) {
            let edge = stream.pick(&within).copied().unwrap_or(min);
            let more = stream.span(At::from_millis(1), At::from_secs(3));
            return At(edge.0.saturating_add(more.0));
        }
        stream.span(min, max)
    }

    /// How long a driver is unreachable: a random time, or until it fences itself or is declared
    /// lost.
    pub(super) fn unreachable_span(&self, min: At, max: At, stream: &mut Stream) -> At {
        let lost_after = self.spans.last().copied().filter(|span| *span <= max);
        match lost_after {
            Some(span) if stream.percent(60) => {
                let span = if stream.percent(50) {
                    At(span.0 / 5 * 4)
                } else {
                    span
                };
                // Sometimes long enough to reveal a process that should have ended by then.
                let longest = At::from_secs(if stream.percent(30) { 15 } else { 4 });
                let more = stream.span(At::from_millis(100), longest);
                At(span.0.saturating_add(more.0))
            }
            Some(_) | None => self.span(min, max, stream),
        }
    }

    /// The time of a random context creation before `last`. Sometimes `None` even if there is one.
    pub(super) fn creation(&self, last: At, stream: &mut Stream) -> Option<At> {
        let at = stream.pick(&self.creations).copied()?;
        (at < last && stream.percent(70)).then_some(at)
    }

    /// A moment before `last` at which a random request is being handled, and that request's
    /// server.
    pub(super) fn request(&self, last: At, stream: &mut Stream) -> Option<(At, Target)> {
        let (at, of) = stream.pick(&self.requests)?.clone();
        // A fault that begins together with the request hits its first operation.
        let after = if stream.percent(50) {
            At(0)
        } else {
            stream.span(At::from_millis(1), At::from_secs(2))
        };
        let at = At(at.0.saturating_add(after.0));
        (at < last).then_some((at, of))
    }

    /// A random write of the requests before `last`.
    pub(super) fn due(&self, last: At, stream: &mut Stream) -> Option<DueWrite> {
        let mut dues: Vec<&DueWrite> = self.dues.iter().filter(|due| due.asked < last).collect();
        // Kills and expiries are rare and error-prone, so they are preferred.
        let seldom: fn(&DueWrite) -> bool = if stream.percent(50) {
            |due| due.kills
        } else {
            |due| due.writes == Family::Settled
        };
        if stream.percent(50) && dues.iter().any(|due| seldom(due)) {
            dues.retain(|due| seldom(due));
        }
        stream.pick(&dues).map(|due| (*due).clone())
    }

    /// A time before `last` at which two operations on one context compete.
    pub(super) fn rivals(&self, last: At, stream: &mut Stream) -> Option<At> {
        let at = stream.pick(&self.rivals).copied()?;
        (FORMED..last).contains(&at).then_some(at)
    }

    /// The end of a random job before `last`, and its driver. Drivers that get more jobs then are
    /// preferred.
    pub(super) fn end(&self, last: At, stream: &mut Stream) -> Option<(At, Target)> {
        let in_time = |end: &&End| (FORMED..last).contains(&end.at);
        let mut ends: Vec<&End> = self.ends.iter().filter(in_time).collect();
        if stream.percent(80) && ends.iter().any(|end| end.is_busy) {
            ends.retain(|end| end.is_busy);
        }
        let end = stream.pick(&ends)?;
        Some((end.at, end.driver.clone()))
    }
}

/// The writes that a request causes: first by the server that receives it, then by the holder, and
/// at its expiry if it is still undecided.
fn dues(request: &ScheduledRequest, hold: At) -> Vec<DueWrite> {
    let due = |by: &Target, writes| DueWrite {
        asked: request.at,
        at: request.at,
        by: by.clone(),
        writes,
        kills: matches!(request.what, Request::Kill { .. }),
    };
    match &request.what {
        Request::CreateContext { .. } | Request::DeleteContext { .. } => {
            let mut all = vec![
                due(&request.of, Family::Call),
                due(&Target::SingletonHost, Family::Context),
            ];
            if hold <= HELD {
                all.push(DueWrite {
                    at: At(request.at.0.saturating_add(hold.0)),
                    ..due(&request.of, Family::Settled)
                });
            }
            all
        }
        Request::Submit { adhoc: true, .. } => vec![
            due(&request.of, Family::Call),
            due(&Target::SingletonHost, Family::Context),
        ],
        Request::Submit { .. } | Request::Kill { .. } => vec![due(&request.of, Family::Job)],
        _ => Vec::new(),
    }
}

/// The times of context operations that another one on the same context follows closely. `workload`
/// must be sorted by time.
fn rivals(workload: &[ScheduledRequest]) -> Vec<At> {
    let call = |request: &ScheduledRequest| match &request.what {
        Request::CreateContext { context } | Request::DeleteContext { context } => {
            Some((request.at, context.clone()))
        }
        _ => None,
    };
    let calls: Vec<_> = workload.iter().filter_map(call).collect();
    let is_first = |(index, (at, context)): &(usize, &(At, String))| {
        let soon = At(at.0.saturating_add(RIVALS.0));
        let mut later = calls.iter().skip(index.saturating_add(1));
        later.any(|(other, name)| name == context && *other < soon)
    };
    let first = calls.iter().enumerate().filter(is_first);
    first.map(|(_, (at, _))| *at).collect()
}

/// The end of each job.
fn ends(workload: &[ScheduledRequest]) -> Vec<End> {
    let jobs: Vec<(At, &str, At)> = workload.iter().filter_map(submitted).collect();
    let end = |(at, context, lasts): &(At, &str, At)| {
        let end = At(at.0.saturating_add(lasts.0));
        let next = end..At(end.0.saturating_add(NEXT.0));
        End {
            at: end,
            driver: Target::DriverOf((*context).to_owned()),
            is_busy: jobs
                .iter()
                .any(|(at, other, _)| other == context && next.contains(at)),
        }
    };
    jobs.iter().map(end).collect()
}

/// The time, context and duration of a submission to a named context.
fn submitted(request: &ScheduledRequest) -> Option<(At, &str, At)> {
    match &request.what {
        Request::Submit {
            context,
            lasts,
            adhoc: false,
            ..
        } => Some((request.at, context.as_str(), *lasts)),
        _ => None,
    }
}

/// Whether the request creates a context if it succeeds.
const fn creates(what: &Request) -> bool {
    matches!(
        what,
        Request::CreateContext { .. } | Request::Submit { adhoc: true, .. }
    )
}

fn of(span: Duration) -> At {
    At::from_millis(u64::try_from(span.as_millis()).unwrap_or(u64::MAX / 1_000))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "only tests use it")]
mod tests {
    use super::*;

    /// They also stay near their limits.
    #[test]
    fn spans_often_end_after_timeouts() {
        let edges = Edges::new(&BTreeMap::new(), &[]);
        let min = At::from_millis(100);
        let max = At::from_secs(40);
        let mut stream = Stream::of(1, "test");
        let spans: Vec<_> = (0..1_000)
            .map(|_| edges.span(min, max, &mut stream))
            .collect();
        let room = At::from_secs(43);
        assert!(spans.iter().all(|span| (min..=room).contains(span)));
        let decided = At::from_secs(27);
        let after = spans
            .iter()
            .filter(|span| (decided..At::from_secs(30)).contains(span));
        assert!(
            after.count() > 20,
            "some end while a split is being decided"
        );
        assert!(
            edges.request(max, &mut stream).is_none(),
            "there is no request"
        );
    }

    #[test]
    fn close_operations_are_rivals() {
        let delete = |millis, context: &str| {
            let context = context.to_owned();
            let what = Request::DeleteContext { context };
            ScheduledRequest::new(At::from_millis(millis), Target::Oldest, what)
        };
        let requests = [(4_000, "c1"), (5_000, "c2"), (5_400, "c1"), (7_000, "c1")];
        let requests = requests.map(|(at, context)| delete(at, context));
        assert_eq!(rivals(&requests), [At::from_millis(4_000)]);
    }

    #[test]
    fn predicts_writes_and_job_ends() {
        let submit = |seconds, context: &str| {
            let what = Request::Submit {
                context: context.to_owned(),
                job: format!("j{seconds}"),
                lasts: At::from_secs(5),
                sync: false,
                fails: false,
                invalid: false,
                adhoc: false,
            };
            ScheduledRequest::new(At::from_secs(seconds), Target::Oldest, what)
        };
        let requests = [submit(4, "c1"), submit(8, "c2"), submit(10, "c1")];
        let edges = Edges::new(&BTreeMap::new(), &requests);
        let last = At::from_secs(60);
        let mut stream = Stream::of(1, "test");
        let due = edges.due(last, &mut stream).unwrap();
        assert_eq!((due.by, due.writes), (Target::Oldest, Family::Job));
        let busy: Vec<_> = edges.ends.iter().map(|end| end.is_busy).collect();
        assert_eq!(busy, [true, false, false]);
        let (at, driver) = edges.end(At::from_secs(10), &mut stream).unwrap();
        let first = Target::DriverOf("c1".to_owned());
        assert_eq!((at, driver), (At::from_secs(9), first));
    }
}
