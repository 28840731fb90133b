//! Slows down guessing, with a token bucket for each client address and for each user at an address.
//!
//! There is no bucket for a user alone: anybody could then lock anybody out.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};
use tokio::sync::OwnedMutexGuard;

/// Further buckets count as empty until old ones have filled up again.
const BUCKETS_MAX: usize = 100_000;
const PRUNE_INTERVAL: Duration = Duration::from_secs(1);

/// What failures are counted for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Bucket {
    User(IpAddr, String),
    Passwords(IpAddr),
    Tokens(IpAddr),
}

impl Bucket {
    /// The buckets that a password is charged to. Directories ignore case and repeated spaces.
    pub(super) fn of_password(address: IpAddr, user: &str) -> [Self; 2] {
        let user = user.split_whitespace().collect::<String>().to_lowercase();
        let address = network(address);
        [Self::User(address, user), Self::Passwords(address)]
    }

    pub(super) fn of_token(address: IpAddr) -> [Self; 1] {
        [Self::Tokens(network(address))]
    }

    /// How many failures are allowed at once, and how long it takes to earn another.
    const fn rate(&self) -> (u32, Duration) {
        match self {
            Self::User(..) => (10, Duration::from_secs(6)),
            Self::Passwords(_) | Self::Tokens(_) => (100, Duration::from_secs(1)),
        }
    }
}

/// One IPv6 host usually has a whole /64.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

#[derive(Default)]
pub(super) struct Throttle(Mutex<State>);

#[derive(Default)]
struct State {
    /// When each bucket is full again.
    full_at: HashMap<Bucket, Instant>,
    turns: HashMap<Bucket, Weak<tokio::sync::Mutex<()>>>,
    pruned: Option<Instant>,
}

impl Throttle {
    /// Waits until no other attempt of this bucket runs. Otherwise parallel requests with the right
    /// password would use up the bucket, and each would call the provider.
    pub(super) async fn turn(&self, bucket: &Bucket) -> OwnedMutexGuard<()> {
        let turn = {
            let mut state = self.lock(Instant::now());
            let slot = state.turns.entry(bucket.clone()).or_default();
            let turn = slot.upgrade().unwrap_or_default();
            *slot = Arc::downgrade(&turn);
            turn
        };
        turn.lock_owned().await
    }

    /// Counts an attempt as failed. This comes before the check, so that a client cannot escape it
    /// by closing its connection.
    ///
    /// # Errors
    /// A bucket is empty: how long to wait. Nothing is charged.
    pub(super) fn charge(&self, buckets: &[Bucket], now: Instant) -> Result<(), Duration> {
        let mut state = self.lock(now);
        let wait = |bucket: &Bucket| {
            let (burst, interval) = bucket.rate();
            match state.full_at.get(bucket) {
                Some(at) => (*at - now).saturating_sub(interval * (burst - 1)),
                None if state.full_at.len() >= BUCKETS_MAX => PRUNE_INTERVAL,
                None => Duration::ZERO,
            }
        };
        if let Some(wait) = buckets
            .iter()
            .map(wait)
            .max()
            .filter(|wait| !wait.is_zero())
        {
            return Err(wait);
        }
        for bucket in buckets {
            let at = state.full_at.entry(bucket.clone()).or_insert(now);
            *at = now.max(*at) + bucket.rate().1;
        }
        Ok(())
    }

    /// Takes back one charge. Earlier failures stay: a user's own logins must not help an attacker.
    pub(super) fn refund(&self, buckets: &[Bucket]) {
        let mut state = self.lock(Instant::now());
        for bucket in buckets {
            if let Some(at) = state.full_at.get_mut(bucket) {
                *at = at.checked_sub(bucket.rate().1).unwrap_or(*at);
            }
        }
    }

    fn lock(&self, now: Instant) -> MutexGuard<'_, State> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if state.pruned.is_none_or(|at| now >= at + PRUNE_INTERVAL) {
            state.full_at.retain(|_, at| *at > now);
            state.turns.retain(|_, turn| turn.strong_count() > 0);
            state.pruned = Some(now);
        }
        state
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn buckets(address: &str, user: &str) -> [Bucket; 2] {
        Bucket::of_password(address.parse().unwrap(), user)
    }

    /// Ten failures are free, and then one every six seconds.
    #[test]
    fn burst_then_steady_rate() {
        let throttle = Throttle::default();
        let now = Instant::now();
        let alice = buckets("2001:db8::1", "alice");
        for _ in 0..10 {
            assert_eq!(throttle.charge(&alice, now), Ok(()));
        }
        let wait = Duration::from_secs(6);
        assert_eq!(
            throttle.charge(&buckets("2001:db8::2", "ALICE"), now),
            Err(wait)
        );
        assert_eq!(
            throttle.charge(&buckets("2001:db8:1::1", "alice"), now),
            Ok(())
        );
        assert_eq!(throttle.charge(&buckets("2001:db8::1", "bob"), now), Ok(()));
        assert_eq!(throttle.charge(&alice, now + wait), Ok(()));
        assert_eq!(throttle.charge(&alice, now + wait), Err(wait));
    }

    /// Successful logins are not counted.
    #[test]
    fn address_limit_spans_users() {
        let throttle = Throttle::default();
        let now = Instant::now();
        let of = |user: &str| buckets("192.0.2.1", user);
        for _ in 0..500 {
            assert_eq!(throttle.charge(&of("alice"), now), Ok(()));
            throttle.refund(&of("alice"));
        }
        let passed = (0..500).filter(|user| throttle.charge(&of(&user.to_string()), now).is_ok());
        assert_eq!(passed.count(), 100);
    }
}
