//! `drained_servers`: a drained server gets no new driver, and loses those that may move.
//!
//! | check | assumes |
//! | --- | --- |
//! | once a holder has confirmed a drain, no later launch on that server leads to an attempt | nothing |
//! | only a context with a restart policy is asked to move, and only off a server that was drained | nothing |
//! | none is asked while the holder names all other hosts as broken | only hosts have failed |
//! | a move interrupts no job before its deadline | no fault so far |
//! | it kills only a driver that has written its status since the deadline | nothing |
//! | a move names the drain as its cause, and does not count as a consecutive restart | nothing |
//! | in the end the holder has confirmed the drains, and their spares and movable contexts are gone | the faults end; another server is healthy |
//! | in the end no server reports a broken host | the faults end |
//!
//! Rule E20.

use crate::oracle::support::drains::{KNOWN_AFTER, written_drains};
use crate::oracle::support::facts::{Facts, Process};
use crate::oracle::support::records::Change;
use crate::oracle::support::report::ensure;
use crate::oracle::support::{envelope, kinds};
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::model::FaultKind;
use crate::trace::observation::{NodeId, Observation, TaskObservation, Written};
use doyen_core::identity::{ContextId, Incarnation};
use doyen_core::jobs::application::is_cluster_mode;
use doyen_core::output::{ClusterEvent, Effect, Output};
use doyen_core::records::context::{
    ContextRecord, ContextState, DriverPhase, IntentKind, IntentNumber,
};
use doyen_core::records::drain::{DrainsRecord, MOVE_ERROR_CLASS};
use doyen_core::records::host_fault::REMEMBERED_FOR;
use doyen_core::time::{Stamp, Time};
use std::collections::{BTreeMap, BTreeSet};

const NAME: &str = "drained_servers";

/// The oracle `drained_servers`.
#[derive(Debug, Default)]
pub(crate) struct DrainedServers {
    record: Option<DrainsRecord>,
    /// For each confirmed drain, the launches on its server that were recorded since.
    confirmed: BTreeMap<String, BTreeSet<(ContextId, IntentNumber)>>,
    /// The earliest deadline that each server was ever given.
    deadlines: BTreeMap<String, Stamp>,
    /// The drivers that stopped their engine while it ran a job.
    interrupters: BTreeSet<Incarnation>,
    /// When each holder named a host as broken.
    broken: BTreeMap<(NodeId, String), Time>,
    /// When each context's driver status was last written.
    statuses: BTreeMap<ContextId, Stamp>,
    awaited: Option<String>,
}

impl Oracle for DrainedServers {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE | kinds::EFFECT | kinds::EVENT | kinds::VIEWS
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Output {
                node,
                output: Output::Event(event),
            } => self.event(at, *node, event),
            _ if self.record.is_none() => {}
            Observation::Store(written) => {
                self.note_drains(written);
                for change in &facts.changes {
                    self.check(at, change, written.stamp, facts)?;
                }
            }
            Observation::Output {
                node,
                output: Output::Effect(Effect::StopEngine),
            } => {
                let driver = facts
                    .at_node(*node)
                    .map(|process| process.identity.incarnation);
                let runs_job = |driver: &Incarnation| facts.runs.values().any(|by| by == driver);
                self.interrupters.extend(driver.filter(runs_job));
            }
            Observation::Output {
                output: Output::Effect(Effect::Kill { context, owner, .. }),
                ..
            } if facts.is_current(owner.driver) => {
                let record = facts.records.contexts.get(context).map(|it| &it.value);
                let running = record.filter(|it| it.state == ContextState::Running);
                let deadline = running.and_then(|it| it.current_move()?.deadline);
                ensure!(
                    NAME,
                    at,
                    self.statuses.get(context).copied() >= deadline,
                    "killed",
                    "the driver of context {context} is killed, though it has had no store since the deadline"
                );
            }
            Observation::Views { .. } => self.awaited = self.unfinished(facts),
            _ => {}
        }
        Ok(())
    }

    fn task_seen(&mut self, _: Time, observation: &TaskObservation<'_>, _: &Facts) -> CheckResult {
        if let TaskObservation::Store(written) = observation {
            self.note_drains(written);
        }
        Ok(())
    }

    fn is_settled(&self) -> bool {
        self.awaited.is_none()
    }

    fn waits_for(&self) -> Option<String> {
        self.awaited.clone()
    }
}

impl DrainedServers {
    fn event(&mut self, at: Time, node: NodeId, event: &ClusterEvent) {
        match event {
            ClusterEvent::HostBroken { server, .. } => {
                self.broken.insert((node, server.clone()), at);
            }
            ClusterEvent::HostRecovered { server } => {
                self.broken.remove(&(node, server.clone()));
            }
            ClusterEvent::OfficeReady { .. } => self.broken.retain(|(by, _), _| *by != node),
            _ => {}
        }
    }

    /// Whether the holder has named every host that could take this context as broken.
    fn has_no_target(&self, context: &ContextRecord, facts: &Facts) -> bool {
        let Some(holder) = facts.holder().and_then(|it| facts.process(it.incarnation)) else {
            return false;
        };
        let is_open = |process: &&Process| {
            facts
                .drains
                .drained
                .since(&process.identity.address.to_string())
                .is_none()
        };
        let is_broken = |process: &Process| {
            let named = self
                .broken
                .get(&(holder.node, process.identity.address.to_string()));
            named.is_some_and(|at| (KNOWN_AFTER..REMEMBERED_FOR).contains(&facts.at.since(*at)))
        };
        let goes_anywhere = ["\"spread\"", "\"pack\""]
            .iter()
            .any(|word| context.settings.contains(word));
        if !goes_anywhere && is_open(&holder) {
            return is_broken(holder);
        }
        facts.servers().filter(is_open).all(is_broken)
    }

