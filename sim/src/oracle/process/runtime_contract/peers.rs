//! The runtime's contract for links and heartbeats.
//!
//! | check | assumes |
//! | --- | --- |
//! | the link to a process that ended goes down at once (S4) | no network fault; neither was paused |
//! | an incarnation's heartbeats arrive in order (R3) | no network fault; the receiver was not paused |

use super::{NAME, SOON};
use crate::oracle::CheckResult;
use crate::oracle::support::envelope;
use crate::oracle::support::facts::Facts;
use crate::oracle::support::report::ensure;
use crate::trace::observation::NodeId;
use doyen_core::identity::Incarnation;
use doyen_core::input::{Input, LinkEvent};
use doyen_core::time::Time;
use doyen_core::wire::Beat;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A connection may stay half-open for this long after a partition.
const HALF_OPEN: Duration = Duration::from_secs(15);
/// When a heartbeat connection is replaced, the old one's last heartbeat may arrive this late.
const OVERTAKEN: Duration = Duration::from_millis(100);

/// What the runtime reported to a process about its peers.
#[derive(Debug, Default)]
pub(super) struct Peers {
    linked: BTreeSet<Incarnation>,
    /// Each peer's highest heartbeat number, and when it arrived.
    heartbeats: BTreeMap<Incarnation, (u64, Time)>,
}

impl Peers {
    /// Checks an input of the process at `node`.
    pub(super) fn on_input(
        &mut self,
        at: Time,
        node: NodeId,
        input: &Input,
        facts: &Facts,
    ) -> CheckResult {
        match input {
            Input::Link(LinkEvent::Up { peer }) => {
                self.linked.insert(peer.incarnation);
            }
            Input::Link(LinkEvent::Down { peer }) => {
                self.linked.remove(&peer.incarnation);
            }
            Input::Beat(heartbeat) => self.check_heartbeat(at, node, heartbeat, facts)?,
            _ => {}
        }
        Ok(())
    }

    fn check_heartbeat(
        &mut self,
        at: Time,
        node: NodeId,
        heartbeat: &Beat,
        facts: &Facts,
    ) -> CheckResult {
        let (highest, arrived) = self
            .heartbeats
            .entry(heartbeat.from.incarnation)
            .or_default();
        if heartbeat.sequence > *highest {
            (*highest, *arrived) = (heartbeat.sequence, at);
            return Ok(());
        }
        ensure!(
            NAME,
            at,
            at.since(*arrived) <= OVERTAKEN
                || !was_connected(at, Duration::ZERO, facts)
                || !facts.envelope.spared(at, SOON, envelope::STOPPED, node),
            "old beat",
            "{} got heartbeat {} of {} after heartbeat {highest}",
            facts.name_at(node),
            heartbeat.sequence,
            heartbeat.from
        );
        Ok(())
    }

    /// Checks that every linked peer of `node` is alive or has only just ended.
    pub(super) fn are_alive(&self, at: Time, node: NodeId, facts: &Facts) -> CheckResult {
        for peer in self.linked.iter().filter_map(|peer| facts.process(*peer)) {
            let dead = peer.ended.map_or(Duration::ZERO, |ended| at.since(ended));
            let span = dead.saturating_add(HALF_OPEN);
            let ran = |node| facts.envelope.spared(at, span, envelope::STOPPED, node);
            ensure!(
                NAME,
                at,
                dead <= SOON || !was_connected(at, dead, facts) || !ran(node) || !ran(peer.node),
                "dead link",
                "{} was not notified that its link to {} is down, which ended {dead:.3?} ago",
                facts.name_at(node),
                peer.name
            );
        }
        Ok(())
    }
}

/// Whether the network had no fault within `span`, and no connection is still broken from before.
fn was_connected(at: Time, span: Duration, facts: &Facts) -> bool {
    let span = span.saturating_add(HALF_OPEN);
    let classes = envelope::NET | envelope::CLOCK;
    !facts.backs_up && facts.envelope.free_of(at, span, classes)
}
