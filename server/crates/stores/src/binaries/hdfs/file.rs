//! Reads one file of any HDFS: an `hdfs:` entry of a class path.

use super::HdfsOptions;
use super::failure::{Failure, Kind};
use super::names::NameNodes;
use bytes::Bytes;
use doyen_runtime::store::BinaryError;
use doyen_support::net::dial::USER_NAMES;
use futures_util::{Stream, StreamExt, stream};
use std::io;
use tokio::runtime::Builder;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;

/// The content of the file that `options.dir` names. It is read on a thread of its own, since
/// Kerberos' library blocks its thread while it waits for a ticket.
pub fn read_file(options: HdfsOptions) -> impl Stream<Item = io::Result<Bytes>> {
    let (pieces, received) = mpsc::channel(1);
    let reading = tokio::task::spawn_blocking(move || {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(send(options, &pieces))
    });
    let end = async { reading.await?.map(|()| Bytes::new()) };
    ReceiverStream::new(received)
        .map(Ok)
        .chain(stream::once(end))
}

async fn send(options: HdfsOptions, pieces: &mpsc::Sender<Bytes>) -> io::Result<()> {
    let mut names = NameNodes::new(options).map_err(io::Error::other)?;
    names.resolver = &USER_NAMES;
    let url = &names.site.url;
    let path = &names.site.folder;
    let describe = |failure: Failure| match failure.kind {
        Kind::Missing => io::Error::other(format!("HDFS at {url} has no file {path}")),
        Kind::Denied => io::Error::other(format!(
            "HDFS at {url} does not let the server's user read {path}"
        )),
        _ => match failure.at(url, path) {
            BinaryError::Backend(error) => error,
            other => io::Error::other(other),
        },
    };
    let reader = names.read(path).await.map_err(describe)?;
    let mut content = reader.read_range_stream(0, reader.file_length()).boxed();
    let limit = names.data_step();
    loop {
        let next = timeout(limit, content.next()).await;
        let Some(piece) = next.map_err(|_| describe(Failure::stalled(limit)))? else {
            return Ok(());
        };
        let piece = piece.map_err(|error| describe(Failure::of_data(error)))?;
        if pieces.send(piece).await.is_err() {
            return Ok(());
        }
    }
}
