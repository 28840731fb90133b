//! Judges one downing against the ground truth.

use super::NAME;
use crate::oracle::CheckResult;
use crate::oracle::support::envelope::{CLOCK, NET, STORE};
use crate::oracle::support::facts::{Facts, Process};
use crate::oracle::support::report::{ensure, ensure_unless, excused, list};
use crate::oracle::support::truth::{Failure, Period, is_degraded, pairs};
use crate::schedule::delays::{extension, tolerated_stall};
use crate::trace::observation::NodeId;
use doyen_core::records::cluster::Roster;
use doyen_core::time::Time;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a connection may stay silent after its link works again.
const RECONNECT: Duration = Duration::from_secs(3);

/// A member of the replaced roster, as of the commit.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) process: Process,
    pub(super) joined: Time,
    pub(super) survives: bool,
}

/// A change of the roster that removed members.
#[derive(Debug)]
pub(super) struct Downing {
    /// The roster that it replaced.
    pub(super) roster: Roster,
    pub(super) members: Vec<Member>,
    pub(super) writer: NodeId,
    /// When a side first announced that it would replace this roster.
    pub(super) announced: Option<Time>,
    pub(super) sent: Time,
    pub(super) committed: Time,
}

/// A side's claim to survive, from weak to strong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Size(usize),
    Preferred,
}

impl Downing {
    pub(super) fn judge(&self, at: Time, facts: &Facts) -> CheckResult {
        let window = Window::of(self, facts);
        let is_victim = |member: &&Member| !member.survives && window.is_alive(member);
        let victims: Vec<_> = self.members.iter().filter(is_victim).collect();
        if victims.is_empty() {
            return Ok(());
        }
        if window.is_excused() {
            excused!(NAME, "own side", "wrong side");
            return Ok(());
        }
        let writer = facts.name_at(self.writer);
        let committed = self.committed;
        // No link was repaired, so sides only shrank: the first that fits has the strongest claim.
        let mut sides = window
            .moments()
            .into_iter()
            .map(|moment| window.side(self.writer, moment));
        let kept = sides.find(|side| !side.iter().any(is_victim));
        ensure!(
            NAME,
            at,
            kept.is_some(),
            "own side",
            "{writer} downed {} at {committed}, though its own side was {}",
            names(&victims),
            names(&window.side(self.writer, committed))
        );
        let mut kept = kept.unwrap_or_default();
        kept.retain(|member| member.survives || !member.process.is_alive());
        let rivals = victims.iter().filter_map(|victim| {
            let mut side = window.side(victim.process.node, committed);
            side.retain(|member| window.is_alive(member));
            side.iter()
                .any(|member| window.has_store(member))
                .then_some(side)
        });
        let best = rivals
            .max_by_key(|side| window.rank(side))
            .unwrap_or_default();
        let rank = window.rank(&best);
        ensure_unless!(
            window.is_overdue(),
            NAME,
            at,
            rank <= window.rank(&kept),
            "wrong side",
            "{writer} downed {} at {committed} from the side of {}, though the {} side of {} was alive and had the store",
            names(&victims),
            names(&kept),
            if rank == Rank::Preferred {
                "preferred"
            } else {
                "larger"
            },
            names(&best)
        );
        Ok(())
    }
}

fn names(members: &[&Member]) -> String {
    list(members.iter().map(|member| &member.process.name))
}

/// The time before a downing's commit in which a change may have gone unnoticed.
struct Window<'a> {
    downing: &'a Downing,
    facts: &'a Facts,
    from: Time,
}

impl<'a> Window<'a> {
    fn of(downing: &'a Downing, facts: &'a Facts) -> Self {
        let timeout = facts.times.unreachable_after();
        let starting = |from| Self {
            downing,
            facts,
            from,
        };
        let plain = starting(
            downing
                .sent
                .before(timeout + facts.times.member_heartbeat_interval() * 2),
        );
        let from = plain
            .from
            .before(plain.stalled(downing.writer).min(timeout));
        // The end that still receives heartbeats starts to count only when the other has marked it
        // unreachable.
        let longer = starting(from.before(timeout));
        if longer.has_new_one_way_link() {
            longer
        } else {
            starting(from)
        }
    }

    fn has_new_one_way_link(&self) -> bool {
        let truth = &self.facts.truth;
        pairs(&self.nodes(self.from)).any(|(a, b)| {
            let mut periods = truth.periods(Failure::Link(a, b), self.from, self.downing.committed);
            periods.any(|period| {
                period.from >= self.from && !truth.has(Failure::Link(b, a), period.from)
            })
        })
    }

