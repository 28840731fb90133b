//! An amount that users share, and that none of them can take whole.
//!
//! A user gets at most three quarters of what the others leave. One who holds next to nothing gets
//! whatever is free, so that the largest request fits. A claim without a user has only the capacity
//! as its limit: on a server without logins it may stand for everybody.

use doyen_support::lock::lock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;

type User = Option<Arc<str>>;

#[derive(Clone)]
pub struct Pool(Arc<Mutex<State>>);

/// A part of a pool. It returns when the last clone is dropped.
#[derive(Clone)]
pub struct Share(Arc<Claim>);

struct Claim {
    pool: Pool,
    ticket: u64,
    user: User,
}

#[derive(Default)]
struct State {
    capacity: usize,
    used: usize,
    by_user: BTreeMap<User, usize>,
    by_ticket: BTreeMap<u64, usize>,
    /// Each is an open request, and those are limited.
    waiters: BTreeMap<u64, Waiter>,
    last_ticket: u64,
}

struct Waiter {
    user: User,
    amount: usize,
    granted: oneshot::Sender<()>,
}

impl Pool {
    pub fn new(capacity: usize) -> Self {
        Self(Arc::new(Mutex::new(State {
            capacity,
            ..State::default()
        })))
    }

    /// A share of nothing, which may grow.
    pub fn empty_share(&self, user: Option<&str>) -> Share {
        let mut state = lock(&self.0);
        state.last_ticket += 1;
        Share(Arc::new(Claim {
            pool: self.clone(),
            ticket: state.last_ticket,
            user: user.map(Arc::from),
        }))
    }

    pub fn try_take(&self, user: Option<&str>, amount: usize) -> Option<Share> {
        let share = self.empty_share(user);
        share.try_grow(amount).then_some(share)
    }

    /// Do not hold a large share of the same pool meanwhile: requests would wait for each other.
    pub(crate) async fn take(
        &self,
        user: Option<&str>,
        amount: usize,
        timeout: Duration,
    ) -> Option<Share> {
        let share = self.empty_share(user);
        let (granted, grant) = oneshot::channel();
        {
            let mut state = lock(&self.0);
            let user = share.0.user.clone();
            state.waiters.insert(
                share.0.ticket,
                Waiter {
                    user,
                    amount,
                    granted,
                },
            );
            state.grant();
        }
        tokio::time::timeout(timeout, grant).await.ok()?.ok()?;
        Some(share)
    }

    pub fn capacity(&self) -> usize {
        lock(&self.0).capacity
    }

    /// Shares that exist keep what they have.
    pub(super) fn resize(&self, capacity: usize) {
        let mut state = lock(&self.0);
        state.capacity = capacity;
        state.grant();
    }

    pub fn used(&self) -> usize {
        lock(&self.0).used
    }

    /// The largest claim that leaves room for a small one.
    pub(crate) fn claim_max(&self) -> usize {
        let state = lock(&self.0);
        state.capacity - state.small()
    }
}

impl Share {
    #[must_use]
    pub(crate) fn try_grow(&self, more: usize) -> bool {
        let Claim { pool, ticket, user } = &*self.0;
        let mut state = lock(&pool.0);
        let fits = more == 0 || state.fits(user, more);
        if fits {
            let amount = state.by_ticket.get(ticket).unwrap_or(&0) + more;
            state.set(*ticket, user, amount);
        }
        fits
    }

    /// Whether it could grow by so much if it were the only share.
    pub(crate) fn could_ever_grow(&self, more: usize) -> bool {
        let state = lock(&self.0.pool.0);
        let kept_free = self.0.user.as_ref().map_or(0, |_| state.capacity / 4);
        state.by_ticket.get(&self.0.ticket).unwrap_or(&0) + more <= state.capacity - kept_free
    }

