//! A Scala or Java job, as the driver follows it.

use super::command::Command;
use super::host::{Host, JobEvent};
use crate::job::{JobControl, JobEnd, JobFiles, raised, why_gone};
use doyen_core::identity::JobId;

/// Returns when the job's thread has ended, or its JVM. A thread cannot be forced to end, so after
/// a kill that it ignores the job is still running, and keeps its slot.
pub(super) async fn run(
    host: &Host,
    job: &JobId,
    task: &Command<'_>,
    files: &JobFiles,
    mut control: JobControl,
    running: impl AsyncFnOnce(),
) -> JobEnd {
    let mut log = match files.open_log() {
        Ok(log) => log,
        Err(error) => return JobEnd::io("the job cannot be prepared", &error),
    };
    let mut events = host.run(job, task);
    let mut running = Some(running);
    let mut is_killed = false;
    loop {
        let event = tokio::select! {
            biased;
            () = raised(&mut control.kill), if !is_killed => {
                is_killed = true;
                host.send(&Command::Kill { job });
                continue;
            }
            event = events.recv() => event,
            why = why_gone(&mut control.gone) => return JobEnd::with_engine(&why, &log.last()),
        };
        match event {
            Some(JobEvent::Output { bytes }) => {
                let bytes: Vec<u8> = bytes.chars().filter_map(|c| u8::try_from(c).ok()).collect();
                log.write(&bytes);
            }
            Some(JobEvent::Running) => {
                if let Some(running) = running.take() {
                    running().await;
                }
            }
            Some(JobEvent::Refused { refusal }) => return JobEnd::Refused(refusal),
            Some(JobEvent::Failed { error }) => return JobEnd::Failed(error),
            Some(JobEvent::Finished) => return JobEnd::Returned,
            Some(JobEvent::Killed { interrupted: true }) => return JobEnd::Killed("interrupted"),
            Some(JobEvent::Killed { interrupted: false }) => return JobEnd::Killed("cancelled"),
            None if is_killed => return JobEnd::Killed("killed"),
            None => return JobEnd::with_engine(&host.ended().await, &log.last()),
        }
    }
}
