//! Runs one connection: writes requests, reads responses, and settles the open requests when it
//! breaks.

use super::super::frame::{
    ANSWER_BYTES_MAX, Answer, FrameError, OPEN_MAX, RECEIVE_BYTES, REQUEST_BYTES_MAX, Request,
    encode, take,
};
use super::super::link::{HUNG_AFTER, Link};
use super::Operation;
use crate::watched::Watched;
use bytes::BytesMut;
use doyen_core::store::transaction::{Change, CommitOutcome};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{broadcast, mpsc};
use tokio::time::{Instant, sleep_until};

/// No more requests are taken while this many bytes are unwritten.
const OUT_BYTES_MAX: usize = 1024 * 1024;
/// How often silence is checked while a response is due. An idle client sets no timer, since each
/// would wake the machine.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The state that outlasts a connection.
pub(super) struct Conversation {
    operations: mpsc::Receiver<Operation>,
    changes: broadcast::Sender<Change>,
    watched: Watched,
    /// Requests to write first: reads whose connection broke, and commits that were not written.
    resend: VecDeque<Operation>,
    open: BTreeMap<u64, Open>,
    next_id: u64,
    /// Bytes written on this connection.
    written: u64,
    out: BytesMut,
}

struct Open {
    operation: Operation,
    /// Where its frame begins in the connection's stream.
    begins: u64,
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum Closed {
    #[error("it closed the connection")]
    ByStore,
    #[error("the connection broke: {0}")]
    Broke(#[from] io::Error),
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("it was silent for 2 s")]
    Hung,
    #[error("nobody uses this client")]
    Unused,
}

impl Conversation {
    pub(super) fn new(
        operations: mpsc::Receiver<Operation>,
        changes: broadcast::Sender<Change>,
        watched: Watched,
    ) -> Self {
        Self {
            operations,
            changes,
            watched,
            resend: VecDeque::new(),
            open: BTreeMap::new(),
            next_id: 0,
            written: 0,
            out: BytesMut::new(),
        }
    }

    /// Whether the last clone of the client is gone.
    pub(super) fn is_unused(&self) -> bool {
        self.operations.is_closed() && self.operations.is_empty()
    }

    /// Notifies watchers, if there are any.
    pub(super) fn changed(&self, change: Change) {
        let _ = self.changes.send(change);
    }

    /// Drops requests that have timed out, to make room while the store is unavailable.
    pub(super) fn drop_forgotten(&mut self) {
        self.resend.retain(|operation| !operation.is_forgotten());
        while self.resend.len() < OPEN_MAX {
            match self.operations.try_recv() {
                Ok(operation) => self.resend.push_back(operation),
                Err(_) => break,
            }
        }
    }

    /// Runs the connection until it ends. It stays open to a silent store while `is_spared` returns
    /// true.
    pub(super) async fn run(&mut self, link: Link, is_spared: impl FnMut() -> bool) -> Closed {
        self.written = 0;
        self.out.clear();
        match self.talk(link, is_spared).await {
            Ok(closed) | Err(closed) => closed,
        }
    }

    /// After a connection ends, commits that may have been applied are unknown, and the other
    /// requests are sent again.
    pub(super) fn settle(&mut self) {
        let mut resend = VecDeque::new();
        for open in std::mem::take(&mut self.open).into_values() {
            let was_written = open.begins < self.written;
            match open.operation {
                Operation::Commit { answer, .. } if was_written => {
                    let _ = answer.send(CommitOutcome::Unknown);
                }
                Operation::Commit {
                    transaction,
                    permit,
                    answer,
                } => {
                    permit.give_back();
                    resend.push_back(Operation::Commit {
                        transaction,
                        permit,
                        answer,
                    });
                }
                read @ Operation::Read { .. } => resend.push_back(read),
            }
        }
        resend.append(&mut self.resend);
        self.resend = resend;
    }

    async fn talk(
        &mut self,
        link: Link,
        mut is_spared: impl FnMut() -> bool,
    ) -> Result<Closed, Closed> {
        if let (Watched::Part { records, folder }, true) = (&self.watched, link.watches_parts) {
            let keys = records.iter().chain([folder]).cloned().collect();
            self.push(&Request::Watch { keys })?;
        }
        let mut stream = link.stream;
        let (mut source, mut sink) = stream.split();
        let mut received = link.received;
        let mut silence = None;
        loop {
            while let Some(answer) = take(&mut received, ANSWER_BYTES_MAX)? {
                silence = None;
                self.answered(answer);
            }
            while self.has_room() {
                match self.resend.pop_front() {
                    Some(operation) => self.write(operation),
                    None => break,
                }
            }
            received.reserve(RECEIVE_BYTES);
            let has_room = self.has_room();
            if silence.is_none() && !self.open.is_empty() {
                silence = Some(Silence::new(Instant::now()));
            }
            tokio::select! {
                biased;
                wrote = sink.write_buf(&mut self.out), if !self.out.is_empty() => {
                    self.written += u64::try_from(wrote?).unwrap_or(0);
                }
                read = source.read_buf(&mut received) => if read? == 0 {
                    return Ok(Closed::ByStore);
                },
                operation = self.operations.recv(), if has_room => match operation {
                    Some(operation) => self.write(operation),
                    None => return Ok(Closed::Unused),
                },
                verdicts = Silence::check(&mut silence) => match verdicts {
                    Verdict::Nothing => {}
                    Verdict::Ping => self.push(&Request::Ping)?,
                    Verdict::Hung if is_spared() => silence = None,
                    Verdict::Hung => return Ok(Closed::Hung),
                },
            }
        }
    }