    /// The members whose processes had not ended.
    fn running(&self, at: Time) -> impl Iterator<Item = &'a Member> {
        let members = self.downing.members.iter();
        members.filter(move |member| member.process.ended.is_none_or(|ended| at < ended))
    }

    fn nodes(&self, at: Time) -> Vec<NodeId> {
        self.running(at).map(|member| member.process.node).collect()
    }

    fn side(&self, node: NodeId, at: Time) -> Vec<&'a Member> {
        let is_linked =
            |member: &&Member| self.facts.truth.are_linked(node, member.process.node, at);
        self.running(at).filter(is_linked).collect()
    }

    /// The window's start, and each time in it at which a link broke.
    fn moments(&self) -> BTreeSet<Time> {
        let nodes = self.nodes(self.from);
        let broken = self
            .facts
            .truth
            .broken_links(&nodes, self.from, self.downing.committed);
        broken
            .map(|period| period.from.max(self.from))
            .chain([self.from])
            .collect()
    }

    fn rank(&self, side: &[&Member]) -> Rank {
        let identities = side.iter().map(|member| member.process.identity.clone());
        let writer = self.facts.name_at(self.downing.writer);
        let roster = &self.downing.roster;
        if self
            .facts
            .strategies
            .prefers(writer, roster, &identities.collect())
        {
            Rank::Preferred
        } else {
            Rank::Size(side.len())
        }
    }

    fn stalled(&self, node: NodeId) -> Duration {
        let from = self.from.before(RECONNECT);
        let until = self.downing.committed;
        let stalls = self.facts.truth.periods(Failure::Stall(node), from, until);
        stalls.map(Period::length).sum()
    }

    /// Whether the others had to take this member for alive.
    fn is_alive(&self, member: &Member) -> bool {
        member.process.is_alive()
            && !member.process.leaves
            && member.joined.after(RECONNECT) <= self.from
            && self.stalled(member.process.node) <= tolerated_stall(&self.facts.times)
    }

    fn has_store(&self, member: &Member) -> bool {
        let truth = &self.facts.truth;
        let times = &self.facts.times;
        let downing = self.downing;
        let noticeable = times.store_probe_interval() + times.store_timeout() * 2;
        let is_common = |outage: Period| {
            let mut writers =
                truth.periods(Failure::Store(downing.writer), outage.from, outage.until);
            writers.any(|own| {
                let stalls = truth.periods(Failure::Stall(downing.writer), own.from, own.until);
                own.until <= downing.sent
                    && own.length() >= noticeable + stalls.map(Period::length).sum::<Duration>()
                    && outage.until <= own.until.after(times.unreachable_after())
            })
        };
        let outage = Failure::Store(member.process.node);
        truth
            .periods(outage, self.from, downing.committed)
            .all(is_common)
    }

    /// Whether the writer has waited for other sides as long as it must, while it had the store.
    fn is_overdue(&self) -> bool {
        let sent = self.downing.sent;
        let outage = Failure::Store(self.downing.writer);
        self.downing.announced.is_some_and(|from| {
            let outages = self.facts.truth.periods(outage, from, sent);
            let within = |period: Period| period.until.min(sent).since(period.from.max(from));
            let without: Duration = outages.map(within).sum();
            sent.since(from).saturating_sub(without) >= extension(&self.facts.times) * 3
        })
    }

    fn is_excused(&self) -> bool {
        let facts = self.facts;
        let truth = &self.facts.truth;
        let until = self.downing.committed;
        let nodes = self.nodes(self.from);
        let lately = self.from.before(RECONNECT);
        let announced = lately.before(facts.times.downing_delay());
        let is_unusual = |member: &Member| {
            let node = member.process.node;
            let needs_store = !member.survives || node == self.downing.writer;
            let classes = NET | CLOCK | if needs_store { STORE } else { 0 };
            truth.with_own_settings.contains(&member.process.name)
                || is_degraded(facts, node, classes, announced, until)
        };
        truth.store_queues
            || self.running(self.from).any(is_unusual)
            || truth
                .broken_links(&nodes, lately, until)
                .any(|period| period.until <= until)
            || self
                .moments()
                .into_iter()
                .any(|at| truth.sides_overlap(&self.nodes(at), at))
    }
}
