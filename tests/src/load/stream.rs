//! A streaming job that records which driver ran each of its batches.

use super::orders::ORDERS;
use crate::api::Api;
use crate::wait;
use anyhow::Result;
use serde_json::json;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The same for the `process` engine. It notes its attempt, since pids repeat across containers.
const EXECUTABLE: &str = "#!/bin/sh
driver=\"$DOYEN_JOB_ATTEMPT@$(cat /proc/sys/kernel/hostname)\"
while echo \"$driver\" >>\"$1\"; do sleep 0.05; done
";

/// A job that runs batches for ever, in the context of [`super::Orders`].
#[derive(Debug)]
pub struct Stream {
    /// Its id.
    pub job: String,
    /// One line for each batch: the `pid@host` of its driver.
    file: PathBuf,
}

impl Stream {
    /// Starts `orders.Stream`. It writes into `folder`, which all hosts share.
    ///
    /// # Errors
    /// The job is refused.
    pub async fn start(api: &Api, folder: &Path) -> Result<Self> {
        let file = folder.join("batches");
        let config = json!({"batches": file});
        let job = api
            .start_job(ORDERS, ORDERS, "orders.Stream", &config)
            .await?;
        Ok(Self { job, file })
    }

    /// The same in a context of the `process` engine.
    ///
    /// # Errors
    /// The upload or the job is refused.
    pub async fn start_executable(api: &Api, folder: &Path) -> Result<Self> {
        let file = folder.join("batches");
        api.upload_executable("stream", EXECUTABLE).await?;
        let argument = file.to_string_lossy();
        let config = json!({});
        let job = api.start_job(ORDERS, "stream", &argument, &config).await?;
        Ok(Self { job, file })
    }

    /// Waits for one more batch, and returns the name of its driver's host.
    ///
    /// # Errors
    /// No batch runs within `limit`.
    pub async fn next_batch(&self, limit: Duration) -> Result<String> {
        let before = self.batches().len();
        wait::until("the stream runs a batch", limit, async || {
            let batches = self.batches();
            let driver = batches.get(before).and_then(|line| line.split_once('@'));
            let host = driver.map(|(_, host)| host.to_owned());
            host.ok_or_else(|| format!("{before} batches"))
        })
        .await
    }

    /// The drivers that ran it, in order. One appears twice only if two attempts overlapped.
    #[must_use]
    pub fn drivers(&self) -> Vec<String> {
        let mut drivers = self.batches();
        drivers.dedup();
        drivers
    }

    /// The drivers that ran a batch after their successor had.
    #[must_use]
    pub fn overlaps(&self) -> Vec<String> {
        let mut seen = BTreeSet::new();
        let again = self.drivers().into_iter();
        again
            .filter(|driver| !seen.insert(driver.clone()))
            .map(|driver| format!("the stream ran in {driver} after its next attempt had begun"))
            .collect()
    }

    fn batches(&self) -> Vec<String> {
        let text = fs::read_to_string(&self.file).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }
}
