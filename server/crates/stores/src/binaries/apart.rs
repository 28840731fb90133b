//! Runs a binary store on its own threads, so that a client that blocks its thread, as the Kerberos
//! library does, blocks nothing else.

use async_trait::async_trait;
use doyen_runtime::store::{BinaryDao, BinaryError, Content, ObjectPage, Reach};
use futures_util::{StreamExt, stream};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// While one waits, the other moves data.
const THREADS: usize = 2;

/// A binary store with its own threads.
pub struct Apart<D> {
    store: Arc<D>,
    threads: Threads,
}

struct Threads(Option<Runtime>);

impl Drop for Threads {
    /// Does not join the threads, which may be blocked.
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl Threads {
    fn start() -> io::Result<Self> {
        let mut threads = Builder::new_multi_thread();
        threads.worker_threads(THREADS).thread_name("binaries");
        Ok(Self(Some(threads.enable_all().build()?)))
    }
}

impl<D: BinaryDao> Apart<D> {
    /// Opens a store on its own threads.
    ///
    /// # Errors
    ///
    /// Those of `open`, and the result of `failed` if the threads cannot be started.
    pub fn open<E>(
        open: impl FnOnce() -> Result<D, E>,
        failed: impl FnOnce(io::Error) -> E,
    ) -> Result<Self, E> {
        let threads = Threads::start().map_err(failed)?;
        let entered = threads.0.as_ref().map(Runtime::enter);
        let store = Arc::new(open()?);
        drop(entered);
        Ok(Self { store, threads })
    }

    /// Runs `work` on the store's threads. Dropping the future cancels it.
    async fn call<T, F>(&self, work: impl FnOnce(Arc<D>) -> F) -> Result<T, BinaryError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, BinaryError>> + Send + 'static,
    {
        let mut task = JoinSet::new();
        if let Some(runtime) = &self.threads.0 {
            task.spawn_on(work(Arc::clone(&self.store)), runtime.handle());
        }
        let broken = |why: String| Err(BinaryError::Backend(io::Error::other(why)));
        match task.join_next().await {
            Some(Ok(answer)) => answer,
            Some(Err(error)) => broken(error.to_string()),
            None => broken("the threads of the store have ended".to_owned()),
        }
    }
}

#[warn(clippy::missing_trait_methods, reason = "a wrapper forwards all")]
#[async_trait]
impl<D: BinaryDao> BinaryDao for Apart<D> {
    async fn put(&self, name: &str, content: Content) -> Result<u64, BinaryError> {
        let name = name.to_owned();
        self.call(|store| async move { store.put(&name, content).await })
            .await
    }

    async fn get(&self, name: &str) -> Result<Content, BinaryError> {
        let name = name.to_owned();
        self.call(|store| async move {
            let mut content = store.get(&name).await?;
            let (sender, pieces) = mpsc::channel(1);
            tokio::spawn(async move {
                loop {
                    let piece = content.next().await;
                    let is_end = piece.is_none();
                    if sender.send(piece).await.is_err() || is_end {
                        return;
                    }
                }
            });
            // Only `None` marks the end: the channel also closes if the task panics or is dropped.
            let content = stream::try_unfold(pieces, |mut pieces| async move {
                let broken = || io::Error::other("the download has broken off");
                let piece = pieces.recv().await.ok_or_else(broken)?.transpose()?;
                Ok(piece.map(|piece| (piece, pieces)))
            });
            Ok(content.boxed())
        })
        .await
    }

    async fn delete(&self, name: &str) -> Result<(), BinaryError> {
        let name = name.to_owned();
        self.call(|store| async move { store.delete(&name).await })
            .await
    }

    async fn list(&self) -> Result<Vec<String>, BinaryError> {
        self.call(|store| async move { store.list().await }).await
    }

    async fn page(&self, after: Option<&str>) -> Result<ObjectPage, BinaryError> {
        let after = after.map(str::to_owned);
        self.call(|store| async move { store.page(after.as_deref()).await })
            .await
    }

    async fn delete_older(&self, name: &str, age: Duration) -> Result<bool, BinaryError> {
        let name = name.to_owned();
        self.call(|store| async move { store.delete_older(&name, age).await })
            .await
    }

    fn reach(&self) -> Reach {
        self.store.reach()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::binaries::files::FileBinaries;
    use doyen_runtime::store::conformance::check_binaries;

    #[tokio::test]
    async fn passes_the_conformance_suite() {
        let folder = tempfile::tempdir().unwrap();
        check_binaries(|| {
            let open = || FileBinaries::open(folder.path());
            Arc::new(Apart::open(open, io::Error::into).unwrap())
        })
        .await;
    }

    /// Blocks its thread, as a client does that requests a ticket from a hung server.
    struct Blocking;

    #[async_trait]
    impl BinaryDao for Blocking {
        async fn put(&self, _name: &str, _content: Content) -> Result<u64, BinaryError> {
            std::thread::sleep(Duration::from_millis(300));
            Ok(0)
        }

        async fn get(&self, _name: &str) -> Result<Content, BinaryError> {
            Ok(stream::poll_fn(|_| panic!("a bug of the client")).boxed())
        }

        async fn delete(&self, _name: &str) -> Result<(), BinaryError> {
            Ok(())
        }

        async fn list(&self) -> Result<Vec<String>, BinaryError> {
            Ok(Vec::new())
        }
    }

    #[tokio::test]
    async fn panic_does_not_end_content() {
        let store = Apart::open(|| Ok(Blocking), |error: io::Error| error).unwrap();
        let first = store.get("a").await.unwrap().next().await;
        assert!(matches!(first, Some(Err(_))), "{first:?}");
    }

    #[tokio::test]
    async fn blocking_store_blocks_no_other_task() {
        let store = Apart::open(|| Ok(Blocking), |error: io::Error| error).unwrap();
        let mut ticks = 0;
        let put = store.put("a", stream::empty().boxed());
        tokio::pin!(put);
        loop {
            tokio::select! {
                biased;
                _ = &mut put => break,
                () = tokio::time::sleep(Duration::from_millis(10)) => ticks += 1,
            }
        }
        assert!(ticks > 1, "only {ticks}");
    }
}
