//! What systemd or monit do for a server: they start it again when it ends.

use super::Cluster;
use anyhow::{Result, bail};
use std::time::{Duration, Instant};

impl Cluster {
    /// Those of these servers that have exited by themselves, with their exit codes.
    #[must_use]
    pub fn ended(&mut self, indices: &[usize]) -> Vec<(usize, Option<i32>)> {
        let mut ended = Vec::new();
        for index in indices {
            if let Some(running) = &mut self.servers[*index].running
                && let Ok(Some(status)) = running.ended()
            {
                ended.push((*index, status.code()));
            }
        }
        ended
    }

    /// Restarts the servers that have exited by themselves, and returns them with their exit codes.
    ///
    /// # Errors
    /// A server cannot be started.
    pub fn restart_ended(&mut self) -> Result<Vec<(usize, Option<i32>)>> {
        let all: Vec<usize> = (0..self.len()).collect();
        let ended = self.ended(&all);
        for (index, _) in &ended {
            self.start_server(*index)?;
        }
        Ok(ended)
    }

    /// Calls [`Self::restart_ended`] repeatedly for this time, and returns all that it has
    /// restarted.
    ///
    /// # Errors
    /// A server cannot be started.
    pub async fn look_after(&mut self, time: Duration) -> Result<Vec<(usize, Option<i32>)>> {
        let start = Instant::now();
        let mut ended = Vec::new();
        while start.elapsed() < time {
            ended.extend(self.restart_ended()?);
            let left = time.saturating_sub(start.elapsed());
            tokio::time::sleep(left.min(Duration::from_millis(200))).await;
        }
        Ok(ended)
    }

    /// [`Cluster::wait_up`] of all servers, while those that exit are restarted.
    ///
    /// # Errors
    /// Not in time, or one ends again and again.
    pub async fn come_back(&mut self) -> Result<Vec<(usize, Option<i32>)>> {
        /// A downed server exits once, but another fault may hit it too.
        const ENDS_MAX: usize = 6;
        let all: Vec<usize> = (0..self.len()).collect();
        let mut ended = Vec::new();
        while ended.len() <= ENDS_MAX {
            ended.extend(self.restart_ended()?);
            match self.wait_up(&all).await {
                Ok(()) => return Ok(ended),
                Err(error) if self.ended(&all).is_empty() => return Err(error),
                Err(_) => {}
            }
        }
        let logs = self.logs(20);
        bail!("servers end again and again: {ended:?}\n{logs}")
    }
}
