//! Watches on the store: change notifications without data, and lost sessions (rule B1).

use super::Watch;
use crate::env::Env;
use crate::env::events::{Event, Pid};
use crate::env::executor::Executor;
use crate::env::paths::{Path, Side};
use crate::schedule::model::StoreProfile;
use crate::trace::observation::{NodeId, Sink};
use doyen_core::input::Input;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Change;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// A longer outage ends a ZooKeeper session, and its notifications are lost.
pub(super) const SESSION: Duration = Duration::from_secs(4);
const SOCKET: Duration = Duration::from_secs(2);
/// How many notifications a watcher may be behind.
const HELD_MAX: usize = 256;

impl<X: Executor, S: Sink> Env<X, S> {
    /// Notifies each process that watches one of these records, without data and in commit order. A
    /// delay is drawn for the other processes too, so that the filter does not change later timing.
    pub(crate) fn notify_watchers(&mut self, changed: BTreeSet<Key>) {
        let changed = Rc::new(changed);
        for id in self.nodes.ids() {
            let node = &mut self.nodes[id];
            if !node.is_alive() || !node.process.watch.is_set {
                continue;
            }
            let open = self.store.outage(id).is_none()
                && self.paths.path(Side::STORE, Side::of(id)) == Path::Open;
            if !open || node.process.watch.unreachable_since.is_some() {
                node.process.watch.unreachable_since.get_or_insert(self.now);
                if node.process.watch.held.len() < HELD_MAX {
                    node.process.watch.held.push(changed.clone());
                }
                continue;
            }
            let takes = self.store.notification_delay(&mut node.random.store)
                + self
                    .store_distance
                    .one_way(self.now, &mut node.random.store);
            if self.store.merges_event(id, &mut node.random.store) {
                let later = node.random.store.micros(1_000, 300_000);
                let fresh = changed
                    .iter()
                    .filter(|key| node.watches(key) && !node.process.watch.merging.contains(key));
                let fresh: BTreeSet<Key> = fresh.cloned().collect();
                if fresh.is_empty() {
                    continue;
                }
                node.process.watch.merging.extend(fresh.iter().cloned());
                let event = Event::Changes(node.pid, Rc::new(fresh));
                self.queue.push(self.now.after(takes).after(later), event);
                continue;
            }
            let at = self.now.after(takes).max(node.process.watch.arrives);
            node.process.watch.arrives = at;
            if changed.iter().any(|key| node.watches(key)) {
                let event = Event::Changes(node.pid, changed.clone());
                self.queue.push(at, event);
            }
        }
    }

    /// Delivers notifications to a watcher.
    pub(crate) fn changes(&mut self, pid: Pid, keys: &BTreeSet<Key>) {
        let node = &mut self.nodes[pid.node];
        if !node.process.watch.is_set {
            return;
        }
        if !node.process.watch.merging.is_empty() {
            node.process.watch.merging.retain(|key| !keys.contains(key));
        }
        for key in keys {
            if !self.is_living(pid) {
                return;
            }
            if self.nodes[pid.node].watches(key) {
                self.callback_changed(pid, key);
                let change = Change::Record(key.clone());
                self.notify_reconciler(pid, &change);
                self.notify_relay(pid, &change);
                self.notify_accountant(pid, &change);
                X::deliver(self, pid.node, Input::StoreChanged(change));
            }
        }
    }

    /// The watch is set, or set again: anything may have changed.
    pub(crate) fn set_watch(&mut self, pid: Pid) {
        let open = self.store_is_open(pid.node);
        let node = &mut self.nodes[pid.node];
        if node.is_relayed() {
            return;
        }
        if !open {
            let pause = node.random.store.micros(100_000, 600_000);
            return self.queue.push(self.now.after(pause), Event::Watch(pid));
        }
        node.process.watch = Watch::new(self.now);
        node.process.watch.is_set = true;
        self.list_callbacks(pid);
        self.notify_reconciler(pid, &Change::Everything);
        self.notify_relay(pid, &Change::Everything);
        self.notify_accountant(pid, &Change::Everything);
        X::deliver(self, pid.node, Input::StoreChanged(Change::Everything));
    }

    /// A process loses its session, and misses all changes until it has a new one.
    pub(crate) fn lose_session(&mut self, id: NodeId) {
        let node = &mut self.nodes[id];
        if !node.is_alive() {
            return;
        }
        node.process.watch.is_set = false;
        node.process.watch.held.clear();
        node.process.watch.unreachable_since = None;
        let pause = node.random.store.micros(50_000, 1_500_000);
        let pid = node.pid;
        self.queue.push(self.now.after(pause), Event::Watch(pid));
    }

    /// A process reaches the store again. Its session continues, or is lost.
    pub(crate) fn resume_watch(&mut self, id: NodeId) {
        let session = match self.store.profile {
            StoreProfile::Local => SOCKET,
            StoreProfile::Zookeeper => SESSION,
        };
        let now = self.now;
        let node = &mut self.nodes[id];
        let Some(since) = node.process.watch.unreachable_since.take() else {
            return;
        };
        if !node.is_alive() || !node.process.watch.is_set {
            return;
        }
        let pid = node.pid;
        let held = std::mem::take(&mut node.process.watch.held);
        if now.since(since) > session || held.len() >= HELD_MAX {
            return self.lose_session(id);
        }
        let mut at = now.after(node.random.store.micros(100, 400_000));
        at = at.max(node.process.watch.arrives);
        node.process.watch.arrives = at;
        for keys in held {
            self.queue.push(at, Event::Changes(pid, keys));
        }
    }
}
