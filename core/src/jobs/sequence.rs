//! Tasks that are written as an `async fn`, in the order of their steps.
//!
//! There is no runtime. [`Task::next`] polls the function once, and it runs until it awaits a step
//! of its `Host`. It awaits nothing else, and one step at a time, so equal replies give equal steps.

use crate::jobs::task::{Reply, Step, Task};
use crate::store::transaction::{CommitOutcome, Query, ReadOutcome, Snapshot, Transaction};
use crate::time::Time;
use std::fmt;
use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// An `async fn` as a [`Task`]. It runs once, and panics on a reply that does not fit its last step.
pub struct Sequence<Request, Response, Outcome> {
    /// An `async fn` that has panicked cannot be resumed, so its state is never seen again.
    future: AssertUnwindSafe<Pin<Box<dyn Future<Output = Outcome> + Send + Sync>>>,
    host: Host<Self>,
}

impl<Request, Response, Outcome> Sequence<Request, Response, Outcome> {
    /// The future that `run` returns begins with the first call of [`Task::next`].
    pub(super) fn of<F>(run: impl FnOnce(Host<Self>) -> F) -> Self
    where
        F: Future<Output = Outcome> + Send + Sync + 'static,
    {
        let exchange = Arc::new(Mutex::new(Exchange::<Self> {
            now: Time::ZERO,
            step: None,
            reply: None,
        }));
        Self {
            future: AssertUnwindSafe(Box::pin(run(Host(Arc::clone(&exchange))))),
            host: Host(exchange),
        }
    }
}

impl<Request, Response, Outcome> Task for Sequence<Request, Response, Outcome> {
    type Request = Request;
    type Response = Response;
    type Outcome = Outcome;

    fn next(&mut self, now: Time, reply: Reply<Response>) -> Step<Request, Outcome> {
        *self.host.exchange() = Exchange {
            now,
            step: None,
            reply: Some(reply),
        };
        let mut context = Context::from_waker(Waker::noop());
        if let Poll::Ready(outcome) = self.future.0.as_mut().poll(&mut context) {
            return Step::Done(outcome);
        }
        let step = self.host.exchange().step.take();
        step.expect("a sequence awaits only its host")
    }
}

impl<Request, Response, Outcome> fmt::Debug for Sequence<Request, Response, Outcome> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sequence").finish_non_exhaustive()
    }
}

/// The host of a task, as its `async fn` sees it. The lock is never contended: it makes the task
/// `Send` and `Sync`.
pub(super) struct Host<T: Task>(Arc<Mutex<Exchange<T>>>);

/// What one poll passes in and out.
struct Exchange<T: Task> {
    now: Time,
    step: Option<Step<T::Request, T::Outcome>>,
    reply: Option<Reply<T::Response>>,
}

impl<T: Task> Host<T> {
    /// The time of the last reply.
    pub(super) fn now(&self) -> Time {
        self.exchange().now
    }

    pub(super) async fn wait(&self, duration: Duration) {
        match self.step(Step::Wait(duration)).await {
            Reply::Resumed => {}
            _ => unreachable!("the reply does not fit a wait"),
        }
    }

    /// Reads once. The error is the store's.
    pub(super) async fn read(&self, query: Query) -> Result<Snapshot, String> {
        match self.step(Step::Read(query)).await {
            Reply::Read(ReadOutcome::Snapshot(found)) => Ok(found),
            Reply::Read(ReadOutcome::Failed { reason }) => Err(reason),
            _ => unreachable!("the reply does not fit a read"),
        }
    }

    pub(super) async fn commit(&self, transaction: Transaction) -> CommitOutcome {
        match self.step(Step::Commit(transaction)).await {
            Reply::Committed(outcome) => outcome,
            _ => unreachable!("the reply does not fit a commit"),
        }
    }

    pub(super) async fn request(&self, request: T::Request) -> T::Response {
        match self.step(Step::Request(request)).await {
            Reply::Response(response) => response,
            _ => unreachable!("the reply does not fit a request"),
        }
    }

    async fn step(&self, step: Step<T::Request, T::Outcome>) -> Reply<T::Response> {
        let is_only_step = self.exchange().step.replace(step).is_none();
        assert!(is_only_step, "a sequence takes one step at a time");
        // The reply that began the task belongs to no step.
        self.exchange().reply = None;
        poll_fn(|_| self.take_reply()).await
    }

    fn take_reply(&self) -> Poll<Reply<T::Response>> {
        let reply = self.exchange().reply.take();
        reply.map_or(Poll::Pending, Poll::Ready)
    }

    fn exchange(&self) -> MutexGuard<'_, Exchange<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Probe = Sequence<Time, u8, (u8, Time)>;

    async fn probe(host: Host<Probe>) -> (u8, Time) {
        let began = host.now();
        host.wait(Duration::ZERO).await;
        (host.request(began).await, host.now())
    }

    #[test]
    fn one_step_per_reply() {
        let at = Time::from_millis;
        let mut task = Probe::of(probe);
        assert_eq!(task.next(at(1), Reply::Resumed), Step::Wait(Duration::ZERO));
        assert_eq!(task.next(at(2), Reply::Resumed), Step::Request(at(1)));
        assert_eq!(task.next(at(3), Reply::Response(7)), Step::Done((7, at(3))));
    }

    #[test]
    #[should_panic(expected = "does not fit a wait")]
    fn wrong_reply_panics() {
        let mut task = Probe::of(probe);
        task.next(Time::ZERO, Reply::Resumed);
        task.next(Time::ZERO, Reply::Response(7));
    }

    #[test]
    #[should_panic(expected = "awaits only its host")]
    fn foreign_future_panics() {
        Probe::of(|_| std::future::pending()).next(Time::ZERO, Reply::Resumed);
    }
}
