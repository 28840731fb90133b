//! The dialler of one address and its back-off, modelled on runtime/src/transport/dialler.rs.
//! Drivers use the back-off of servers here; only the madsim backend simulates their longer first
//! pause.

use super::connection::{ConnId, Lane};
use crate::trace::observation::NodeId;
use doyen_core::identity::Address;
use doyen_core::time::Time;
use std::time::Duration;

const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
const GOOD_AFTER: Duration = Duration::from_millis(100);

/// The state of a dialler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// It waits for the store's id or for credentials, which a peer could check.
    Parked,
    /// An attempt is in progress.
    Trying,
    /// A pause before the next attempt.
    Waiting,
    /// It is connected.
    Up(ConnId, Time),
}

/// Keeps one address dialled.
#[derive(Debug)]
pub(super) struct Dialler {
    /// The lane that it connects.
    pub(super) lane: Lane,
    pub(super) address: Address,
    /// The node at that address, if there is one.
    pub(super) target: Option<NodeId>,
    /// The number of the current attempt.
    pub(super) number: u32,
    pause: Duration,
    at_once: Option<Time>,
    /// How often the peer seemed to be dying.
    pub(super) dying: u32,
    pub(super) state: State,
}

impl Dialler {
    pub(super) fn new(lane: Lane, address: Address, target: Option<NodeId>) -> Self {
        Self {
            lane,
            address,
            target,
            number: 0,
            pause: PAUSE_MIN,
            at_once: None,
            dying: 0,
            state: State::Parked,
        }
    }

    /// The pause to make now; the next one is twice as long, up to a second.
    pub(super) fn next_pause(&mut self) -> Duration {
        let pause = self.pause;
        self.pause = pause.saturating_mul(2).min(PAUSE_MAX);
        pause
    }

    /// Whether to dial again at once, after a connection that was established at `made` has broken.
    pub(super) fn after_break(&mut self, made: Time, now: Time) -> bool {
        if now.since(made) >= GOOD_AFTER {
            self.pause = PAUSE_MIN;
        }
        let at_once = self
            .at_once
            .is_none_or(|last| now.since(last) >= GOOD_AFTER);
        if at_once {
            self.at_once = Some(now);
        }
        at_once
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_and_resets() {
        let mut dialler = Dialler::new(Lane::Main, Address::new("s1", 1), None);
        let made: Vec<u128> = (0..8).map(|_| dialler.next_pause().as_millis()).collect();
        assert_eq!(made, [20, 40, 80, 160, 320, 640, 1_000, 1_000]);
        let at = Time::from_millis;
        assert!(dialler.after_break(at(0), at(99)));
        assert_eq!(dialler.next_pause(), PAUSE_MAX);
        assert!(
            !dialler.after_break(at(50), at(150)),
            "at once twice in 100 ms"
        );
        assert_eq!(dialler.next_pause(), PAUSE_MIN);
    }
}
