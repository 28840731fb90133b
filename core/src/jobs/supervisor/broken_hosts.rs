//! Learns which hosts are broken, and moves a start that has failed because of its host (rule E10).
//!
//! Servers store what they find on their own disks. The marks from failed work are in memory: a new
//! holder learns them again, at the cost of one move for each. The hosts that a start has tried are
//! in its record, so its budget outlasts a holder.

use super::Supervisor;
use super::contexts::ContextRecords;
use super::progress::Health;
use crate::identity::ContextId;
use crate::jobs::purpose::NodeHandle;
use crate::jobs::settings::ContextSettings;
use crate::output::ClusterEvent;
use crate::planted::planted;
use crate::records::context::{ContextRecord, ContextState};
use crate::records::host_fault::{FailedHost, HostFault, REMEMBERED_FOR, TRIES_MAX, name_hosts};
use crate::records::job::JobError;
use crate::time::Time;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long a host is avoided at first. It doubles whenever the host fails again after that.
const AVOID_MIN: Duration = Duration::from_secs(10);
const AVOID_MAX: Duration = Duration::from_secs(60);

/// What is known about broken hosts, by the cluster addresses of their servers.
#[derive(Clone, Debug, Default)]
pub(super) struct BrokenHosts {
    marks: BTreeMap<String, Mark>,
    /// What servers have stored about themselves.
    pub(super) reported: BTreeMap<String, HostFault>,
    /// Servers with a launch that no driver took in time, and no success since.
    stalled: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug)]
struct Mark {
    fault: HostFault,
    since: Time,
    avoid_for: Duration,
}

impl Mark {
    fn is_avoided(&self, now: Time) -> bool {
        now < self.since.after(self.avoid_for)
    }

    fn concerns(&self, context: &ContextRecord) -> bool {
        let is_process =
            || ContextSettings::parse(&context.settings).text("doyen.engine") == Some("process");
        match self.fault {
            HostFault::NoSpark => !is_process(),
            HostFault::NoExec => is_process(),
            _ => true,
        }
    }
}

impl BrokenHosts {
    /// Whether this context should stay off that server for now.
    pub(super) fn avoids(&self, server: &str, context: &ContextRecord, now: Time) -> bool {
        planted!(BrokenHostAttracts => return false);
        // E20: a context that ran until its move is not used to test a host again.
        let is_tried = |mark: &Mark| !mark.is_avoided(now) && !context.has_just_moved();
        self.reported.contains_key(server)
            || self
                .mark_of(server, context, now)
                .is_some_and(|mark| !is_tried(mark))
    }

    /// Whether that server has failed for such a context, and has not proved to be healthy since.
    pub(super) fn is_broken(&self, server: &str, context: &ContextRecord, now: Time) -> bool {
        self.reported.contains_key(server) || self.mark_of(server, context, now).is_some()
    }

    fn mark_of(&self, server: &str, context: &ContextRecord, now: Time) -> Option<&Mark> {
        let mark = self.marks.get(server);
        mark.filter(|mark| now < mark.since.after(REMEMBERED_FOR) && mark.concerns(context))
    }

    /// Takes over what the members have stored about their own hosts.
    pub(super) fn follow_reports(
        &mut self,
        node: &mut NodeHandle<'_>,
        stored: &BTreeMap<String, HostFault>,
    ) {
        planted!(HostReportsIgnored => return);
        for (server, _) in self
            .reported
            .extract_if(.., |server, _| !stored.contains_key(server))
        {
            let mark = self
                .marks
                .get(&server)
                .filter(|mark| node.now() < mark.since.after(REMEMBERED_FOR));
            if let Some(fault @ (HostFault::NoSpark | HostFault::NoExec)) =
                mark.map(|mark| mark.fault)
            {
                // Room on the disk does not cure these.
                node.event(ClusterEvent::HostBroken { server, fault });
            } else {
                self.marks.remove(&server);
                node.event(ClusterEvent::HostRecovered { server });
            }
        }
        for (server, &fault) in stored {
            let is_member = node
                .members()
                .iter()
                .any(|member| member.address.to_string() == *server);
            if is_member && self.reported.insert(server.clone(), fault) != Some(fault) {
                let server = server.clone();
                node.event(ClusterEvent::HostBroken { server, fault });
            }
        }
    }

