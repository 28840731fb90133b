//! The table of links to peers, and of the addresses that are dialled.

use bytes::Bytes;
use doyen_core::identity::{Address, Identity};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::{Notify, mpsc};
use tokio_util::sync::CancellationToken;

/// The side that opened a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    /// This process.
    Dialled,
    /// The peer.
    Accepted,
}

/// One connection of the main lane.
pub(crate) struct Link {
    /// The side that opened it.
    pub(crate) direction: Direction,
    /// Whether membership was proved on it.
    pub(crate) proved: bool,
    /// Frames to send.
    pub(crate) queue: mpsc::Sender<Bytes>,
    /// Ends it.
    pub(crate) token: CancellationToken,
}

struct Dialler {
    token: CancellationToken,
    wake: Arc<Notify>,
}

/// The result of adding a link.
pub(crate) struct Entry {
    /// Its number.
    pub(crate) id: u64,
    /// Whether it is the only open link to that incarnation.
    pub(crate) first: bool,
}

/// Links by incarnation, and diallers by address. An incarnation has at most one link in each
/// direction.
#[derive(Default)]
pub(crate) struct Table {
    links: BTreeMap<Identity, BTreeMap<u64, Link>>,
    diallers: BTreeMap<Address, Dialler>,
    last_id: u64,
}

impl Table {
    /// Adds a link. The side that opened it considers an older link of the same direction dead, so
    /// that one is closed and replaced without an event.
    pub(crate) fn enter(&mut self, peer: &Identity, link: Link) -> Entry {
        self.last_id = self.last_id.saturating_add(1);
        let id = self.last_id;
        let links = self.links.entry(peer.clone()).or_default();
        // A link that is closing may have been without proof and carried few messages, so its
        // successor is reported as a new link.
        let first = links.values().all(|old| old.token.is_cancelled());
        links.retain(|_, old| {
            let stays = old.direction != link.direction;
            if !stays {
                old.token.cancel();
            }
            stays
        });
        links.insert(id, link);
        Entry { id, first }
    }

    /// Removes a link, and returns whether it was the last one to that incarnation.
    pub(crate) fn leave(&mut self, peer: &Identity, id: u64) -> bool {
        let Some(links) = self.links.get_mut(peer) else {
            return false;
        };
        let was_there = links.remove(&id).is_some();
        let last = was_there && links.is_empty();
        if links.is_empty() {
            self.links.remove(peer);
        }
        last
    }

    /// The link to use: an open one, with proof if the message needs it, preferably dialled by this
    /// process.
    pub(crate) fn best(
        &self,
        to: &Identity,
        free: bool,
    ) -> Option<(mpsc::Sender<Bytes>, CancellationToken)> {
        self.links
            .get(to)?
            .values()
            .filter(|link| (link.proved || free) && !link.token.is_cancelled())
            .max_by_key(|link| (link.proved, link.direction == Direction::Dialled))
            .map(|link| (link.queue.clone(), link.token.clone()))
    }

    /// Whether any incarnation at this address has a link.
    pub(crate) fn has_link_to(&self, address: &Address) -> bool {
        self.links.keys().any(|peer| peer.address == *address)
    }

    /// Closes all links. Within one incarnation they stay in the table until their tasks report
    /// their end. A new incarnation gets no events about the old one's links.
    pub(crate) fn close_links(&mut self, same_incarnation: bool) {
        for link in self.links.values().flat_map(BTreeMap::values) {
            link.token.cancel();
        }
        if !same_incarnation {
            self.links.clear();
        }
    }

    /// Ends each link once its queue is empty.
    pub(crate) fn drain(&mut self) {
        self.links.clear();
    }

    /// Dials this address without further pause.
    pub(crate) fn wake(&self, address: &Address) {
        if let Some(dialler) = self.diallers.get(address) {
            dialler.wake.notify_one();
        }
    }

    /// Dials all addresses without further pause.
    pub(crate) fn wake_all(&self) {
        for dialler in self.diallers.values() {
            dialler.wake.notify_one();
        }
    }

