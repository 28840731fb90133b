//! A lock on an object's name, made of conditional writes.
//!
//! S3 has no portable conditional delete. Without the lock, the sweep could find an object old, an
//! upload of the same content could be acknowledged, and the sweep would then delete it.
//!
//! The lock is a lease, timed by each side's own clock. It fails only if a holder stalls for
//! longer than [`TAKE_OVER_AFTER`] between its last check and its request.

use super::bucket::Bucket;
use doyen_runtime::store::BinaryError;
use doyen_support::retry::RetryPolicy;
use futures_util::TryStreamExt;
use object_store::path::Path;
use object_store::{PutMode, UpdateVersion};
use std::io::{self, ErrorKind};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// How long a holder may work.
const HOLD_TIMEOUT: Duration = Duration::from_secs(10);
/// A lock that stays the same for this long was left by a process that died.
const TAKE_OVER_AFTER: Duration = Duration::from_secs(20);
const POLL: RetryPolicy = RetryPolicy::backoff(Duration::from_millis(50), Duration::from_secs(1));

/// Runs `work` while holding the lock `key`.
pub(super) async fn with_lock<T>(
    bucket: &Bucket,
    key: &Path,
    work: impl Future<Output = Result<T, BinaryError>>,
) -> Result<T, BinaryError> {
    let requested = acquire(bucket, key).await?;
    // After a failure a request may still be under way, so the lock is left to expire.
    let Ok(outcome) = timeout_at(requested + HOLD_TIMEOUT, work).await else {
        let text = format!("{}: no answer within {HOLD_TIMEOUT:?}", bucket.location);
        return Err(io::Error::new(ErrorKind::TimedOut, text).into());
    };
    let value = outcome?;
    bucket.delete(key).await?;
    Ok(value)
}

/// Returns when the successful request began.
async fn acquire(bucket: &Bucket, key: &Path) -> Result<Instant, BinaryError> {
    let mut holder = None;
    let mut since = Instant::now();
    let mut retry = POLL.start();
    loop {
        let mode = match holder.clone() {
            e_tag @ Some(_) if since.elapsed() >= TAKE_OVER_AFTER => {
                PutMode::Update(UpdateVersion {
                    e_tag,
                    version: None,
                })
            }
            _ => PutMode::Create,
        };
        let requested = Instant::now();
        let token = new_token();
        if bucket.put(key, token.clone().into(), mode).await? {
            if requested.elapsed() < HOLD_TIMEOUT / 2 {
                return Ok(requested);
            }
            // MinIO keeps a request waiting behind the half-sent one of a silent client.
            if let Some(requested) = renew(bucket, key, &token).await? {
                return Ok(requested);
            }
        }
        let current = bucket.head(key).await?.and_then(|lock| lock.e_tag);
        if current != holder {
            (holder, since) = (current, Instant::now());
        }
        sleep(retry.next_pause()).await;
    }
}

/// Begins the lease again if the lock still has this token. Returns when that request began.
async fn renew(bucket: &Bucket, key: &Path, token: &str) -> Result<Option<Instant>, BinaryError> {
    // Before the content, which then proves that this ETag is the token's.
    let e_tag = bucket.head(key).await?.and_then(|lock| lock.e_tag);
    let Some(content) = bucket.get(key).await? else {
        return Ok(None);
    };
    if content.try_collect::<Vec<_>>().await?.concat() != token.as_bytes() {
        return Ok(None);
    }
    let mode = PutMode::Update(UpdateVersion {
        e_tag,
        version: None,
    });
    let requested = Instant::now();
    let is_renewed = bucket.put(key, new_token().into(), mode).await?;
    Ok(is_renewed.then_some(requested))
}

/// Random content gives each lease its own ETag.
fn new_token() -> String {
    uuid::Uuid::new_v4().to_string()
}
