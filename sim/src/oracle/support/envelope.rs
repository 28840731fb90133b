//! The disruptions of a run, against which oracles check their assumptions.
//!
//! A disruption is a fault of the schedule, or the start, stop or death of a process. The latter
//! count by themselves, because a crash point is armed long before it fires. The store's distance is
//! one too, so that the oracles of speed treat it like the fault `store-slow`.

use crate::schedule::model::{Fault, FaultKind, Schedule};
use crate::schedule::properties::{Tag, Targets, Timing};
use crate::trace::observation::NodeId;
use doyen_core::time::Time;
use std::time::Duration;

pub use crate::schedule::properties::{
    ANY, CLOCK, Classes, DEATH, LAUNCH, NET, ORDERLY, SELF, STOPPED, STORE,
};

/// The time to reconnect after a partition: TCP retransmits with back-off, and an abandoned
/// connection is dialled again.
const RECONNECT: Duration = Duration::from_secs(8);

/// One disruption.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disruption {
    /// Its fault's index in the schedule; `None` for the start, end or pause of a process, and for the
    /// store's distance.
    pub index: Option<usize>,
    /// What it affects.
    pub classes: Classes,
    /// The nodes that it hits; empty for all.
    pub hits: Vec<NodeId>,
    /// Its start.
    pub from: Time,
    /// Its end; `None` while it lasts.
    pub until: Option<Time>,
}

/// What is known of a scheduled fault before it starts.
#[derive(Clone, Copy, Debug)]
struct Kind {
    classes: Classes,
    /// It has a duration.
    lasts: bool,
    /// It changes nothing between its start and its end.
    stays: bool,
    /// It strikes repeatedly, and may hit other nodes later.
    repeats: bool,
    /// It degrades a link of every process, though its hits are only the named ends.
    reaches_all: bool,
}

/// The disruptions of a run.
#[derive(Clone, Debug, Default)]
pub struct Envelope {
    kinds: Vec<Kind>,
    disruptions: Vec<Disruption>,
}

impl Envelope {
    /// The envelope of a schedule with these faults.
    #[must_use]
    pub fn new(faults: &[Fault]) -> Self {
        Self {
            kinds: faults
                .iter()
                .map(|fault| Kind {
                    classes: fault.kind.classes(),
                    lasts: fault.lasts(),
                    stays: fault.kind.is(Tag::Steady),
                    repeats: fault.kind.properties().timing == Timing::Repeating,
                    reaches_all: matches!(
                        fault.kind.properties().targets,
                        Targets::Links(from, to) if from.is_empty() || to.is_empty()
                    ),
                })
                .collect(),
            disruptions: Vec::new(),
        }
    }

    /// The envelope at the start of a run.
    pub(crate) fn of(schedule: &Schedule) -> Self {
        let mut envelope = Self::new(&schedule.faults);
        if !schedule.longest_round_trip().is_zero() {
            envelope.add(None, STORE, Vec::new(), Time::ZERO, None);
        }
        envelope
    }

    /// All disruptions so far, by start time.
    #[must_use]
    pub fn disruptions(&self) -> &[Disruption] {
        &self.disruptions
    }

    /// Records that a scheduled fault starts or ends.
    pub fn fault(&mut self, at: Time, index: usize, begins: bool, hits: &[NodeId]) {
        let unknown = Kind {
            classes: ANY,
            lasts: true,
            stays: false,
            repeats: true,
            reaches_all: true,
        };
        let kind = self.kinds.get(index).copied().unwrap_or(unknown);
        if begins {
            let until = (!kind.lasts).then_some(at);
            let hits = if kind.repeats {
                Vec::new()
            } else {
                hits.to_vec()
            };
            self.add(Some(index), kind.classes, hits, at, until);
        } else {
            let open = |disruption: &&mut Disruption| disruption.index == Some(index);
            for disruption in self.disruptions.iter_mut().filter(open) {
                disruption.until = Some(at);
            }
        }
    }

    /// Records that a process started, stopped or died.
    pub fn moment(&mut self, at: Time, classes: Classes, node: NodeId) {
        self.add(None, classes, vec![node], at, Some(at));
    }

    /// Records that a process is paused or resumed.
    pub fn paused(&mut self, at: Time, node: NodeId, paused: bool) {
        if paused {
            self.add(None, STOPPED, vec![node], at, None);
        } else {
            let open = |disruption: &&mut Disruption| {
                disruption.index.is_none()
                    && disruption.until.is_none()
                    && disruption.hits == [node]
            };
            for disruption in self.disruptions.iter_mut().filter(open) {
                disruption.until = Some(at);
            }
        }
    }

    /// Ends all disruptions.
    pub fn heal(&mut self, at: Time) {
        for disruption in self
            .disruptions
            .iter_mut()
            .filter(|disruption| disruption.until.is_none())
        {
            disruption.until = Some(at);
        }
    }

    /// Whether no disruption of these classes was active within `span` before `at`.
    #[must_use]
    pub fn free_of(&self, at: Time, span: Duration, classes: Classes) -> bool {
        !self.any(at, span, classes, |_| true)
    }

