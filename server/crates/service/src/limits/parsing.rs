//! Parses a text within the memory budget.
//!
//! A request reserves memory when its text has arrived, and more as its tree grows. If there is no
//! more, it gives everything back and begins again with a larger reservation, so no request waits
//! while it holds memory.

use super::{Limits, SMALL_BYTES, Share, SpoolFile};
use crate::Error;
use bytes::Bytes;
use doyen_auth::caller::Caller;
use doyen_support::allowance::{self, LimitExceeded};
use doyen_support::gather::{Gathered, gather};
use futures_util::TryStreamExt;
use futures_util::stream::BoxStream;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

/// A small text with such a tree is parsed in place, without a reservation.
const SMALL_TREE_BYTES: usize = 128 * 1024;
const FIRST_TREE_BYTES: usize = 1 << 20;
const TREE_GROWTH: usize = 4;

pub struct ParsedText<T> {
    pub value: T,
    /// Keep it for as long as the value, or anything large that is made of it. A small text has none.
    pub memory: Option<Share>,
}

enum Text {
    Small(Vec<u8>),
    Spooled {
        file: File,
        length: usize,
        _disk: Share,
    },
}

impl Limits {
    /// Receives a text and parses it. The request may hold `copies` of the text at once, and what
    /// `parse` announces to [`allowance`]. `parse` may run several times.
    pub async fn parse<T, E>(
        &self,
        caller: &Caller,
        text: BoxStream<'_, Result<Bytes, E>>,
        copies: usize,
        parse: impl Fn(Vec<u8>) -> Result<T, E> + Send + Sync + 'static,
    ) -> Result<ParsedText<T>, E>
    where
        T: Send + 'static,
        E: From<Error> + Send + 'static,
    {
        let text = self.receive(caller, text).await?;
        let text_bytes = copies
            * match &text {
                Text::Spooled { length, .. } => *length,
                Text::Small(bytes) => {
                    match allowance::within(SMALL_TREE_BYTES, |_| false, || parse(bytes.clone())) {
                        (_, Some(value)) => {
                            return Ok(ParsedText {
                                value: value?,
                                memory: None,
                            });
                        }
                        (_, None) => bytes.len(),
                    }
                }
            };
        let attempt = Arc::new(move |limit, memory: Share| {
            let extend = move |more| memory.try_grow(more);
            text.read()
                .map(|bytes| allowance::within(limit, extend, || parse(bytes)))
        });
        let mut tree_bytes = FIRST_TREE_BYTES;
        loop {
            let memory = self
                .reserve(Some(caller.owner()), text_bytes + tree_bytes)
                .await?;
            let attempt = Arc::clone(&attempt);
            let (outcome, memory) = self
                .compute(caller, move || {
                    (attempt(tree_bytes, memory.clone()), memory)
                })
                .await?;
            let (needed, value) = outcome.map_err(|error| self.spool_failure(&error))?;
            if let Some(value) = value {
                memory.correct(text_bytes + needed);
                return Ok(ParsedText {
                    value: value?,
                    memory: Some(memory),
                });
            }
            drop(memory);
            tree_bytes = self.next_reservation(text_bytes, needed);
        }
    }

    /// For a tree of more than `needed` bytes. A generous guess must not wait for memory that others hold.
    fn next_reservation(&self, text_bytes: usize, needed: usize) -> usize {
        let free = self
            .memory
            .capacity()
            .saturating_sub(self.memory.used() + text_bytes);
        let guess = free.clamp(needed + needed / 2, needed * TREE_GROWTH);
        guess.min(self.memory.claim_max() - text_bytes).max(needed)
    }

    async fn receive<E: From<Error> + Send + 'static>(
        &self,
        caller: &Caller,
        text: BoxStream<'_, Result<Bytes, E>>,
    ) -> Result<Text, E> {
        let mut pieces = match gather(text, SMALL_BYTES).await? {
            Gathered::Short(bytes) => return Ok(Text::Small(bytes)),
            Gathered::Long(pieces) => pieces,
        };
        // Another server's disk may have room.
        let elsewhere = |error: Error| match error {
            Error::UploadFailed(reason) => Error::unavailable(reason),
            other => other,
        };
        let file = SpoolFile::create(self, &self.disk, caller.name(), None).await;
        let mut file = file.map_err(elsewhere)?;
        let mut length = 0;
        while let Some(piece) = pieces.try_next().await? {
            length += piece.len();
            file.write(&piece).await.map_err(elsewhere)?;
        }
        let (file, disk) = file.finish().await.map_err(elsewhere)?;
        Ok(Text::Spooled {
            file: file.into_std().await,
            length,
            _disk: disk,
        })
    }
}

impl Text {
    fn read(&self) -> std::io::Result<Vec<u8>> {
        match self {
            Self::Small(bytes) => Ok(bytes.clone()),
            Self::Spooled { file, length, .. } => {
                let mut bytes = vec![0; *length];
                file.read_exact_at(&mut bytes, 0).map(|()| bytes)
            }
        }
    }
}

/// No client sees it: [`Limits::parse`] discards the result of such an attempt.
impl From<LimitExceeded> for Error {
    fn from(exceeded: LimitExceeded) -> Self {
        Self::Internal(exceeded.to_string())
    }
}