    /// Replaces an estimate by what is in use, even beyond the capacity.
    pub fn correct(&self, amount: usize) {
        let mut state = lock(&self.0.pool.0);
        state.set(self.0.ticket, &self.0.user, amount);
        state.grant();
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut state = lock(&self.pool.0);
        state.waiters.remove(&self.ticket);
        state.set(self.ticket, &self.user, 0);
        state.grant();
    }
}

impl State {
    const fn small(&self) -> usize {
        self.capacity / 32
    }

    fn held(&self, user: &User) -> usize {
        self.by_user.get(user).copied().unwrap_or(0)
    }

    fn fits(&self, user: &User, more: usize) -> bool {
        let held = self.held(user);
        let left_by_others = self.capacity.saturating_sub(self.used - held);
        let is_limited = user.is_some() && held > self.small().min(left_by_others / 2);
        let kept_free = if is_limited { left_by_others / 4 } else { 0 };
        held.saturating_add(more) <= left_by_others - kept_free
    }

    fn set(&mut self, ticket: u64, user: &User, amount: usize) {
        let before = self.by_ticket.remove(&ticket).unwrap_or(0);
        let held = self.by_user.remove(user).unwrap_or(0) - before + amount;
        self.used = self.used - before + amount;
        self.by_ticket
            .extend((amount > 0).then_some((ticket, amount)));
        self.by_user
            .extend((held > 0).then(|| (user.clone(), held)));
    }

    /// Serves first the users who hold least, and among equals those with the shortest queue. A claim
    /// that must wait is passed only by small claims, and by other users who hold nothing.
    fn grant(&mut self) {
        let mut queued = BTreeMap::<&User, usize>::new();
        for waiter in self.waiters.values() {
            *queued.entry(&waiter.user).or_default() += 1;
        }
        let mut order: Vec<_> = self
            .waiters
            .iter()
            .map(|(ticket, waiter)| (self.held(&waiter.user), queued[&waiter.user], *ticket))
            .collect();
        order.sort_unstable();
        let mut blocked = BTreeSet::<User>::new();
        for (.., ticket) in order {
            let Waiter { user, amount, .. } = &self.waiters[&ticket];
            let may_pass = blocked.is_empty()
                || *amount <= self.small()
                || (self.held(user) == 0 && !blocked.contains(user));
            if !(may_pass && self.fits(user, *amount)) {
                blocked.insert(user.clone());
            } else if let Some(waiter) = self.waiters.remove(&ticket) {
                self.set(ticket, &waiter.user, waiter.amount);
                // If it has just stopped waiting, its claim returns the amount.
                let _ = waiter.granted.send(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    const TIMEOUT: Duration = Duration::from_secs(1);

    /// Claims without a user take the rest.
    #[test]
    fn each_user_leaves_a_quarter() {
        let pool = Pool::new(640);
        let all = |user| std::iter::from_fn(|| pool.try_take(user, 1)).collect::<Vec<_>>();
        let shares = [Some("a"), Some("b"), None].map(all);
        assert_eq!(shares.each_ref().map(Vec::len), [480, 120, 40]);
        drop(shares);
        assert_eq!(pool.used(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn large_claim_is_not_starved() {
        let pool = Pool::new(100);
        let [first, second] = [30, 30].map(|amount| pool.try_take(Some("a"), amount).unwrap());
        let mut claims = [("a", 30), ("a", 30), ("b", 90)]
            .map(|(user, amount)| Box::pin(pool.take(Some(user), amount, TIMEOUT)));
        assert!(
            claims
                .iter_mut()
                .all(|claim| claim.now_or_never().is_none())
        );
        drop(first);
        assert_eq!(pool.used(), 30);
        assert!(pool.take(Some("a"), 1, TIMEOUT).await.is_some());
        drop(second);
        assert_eq!(pool.used(), 90);
        assert!(pool.take(Some("c"), 20, TIMEOUT).await.is_none());
        drop(claims);
        assert_eq!(pool.used(), 0);
    }
}
