//! How long an idle disk takes for a write. No response that needs a write can be faster.

use anyhow::Result;
use doyen_tests::load::millis;
use std::io::{Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// A disk that stalls does so every few seconds.
const LOOK: Duration = Duration::from_secs(20);
/// As often as a client of `bench failover` sends a request.
const PERIOD: Duration = Duration::from_millis(10);
const PAGE: [u8; 4096] = [1; 4096];

/// The longest `fdatasync` of one page within 20 s, in milliseconds. The page is there already, so
/// that no metadata is written.
///
/// # Errors
/// The folder cannot be written into.
pub(super) async fn longest_sync_ms(folder: PathBuf) -> Result<f64> {
    let longest = tokio::task::spawn_blocking(move || {
        let mut file = tempfile::tempfile_in(folder)?;
        file.write_all(&PAGE)?;
        file.sync_all()?;
        let begun = Instant::now();
        let mut longest = Duration::ZERO;
        while begun.elapsed() < LOOK {
            std::thread::sleep(PERIOD);
            let start = Instant::now();
            file.seek(SeekFrom::Start(0))?;
            file.write_all(&PAGE)?;
            file.sync_data()?;
            longest = longest.max(start.elapsed());
        }
        Ok(millis(longest))
    });
    longest.await?
}

/// The time to write a new file of this size and flush it.
///
/// # Errors
/// The folder cannot be written into.
pub(super) async fn write_seconds(folder: &Path, mib: u64) -> Result<f64> {
    let mut file = tempfile::tempfile_in(folder)?;
    let seconds = tokio::task::spawn_blocking(move || {
        let block = vec![0; 1 << 20];
        let begun = Instant::now();
        for _ in 0..mib {
            file.write_all(&block)?;
        }
        file.sync_all()?;
        Ok(begun.elapsed().as_secs_f64())
    });
    seconds.await?
}
