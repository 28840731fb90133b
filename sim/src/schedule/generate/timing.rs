//! Critical moments for faults: the protocol's timeouts, and client requests.

use super::stream::Stream;
use super::warm_up::FORMED;
use crate::schedule::model::{Ask, At, Family, Request, Setting, Target};
use crate::schedule::settings;
use doyen_core::config::Config;
use std::collections::BTreeMap;
use std::time::Duration;

/// A call that is held for longer is decided by somebody before its time is over.
const HELD: At = At::from_secs(8);
/// Whoever submits a job so soon after the end of another one wants its slot.
const NEXT: At = At::from_secs(4);
/// Two calls about one context that come so close to each other may be decided together.
const RIVALS: At = At::from_millis(1_500);

/// A write that an ask leads to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Due {
    /// When it was asked.
    pub(super) asked: At,
    /// When it is written, if all goes well.
    pub(super) at: At,
    /// Who writes it.
    pub(super) by: Target,
    /// What is written.
    pub(super) writes: Family,
    /// A job is to be killed.
    kills: bool,
}

/// The end of a job that runs at once.
#[derive(Clone, Debug, PartialEq, Eq)]
struct End {
    at: At,
    driver: Target,
    /// More jobs come to the same driver then.
    is_busy: bool,
}

/// The moments of one run.
#[derive(Clone, Debug, Default)]
pub(super) struct Edges {
    /// After so long something of the protocol is due; the last is the loss of a driver.
    spans: Vec<At>,
    /// When somebody asks something, and of whom.
    asks: Vec<(At, Target)>,
    /// When somebody asks for a context, and so for a driver.
    creations: Vec<At>,
    /// What is written about the asks.
    dues: Vec<Due>,
    /// When two calls begin that come close to each other and are about one context.
    rivals: Vec<At>,
    ends: Vec<End>,
}

impl Edges {
    pub(super) fn new(common: &BTreeMap<String, Setting>, workload: &[Ask]) -> Self {
        let mut config = Config::new(Vec::new());
        let applied = settings::apply(&mut config, common);
        debug_assert!(applied.is_ok(), "drawn settings are valid");
        let times = &config.times;
        let split = times.detection.saturating_add(times.stable_after);
        let spans = [
            times.vacant_after,
            times.claim_after,
            times.claim_after.saturating_add(times.challenge_wait),
            times.hung_after,
            times.detection,
            times.stable_after,
            split,
            split.saturating_add(times.witness_delay),
            times.refound_after,
            times.leave_bound,
            times.gateway_hold,
            times.driver_take,
            times.driver_lost_after.saturating_mul(4) / 5,
            times.driver_lost_after,
        ];
        Self {
            spans: spans.map(of).to_vec(),
            asks: workload
                .iter()
                .map(|ask| (ask.at, ask.of.clone()))
                .collect(),
            creations: workload
                .iter()
                .filter(|ask| creates(&ask.what))
                .map(|ask| ask.at)
                .collect(),
            dues: workload
                .iter()
                .flat_map(|ask| dues(ask, of(times.gateway_hold)))
                .filter(|due| due.asked >= FORMED)
                .collect(),
            rivals: rivals(workload),
            ends: ends(workload),
        }
    }

    /// How long something lasts: anything in these bounds, or a little longer than something of the
    /// protocol takes.
    pub(super) fn span(&self, least: At, most: At, stream: &mut Stream) -> At {
        let within: Vec<At> = self
            .spans
            .iter()
            .copied()
            .filter(|span| (least..=most).contains(span))
            .collect();
        if !within.is_empty() && stream.percent(40) {
            let edge = stream.pick(&within).copied().unwrap_or(least);
            let more = stream.span(At::from_millis(1), At::from_secs(3));
            return At(edge.0.saturating_add(more.0));
        }
        stream.span(least, most)
    }

    /// How long a driver is unheard: anything, or until it gives up, or is given up.
    pub(super) fn unheard(&self, least: At, most: At, stream: &mut Stream) -> At {
        let given_up = self.spans.last().copied().filter(|span| *span <= most);
        match given_up {
            Some(span) if stream.percent(60) => {
                let span = if stream.percent(50) {
                    At(span.0 / 5 * 4)
                } else {
                    span
                };
                // At times long enough for what should have ended by then to be seen.
                let longest = At::from_secs(if stream.percent(30) { 15 } else { 4 });
                let more = stream.span(At::from_millis(100), longest);
                At(span.0.saturating_add(more.0))
            }
            Some(_) | None => self.span(least, most, stream),
        }
    }

    /// When somebody asks for a context, mostly, before that time.
    pub(super) fn creation(&self, last: At, stream: &mut Stream) -> Option<At> {
        let at = stream.pick(&self.creations).copied()?;
        (at < last && stream.percent(70)).then_some(at)
    }

    /// One of the asks before that time: a moment while it is worked on, and of whom it is.
    pub(super) fn ask(&self, last: At, stream: &mut Stream) -> Option<(At, Target)> {
        let (at, of) = stream.pick(&self.asks)?.clone();
        // What begins with an ask is there for the first thing that is done about it.
        let after = if stream.percent(50) {
            At(0)
        } else {
            stream.span(At::from_millis(1), At::from_secs(2))
        };
        let at = At(at.0.saturating_add(after.0));
        (at < last).then_some((at, of))
    }

