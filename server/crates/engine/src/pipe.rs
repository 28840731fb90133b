//! Reads the pipes of users' processes.
//!
//! Only tokio's own readers may clear a pipe's readiness. A write that is larger than the pipe
//! signals only if it finds the pipe empty, so a reader that leaves a byte behind and waits for the
//! next signal waits for ever, and the writer with it.

use bytes::Bytes;
use futures_util::{Stream, stream};
use std::io;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;
use tokio::sync::oneshot;
use tokio_util::codec::{FramedRead, LinesCodec};
use tokio_util::io::StreamReader;

/// The size of one read, which is what most pipes hold.
pub(crate) const READ_BYTES: usize = 64 * 1024;

pub(crate) type Chunks = std::pin::Pin<Box<dyn Stream<Item = io::Result<Bytes>> + Send + Sync>>;
pub(crate) type Lines = FramedRead<StreamReader<Chunks, Bytes>, LinesCodec>;

/// Dropping it ends the [`chunks`] of its pipe.
pub(crate) struct KeepReading {
    _sender: oneshot::Sender<()>,
}

/// All that the pipe holds now, even if its writer has enlarged it or the runtime has not noticed
/// the bytes yet.
pub(crate) fn take_available(pipe: &Receiver) -> io::Result<Vec<u8>> {
    let available = rustix::io::ioctl_fionread(pipe)?;
    let mut bytes = vec![0; usize::try_from(available).map_err(io::Error::other)?];
    let count = rustix::io::read(pipe, &mut bytes[..])?;
    bytes.truncate(count);
    Ok(bytes)
}

/// The bytes of a pipe until its last writer closes it. A process may leave a writer behind, so they
/// also end when the guard is dropped, with what the pipe holds then.
pub(crate) fn chunks(pipe: Receiver) -> (Chunks, KeepReading) {
    let (sender, stop) = oneshot::channel();
    let chunks = stream::try_unfold(Some((pipe, stop)), |state| async move {
        let Some((mut pipe, mut stop)) = state else {
            return Ok(None);
        };
        let mut chunk = Vec::with_capacity(READ_BYTES);
        tokio::select! {
            biased;
            _ = &mut stop => Ok(Some((take_available(&pipe)?.into(), None))),
            count = pipe.read_buf(&mut chunk) => {
                Ok((count? > 0).then(|| (chunk.into(), Some((pipe, stop)))))
            }
        }
    });
    (Box::pin(chunks), KeepReading { _sender: sender })
}

pub(crate) fn lines(chunks: Chunks, line_bytes_max: usize) -> Lines {
    let codec = LinesCodec::new_with_max_length(line_bytes_max);
    FramedRead::new(StreamReader::new(chunks), codec)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::TryStreamExt;
    use std::io::Write;

    #[tokio::test]
    async fn stop_keeps_an_enlarged_pipes_rest() {
        let (read, mut write) = io::pipe().unwrap();
        rustix::pipe::fcntl_setpipe_size(&write, 4 * READ_BYTES).unwrap();
        let written: Vec<u8> = (0..=250).cycle().take(3 * READ_BYTES).collect();
        write.write_all(&written).unwrap();
        let (chunks, keep_reading) = chunks(Receiver::from_owned_fd(read.into()).unwrap());
        drop(keep_reading);
        let read: Vec<Bytes> = chunks.try_collect().await.unwrap();
        assert!(read.concat() == written);
    }
}
