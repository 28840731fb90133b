//! Reads and writes the frames of one connection until it ends.

use super::handshake::{Established, codec};
use super::hub::{Held, Hub, passes_unproved};
use super::{ReadHalf, WriteHalf};
use crate::platform::timeout;
use bytes::{Buf, Bytes, BytesMut};
use doyen_core::identity::{Identity, Incarnation};
use doyen_core::input::Input;
use doyen_core::jobs::relay::AttemptId;
use doyen_core::wire::FRAME_BYTES_MAX;
use doyen_core::wire::codec::{WireError, decode_beat, decode_message};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_util::codec::{Encoder, FramedRead, LengthDelimitedCodec};
use tokio_util::sync::CancellationToken;

/// A peer that accepts no bytes for this long is disconnected.
pub(crate) const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// Frames are batched into writes of up to this many bytes.
const BATCH_BYTES: usize = 64 * 1024;

type Reader = FramedRead<ReadHalf, LengthDelimitedCodec>;

/// A connection over TCP.
pub(crate) type Connection = Established<ReadHalf, WriteHalf>;

/// Runs a connection of the main lane until it ends, then takes it out of the table.
pub(crate) async fn run(hub: &Hub, connection: Connection, mut held: Held) {
    let Established {
        mut reader,
        mut writer,
        peer,
        attempt,
        close_first,
        ..
    } = connection;
    let token = held.token.clone();
    let end = tokio::select! {
        biased;
        () = token.cancelled() => Ok(()),
        end = read(hub, &mut reader, &peer, attempt.as_ref(), held.incarnation, held.proved) => end,
        end = write(&mut held.queue, &mut writer) => end,
    };
    if let Err(error) = end {
        tracing::debug!(%peer, %error, "connection ended");
    }
    // Closed before it is reported: the peer must not think that its messages still arrive.
    drop((reader, writer, close_first));
    hub.leave(held).await;
}

async fn read(
    hub: &Hub,
    reader: &mut Reader,
    peer: &Identity,
    attempt: Option<&AttemptId>,
    incarnation: Incarnation,
    proved: bool,
) -> io::Result<()> {
    while let Some(frame) = reader.next().await {
        let frame = frame.inspect_err(|error| {
            if error.kind() == io::ErrorKind::InvalidData {
                let text = format!(
                    "{peer} sent a frame of more than {FRAME_BYTES_MAX} bytes: disconnected"
                );
                hub.quiet.warn(&text);
            }
        })?;
        match decode_message(&frame) {
            Ok(message) if attempt.is_some_and(|attempt| !attempt.may_send(&message)) => {
                let text = format!("{peer} sent a message other than its own heartbeat: dropped");
                hub.quiet.warn(&text);
            }
            Ok(message) if proved || passes_unproved(&message) => {
                let from = peer.clone();
                hub.report(incarnation, Input::Message { from, message })
                    .await;
            }
            Ok(_) => hub.quiet.warn(&format!(
                "{peer} sent a member's message without authenticating: dropped"
            )),
            // A newer release may send kinds of messages that this one does not know.
            Err(WireError::UnknownKind { .. }) => {
                tracing::debug!(%peer, "skipped a message of an unknown kind");
            }
            Err(error) => hub
                .quiet
                .warn(&format!("{peer} sent an invalid message: {error}: dropped")),
        }
    }
    Ok(())
}

async fn write(queue: &mut mpsc::Receiver<Bytes>, writer: &mut WriteHalf) -> io::Result<()> {
    let mut codec = codec(FRAME_BYTES_MAX);
    let mut batch = BytesMut::new();
    while let Some(frame) = queue.recv().await {
        codec.encode(frame, &mut batch)?;
        while batch.len() < BATCH_BYTES
            && let Ok(frame) = queue.try_recv()
        {
            codec.encode(frame, &mut batch)?;
        }
        write_all(writer, &mut batch).await?;
    }
    // A graceful close: the queue is empty.
    writer.shutdown().await
}

/// Writes the whole batch, unless the peer stops accepting bytes.
async fn write_all<W: AsyncWrite + Unpin>(writer: &mut W, batch: &mut BytesMut) -> io::Result<()> {
    while batch.has_remaining() {
        let step = timeout(WRITE_TIMEOUT, writer.write_buf(batch)).await;
        let taken = step.unwrap_or_else(|_| {
            let text = format!("the peer read nothing for {} s", WRITE_TIMEOUT.as_secs());
            Err(io::Error::new(io::ErrorKind::TimedOut, text))
        })?;
        if taken == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
    }
    // TLS may buffer the last bytes.
    let flushed = timeout(WRITE_TIMEOUT, writer.flush()).await;
    flushed.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Reads a connection of the heartbeat lane until it ends, or its identity or credentials are
/// outdated.
pub(crate) async fn run_heartbeats(hub: &Hub, mut connection: Connection, end: &CancellationToken) {
    let mut me = hub.me.subscribe();
    let incarnation = me.borrow_and_update().identity.incarnation;
    if hub.me().edition != connection.edition {
        return;
    }
    loop {
        let frame = tokio::select! {
            biased;
            () = end.cancelled() => return,
            _ = me.changed() => return,
            frame = connection.reader.next() => frame,
        };
        let Some(Ok(frame)) = frame else { return };
        match decode_beat(&frame) {
            Ok(heartbeat) if heartbeat.from == connection.peer => {
                hub.report_heartbeat(incarnation, Input::Beat(heartbeat));
            }
            Ok(heartbeat) => hub.quiet.warn(&format!(
                "{} sent a heartbeat in the name of {}: dropped",
                connection.peer, heartbeat.from
            )),
            Err(error) => hub.quiet.warn(&format!(
                "{} sent an invalid heartbeat: {error}: dropped",
                connection.peer
            )),
        }
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt;
    use tokio::time::Instant;

    /// A peer that reads nothing for five seconds is disconnected.
    #[tokio::test(start_paused = true)]
    async fn write_timeout_spares_slow_reader() {
        let (mut here, mut there) = tokio::io::duplex(16);
        let slow = tokio::spawn(async move {
            for _ in 0..4 {
                tokio::time::sleep(Duration::from_secs(4)).await;
                there.read_exact(&mut [0; 16]).await.unwrap();
            }
            there
        });
        let began = Instant::now();
        let mut batch = BytesMut::from(&[7; 64][..]);
        write_all(&mut here, &mut batch).await.unwrap();
        let there = slow.await.unwrap();
        assert!(began.elapsed() >= Duration::from_secs(12));

        let began = Instant::now();
        let mut batch = BytesMut::from(&[7; 64][..]);
        let error = write_all(&mut here, &mut batch).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert_eq!(began.elapsed().as_secs(), 5);
        drop(there);
    }
}
