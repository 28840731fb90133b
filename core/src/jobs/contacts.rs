//! The drivers whose heartbeats a server receives, directly or through another server (rule E8).

use super::purpose::NodeHandle;
use crate::gossip::Status;
use crate::identity::{ContextId, Identity, Incarnation, Role};
use crate::time::Time;
use crate::view::MemberView;
use crate::wire::Message;
use std::collections::BTreeMap;
use std::time::Duration;

/// At this many known drivers, disconnected ones are forgotten. A higher limit of contexts raises
/// it to [`DRIVERS_PER_CONTEXT`] for each.
pub(crate) const DRIVERS_MAX: usize = 4_096;
const DRIVERS_PER_CONTEXT: usize = 4;
/// The minimum interval between two reports of the same driver to the holder.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The known drivers. Every server tracks them; the holder uses them to detect lost drivers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contacts {
    drivers: BTreeMap<Incarnation, Contact>,
    /// The connected owner of each context, which gets hints of new jobs.
    owners: BTreeMap<ContextId, Identity>,
}

/// The liveness state of one driver.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contact {
    /// When its last heartbeat arrived, here or at another server.
    pub(crate) last_heartbeat: Time,
    pub(crate) linked: bool,
    /// When it was last reported, and to which holder.
    reported: Option<(Time, Incarnation)>,
    /// The last heartbeat that it sent to this server.
    heartbeat: Option<Heartbeat>,
}

/// A driver's heartbeat.
#[derive(Clone, Debug)]
pub(super) struct Heartbeat {
    pub(super) from: Identity,
    pub(super) sequence: u64,
    pub(super) context: ContextId,
    pub(super) context_name: String,
    pub(super) owns: bool,
}

/// The part of a context's name that a heartbeat carries.
pub(super) fn name_in_heartbeat(name: &str) -> &str {
    /// Texts in a message are limited to 256 bytes, and a character takes up to four.
    const NAME_CHARS_MAX: usize = 64;

    let cut = name.char_indices().nth(NAME_CHARS_MAX);
    cut.map_or(name, |(at, _)| name.split_at(at).0)
}

impl Contacts {
    pub(crate) fn get(&self, driver: Incarnation) -> Option<&Contact> {
        self.drivers.get(&driver)
    }

    pub(crate) fn driver_of(&self, context: &ContextId) -> Option<&Identity> {
        self.owners.get(context)
    }

    /// The context that a driver named in its heartbeats to this server.
    pub(super) fn context_of(&self, driver: Incarnation) -> Option<&ContextId> {
        Some(&self.get(driver)?.heartbeat.as_ref()?.context)
    }

    /// Records a heartbeat. Acknowledges it only if this server can reach the holder, which could
    /// otherwise declare the driver lost. Returns true if the driver was unknown or disconnected.
    pub(super) fn heartbeat(&mut self, node: &mut NodeHandle<'_>, heartbeat: Heartbeat) -> bool {
        let from = heartbeat.from.clone();
        let sequence = heartbeat.sequence;
        let linked = node.is_connected(&from);
        if self.context_of(from.incarnation) != Some(&heartbeat.context) {
            self.forget_owner(&from);
        }
        if heartbeat.owns && linked {
            self.owners.insert(heartbeat.context.clone(), from.clone());
        }
        let contact = self.note_heartbeat(node, from.incarnation);
        let was_linked = std::mem::replace(&mut contact.linked, linked);
        contact.heartbeat = Some(heartbeat);
        if node.reaches_holder() {
            let servers = node.members().to_vec();
            node.send(&from, Message::DriverHeard { sequence, servers });
            contact.report(node, from.incarnation);
        }
        !was_linked
    }

    /// Another member received a heartbeat of this driver.
    pub(super) fn reported(&mut self, node: &NodeHandle<'_>, by: &Identity, driver: Incarnation) {
        if node.members().contains(by) {
            self.note_heartbeat(node, driver);
        }
    }

    /// Marks a driver as disconnected. Returns true if the peer is a known driver.
    pub(super) fn disconnected(&mut self, peer: &Identity) -> bool {
        let Some(contact) = self.drivers.get_mut(&peer.incarnation) else {
            return false;
        };
        contact.linked = false;
        self.forget_owner(peer);
        true
    }

    fn forget_owner(&mut self, driver: &Identity) {
        if let Some(context) = self.context_of(driver.incarnation).cloned()
            && self.driver_of(&context) == Some(driver)
        {
            self.owners.remove(&context);
        }
    }

    /// The connected drivers, as members without a vote (E9).
    pub(super) fn views(&self) -> impl Iterator<Item = MemberView> {
        let linked = self.drivers.values().filter(|contact| contact.linked);
        let heartbeats = linked.filter_map(|contact| contact.heartbeat.as_ref());
        heartbeats.map(|heartbeat| MemberView {
            identity: heartbeat.from.clone(),
            role: Role::Driver,
            status: if heartbeat.owns {
                Status::Up
            } else {
                Status::Joining
            },
            age: None,
            reachable: true,
            version: String::new(),
            context: Some(heartbeat.context_name.clone()),
        })
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.drivers.len()
    }

    fn note_heartbeat(&mut self, node: &NodeHandle<'_>, driver: Incarnation) -> &mut Contact {
        let now = node.now();
        let max = DRIVERS_MAX.max(
            node.limits()
                .contexts_max
                .saturating_mul(DRIVERS_PER_CONTEXT),
        );
        if self.drivers.len() >= max && !self.drivers.contains_key(&driver) {
            // Drop lost drivers first. If that is not enough, also drop those that are connected
            // only to other servers.
            let lost_after = node.times().driver_lost_after;
            self.drivers.retain(|_, contact| {
                contact.linked || now.since(contact.last_heartbeat) < lost_after
            });
            if self.drivers.len() >= max {
                self.drivers.retain(|_, contact| contact.linked);
            }
        }
        let contact = self.drivers.entry(driver).or_default();
        contact.last_heartbeat = now;
        contact
    }
}

impl Contact {
    /// Reports the driver to the holder, if a report is due. The holder's timeout runs from the
    /// last heartbeat that any server reports. A driver exits a fifth of `driver-lost-after`
    /// earlier than the holder, so the report interval stays well below that margin.
    fn report(&mut self, node: &mut NodeHandle<'_>, driver: Incarnation) {
        let now = node.now();
        let pause = REPORT_INTERVAL.min(node.times().driver_lost_after / 10);
        let Some(holder) = node.holder().filter(|holder| *holder != node.me()).cloned() else {
            return;
        };
        let is_due = self
            .reported
            .is_none_or(|(at, to)| to != holder.incarnation || now >= at.after(pause));
        if is_due && node.is_connected(&holder) {
            self.reported = Some((now, holder.incarnation));
            node.send(&holder, Message::DriverSeen { driver });
        }
    }
}
