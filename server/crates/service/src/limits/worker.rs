//! One thread that parses and encodes large texts, for one user after the other.
//!
//! An allocator keeps for each thread what that thread once needed, so many threads would keep a
//! tree's worth each.

use crate::Error;
use crate::turns::Turns;
use doyen_support::allocator;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// How soon the memory of a tree goes back to the system.
const RELEASE_INTERVAL: Duration = Duration::from_secs(1);

type Work = Box<dyn FnOnce() + Send>;

pub(super) struct Worker {
    turns: Turns<String>,
    /// It has at most one entry of each user.
    queue: mpsc::Sender<Work>,
}

impl Worker {
    /// Starts the thread, which ends with this value.
    pub(super) fn start() -> Self {
        let (queue, inbox) = mpsc::channel::<Work>();
        std::thread::spawn(move || serve(&inbox));
        Self {
            turns: Turns::default(),
            queue,
        }
    }

    pub(super) async fn run<T: Send + 'static>(
        &self,
        user: &str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        let turn = self.turns.take(user.to_owned()).await;
        let (done, result) = oneshot::channel();
        // Every failure shows as a dropped sender.
        let _ = self.queue.send(Box::new(move || {
            if let Ok(value) = catch_unwind(AssertUnwindSafe(work)) {
                let _ = done.send((value, turn));
            }
        }));
        let result = result.await.map(|(value, _turn)| value);
        result.map_err(|_| Error::Internal("parsing or encoding has panicked".to_owned()))
    }
}

fn serve(inbox: &mpsc::Receiver<Work>) {
    for first in inbox {
        first();
        let since = Instant::now();
        while let Some(left) = RELEASE_INTERVAL.checked_sub(since.elapsed())
            && let Ok(work) = inbox.recv_timeout(left)
        {
            work();
        }
        allocator::release_free_pages();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn panic_fails_only_its_request() {
        let worker = Worker::start();
        assert!(worker.run::<()>("a", || panic!("a bug")).await.is_err());
        assert_eq!(worker.run("a", || 7).await.unwrap(), 7);
    }
}