    fn mark(&mut self, node: &mut NodeHandle<'_>, FailedHost { server, fault }: FailedHost) {
        let since = node.now();
        self.marks
            .retain(|_, mark| since < mark.since.after(REMEMBERED_FOR));
        let avoid_for = match self.marks.get(&server) {
            // Each try costs a timeout.
            None if fault == HostFault::NoDriver => AVOID_MAX,
            None => AVOID_MIN,
            Some(mark) if !mark.is_avoided(since) => mark.avoid_for.saturating_mul(2),
            Some(mark) if mark.fault == fault => return,
            Some(mark) => mark.avoid_for,
        };
        let avoid_for = avoid_for.min(AVOID_MAX);
        self.marks.insert(
            server.clone(),
            Mark {
                fault,
                since,
                avoid_for,
            },
        );
        node.event(ClusterEvent::HostBroken { server, fault });
    }

    /// A site may have no Spark at all, so a lack of it counts only once another host has it.
    fn note_failure(&mut self, node: &mut NodeHandle<'_>, host: FailedHost) {
        if !matches!(host.fault, HostFault::NoSpark | HostFault::NoRoom) {
            self.mark(node, host);
        }
    }

    /// One late driver may be due to load, so only the second in a row marks its host.
    pub(super) fn note_stall(&mut self, node: &mut NodeHandle<'_>, server: String) {
        let members = node.members();
        self.stalled.retain(|known| {
            members
                .iter()
                .any(|member| member.address.to_string() == *known)
        });
        if !self.stalled.insert(server.clone()) {
            let fault = HostFault::NoDriver;
            self.mark(node, FailedHost { server, fault });
        }
    }
}

impl Supervisor {
    /// Ends an attempt, unless its host has caused the failure and another can be tried.
    pub(super) fn move_or_end(
        &mut self,
        node: &mut NodeHandle<'_>,
        id: &ContextId,
        records: &ContextRecords,
        state: ContextState,
        error: Option<JobError>,
    ) {
        let fault = error.as_ref().and_then(HostFault::of);
        match (error, fault, records.context.value.server()) {
            (Some(error), Some(fault), Some(server)) => {
                let host = FailedHost {
                    server: server.to_owned(),
                    fault,
                };
                self.placer.broken.note_failure(node, host.clone());
                self.leave_host(node, records, host, state, error);
            }
            (error, ..) => {
                if state == ContextState::Finished
                    && records.context.value.state == ContextState::Running
                {
                    self.note_success(node, records);
                }
                self.end_attempt(node, id, records, state, error);
            }
        }
    }

    /// Handles a launch that has failed, or whose driver died or timed out before it took the context.
    pub(super) fn fail_launch(
        &mut self,
        node: &mut NodeHandle<'_>,
        id: &ContextId,
        records: &ContextRecords,
        error: JobError,
    ) {
        let progress = self.progress(id);
        let is_own = progress.launch.local == Some(records.owner.value.intent);
        // Such a driver has read no user input, so its host is at fault, unless the store was down.
        let had_store = node
            .store_reachable_since()
            .is_some_and(|at| at <= progress.attempt.since);
        let is_placed = records.context.value.server().is_some();
        let is_reported = matches!(progress.attempt.health, Health::LaunchFailed(_));
        let error = match is_own && is_placed && had_store && !is_reported {
            true => HostFault::NoDriver.mark(error),
            false => error,
        };
        self.move_or_end(node, id, records, ContextState::Error, Some(error));
    }

