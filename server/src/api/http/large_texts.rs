//! Large posted configurations, read one after the other by one thread.
//!
//! The tree of a text takes up to a hundred times its memory. An allocator keeps for each thread what
//! that thread once needed: many readers would keep a tree's worth each.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, mpsc};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

type Parsed<T> = (Result<T, String>, Option<OwnedSemaphorePermit>);
type Work = Box<dyn FnOnce() + Send>;

/// The thread that reads, and the turn to use it.
pub(crate) struct LargeTexts {
    turns: Arc<Semaphore>,
    works: mpsc::Sender<Work>,
}

impl LargeTexts {
    /// Starts the thread, which ends with this value.
    ///
    /// # Panics
    /// The system gives no thread.
    pub(crate) fn start() -> Self {
        let (works, inbox) = mpsc::channel::<Work>();
        std::thread::spawn(move || inbox.into_iter().for_each(|work| work()));
        Self {
            turns: Arc::new(Semaphore::new(1)),
            works,
        }
    }

    /// The tree of a text, and the turn: nobody else has one until it is dropped.
    pub(crate) async fn parse<T: Send + 'static>(
        &self,
        parse: impl FnOnce(&str) -> Result<T, String> + Send + 'static,
        text: String,
    ) -> Parsed<T> {
        let turn = Arc::clone(&self.turns).acquire_owned().await.ok();
        let (answer, parsed) = oneshot::channel();
        let work: Work = Box::new(move || {
            let parsed = catch_unwind(AssertUnwindSafe(|| parse(&text)));
            // A client that is gone gives up its turn here.
            let _ = answer.send((parsed.unwrap_or_else(|_| failed()), turn));
        });
        match self.works.send(work) {
            Ok(()) => parsed.await.unwrap_or_else(|_| (failed(), None)),
            Err(_) => (failed(), None),
        }
    }
}

fn failed<T>() -> Result<T, String> {
    Err(String::from("the parser failed"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::ParseBody;
    use serde_json::Value;
    use std::time::Duration;

    #[tokio::test]
    async fn one_text_is_read_at_a_time_and_a_parser_that_panics_is_an_error() {
        let texts = LargeTexts::start();
        let number: ParseBody = |text| Ok(Value::from(text.parse::<u32>().unwrap()));
        let (parsed, turn) = texts.parse(number, String::from("7")).await;
        assert_eq!(parsed, Ok(Value::from(7)));
        let second = texts.parse(number, String::from("no number"));
        tokio::pin!(second);
        let early = tokio::time::timeout(Duration::from_millis(20), &mut second).await;
        assert!(early.is_err(), "the first tree is still there");
        drop(turn);
        assert_eq!(second.await.0, failed());
        let third = texts.parse(number, String::from("8")).await;
        assert_eq!(third.0, Ok(Value::from(8)));
    }
}
