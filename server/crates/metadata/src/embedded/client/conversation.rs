//! Runs one connection: writes requests, reads responses, and settles the open requests when it
//! breaks.

use super::super::frame::{
    ANSWER_BYTES_MAX, Answer, FrameError, OPEN_MAX, RECEIVE_BYTES, REQUEST_BYTES_MAX, Request,
    encode, take,
};
use super::super::link::{HUNG_AFTER, Link};
use super::Ask;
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
const LOOK: Duration = Duration::from_millis(200);

/// The state that outlasts a connection.
pub(super) struct Conversation {
    asks: mpsc::Receiver<Ask>,
    changes: broadcast::Sender<Change>,
    watched: Watched,
    /// Requests to write first: reads whose connection broke, and commits that were not written.
    again: VecDeque<Ask>,
    open: BTreeMap<u64, Open>,
    next_id: u64,
    /// Bytes written on this connection.
    written: u64,
    out: BytesMut,
}

struct Open {
    ask: Ask,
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
        asks: mpsc::Receiver<Ask>,
        changes: broadcast::Sender<Change>,
        watched: Watched,
    ) -> Self {
        Self {
            asks,
            changes,
            watched,
            again: VecDeque::new(),
            open: BTreeMap::new(),
            next_id: 0,
            written: 0,
            out: BytesMut::new(),
        }
    }

    /// Whether the last clone of the client is gone.
    pub(super) fn is_unused(&self) -> bool {
        self.asks.is_closed() && self.asks.is_empty()
    }

    /// Notifies watchers, if there are any.
    pub(super) fn changed(&self, change: Change) {
        let _ = self.changes.send(change);
    }

    /// Drops requests that have timed out, to make room while the store is unavailable.
    pub(super) fn drop_forgotten(&mut self) {
        self.again.retain(|ask| !ask.is_forgotten());
        while self.again.len() < OPEN_MAX {
            match self.asks.try_recv() {
                Ok(ask) => self.again.push_back(ask),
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
        let mut again = VecDeque::new();
        for open in std::mem::take(&mut self.open).into_values() {
            let was_written = open.begins < self.written;
            match open.ask {
                Ask::Commit { answer, .. } if was_written => {
                    let _ = answer.send(CommitOutcome::Unknown);
                }
                Ask::Commit {
                    transaction,
                    permit,
                    answer,
                } => {
                    permit.give_back();
                    again.push_back(Ask::Commit {
                        transaction,
                        permit,
                        answer,
                    });
                }
                read @ Ask::Read { .. } => again.push_back(read),
            }
        }
        again.append(&mut self.again);
        self.again = again;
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
                match self.again.pop_front() {
                    Some(ask) => self.write(ask),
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
                ask = self.asks.recv(), if has_room => match ask {
                    Some(ask) => self.write(ask),
                    None => return Ok(Closed::Unused),
                },
                said = Silence::look(&mut silence) => match said {
                    Say::Nothing => {}
                    Say::Ping => self.push(&Request::Ping)?,
                    Say::Hung if is_spared() => silence = None,
                    Say::Hung => return Ok(Closed::Hung),
                },
            }
        }
    }

    fn has_room(&self) -> bool {
        self.open.len() < OPEN_MAX && self.out.len() < OUT_BYTES_MAX
    }

    fn write(&mut self, ask: Ask) {
        // If the caller has timed out, it holds the permit and has reported "not sent".
        let void = matches!(&ask, Ask::Commit { permit, .. } if !permit.take());
        if void || ask.is_forgotten() {
            return;
        }
        let id = self.next_id;
        self.next_id += 1;
        let begins = self.written + u64::try_from(self.out.len()).unwrap_or(0);
        let request = match &ask {
            Ask::Commit { transaction, .. } => Request::Commit {
                id,
                transaction: transaction.clone(),
            },
            Ask::Read { query, .. } => Request::Read {
                id,
                query: query.clone(),
            },
        };
        match self.push(&request) {
            Ok(()) => {
                self.open.insert(id, Open { ask, begins });
            }
            Err(e) => ask.refuse(e.to_string()),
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
                if let Some(Ask::Commit { answer, .. }) = self.open.remove(&id).map(|o| o.ask) {
                    let _ = answer.send(outcome);
                }
            }
            Answer::Read { id, outcome } => {
                if let Some(Ask::Read { answer, .. }) = self.open.remove(&id).map(|o| o.ask) {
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
enum Say {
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
    async fn look(silence: &mut Option<Self>) -> Say {
        let Some(silence) = silence else {
            return std::future::pending().await;
        };
        sleep_until(silence.looked + LOOK).await;
        silence.say(Instant::now())
    }

    /// The result of one periodic check.
    fn say(&mut self, now: Instant) -> Say {
        let late = now - self.looked > LOOK * 4;
        self.looked = now;
        match &mut self.pinged {
            // This process was paused or starved. The response may be waiting unread, so the count
            // restarts.
            Some(pinged) if late => {
                *pinged = now;
                Say::Nothing
            }
            Some(pinged) if now - *pinged >= HUNG_AFTER => Say::Hung,
            Some(_) => Say::Nothing,
            None => {
                self.pinged = Some(now);
                Say::Ping
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks for `ms` milliseconds, and returns each result with its time in milliseconds.
    fn looks(silence: &mut Silence, from: Instant, ms: u64) -> Vec<(u128, Say)> {
        let times = (1..=ms / 200).map(|n| from + LOOK * u32::try_from(n).unwrap());
        let said = times.map(|now| ((now - from).as_millis(), silence.say(now)));
        said.filter(|(_, say)| *say != Say::Nothing).collect()
    }

    #[test]
    fn silent_store_is_pinged_then_hung() {
        let start = Instant::now();
        let said = looks(&mut Silence::new(start), start, 2_200);
        assert_eq!(said, [(200, Say::Ping), (2_200, Say::Hung)]);
    }

    #[test]
    fn paused_client_restarts_the_count() {
        let start = Instant::now();
        let mut silence = Silence::new(start);
        assert_eq!(looks(&mut silence, start, 200), [(200, Say::Ping)]);
        let awake = start + Duration::from_secs(60);
        assert_eq!(silence.say(awake), Say::Nothing);
        assert_eq!(looks(&mut silence, awake, 2_000), [(2_000, Say::Hung)]);
    }

    #[tokio::test]
    async fn idle_client_sets_no_timer() {
        let mut silence = None;
        let look = Silence::look(&mut silence);
        assert!(tokio::time::timeout(LOOK * 2, look).await.is_err());
        let mut silence = Some(Silence::new(Instant::now()));
        assert_eq!(Silence::look(&mut silence).await, Say::Ping);
    }
}
