//! When a driver that reaches the store through servers can count on it (rule V5).
//!
//! A check that needs a relayed driver to reach the store assumes a member that was reachable and
//! had the store throughout. With the default settings it allows 1 s for moving, 1 s more for each
//! exit or start of a server, and 4.2 s for each server that hangs, is partitioned or loses the
//! store.

use super::envelope::{CLOCK, Classes, DEATH, NET, ORDERLY, STOPPED, STORE};
use super::facts::Facts;
use crate::schedule::model::FaultKind;
use crate::trace::observation::NodeId;
use doyen_core::identity::Role;
use doyen_core::jobs::relay::Route;
use std::collections::BTreeSet;
use std::time::Duration;

/// What makes a running server useless to a driver.
const IMPAIRED: Classes = NET | STOPPED | CLOCK | STORE;
/// A driver's longest pause before it repeats an operation, or tries all servers again.
const BACKOFF: Duration = Duration::from_secs(1);
/// A driver has learnt of a new member, and has reconnected after a partition, within this time.
const SETTLED: Duration = Duration::from_secs(5);

/// For how long this driver may have been without the store within the last `span`, because it had
/// to move. `None` if nothing is promised: no member was usable throughout, or a server worked only
/// partly, which is no reason to leave it.
pub(crate) fn time_to_move(facts: &Facts, driver: NodeId, span: Duration) -> Option<Duration> {
    let at = facts.at;
    let settled = span + SETTLED;
    let is_spared = |node| facts.envelope.spared(at, settled, IMPAIRED, node);
    let has_member = facts.servers().any(|server| {
        let joined = facts.members_since.get(&server.identity.incarnation);
        joined.is_some_and(|joined| at.since(*joined) >= settled) && is_spared(server.node)
    });
    if facts.mixed || !has_member || !is_spared(driver) || facts.flooding.contains(&driver) {
        return None;
    }
    let recent = facts.envelope.disruptions().iter();
    let recent = recent.filter(|disruption| {
        // What a slow or lossy link has delayed still blocks its connection after the fault's end.
        let kind = disruption.index.and_then(|index| facts.faults.get(index));
        let lingers = matches!(kind, Some(FaultKind::Link { .. }));
        let within = if lingers { settled } else { span };
        disruption.until.is_none_or(|end| at.since(end) <= within)
    });
    let mut total = BACKOFF;
    for disruption in recent {
        let is_hit = |node| disruption.hits.contains(&node);
        let servers = facts
            .processes()
            .iter()
            .filter(|process| process.role == Role::Server);
        let hit: BTreeSet<_> = servers
            .map(|process| process.node)
            .filter(|node| is_hit(*node))
            .collect();
        let each = match disruption.index.and_then(|index| facts.faults.get(index)) {
            _ if hit.is_empty() => continue,
            None if disruption.classes & (DEATH | ORDERLY) != 0 => BACKOFF,
            None | Some(FaultKind::Cut { .. } | FaultKind::StoreAway { .. }) => {
                Route::timeout(&facts.times) * 2 + BACKOFF
            }
            // The pauses and deaths that it causes are counted by themselves.
            Some(_) if disruption.classes & (NET | STORE) == 0 => continue,
            Some(_) => return None,
        };
        total += each * u32::try_from(hit.len()).ok()?;
    }
    Some(total)
}
