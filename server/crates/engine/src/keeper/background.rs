//! The processes that a job leaves running. They are killed with it, so its user is warned.
//!
//! Most end by themselves a moment later, when their input does: a `gzip` or `tee` behind a pipe,
//! Spark's Python workers. These get the time to finish their output.

use crate::environment::CHILD;
use crate::process_table::{self, children_of, start_time_of, variable_of};
use procfs::process::Process;
use rustix::process::{Pid, test_kill_process_group};
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub(crate) const GRACE: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const SHOWN_MAX: usize = 5;

/// The descendants of an ended process, which the keeper has adopted.
pub(crate) struct Background {
    pub(crate) keeper: u32,
    /// The process had led this group.
    pub(crate) group: i32,
    /// `None` if all of the keeper's processes are its own.
    pub(crate) mark: Option<String>,
}

impl Background {
    /// Waits for them to end. If some still run after [`GRACE`], returns the warning that they are
    /// killed.
    pub(crate) async fn wait(&self) -> Option<String> {
        let ended = timeout(GRACE, async {
            // When one ends, the keeper may adopt its children.
            while let Some((pid, _)) = self.orphans().pop() {
                while start_time_of(pid).is_some() {
                    sleep(POLL_INTERVAL).await;
                }
                sleep(POLL_INTERVAL).await;
            }
        });
        ended.await.err()?;
        // Arguments may hold secrets, so only programs are named.
        let names: Vec<String> = self.orphans().into_iter().map(|(_, name)| name).collect();
        (!names.is_empty()).then(|| {
            format!(
                "these processes still ran {GRACE:?} after the job's end, and were killed: {}. Wait \
                 for them before the job ends",
                super::listed(&names, SHOWN_MAX)
            )
        })
    }

    /// The keeper's live children that belong to it, with the names of their programs.
    fn orphans(&self) -> Vec<(u32, String)> {
        let children = children_of(self.keeper).unwrap_or_else(|| {
            // Without the kernel's list, the whole table is read only for a group that has members.
            let group = Pid::from_raw(self.group).map(test_kill_process_group);
            let table = matches!(group, Some(Ok(()))).then(process_table::all);
            let table = table.into_iter().flatten();
            let children = table.filter(|(_, entry)| entry.parent == self.keeper);
            children.map(|(pid, _)| pid).collect()
        });
        let orphan = |pid: u32| {
            let stat = Process::new(i32::try_from(pid).ok()?).ok()?.stat().ok()?;
            let is_ours = self.mark.is_none()
                || stat.pgrp == self.group
                || variable_of(pid, CHILD) == self.mark;
            (is_ours && !matches!(stat.state, 'Z' | 'X')).then_some((pid, stat.comm))
        };
        children.into_iter().filter_map(orphan).collect()
    }
}
