//! The singleton manager. A server runs the singleton while it is Up and every older server has been
//! removed for the removal margin. Nothing else is asked, so each side of a split may run one.

use super::gossip::{Gossip, MemberId, Status};
use doyen_core::identity::Role;
use doyen_core::time::Time;
use std::collections::BTreeMap;
use std::time::Duration;

/// spark-jobserver's `down-removal-margin`.
const REMOVAL_MARGIN: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct SingletonManager {
    is_up_server: bool,
    /// The older servers, with the end of the margin once they are removed.
    older: BTreeMap<MemberId, Option<Time>>,
}

impl SingletonManager {
    pub(super) fn update(&mut self, now: Time, me: MemberId, gossip: &Gossip) {
        let mine = gossip.members.get(&me);
        let mine = mine.filter(|mine| mine.role == Role::Server && mine.status == Status::Up);
        self.is_up_server = mine.is_some();
        let Some(mine) = mine else { return };
        for server in gossip.servers().filter(|server| server.age() < mine.age()) {
            self.older.insert(server.id, None);
        }
        for (id, margin_end) in &mut self.older {
            if !gossip.members.contains_key(id) {
                margin_end.get_or_insert(now.after(REMOVAL_MARGIN));
            }
        }
    }

    pub(super) fn handle_timeout(&mut self, now: Time) {
        self.older.retain(|_, end| end.is_none_or(|end| end > now));
    }

    pub(super) fn next_timeout(&self) -> Option<Time> {
        self.older.values().flatten().copied().min()
    }

    pub(super) fn is_running(&self) -> bool {
        self.is_up_server && self.older.is_empty()
    }
}
