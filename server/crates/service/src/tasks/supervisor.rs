//! Runs the background tasks of a server. A server must not go on without one of them.

use futures_util::FutureExt;
use std::panic::AssertUnwindSafe;
use tokio::sync::watch;

/// Cheap to clone.
#[derive(Clone, Default)]
pub struct Supervisor {
    /// The name of a task that has panicked.
    panicked: watch::Sender<Option<&'static str>>,
}

impl Supervisor {
    /// Starts a task, which may end by returning.
    pub fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let panicked = self.panicked.clone();
        tokio::spawn(async move {
            if AssertUnwindSafe(task).catch_unwind().await.is_err() {
                panicked.send_replace(Some(name));
            }
        });
    }

    /// Waits until a task has panicked, and returns its name.
    pub async fn panicked(&self) -> &'static str {
        let mut panicked = self.panicked.subscribe();
        let name = panicked.wait_for(Option::is_some).await;
        name.ok().and_then(|name| *name).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::time::timeout;

    #[tokio::test(start_paused = true)]
    async fn reports_panic_but_not_return() {
        let tasks = Supervisor::default();
        let hour = Duration::from_secs(3_600);
        tasks.spawn("returns", async {});
        assert!(timeout(hour, tasks.panicked()).await.is_err());
        tasks.clone().spawn("sweep", async { panic!("a bug") });
        tokio::task::yield_now().await;
        assert_eq!(timeout(hour, tasks.panicked()).await, Ok("sweep"));
    }
}
