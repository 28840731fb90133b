//! Which packets get through, and how long they take: partitions, firewalls, slow and lossy links. The
//! store is an end of paths like every process.

use super::random::{Purpose, Random, Streams};
use crate::trace::observation::NodeId;
use std::time::Duration;

/// An end of a path: the store, or a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Side(usize);

impl Side {
    /// The metadata store.
    pub const STORE: Self = Self(0);

    /// The side of a node.
    #[must_use]
    pub const fn of(node: NodeId) -> Self {
        Self(node.0 as usize + 1)
    }

    /// The node, unless it is the store.
    #[must_use]
    pub fn node(self) -> Option<NodeId> {
        let index = self.0.checked_sub(1)?;
        u16::try_from(index).ok().map(NodeId)
    }
}

/// Whether packets get through, one way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Path {
    /// Packets arrive.
    Open,
    /// Packets are dropped silently.
    Drops,
    /// Packets are refused on the way, with a reset.
    Refuses,
}

/// The quality of a link during a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quality {
    /// The added latency.
    pub latency: Duration,
    /// The max random latency on top of that.
    pub jitter: Duration,
    /// Lost packets per thousand.
    pub loss: u32,
    /// The length of a burst of losses.
    pub burst: u32,
    /// Duplicated heartbeats per thousand.
    pub duplicate: u32,
    /// Reordered heartbeats per thousand.
    pub reorder: u32,
}

/// The max delay of a duplicated or reordered heartbeat, in microseconds.
const HEARTBEAT_DELAY_MAX: u64 = 3_000_000;

/// What happens to a heartbeat on a bad link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BeatFate {
    /// It arrives in order.
    Once,
    /// It arrives, and a copy follows after this delay.
    Twice(Duration),
    /// It arrives after this delay, out of order.
    Late(Duration),
    /// It does not arrive.
    Lost,
}

#[derive(Clone, Debug)]
struct Row {
    drops: u16,
    refuses: u16,
    latency: Random,
    loss: Random,
    /// The remaining losses of the current burst.
    burst_left: u32,
}

struct BadLink {
    number: usize,
    from: Vec<Side>,
    to: Vec<Side>,
    quality: Quality,
}

/// All paths.
pub struct Paths {
    streams: Streams,
    rows: Vec<Vec<Row>>,
    /// The number of blocked paths, for a fast check of an intact network.
    cuts: usize,
    bad: Vec<BadLink>,
    /// How many faults keep the machine of each side suspended.
    asleep: Vec<u16>,
    sleepers: usize,
}

pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
/// A connection ends after this long without an acknowledgement (`TCP_USER_TIMEOUT`).
pub(crate) const USER_TIMEOUT: Duration = Duration::from_secs(5);
/// The first retransmission of TCP on Linux; each further one waits twice as long.
pub(super) const RETRANSMIT: Duration = Duration::from_millis(200);
/// The last retransmission gets through, after three seconds. One more would exceed
/// `TCP_USER_TIMEOUT`.
const RETRANSMITS_MAX: u32 = 4;

impl Paths {
    /// The paths of a network without nodes: only the store is there.
    #[must_use]
    pub fn new(streams: Streams) -> Self {
        let mut paths = Self {
            streams,
            rows: Vec::new(),
            cuts: 0,
            bad: Vec::new(),
            asleep: Vec::new(),
            sleepers: 0,
        };
        paths.add();
        paths
    }

    /// Adds a side that is connected with all others.
    pub fn add(&mut self) {
        let new = self.rows.len();
        let row = |streams: &Streams, from: usize, to: usize| Row {
            drops: 0,
            refuses: 0,
            latency: streams.stream(Purpose::Latency, from as u64, to as u64),
            loss: streams.stream(Purpose::Loss, from as u64, to as u64),
            burst_left: 0,
        };
        for (from, rows) in self.rows.iter_mut().enumerate() {
            rows.push(row(&self.streams, from, new));
        }
        let own = (0..=new).map(|to| row(&self.streams, new, to)).collect();
        self.rows.push(own);
        self.asleep.push(0);
    }

    /// Every side, the store first.
    pub fn sides(&self) -> impl Iterator<Item = Side> + use<> {
        (0..self.rows.len()).map(Side)
    }