    /// Records the next launch on another host. Without one, the attempt ends in `state`.
    pub(super) fn leave_host(
        &mut self,
        node: &mut NodeHandle<'_>,
        records: &ContextRecords,
        host: FailedHost,
        state: ContextState,
        error: JobError,
    ) {
        let id = &records.context.value.id;
        let mut records = records.clone();
        let context = &mut Arc::make_mut(&mut records.context).value;
        if context.state == ContextState::Running {
            let left_hosts = &mut self.progress(id).launch.left_hosts;
            left_hosts.insert(host.server.clone(), node.now());
        }
        context.add_failed_host(host);
        let hosts = context.failed_hosts();
        let error = name_hosts(error, &hosts);
        // The driver of an ad-hoc context ends with such an error only if its job may start elsewhere.
        let next_state = match context.state {
            ContextState::Started | ContextState::Restarting => Some(context.state),
            ContextState::Running if context.adhoc => Some(ContextState::Restarting),
            _ => None,
        };
        let may_move = hosts.len() < TRIES_MAX && self.has_other_host(node, context);
        planted!(FailsBesideWellHost => let may_move = false);
        let Some(next_state) = next_state.filter(|_| may_move) else {
            return self.end_attempt(node, id, &records, state, Some(error));
        };
        context.state = next_state;
        if let Some(application_id) = context.application_id.take() {
            // E14 finds executors by it.
            let mut restarts = context.restarts();
            restarts.application_id = Some(application_id);
            context.set_restarts(&restarts);
        }
        context.url = None;
        let text = format!("context {id} is launched again: {}", error.message);
        self.supersede(node, id, &records, Some(ClusterEvent::Warning { text }));
    }

    /// Whether this context has lately been restarted because that host could not prepare its jobs.
    pub(super) fn has_left(&self, id: &ContextId, server: &str, now: Time) -> bool {
        let left = self
            .progress
            .get(id)
            .and_then(|progress| progress.launch.left_hosts.get(server));
        left.is_some_and(|at| now < at.after(REMEMBERED_FOR))
    }

    /// Learns from a job that has failed because of its host, in a context that stays there.
    pub(super) fn note_job_fault(&mut self, node: &mut NodeHandle<'_>, records: &ContextRecords) {
        let context = &records.context.value;
        if let Some(found) = records.current_status().and_then(|status| status.job_fault())
            && self.progress(&context.id).launch.job_fault.replace(found) != Some(found)
            // A crowded context can use up the descriptors of its own driver.
            && found.fault != HostFault::NoDescriptors
            && node.store_time() < found.at.after(AVOID_MAX)
            && let Some(server) = context.server()
        {
            let host = FailedHost {
                server: server.to_owned(),
                fault: found.fault,
            };
            self.placer.broken.note_failure(node, host);
        }
    }

    /// A context is ready. An ad-hoc one has yet to prepare its job, so only its end counts.
    pub(super) fn note_start(&mut self, node: &mut NodeHandle<'_>, records: &ContextRecords) {
        let context = &records.context.value;
        if let Some(server) = context.server() {
            self.placer.broken.stalled.remove(server);
        }
        if !context.adhoc {
            self.note_success(node, records);
        }
    }

    fn note_success(&mut self, node: &mut NodeHandle<'_>, records: &ContextRecords) {
        let context = &records.context.value;
        let placed_at = self.progress(&context.id).launch.placement.prove();
        let (Some(server), Some(placed_at), None) = (
            context.server(),
            placed_at,
            records.status.value.job_fault(),
        ) else {
            return;
        };
        let broken = &mut self.placer.broken;
        let is_refuted = |mark: &Mark| mark.since < placed_at && mark.concerns(context);
        if broken.marks.get(server).is_some_and(is_refuted) && !broken.reported.contains_key(server)
        {
            broken.marks.remove(server);
            node.event(ClusterEvent::HostRecovered {
                server: server.to_owned(),
            });
        }
        for host in context.failed_hosts() {
            if host.fault == HostFault::NoSpark && node.now() < placed_at.after(REMEMBERED_FOR) {
                broken.mark(node, host);
            }
        }
    }
}
