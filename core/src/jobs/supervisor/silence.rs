//! Finds the drivers from which no server has had a heartbeat for a while (rule E19).
//!
//! # Rules
//!
//! **E19** The holder lists a driver as *silent* after 15 s without a heartbeat, a server's report
//! of one, or a change of the driver status. That time is the 10 s between two reports plus five
//! heartbeats. For a driver that reaches no server, the holder adds the interval of store
//! heartbeats. It counts again after its own take-over, suspension or store outage.
//!
//! The holder writes `silent-drivers` under its fence, and only when the list changes. Readers
//! ignore the list of another tenure, and the entry of another attempt. No decision depends on it.

use super::{Contacts, Supervisor};
use crate::identity::ContextId;
use crate::jobs::contacts::REPORT_INTERVAL;
use crate::jobs::purpose::NodeHandle;
use crate::planted::planted;
use crate::records::context::DriverPhase;
use crate::records::silent_drivers::{Silence, SilentDrivers};
use crate::store::transaction::Version;
use crate::time::{Stamp, Time};
use std::collections::BTreeMap;
use std::time::Duration;

/// How many heartbeats a healthy driver may miss.
const MISSED_HEARTBEATS_MAX: u32 = 5;
/// A holder whose timer fires later than this was stalled, and may have heartbeats that it has not
/// read.
const LATENESS_MAX: Duration = Duration::from_secs(1);

/// The result of the last search.
#[derive(Clone, Debug, Default)]
pub(super) struct Silences {
    findings: BTreeMap<ContextId, Finding>,
    /// `None` until this holder has found one, so that a healthy site stores nothing.
    list: Option<SilentDrivers>,
}

/// A silence, which lasts while the driver's last heartbeat and its status stay the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Finding {
    heartbeat: Option<Time>,
    status: Version,
    silence: Silence,
}

impl Supervisor {
    pub(crate) const fn silent_drivers(&self) -> Option<&SilentDrivers> {
        self.silences.list.as_ref()
    }

    /// Runs with each periodic read, at `relist_at`.
    pub(super) fn find_silent_drivers(&mut self, node: &NodeHandle<'_>, drivers: &Contacts) {
        let find = |id: &ContextId| {
            let finding = self.silence_of(node, id, drivers)?;
            Some((id.clone(), finding))
        };
        let findings: BTreeMap<_, _> = self.view.owners.keys().filter_map(find).collect();
        if findings != self.silences.findings {
            let all = findings
                .iter()
                .map(|(id, found)| (id.clone(), found.silence));
            let holder = node.me().incarnation;
            let list = Some(SilentDrivers::new(self.epoch, holder, all.collect()));
            self.silences = Silences { findings, list };
        }
    }

    fn silence_of(
        &self,
        node: &NodeHandle<'_>,
        id: &ContextId,
        drivers: &Contacts,
    ) -> Option<Finding> {
        let now = node.now();
        let driver = self.view.owners.get(id)?.value.owner.as_ref()?.driver;
        let heartbeat = drivers.get(driver).map(|contact| contact.last_heartbeat);
        planted!(SilenceUnnoticed => return None);
        let slack = node
            .times()
            .driver_heartbeat_interval()
            .saturating_mul(MISSED_HEARTBEATS_MAX);
        // A driver that reaches only other servers is reported at this interval.
        let mut timeout = REPORT_INTERVAL.saturating_add(slack);
        let has_heartbeat = heartbeat.is_some_and(|at| now.since(at) < timeout);
        planted!(SilentDespiteHeartbeats => let has_heartbeat = false);
        if has_heartbeat {
            return None;
        }
        let context = &self.view.contexts.get(id)?.value;
        let status = self.view.statuses.get(id)?;
        let has_ended = matches!(status.value.phase, DriverPhase::Ended { .. });
        if status.value.driver != Some(driver) || has_ended || context.is_spare() {
            return None;
        }
        if let Some(known) = self.silences.findings.get(id)
            && known.heartbeat == heartbeat
            && known.status == status.version
        {
            return Some(*known);
        }
        let heartbeat_stamp = heartbeat.map(|at| stamp_of(node, at));
        if heartbeat_stamp.is_none_or(|stamp| status.modified > stamp.after(timeout)) {
            // It reaches no server, so only its store heartbeats can be missed (E8).
            timeout = timeout.saturating_add(node.times().driver_store_heartbeat_interval());
        }
        let progress = self.progress.get(id)?;
        let (_, status_seen) = progress
            .status_seen
            .filter(|(seen, _)| *seen == status.version)?;
        let watched_since = status_seen
            .max(progress.attempt.since)
            .max(node.store_reachable_since()?);
        let was_stalled = now.since(self.relist_at) > LATENESS_MAX;
        (now.since(watched_since) >= timeout && !was_stalled).then(|| Finding {
            heartbeat,
            status: status.version,
            silence: Silence {
                attempt: context.attempt(),
                since: status.modified.max(heartbeat_stamp.unwrap_or_default()),
            },
        })
    }
}

/// A past time by the store's clock.
fn stamp_of(node: &NodeHandle<'_>, at: Time) -> Stamp {
    let age = node.now().as_millis().saturating_sub(at.as_millis());
    Stamp(node.store_time().0.saturating_sub(age))
}