    fn row(&mut self, from: Side, to: Side) -> Option<&mut Row> {
        self.rows.get_mut(from.0)?.get_mut(to.0)
    }

    /// Whether packets get from one to the other now.
    #[must_use]
    pub fn path(&self, from: Side, to: Side) -> Path {
        if self.cuts == 0 && self.sleepers == 0 {
            return Path::Open;
        }
        if self.is_asleep(from) || self.is_asleep(to) {
            return Path::Drops;
        }
        match self.rows.get(from.0).and_then(|rows| rows.get(to.0)) {
            Some(row) if row.drops > 0 => Path::Drops,
            Some(row) if row.refuses > 0 => Path::Refuses,
            Some(_) | None => Path::Open,
        }
    }

    /// Whether packets get there and back.
    #[must_use]
    pub fn is_open(&self, side: Side, other: Side) -> bool {
        self.path(side, other) == Path::Open && self.path(other, side) == Path::Open
    }

    /// Blocks a path one way. Each call needs its own [`Self::repair`].
    pub fn cut(&mut self, from: Side, to: Side, refuses: bool) {
        self.cuts = self.cuts.saturating_add(1);
        if let Some(row) = self.row(from, to) {
            let count = if refuses {
                &mut row.refuses
            } else {
                &mut row.drops
            };
            *count = count.saturating_add(1);
        }
    }

    /// Undoes one call of [`Self::cut`].
    pub fn repair(&mut self, from: Side, to: Side, refuses: bool) {
        self.cuts = self.cuts.saturating_sub(1);
        if let Some(row) = self.row(from, to) {
            let count = if refuses {
                &mut row.refuses
            } else {
                &mut row.drops
            };
            *count = count.saturating_sub(1);
        }
    }

    /// Suspends or resumes a machine.
    pub fn sleep(&mut self, side: Side, asleep: bool) {
        let Some(count) = self.asleep.get_mut(side.0) else {
            return;
        };
        if asleep {
            *count = count.saturating_add(1);
            self.sleepers = self.sleepers.saturating_add(1);
        } else {
            *count = count.saturating_sub(1);
            self.sleepers = self.sleepers.saturating_sub(1);
        }
    }

    /// Whether its machine is suspended.
    #[must_use]
    pub fn is_asleep(&self, side: Side) -> bool {
        self.asleep.get(side.0).is_some_and(|count| *count > 0)
    }

    /// Degrades links one way, until [`Self::better`] is called with the same number. An empty list
    /// means all sides.
    pub fn worse(&mut self, number: usize, from: Vec<Side>, to: Vec<Side>, quality: Quality) {
        self.bad.push(BadLink {
            number,
            from,
            to,
            quality,
        });
    }

    /// Undoes the calls of [`Self::worse`] with this number.
    pub fn better(&mut self, number: usize) {
        self.bad.retain(|bad| bad.number != number);
    }

    /// The latency of a packet, including its retransmissions.
    pub fn latency(&mut self, from: Side, to: Side) -> Duration {
        let worse = !self.bad.is_empty();
        let Some(row) = self.row(from, to) else {
            return Duration::ZERO;
        };
        let plain = row.latency.micros(100, 400);
        if worse {
            plain.saturating_add(self.bad_latency(from, to))
        } else {
            plain
        }
    }

    fn bad_latency(&mut self, from: Side, to: Side) -> Duration {
        let mut total = Duration::ZERO;
        let mut lost = 0;
        for quality in self.qualities(from, to) {
            while lost < RETRANSMITS_MAX && self.is_lost(from, to, &quality) {
                lost += 1;
            }
            let Some(row) = self.row(from, to) else {
                continue;
            };
            let jitter = row.latency.up_to(quality.jitter);
            total = total.saturating_add(quality.latency).saturating_add(jitter);
        }
        let waited = (0..lost).map(|k| RETRANSMIT.saturating_mul(1 << k)).sum();
        total.saturating_add(waited)
    }

    /// The active link faults on a path.
    pub(crate) fn qualities(&self, from: Side, to: Side) -> Vec<Quality> {
        let is_in = |sides: &[Side], side: Side| sides.is_empty() || sides.contains(&side);
        let hit = |bad: &&BadLink| is_in(&bad.from, from) && is_in(&bad.to, to);
        let hits = self.bad.iter().filter(hit);
        hits.map(|bad| bad.quality.clone()).collect()
    }

