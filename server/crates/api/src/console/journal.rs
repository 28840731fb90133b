//! The latest cluster events that this server has seen, in memory.

use super::widgets::now;
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::identity::Identity;
use doyen_core::output::{ClusterEvent, TakenBy};
use doyen_core::records::singleton::Epoch;
use doyen_core::time::Stamp;
use doyen_support::lock::lock;
use std::collections::VecDeque;
use std::sync::Mutex;

const EVENTS_MAX: usize = 100;
const MOVES_MAX: usize = 10;

#[derive(Default)]
pub struct Journal(Mutex<History>);

/// Newest first.
#[derive(Clone, Default)]
pub(super) struct History {
    pub(super) events: VecDeque<(Stamp, ClusterEvent)>,
    pub(super) moves: VecDeque<Move>,
}

#[derive(Clone)]
pub(super) struct Move {
    pub(super) at: Stamp,
    pub(super) epoch: Epoch,
    pub(super) holder: Identity,
    /// Only the server that took the singleton knows this.
    pub(super) cause: Option<TakenBy>,
}

impl Journal {
    /// Records an event of the server `own`.
    pub fn record(&self, event: ClusterEvent, own: &Identity) {
        let mut history = lock(&self.0);
        match &event {
            // These name users' contexts, and a busy site would have nothing else here.
            ClusterEvent::AttemptEnded { .. }
            | ClusterEvent::SpareTaken { .. }
            | ClusterEvent::SpareMissed { .. } => return,
            ClusterEvent::SingletonMoved { epoch, holder } => history.moved(*epoch, holder, None),
            ClusterEvent::OfficeTaken { epoch, by } => history.moved(*epoch, own, Some(*by)),
            _ => {}
        }
        history.events.push_front((now(), event));
        history.events.truncate(EVENTS_MAX);
    }

    pub(super) fn history(&self, caller: &Caller) -> History {
        let mut history = lock(&self.0).clone();
        // A warning is free text, which may name any user's context.
        if !caller.has(Permission::AllUsers) {
            history
                .events
                .retain(|(_, event)| !matches!(event, ClusterEvent::Warning { .. }));
        }
        history
    }
}

impl History {
    fn moved(&mut self, epoch: Epoch, holder: &Identity, cause: Option<TakenBy>) {
        if let Some(known) = self.moves.iter_mut().find(|known| known.epoch == epoch) {
            known.cause = known.cause.or(cause);
            return;
        }
        self.moves.push_front(Move {
            at: now(),
            epoch,
            holder: holder.clone(),
            cause,
        });
        self.moves.truncate(MOVES_MAX);
    }

    /// When the last such event happened.
    pub(super) fn last(&self, is_wanted: impl Fn(&ClusterEvent) -> bool) -> Option<Stamp> {
        let found = self.events.iter().find(|(_, event)| is_wanted(event));
        found.map(|(at, _)| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_auth::Permissions;

    #[test]
    fn warnings_need_all_users() {
        let journal = Journal::default();
        let text = "the driver of context private was not launched".to_owned();
        let event = (now(), ClusterEvent::Warning { text });
        journal.0.lock().unwrap().events.push_front(event);
        for (granted, shown) in [("cluster", 0), ("*", 1)] {
            let caller = Caller::with("bob", Permissions::named(granted));
            assert_eq!(journal.history(&caller).events.len(), shown);
        }
    }
}
