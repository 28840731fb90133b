//! A counter that the holder of the singleton raises twice a second.

use doyen_core::cluster::{Handle, Pending, Service};
use doyen_core::store::transaction::{Query, ReadOutcome};
use doyen_core::store::{encode, key::Key};
use doyen_core::time::Time;
use std::time::Duration;

#[derive(Default)]
pub(crate) struct Counter {
    next: Option<Time>,
}

impl Service for Counter {
    type Tag = ();

    fn acquired(&mut self, node: &mut Handle<'_, ()>) {
        self.next = Some(node.now());
    }

    fn released(&mut self) {
        self.next = None;
    }

    fn deadline(&self) -> Option<Time> {
        self.next
    }

    fn step(&mut self, node: &mut Handle<'_, ()>) {
        if self.next.is_some_and(|next| next <= node.now()) {
            self.next = Some(node.now().after(Duration::from_millis(500)));
            node.read(Query::keys([Key::new("counter/value")]), ());
        }
    }

    fn was_read(&mut self, node: &mut Handle<'_, ()>, _: &Pending<()>, outcome: &ReadOutcome) {
        let (ReadOutcome::Snapshot(found), Some(write)) = (outcome, node.fenced()) else {
            return;
        };
        let key = Key::new("counter/value");
        let write = match node.decode::<u64>(found, &key, "the counter") {
            None => write.create(key, encode(&1_u64)),
            Some(old) => write.put_any(key, encode(&(old.value + 1))),
        };
        node.commit(write, ());
    }
}