    fn is_lost(&mut self, from: Side, to: Side, quality: &Quality) -> bool {
        let burst = quality.burst.max(1);
        let Some(row) = self.row(from, to) else {
            return false;
        };
        if row.burst_left > 0 {
            row.burst_left -= 1;
            return true;
        }
        let begins = row.loss.below(1_000 * u64::from(burst)) < u64::from(quality.loss);
        if begins {
            row.burst_left = burst - 1;
        }
        begins
    }

    /// Draws what happens to a heartbeat.
    pub fn beat_fate(&mut self, from: Side, to: Side) -> BeatFate {
        if self.bad.is_empty() {
            return BeatFate::Once;
        }
        for quality in self.qualities(from, to) {
            if self.is_lost(from, to, &quality) {
                return BeatFate::Lost;
            }
            let Some(row) = self.row(from, to) else {
                continue;
            };
            if row.loss.permille(quality.duplicate) {
                return BeatFate::Twice(row.loss.micros(10, HEARTBEAT_DELAY_MAX));
            }
            if row.loss.permille(quality.reorder) {
                return BeatFate::Late(row.loss.micros(1_000, HEARTBEAT_DELAY_MAX));
            }
        }
        BeatFate::Once
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    const A: Side = Side(1);
    const B: Side = Side(2);

    fn paths() -> Paths {
        let mut paths = Paths::new(Streams::new(1, &BTreeMap::new()));
        paths.add();
        paths.add();
        paths
    }

    #[test]
    fn every_cut_needs_its_repair() {
        let mut paths = paths();
        paths.cut(A, B, false);
        paths.cut(A, B, true);
        assert_eq!(paths.path(A, B), Path::Drops);
        assert_eq!(paths.path(B, A), Path::Open);
        assert!(!paths.is_open(B, A));
        paths.repair(A, B, false);
        assert_eq!(paths.path(A, B), Path::Refuses);
        paths.repair(A, B, true);
        assert!(paths.is_open(A, B));
    }

    #[test]
    fn suspended_machine_is_unreachable() {
        let mut paths = paths();
        paths.sleep(A, true);
        assert_eq!(paths.path(A, Side::STORE), Path::Drops);
        assert_eq!(paths.path(B, A), Path::Drops);
        assert_eq!(paths.path(B, Side::STORE), Path::Open);
        paths.sleep(A, false);
        assert!(paths.is_open(A, B));
    }

    /// Seed 20190424: with three link faults at once, a message was retransmitted for half a
    /// minute.
    #[test]
    fn retransmission_ends_before_user_timeout() {
        let mut paths = paths();
        let quality = Quality {
            latency: Duration::ZERO,
            jitter: Duration::ZERO,
            loss: 900,
            burst: 20,
            duplicate: 0,
            reorder: 0,
        };
        for number in 0..3 {
            paths.worse(number, Vec::new(), Vec::new(), quality.clone());
        }
        let longest = (0..1_000).map(|_| paths.latency(A, B)).max();
        let longest = longest.unwrap_or_default().as_millis();
        assert!((3_000..3_001).contains(&longest), "{longest} ms");
    }

    #[test]
    fn loss_rate_and_bursts() {
        let mut paths = paths();
        let quality = Quality {
            latency: Duration::ZERO,
            jitter: Duration::ZERO,
            loss: 200,
            burst: 5,
            duplicate: 0,
            reorder: 0,
        };
        paths.worse(0, vec![A], Vec::new(), quality);
        let fates: Vec<_> = (0..10_000).map(|_| paths.beat_fate(A, B)).collect();
        let lost = fates.iter().filter(|fate| **fate == BeatFate::Lost).count();
        assert!((1_300..2_400).contains(&lost), "{lost}");
        let runs = fates.windows(2).filter(|w| w[0] != w[1]).count() / 2;
        assert!(lost / runs.max(1) >= 4, "{lost} in {runs} bursts");
        assert_eq!(paths.beat_fate(B, A), BeatFate::Once);
    }
}
