//! Proves that a bucket takes the writes that the store makes, and notices when it stops answering.

use super::bucket::Bucket;
use doyen_runtime::store::{BinaryError, Reach};
use doyen_support::health::{self, Cause};
use object_store::path::Path;
use object_store::{PutMode, PutPayload, UpdateVersion};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub(super) const PROBE: &str = "doyen/probe";
/// Of no content that the probe writes.
const WRONG_ETAG: &str = "\"00000000000000000000000000000000\"";

#[derive(Default)]
pub(super) struct Probe {
    /// A download that succeeds says nothing about this.
    takes_writes: AtomicBool,
}

impl Probe {
    /// Makes the next run write again.
    pub(super) fn doubt_writes(&self) {
        self.takes_writes.store(false, Ordering::Relaxed);
    }

    /// Once writes are proven it only reads, which is cheaper.
    pub(super) async fn run(&self, bucket: &Bucket, reach: Reach) -> Result<(), BinaryError> {
        let key = bucket.key(PROBE)?;
        let is_proven = reach == Reach::Reached && self.takes_writes.load(Ordering::Relaxed);
        if is_proven && bucket.head(&key).await?.is_some() {
            return Ok(());
        }
        self.doubt_writes();
        let place = bucket.location.to_string();
        match unchecked_condition(bucket, &key).await? {
            // Uploads work there, so the server stays ready.
            Some(failure) => {
                let evidence = format!("{place} does not check {failure}");
                health::report(Cause::BucketUnsafe, &place, evidence, Duration::MAX);
            }
            None => health::clear(Cause::BucketUnsafe, &place),
        }
        self.takes_writes.store(true, Ordering::Relaxed);
        Ok(())
    }
}

/// Writes and reads the key, and then writes it with each condition that must fail.
async fn unchecked_condition(bucket: &Bucket, key: &Path) -> Result<Option<String>, BinaryError> {
    let put = |mode| bucket.put(key, PutPayload::from_static(b"x"), mode);
    put(PutMode::Overwrite).await?;
    // With a KMS key, this needs a permission of its own.
    drop(bucket.get(key).await?);
    if put(PutMode::Create).await? {
        return Ok(Some("If-None-Match".to_owned()));
    }
    let update = PutMode::Update(UpdateVersion {
        e_tag: Some(WRONG_ETAG.to_owned()),
        version: None,
    });
    match put(update).await {
        Ok(false) => Ok(None),
        Err(BinaryError::Backend(error)) if crate::binaries::is_transient(error.kind()) => {
            Err(error.into())
        }
        // Only the take-over of a lock needs it.
        Ok(true) => Ok(Some("If-Match".to_owned())),
        Err(error) => Ok(Some(format!("If-Match: {error}"))),
    }
}
