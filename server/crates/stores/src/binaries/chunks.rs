//! What chunked uploads share: chunks of a fixed size, and cleaning up after a failure.

use bytes::Bytes;
use doyen_runtime::store::{BinaryError, Content};
use futures_util::future::BoxFuture;
use futures_util::stream::Fuse;
use futures_util::{FutureExt, StreamExt};

/// Cuts a stream into chunks of one size.
pub(super) struct Chunks {
    content: Fuse<Content>,
    size: usize,
    /// What is left of the last piece of the stream.
    rest: Bytes,
}

impl Chunks {
    pub(super) fn new(content: Content, size: usize) -> Self {
        let content = content.fuse();
        let rest = Bytes::new();
        Self {
            content,
            size,
            rest,
        }
    }

    /// The next chunk. One that is shorter than the size, or empty, is the last.
    pub(super) async fn next(&mut self) -> Result<Vec<u8>, BinaryError> {
        let mut chunk = Vec::new();
        while chunk.len() < self.size {
            if self.rest.is_empty() {
                match self.content.next().await {
                    Some(piece) => self.rest = piece?,
                    None => break,
                }
            }
            let count = self.rest.len().min(self.size - chunk.len());
            chunk.extend_from_slice(&self.rest.split_to(count));
        }
        Ok(chunk)
    }
}

/// Removes a partial upload in the background when dropped: after an error, or when the upload is
/// cancelled.
pub(super) struct Cleanup(Option<BoxFuture<'static, ()>>);

impl Cleanup {
    pub(super) fn new(remove: impl Future<Output = ()> + Send + 'static) -> Self {
        Self(Some(remove.boxed()))
    }

    /// The upload is complete and stays.
    pub(super) fn dismiss(mut self) {
        self.0 = None;
    }
}

impl Drop for Cleanup {
    fn drop(&mut self) {
        if let (Some(remove), Ok(runtime)) = (self.0.take(), tokio::runtime::Handle::try_current())
        {
            runtime.spawn(remove);
        }
    }
}