    /// Sets the addresses to dial: stops dialling all others, and returns the new ones.
    pub(crate) fn dialled(
        &mut self,
        addresses: &BTreeSet<Address>,
        root: &CancellationToken,
    ) -> Vec<(Address, CancellationToken, Arc<Notify>)> {
        self.diallers.retain(|address, dialler| {
            let stays = addresses.contains(address);
            if !stays {
                dialler.token.cancel();
            }
            stays
        });
        let mut new = Vec::new();
        for address in addresses {
            if self.diallers.contains_key(address) {
                continue;
            }
            let token = root.child_token();
            let wake = Arc::new(Notify::new());
            new.push((address.clone(), token.clone(), wake.clone()));
            self.diallers
                .insert(address.clone(), Dialler { token, wake });
        }
        new
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_core::identity::Incarnation;

    fn link(direction: Direction, proved: bool) -> (Link, mpsc::Receiver<Bytes>) {
        let (queue, receiver) = mpsc::channel(4);
        let link = Link {
            direction,
            proved,
            queue,
            token: CancellationToken::new(),
        };
        (link, receiver)
    }

    fn peer(incarnation: u64) -> Identity {
        Identity::new(Address::new("h", 1), Incarnation(incarnation))
    }

    #[test]
    fn prefers_dialled_and_proved_links() {
        let mut table = Table::default();
        let (accepted, mut by_accepted) = link(Direction::Accepted, true);
        let (dialled, mut by_dialled) = link(Direction::Dialled, true);
        table.enter(&peer(1), accepted);
        table.enter(&peer(1), dialled);
        let (queue, _) = table.best(&peer(1), false).unwrap();
        queue.try_send(Bytes::from_static(b"x")).unwrap();
        assert!(by_dialled.try_recv().is_ok() && by_accepted.try_recv().is_err());

        let (unproved, _receiver) = link(Direction::Dialled, false);
        table.enter(&peer(2), unproved);
        assert!(table.best(&peer(2), false).is_none());
        assert!(table.best(&peer(2), true).is_some());
    }

    #[test]
    fn first_link_up_last_link_down() {
        let mut table = Table::default();
        let first = table.enter(&peer(1), link(Direction::Accepted, true).0);
        let second = table.enter(&peer(1), link(Direction::Dialled, true).0);
        assert!(first.first && !second.first);
        assert!(!table.leave(&peer(1), first.id));
        assert!(!table.leave(&peer(1), first.id), "twice is no event");
        assert!(table.leave(&peer(1), second.id));
    }

    #[test]
    fn second_link_replaces_first_silently() {
        let mut table = Table::default();
        let (old, _receiver) = link(Direction::Accepted, true);
        let token = old.token.clone();
        let old = table.enter(&peer(1), old);
        let new = table.enter(&peer(1), link(Direction::Accepted, true).0);
        assert!(token.is_cancelled() && !new.first);
        assert!(!table.leave(&peer(1), old.id));
        assert!(table.leave(&peer(1), new.id));
    }

    #[test]
    fn old_incarnations_links_end_silently() {
        let mut table = Table::default();
        let (accepted, _receiver) = link(Direction::Accepted, true);
        let token = accepted.token.clone();
        let accepted = table.enter(&peer(1), accepted);
        table.close_links(false);
        assert!(token.is_cancelled() && !table.leave(&peer(1), accepted.id));
    }

    #[test]
    fn dialled_set_is_updated() {
        let root = CancellationToken::new();
        let address = |port| Address::new("h", port);
        let mut table = Table::default();
        let first = table.dialled(&BTreeSet::from([address(1), address(2)]), &root);
        let second = table.dialled(&BTreeSet::from([address(2), address(3)]), &root);
        assert_eq!(first.len(), 2);
        assert_eq!(second.len(), 1);
        assert_eq!(second[0].0, address(3));
        assert!(first[0].1.is_cancelled() && !first[1].1.is_cancelled());
    }
}
