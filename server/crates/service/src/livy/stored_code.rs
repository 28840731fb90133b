//! Cuts the code out of the stored configuration of a statement, without holding either.

use crate::{Error, TextStream};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};

/// Servers write compact JSON, and inside a string each quote has a backslash before it.
const KEY: [u8; 8] = *b"\"code\":\"";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    /// With the last bytes.
    Before([u8; 8]),
    Inside,
    InEscape,
    After,
}

/// The content of the JSON string `code`, with its escapes and without its quotes.
pub(super) fn escaped(config: TextStream) -> TextStream {
    let start = (config, Position::Before([0; 8]));
    // It is read to its end, where the checksum is compared.
    let code = stream::try_unfold(start, |(mut config, mut position)| async move {
        match config.try_next().await? {
            Some(piece) => Ok(Some((position.advance(&piece), (config, position)))),
            None if position == Position::After => Ok(None),
            None => Err(Error::Internal("a stored statement has no code".to_owned())),
        }
    });
    code.boxed()
}

impl Position {
    /// Returns the part of this piece that is code.
    fn advance(&mut self, piece: &Bytes) -> Bytes {
        let mut code = 0..0;
        for (index, &byte) in piece.iter().enumerate() {
            *self = match (*self, byte) {
                (Self::Before(mut last), _) => {
                    last.rotate_left(1);
                    last[7] = byte;
                    code.start = index + 1;
                    if last == KEY {
                        Self::Inside
                    } else {
                        Self::Before(last)
                    }
                }
                (Self::After, _) | (Self::Inside, b'"') => {
                    *self = Self::After;
                    break;
                }
                (Self::Inside, b'\\') => Self::InEscape,
                (Self::Inside | Self::InEscape, _) => Self::Inside,
            };
            code.end = index + 1;
        }
        piece.slice(code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn code_across_any_piece_boundary() {
        let config = br#"{"session":"\"code\":\"","code":"a\"b\n\\","kind":"sql"}"#;
        for size in 1..=config.len() {
            let pieces = config.chunks(size).map(Bytes::from_static).map(Ok);
            let code = escaped(stream::iter(pieces).boxed()).map_ok(Vec::from);
            assert_eq!(code.try_concat().await.unwrap(), br#"a\"b\n\\"#);
        }
    }
}
