//! Distinguishes short streams of bytes from long ones.

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};

pub enum Gathered<'a, E> {
    Short(Vec<u8>),
    /// The whole stream, from its first byte.
    Long(BoxStream<'a, Result<Bytes, E>>),
}

/// Reads until the stream ends or has yielded more than `bytes_max`.
pub async fn gather<'a, E: Send + 'a>(
    mut pieces: BoxStream<'a, Result<Bytes, E>>,
    bytes_max: usize,
) -> Result<Gathered<'a, E>, E> {
    let mut head = Vec::new();
    while let Some(piece) = pieces.try_next().await? {
        if head.len() + piece.len() > bytes_max {
            let read = stream::iter([Ok(head.into()), Ok(piece)]);
            return Ok(Gathered::Long(read.chain(pieces).boxed()));
        }
        head.extend_from_slice(&piece);
    }
    Ok(Gathered::Short(head))
}