    /// Whether no disruption of these classes hit `node` within `span` before `at`.
    #[must_use]
    pub fn spared(&self, at: Time, span: Duration, classes: Classes, node: NodeId) -> bool {
        !self.any(at, span, classes, |disruption| {
            disruption.hits.is_empty() || disruption.hits.contains(&node)
        })
    }

    /// Whether no network fault hit `node` or degraded one of its links within `span` before `at`.
    pub(crate) fn links_spared(&self, at: Time, span: Duration, node: NodeId) -> bool {
        let reaches_all = |disruption: &Disruption| {
            let kind = disruption.index.and_then(|index| self.kinds.get(index));
            kind.is_some_and(|kind| kind.reaches_all)
        };
        self.spared(at, span, NET, node) && !self.any(at, span, NET, reaches_all)
    }

    /// Whether nothing changed within `span`: only lasting partitions and deaths are active, and
    /// earlier disruptions ended long enough ago to reconnect.
    #[must_use]
    pub fn is_steady(&self, at: Time, span: Duration) -> bool {
        self.disruptions.iter().all(|disruption| {
            let kind = disruption.index.and_then(|index| self.kinds.get(index));
            let stays = kind.is_some_and(|kind| kind.stays);
            let over = disruption.until.map(|until| until.after(RECONNECT));
            let changed = over.or(stays.then_some(disruption.from));
            changed.is_some_and(|changed| changed.after(span) < at)
        })
    }

    /// Whether no disruption of these classes started or ended within `span`.
    #[must_use]
    pub fn is_unchanged(&self, at: Time, span: Duration, classes: Classes) -> bool {
        let of = self
            .disruptions
            .iter()
            .filter(|disruption| disruption.classes & classes != 0);
        let repeats = |disruption: &Disruption| {
            let kind = disruption.index.and_then(|index| self.kinds.get(index));
            kind.is_some_and(|kind| kind.repeats)
        };
        let changed = of.map(|disruption| match disruption.until {
            Some(until) => until.after(RECONNECT),
            None if repeats(disruption) => at,
            None => disruption.from,
        });
        changed.fold(Time::ZERO, Time::max).after(span) < at
    }

    /// The start of the current quiet period, which may be the start of the run. `None` during a
    /// disruption.
    #[must_use]
    pub fn calm_since(&self) -> Option<Time> {
        let mut last = Time::ZERO;
        for disruption in &self.disruptions {
            last = last.max(disruption.until?);
        }
        Some(last)
    }

    /// When the last injected fault ended, whatever processes have done by themselves since.
    #[must_use]
    pub fn healed_since(&self) -> Option<Time> {
        let mut last = Time::ZERO;
        let outside = self
            .disruptions
            .iter()
            .filter(|disruption| disruption.classes & SELF == 0);
        for disruption in outside {
            last = last.max(disruption.until?);
        }
        Some(last)
    }

    /// The start of the current series of disruptions less than `gap` apart. `None` in a quiet
    /// period.
    #[must_use]
    pub fn disrupted_since(&self, at: Time, gap: Duration) -> Option<Time> {
        let mut since: Option<Time> = None;
        let mut until = Time::ZERO;
        for disruption in &self.disruptions {
            if since.is_none() || disruption.from > until.after(gap) {
                since = Some(disruption.from);
            }
            until = until.max(disruption.until.unwrap_or(at));
        }
        since.filter(|_| at <= until.after(gap))
    }

    fn any(
        &self,
        at: Time,
        span: Duration,
        classes: Classes,
        hits: impl Fn(&Disruption) -> bool,
    ) -> bool {
        self.disruptions.iter().any(|disruption| {
            disruption.classes & classes != 0
                && disruption.until.is_none_or(|until| until.after(span) >= at)
                && hits(disruption)
        })
    }

    fn add(
        &mut self,
        index: Option<usize>,
        classes: Classes,
        hits: Vec<NodeId>,
        from: Time,
        until: Option<Time>,
    ) {
        self.disruptions.push(Disruption {
            index,
            classes,
            hits,
            from,
            until,
        });
    }
}