    /// One of the writes that are asked for before that time.
    pub(super) fn due(&self, last: At, stream: &mut Stream) -> Option<Due> {
        let mut dues: Vec<&Due> = self.dues.iter().filter(|due| due.asked < last).collect();
        // There are few of these, and much can go wrong with them.
        let seldom: fn(&Due) -> bool = if stream.percent(50) {
            |due| due.kills
        } else {
            |due| due.writes == Family::Settled
        };
        if stream.percent(50) && dues.iter().any(|due| seldom(due)) {
            dues.retain(|due| seldom(due));
        }
        stream.pick(&dues).map(|due| (*due).clone())
    }

    /// When two calls about one context come together before that time.
    pub(super) fn rivals(&self, last: At, stream: &mut Stream) -> Option<At> {
        let at = stream.pick(&self.rivals).copied()?;
        (FORMED..last).contains(&at).then_some(at)
    }

    /// When a job ends before that time, and at which driver; mostly one that gets more jobs then.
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

/// What is written about an ask: first by whom it is asked of, then by the holder; and at the end of
/// its time, if nobody has decided by then.
fn dues(ask: &Ask, hold: At) -> Vec<Due> {
    let due = |by: &Target, writes| Due {
        asked: ask.at,
        at: ask.at,
        by: by.clone(),
        writes,
        kills: matches!(ask.what, Request::Kill { .. }),
    };
    match &ask.what {
        Request::CreateContext { .. } | Request::DeleteContext { .. } => {
            let mut all = vec![
                due(&ask.of, Family::Call),
                due(&Target::SingletonHost, Family::Context),
            ];
            if hold <= HELD {
                all.push(Due {
                    at: At(ask.at.0.saturating_add(hold.0)),
                    ..due(&ask.of, Family::Settled)
                });
            }
            all
        }
        Request::Submit { adhoc: true, .. } => vec![
            due(&ask.of, Family::Call),
            due(&Target::SingletonHost, Family::Context),
        ],
        Request::Submit { .. } | Request::Kill { .. } => vec![due(&ask.of, Family::Job)],
        _ => Vec::new(),
    }
}

/// When a call is made that another one about the same context follows soon. The asks are in order of time.
fn rivals(workload: &[Ask]) -> Vec<At> {
    let call = |ask: &Ask| match &ask.what {
        Request::CreateContext { context } | Request::DeleteContext { context } => {
            Some((ask.at, context.clone()))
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
fn ends(workload: &[Ask]) -> Vec<End> {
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

/// When a job is submitted, to which context, and how long it runs.
fn submitted(ask: &Ask) -> Option<(At, &str, At)> {
    match &ask.what {
        Request::Submit {
            context,
            lasts,
            adhoc: false,
            ..
        } => Some((ask.at, context.as_str(), *lasts)),
        _ => None,
    }
}

/// Whether a context is made for a request, if all goes well.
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

    #[test]
    fn spans_stay_near_their_bounds_and_often_end_after_something_is_due() {
        let edges = Edges::new(&BTreeMap::new(), &[]);
        let (least, most) = (At::from_millis(100), At::from_secs(40));
        let mut stream = Stream::of(1, "test");
        let spans: Vec<_> = (0..1_000)
            .map(|_| edges.span(least, most, &mut stream))
            .collect();
        let room = At::from_secs(43);
        assert!(spans.iter().all(|span| (least..=room).contains(span)));
        let decided = At::from_secs(27);
        let after = spans
            .iter()
            .filter(|span| (decided..At::from_secs(30)).contains(span));
        assert!(
            after.count() > 20,
            "some end while a split is being decided"
        );
        assert!(edges.ask(most, &mut stream).is_none(), "nobody asks");
    }

    #[test]
    fn two_calls_about_one_context_are_rivals_when_they_come_close_to_each_other() {
        let delete = |millis, context: &str| {
            let context = context.to_owned();
            let what = Request::DeleteContext { context };
            Ask::new(At::from_millis(millis), Target::Oldest, what)
        };
        let asks = [(4_000, "c1"), (5_000, "c2"), (5_400, "c1"), (7_000, "c1")];
        let asks = asks.map(|(at, context)| delete(at, context));
        assert_eq!(rivals(&asks), [At::from_millis(4_000)]);
    }

    #[test]
    fn what_is_asked_is_written_and_a_job_ends_as_the_next_one_comes() {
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
            Ask::new(At::from_secs(seconds), Target::Oldest, what)
        };
        let asks = [submit(4, "c1"), submit(8, "c2"), submit(10, "c1")];
        let edges = Edges::new(&BTreeMap::new(), &asks);
        let (last, mut stream) = (At::from_secs(60), Stream::of(1, "test"));
        let due = edges.due(last, &mut stream).unwrap();
        assert_eq!((due.by, due.writes), (Target::Oldest, Family::Job));
        let busy: Vec<_> = edges.ends.iter().map(|end| end.is_busy).collect();
        assert_eq!(busy, [true, false, false]);
        let (at, driver) = edges.end(At::from_secs(10), &mut stream).unwrap();
        let first = Target::DriverOf("c1".to_owned());
        assert_eq!((at, driver), (At::from_secs(9), first));
    }
}