    fn note_drains(&mut self, written: &Written<'_>) {
        let Some(record) = written_drains(written) else {
            return;
        };
        self.confirmed
            .retain(|server, _| record.servers.contains_key(server));
        for (server, drain) in &record.servers {
            if record.confirmed_by.is_some() {
                self.confirmed.entry(server.clone()).or_default();
            }
            if let Some(deadline) = drain.deadline {
                let earliest = self.deadlines.entry(server.clone()).or_insert(deadline);
                *earliest = deadline.min(*earliest);
            }
        }
        self.record = Some(record);
    }

    fn check(&mut self, at: Time, change: &Change, now: Stamp, facts: &Facts) -> CheckResult {
        match change {
            Change::Context(id, step) => {
                let Some(new) = step.now() else { return Ok(()) };
                if let Some(intent) = &new.intent
                    && let IntentKind::Launch { launcher } = &intent.kind
                    && step.was().is_none_or(|old| old.intent != new.intent)
                    && !is_cluster_mode(&new.settings)
                    && let Some(launches) = self.confirmed.get_mut(&launcher.address.to_string())
                {
                    launches.insert((id.clone(), intent.number));
                }
                if let Some(old) = step.was() {
                    self.check_target(at, old, new, facts)?;
                    self.check_move(at, old, new, now, facts)?;
                }
            }
            Change::Life(id, _) => {
                let latest = self.statuses.entry(id.clone()).or_default();
                *latest = now.max(*latest);
            }
            Change::Owner(id, step) => {
                if let Some(taken) = step.now().filter(|record| record.owner.is_some()) {
                    let launch = (id.clone(), taken.intent);
                    ensure!(
                        NAME,
                        at,
                        !self.confirmed.values().any(|all| all.contains(&launch)),
                        "placed",
                        "context {id} got a driver on a server whose drain was confirmed"
                    );
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn check_target(
        &self,
        at: Time,
        old: &ContextRecord,
        new: &ContextRecord,
        facts: &Facts,
    ) -> CheckResult {
        let is_asked = |context: &ContextRecord| {
            context
                .current_move()
                .is_some_and(|it| it.deadline.is_some())
        };
        let is_of_host = |fault: &FaultKind| matches!(fault, FaultKind::Launches { .. });
        // The request may have been on its way when the last drain was stored.
        let is_current = self.record.as_ref().is_some_and(|record| {
            record.servers.keys().all(|server| {
                Some(server.as_str()) == new.server()
                    || facts
                        .drains
                        .drained
                        .since(server)
                        .is_some_and(|since| at.since(since) > KNOWN_AFTER)
            })
        });
        ensure!(
            NAME,
            at,
            is_asked(old)
                || !is_asked(new)
                || !is_current
                || !facts.faults.iter().all(is_of_host)
                || !self.has_no_target(new, facts),
            "no target",
            "context {} was asked to move, though no healthy host can take it",
            new.id
        );
        Ok(())
    }

    fn check_move(
        &self,
        at: Time,
        old: &ContextRecord,
        new: &ContextRecord,
        now: Stamp,
        facts: &Facts,
    ) -> CheckResult {
        let id = &new.id;
        let deadline = old.server().and_then(|server| self.deadlines.get(server));
        ensure!(
            NAME,
            at,
            new.current_move().is_none() || (deadline.is_some() && new.restart_policy().is_some()),
            "asked",
            "context {id} was asked to move without a drain or without a restart policy"
        );
        let Some(status) = facts.records.driver_status(id).map(|status| &status.value) else {
            return Ok(());
        };
        let has_followed = matches!(&status.phase, DriverPhase::Ended { error: Some(error), .. }
            if error.error_class == MOVE_ERROR_CLASS);
        if !has_followed || old.current_move().is_none() || new.attempt() == old.attempt() {
            return Ok(());
        }
        let restarts = new.restarts();
        ensure!(
            NAME,
            at,
            restarts.consecutive <= old.restarts().consecutive
                && restarts.cause.contains("drained"),
            "counted",
            "the move of context {id} was recorded as a failure"
        );
        ensure!(
            NAME,
            at,
            !status
                .driver
                .is_some_and(|driver| self.interrupters.contains(&driver))
                || deadline.is_some_and(|deadline| now >= *deadline)
                || !facts.envelope.free_of(
                    at,
                    at.since(Time::ZERO),
                    envelope::ANY & !envelope::ORDERLY
                ),
            "interrupted",
            "the move of context {id} interrupted a job before the deadline"
        );
        Ok(())
    }

    fn unfinished(&self, facts: &Facts) -> Option<String> {
        let record = self.record.as_ref()?;
        let reports = |process: &&Process| {
            record
                .broken
                .contains_key(&process.identity.address.to_string())
        };
        if let Some(process) = facts.servers().find(reports) {
            return Some(format!("{} still reports a broken host", process.name));
        }
        let mut addresses = facts
            .servers()
            .map(|process| process.identity.address.to_string());
        addresses.find(|address| !record.servers.contains_key(address))?;
        if record.confirmed_by != Some(facts.holder()?.incarnation) {
            return Some("the singleton holder has not confirmed the drains".to_owned());
        }
        facts.records.contexts.iter().find_map(|(id, stored)| {
            let context = &stored.value;
            let drain = record.servers.get(context.server()?)?;
            let leaves = context.is_spare()
                || (context.may_move()
                    && drain.deadline.is_some()
                    && !self.has_no_target(context, facts));
            leaves.then(|| format!("context {id} is still on a drained server"))
        })
    }
}