/// What a kind of fault affects.
#[must_use]
pub fn classes(kind: &FaultKind) -> Classes {
    kind.classes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::model::{At, Rest, Target, Topology};

    const fn at(seconds: u64) -> Time {
        Time::from_millis(seconds * 1_000)
    }

    fn fault(kind: FaultKind, until: Option<u64>) -> Fault {
        Fault {
            at: At::default(),
            until: until.map(At::from_secs),
            kind,
            rest: Rest::new(),
        }
    }

    fn pause() -> Fault {
        let target = Target::Oldest;
        fault(FaultKind::Pause { target }, Some(9))
    }

    #[test]
    fn quiet_period_follows_last_disruption() {
        let mut envelope = Envelope::new(&[pause(), pause()]);
        assert_eq!(envelope.calm_since(), Some(Time::ZERO));
        envelope.fault(at(1), 0, true, &[NodeId(1)]);
        envelope.fault(at(2), 1, true, &[NodeId(2)]);
        envelope.fault(at(3), 0, false, &[]);
        assert_eq!(envelope.calm_since(), None);
        envelope.heal(at(5));
        assert_eq!(envelope.calm_since(), Some(at(5)));
    }

    #[test]
    fn flapping_is_constant_change() {
        let cut = FaultKind::Cut {
            topology: Topology::MajoritiesRing,
            refuses: false,
        };
        let flap = FaultKind::Flap {
            topology: Topology::MajoritiesRing,
            refuses: false,
            period: At::from_secs(30),
            cut: At::from_secs(28),
        };
        for (kind, unchanged) in [(cut, true), (flap, false)] {
            let mut envelope = Envelope::new(&[fault(kind, Some(60))]);
            envelope.fault(at(1), 0, true, &[NodeId(1)]);
            let second = Duration::from_secs(1);
            assert_eq!(envelope.is_unchanged(at(20), second, NET), unchanged);
        }
    }

    #[test]
    fn other_nodes_are_spared() {
        let mut envelope = Envelope::new(&[pause()]);
        envelope.fault(at(1), 0, true, &[NodeId(1)]);
        let second = Duration::from_secs(1);
        assert!(!envelope.spared(at(2), second, STOPPED, NodeId(1)));
        assert!(envelope.spared(at(2), second, STOPPED, NodeId(2)));
        assert!(envelope.spared(at(2), second, NET, NodeId(1)));
        envelope.fault(at(3), 0, false, &[]);
        assert!(!envelope.free_of(at(4), second, ANY));
        assert!(envelope.free_of(at(5), second, ANY));
    }

    #[test]
    fn unnamed_link_end_degrades_all() {
        let named = || vec![Target::Oldest];
        for (from, to, spared) in [
            (named(), named(), true),
            (named(), vec![], false),
            (vec![], named(), false),
        ] {
            let link = FaultKind::Link {
                from,
                to,
                latency: At::from_secs(1),
                jitter: At::default(),
                loss: 0,
                burst: 0,
                duplicate: 0,
                reorder: 0,
            };
            let mut envelope = Envelope::new(&[fault(link, Some(3))]);
            envelope.fault(at(1), 0, true, &[NodeId(1)]);
            let second = Duration::from_secs(1);
            assert!(!envelope.links_spared(at(2), second, NodeId(1)));
            assert_eq!(envelope.links_spared(at(2), second, NodeId(2)), spared);
            envelope.fault(at(3), 0, false, &[]);
            assert!(envelope.links_spared(at(5), second, NodeId(2)));
        }
    }

    #[test]
    fn partition_is_steady_unlike_pause() {
        let second = Duration::from_secs(1);
        let topology = Topology::Isolate(vec![Target::Oldest]);
        let cut = FaultKind::Cut {
            topology,
            refuses: false,
        };
        let mut envelope = Envelope::new(&[fault(cut, Some(9)), pause()]);
        envelope.fault(at(1), 0, true, &[NodeId(1)]);
        assert!(!envelope.is_steady(at(2), second));
        assert!(envelope.is_steady(at(3), second));
        envelope.fault(at(4), 0, false, &[]);
        assert!(!envelope.is_steady(at(12), second));
        assert!(envelope.is_steady(at(14), second));
        envelope.fault(at(15), 1, true, &[NodeId(1)]);
        assert!(!envelope.is_steady(at(40), second));
    }

    #[test]
    fn instant_fault_does_not_last() {
        let target = Target::Oldest;
        let mut envelope = Envelope::new(&[fault(FaultKind::Leave { target }, None)]);
        envelope.fault(at(1), 0, true, &[NodeId(1)]);
        assert_eq!(envelope.calm_since(), Some(at(1)));
    }

    #[test]
    fn close_disruptions_form_one_series() {
        let mut envelope = Envelope::new(&[pause(), pause()]);
        let gap = Duration::from_secs(5);
        assert_eq!(envelope.disrupted_since(at(1), gap), None);
        envelope.fault(at(10), 0, true, &[]);
        envelope.fault(at(12), 0, false, &[]);
        envelope.fault(at(15), 1, true, &[]);
        envelope.fault(at(16), 1, false, &[]);
        assert_eq!(envelope.disrupted_since(at(20), gap), Some(at(10)));
        assert_eq!(envelope.disrupted_since(at(30), gap), None);
    }

    /// It still ends a quiet period.
    #[test]
    fn self_restart_is_no_injected_fault() {
        let mut envelope = Envelope::new(&[]);
        envelope.moment(at(1), DEATH, NodeId(1));
        envelope.moment(at(5), ORDERLY | SELF, NodeId(1));
        assert_eq!(envelope.calm_since(), Some(at(5)));
        assert_eq!(envelope.healed_since(), Some(at(1)));
    }

    #[test]
    fn partition_naming_store_affects_it() {
        let sides = vec![vec![Target::Oldest], vec![Target::Store]];
        let topology = Topology::Sides(sides);
        let cut = FaultKind::Cut {
            topology,
            refuses: false,
        };
        assert_eq!(classes(&cut), NET | STORE);
    }
}
