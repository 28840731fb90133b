//! A client that asks again about earlier orders, so that a history has answers to compare.
//!
//! Its requests go only into the history, not into the samples of availability.

use super::flood::{Answer, Exchange, offer};
use super::journal::Journal;
use super::orders::{Form, create_again, read_ledger, runs_in};
use super::ticker;
use crate::api::Api;
use anyhow::Result;
use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, JoinSet};

/// One turn in so many also repeats a submission. Odd, so that recent and older orders alternate.
const REPEAT_EVERY: usize = 5;
/// Only so many of the last orders are repeated, because a key expires after a day.
const REPEAT_WITHIN: usize = 1_000;
/// With more requests in flight it skips its turns, so as not to fill the servers' limit (rule C6).
const IN_FLIGHT_MAX: usize = 50;
/// The clients of a flood's context operations hang up after this.
const FLOOD_TIMEOUT: Duration = Duration::from_secs(2);

/// Reads jobs and repeats submissions beside [`super::Orders`], and completes their history.
#[derive(Debug)]
pub struct Auditor {
    journal: Journal,
    ledger: PathBuf,
    form: Form,
    /// Dropping it stops the task.
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Auditor {
    pub(super) fn start(
        api: Api,
        journal: Journal,
        ledger: PathBuf,
        form: Form,
        every: Duration,
    ) -> Self {
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(audit(api, journal.clone(), every, stopped));
        Self {
            journal,
            ledger,
            form,
            stop,
            task,
        }
    }

    /// Floods these servers with context operations and orders, which go into the history. `name`
    /// must differ between floods.
    pub async fn flood(
        &self,
        servers: &[Api],
        name: &str,
        per_second: f64,
        time: Range<Instant>,
    ) -> Vec<Exchange> {
        // Few enough that they cannot take all slots of the context.
        let order_every = match self.form {
            Form::Executable => 10,
            Form::Scala { .. } => 100,
        };
        let request = |number: usize| {
            let server = servers[number % servers.len()].clone();
            let journal = self.journal.clone();
            let order = format!("{name}-{number}");
            let submission = number
                .is_multiple_of(order_every)
                .then(|| self.form.submission(&order));
            async move {
                match submission {
                    Some(call) => {
                        Answer::of(&journal.submit_once(&server, &order, call).await, 202)
                    }
                    None => Answer::of(
                        &server
                            .client()
                            .call_within(create_again(), FLOOD_TIMEOUT)
                            .await,
                        400,
                    ),
                }
            }
        };
        offer(per_second, time, request).await
    }

    /// Stops, reads every acknowledged job at this server, and returns the text of the history for
    /// `doyen-sim history`. Call it after [`super::Orders::finish`].
    ///
    /// # Errors
    /// The ledger cannot be read.
    pub async fn finish(self, server: &Api) -> Result<String> {
        drop(self.stop);
        self.task.await?;
        let jobs = self.journal.record().jobs.clone();
        for job in &jobs {
            self.journal.read(server, job).await;
        }
        // Last, so that it has the run of every job that was seen finished.
        let ledger = read_ledger(&self.ledger)?;
        Ok(self.journal.text(runs_in(&ledger)))
    }
}

async fn audit(api: Api, journal: Journal, every: Duration, mut stopped: oneshot::Receiver<()>) {
    let mut ticks = ticker(Instant::now(), every);
    let mut flights = JoinSet::new();
    for turn in 0.. {
        tokio::select! {
            biased;
            _ = &mut stopped => break,
            _ = ticks.tick() => {}
        }
        while flights.try_join_next().is_some() {}
        if flights.len() >= IN_FLIGHT_MAX {
            continue;
        }
        let record = journal.record();
        if let Some(job) = pick(&record.jobs, turn, usize::MAX).cloned() {
            let api = api.clone();
            let journal = journal.clone();
            flights.spawn(async move { journal.read(&api, &job).await });
        }
        let order = pick(&record.orders, turn, REPEAT_WITHIN);
        if let Some((order, call)) = order.filter(|_| turn % REPEAT_EVERY == 0).cloned() {
            let repeat = journal.clone().submit(api.clone(), order, call);
            flights.spawn(async move { drop(repeat.await) });
        }
    }
    while flights.join_next().await.is_some() {}
}

/// On even turns the last item, on odd turns any of the last `within`.
fn pick<T>(items: &[T], turn: usize, within: usize) -> Option<&T> {
    let scattered = turn.wrapping_mul(2_654_435_761) >> 8;
    let back = (turn % 2 * scattered).checked_rem(items.len().min(within))?;
    items.iter().nth_back(back)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn picks_are_never_too_old() {
        let items: Vec<usize> = (0..100).collect();
        let picks = |first: usize| -> BTreeSet<usize> {
            let turns = (first..1_000).step_by(2);
            turns.map(|turn| *pick(&items, turn, 10).unwrap()).collect()
        };
        assert_eq!(picks(0), BTreeSet::from([99]));
        assert_eq!(picks(1), (90..100).collect());
        assert_eq!(pick(&items[..0], 1, 10), None);
    }
}
