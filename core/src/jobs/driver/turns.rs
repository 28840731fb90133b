//! The order in which waiting jobs get slots.
//!
//! # Rules
//!
//! **Q6** A driver gives free slots to the users with waiting jobs in turn, and to each user's
//! oldest job. A new user goes behind those who wait already, and before the one who was served
//! last.

use crate::identity::JobId;
use crate::planted::planted;
use crate::records::job::JobRecord;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The users whose jobs have waited recently, in the order of their next turn.
#[derive(Clone, Debug, Default)]
pub(super) struct Turns(VecDeque<String>);

impl Turns {
    /// The jobs that get the free slots. `waiting` is in the order of their ids.
    pub(super) fn choose<'a>(
        &mut self,
        waiting: impl Iterator<Item = &'a JobRecord>,
        free: usize,
    ) -> BTreeSet<JobId> {
        let mut chosen = BTreeSet::new();
        if free == 0 {
            return chosen;
        }
        planted!(QueueIgnoresUsers => return waiting.take(free).map(|job| job.id.clone()).collect());
        // A new user goes behind all waiting users, but before the user who was served last.
        let served_last = self.0.pop_back();
        let mut queues: BTreeMap<&str, VecDeque<&JobId>> = BTreeMap::new();
        for job in waiting {
            let queue = queues.entry(&job.user).or_default();
            let is_last = served_last.as_ref() == Some(&job.user);
            if queue.is_empty() && !is_last && !self.0.contains(&job.user) {
                self.0.push_back(job.user.clone());
            }
            queue.push_back(&job.id);
        }
        self.0.extend(served_last);
        while chosen.len() < free
            && let Some(user) = self.0.pop_front()
        {
            if let Some(job) = queues.get_mut(&*user).and_then(VecDeque::pop_front) {
                chosen.insert(job.clone());
                self.0.push_back(user);
            }
        }
        chosen
    }
}