    fn has_room(&self) -> bool {
        self.open.len() < OPEN_MAX && self.out.len() < OUT_BYTES_MAX
    }

    fn write(&mut self, operation: Operation) {
        // If the caller has timed out, it holds the permit and has reported "not sent".
        let void = matches!(&operation, Operation::Commit { permit, .. } if !permit.take());
        if void || operation.is_forgotten() {
            return;
        }
        let id = self.next_id;
        self.next_id += 1;
        let begins = self.written + u64::try_from(self.out.len()).unwrap_or(0);
        let request = match &operation {
            Operation::Commit { transaction, .. } => Request::Commit {
                id,
                transaction: transaction.clone(),
            },
            Operation::Read { query, .. } => Request::Read {
                id,
                query: query.clone(),
            },
        };
        match self.push(&request) {
            Ok(()) => {
                self.open.insert(id, Open { operation, begins });
            }
            Err(e) => operation.refuse(e.to_string()),
        }
    }

    fn push(&mut self, request: &Request) -> Result<(), FrameError> {
        let frame = encode(request, REQUEST_BYTES_MAX)?;
        self.out.extend_from_slice(&frame);
        Ok(())
    }

    fn answered(&mut self, answer: Answer) {
        match answer {
            Answer::Committed { id, outcome } => {
                if let Some(Operation::Commit { answer, .. }) =
                    self.open.remove(&id).map(|o| o.operation)
                {
                    let _ = answer.send(outcome);
                }
            }
            Answer::Read { id, outcome } => {
                if let Some(Operation::Read { answer, .. }) =
                    self.open.remove(&id).map(|o| o.operation)
                {
                    let _ = answer.send(outcome);
                }
            }
            Answer::Changed { keys } => {
                for key in keys {
                    self.changed(Change::Record(key));
                }
            }
            Answer::ChangedEverything => self.changed(Change::Everything),
            // A second greeting is ignored. Any frame shows that the store is responsive.
            Answer::Pong | Answer::Hello { .. } | Answer::Refused { .. } => {}
        }
    }
}

/// Tracks how long a response has been due. Distinguishes a hung store from a client that was
/// itself paused or starved.
struct Silence {
    looked: Instant,
    /// When the unanswered ping was sent.
    pinged: Option<Instant>,
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Nothing,
    Ping,
    Hung,
}

impl Silence {
    const fn new(now: Instant) -> Self {
        Self {
            looked: now,
            pinged: None,
        }
    }

    /// Waits for the next check, or forever while no response is due.
    async fn check(silence: &mut Option<Self>) -> Verdict {
        let Some(silence) = silence else {
            return std::future::pending().await;
        };
        sleep_until(silence.looked + CHECK_INTERVAL).await;
        silence.verdict(Instant::now())
    }

    /// The result of one periodic check.
    fn verdict(&mut self, now: Instant) -> Verdict {
        let late = now - self.looked > CHECK_INTERVAL * 4;
        self.looked = now;
        match &mut self.pinged {
            // This process was paused or starved. The response may be waiting unread, so the count
            // restarts.
            Some(pinged) if late => {
                *pinged = now;
                Verdict::Nothing
            }
            Some(pinged) if now - *pinged >= HUNG_AFTER => Verdict::Hung,
            Some(_) => Verdict::Nothing,
            None => {
                self.pinged = Some(now);
                Verdict::Ping
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks for `ms` milliseconds, and returns each result with its time in milliseconds.
    fn checks(silence: &mut Silence, from: Instant, ms: u64) -> Vec<(u128, Verdict)> {
        let times = (1..=ms / 200).map(|n| from + CHECK_INTERVAL * u32::try_from(n).unwrap());
        let verdicts = times.map(|now| ((now - from).as_millis(), silence.verdict(now)));
        verdicts
            .filter(|(_, verdict)| *verdict != Verdict::Nothing)
            .collect()
    }

    #[test]
    fn silent_store_is_pinged_then_hung() {
        let start = Instant::now();
        let verdicts = checks(&mut Silence::new(start), start, 2_200);
        assert_eq!(verdicts, [(200, Verdict::Ping), (2_200, Verdict::Hung)]);
    }

    #[test]
    fn paused_client_restarts_the_count() {
        let start = Instant::now();
        let mut silence = Silence::new(start);
        assert_eq!(checks(&mut silence, start, 200), [(200, Verdict::Ping)]);
        let awake = start + Duration::from_secs(60);
        assert_eq!(silence.verdict(awake), Verdict::Nothing);
        assert_eq!(checks(&mut silence, awake, 2_000), [(2_000, Verdict::Hung)]);
    }

    #[tokio::test]
    async fn idle_client_sets_no_timer() {
        let mut silence = None;
        let check = Silence::check(&mut silence);
        assert!(
            tokio::time::timeout(CHECK_INTERVAL * 2, check)
                .await
                .is_err()
        );
        let mut silence = Some(Silence::new(Instant::now()));
        assert_eq!(Silence::check(&mut silence).await, Verdict::Ping);
    }
}
