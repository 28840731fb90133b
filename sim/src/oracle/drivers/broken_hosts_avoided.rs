//! `broken_hosts_avoided`: work avoids a broken host, and only a broken one.
//!
//! | check | assumes |
//! | --- | --- |
//! | a host is reported as broken only after a failure or report of its own, or for a late driver | nothing |
//! | a start tries a limited number of hosts | nothing |
//! | no start or ad-hoc job fails because of its host while a healthy one is left to try | only hosts have failed |
//! | no driver is placed on a host that has just begun to fail or reports a fault, while a healthy one exists | the same |
//!
//! The last two are about the placements `spread` and `pack`. Rule E10.

use crate::oracle::support::drains::KNOWN_AFTER;
use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::model::{FaultKind, LaunchFault, Target};
use crate::trace::observation::{NodeId, Observation};
use doyen_core::input::{EffectReport, Input};
use doyen_core::output::{ClusterEvent, Effect, Output};
use doyen_core::records::context::{ContextRecord, IntentKind};
use doyen_core::records::host_fault::{HostFault, TRIES_MAX};
use doyen_core::records::job::{JobError, JobRefusal};
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

const NAME: &str = "broken_hosts_avoided";
/// After a host's first failure: from when the holder knows of it, to the earliest return.
const AVOIDED: Range<Duration> = Duration::from_secs(3)..Duration::from_secs(9);
/// A new member is connected with all others by then.
const CONNECTED_AFTER: Duration = Duration::from_secs(3);

/// The oracle `broken_hosts_avoided`.
#[derive(Debug, Default)]
pub(crate) struct BrokenHostsAvoided {
    /// The server that each driver was placed on.
    hosts: BTreeMap<NodeId, Option<String>>,
    /// When placed work first failed on each server's host.
    failed: BTreeMap<String, Time>,
    /// Servers that the holder need not avoid after their first failure.
    excused: BTreeSet<String>,
    /// When each server became a member.
    joined: BTreeMap<NodeId, Time>,
}

/// The error in a report, if it is the host's.
pub(super) fn host_error(report: &EffectReport) -> Option<&JobError> {
    match report {
        EffectReport::Launched {
            error: Some(error), ..
        }
        | EffectReport::EngineEnded {
            error: Some(error), ..
        }
        | EffectReport::JobRefused {
            refusal: JobRefusal::LoadingFailed { error },
            ..
        } => HostFault::of(error).map(|_| error),
        _ => None,
    }
}

impl Oracle for BrokenHostsAvoided {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE | kinds::EFFECT | kinds::REPORT | kinds::EVENT
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Output { node, output } => self.output(at, *node, output, facts)?,
            Observation::Input {
                node,
                input: Input::EffectReport(report),
                ..
            } if host_error(report).is_some() => {
                let server = match report {
                    EffectReport::Launched { context, .. } => {
                        let context = facts.records.contexts.get(context);
                        let is_placed =
                            context.is_none_or(|context| context.value.server().is_some());
                        let process = facts.last_at_node(*node).filter(|_| is_placed);
                        process.map(|process| process.identity.address.to_string())
                    }
                    _ => self.hosts.get(node).cloned().flatten(),
                };
                if let Some(server) = server {
                    self.failed.entry(server).or_insert(at);
                }
            }
            Observation::Store(_) => {
                for change in &facts.changes {
                    if let Change::Context(_, step) = change
                        && let Some(context) = step.now()
                    {
                        self.written(at, step.was(), context, facts)?;
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl BrokenHostsAvoided {
    fn output(&mut self, at: Time, node: NodeId, output: &Output, facts: &Facts) -> CheckResult {
        match output {
            Output::Effect(Effect::StartEngine { context }) => {
                self.hosts.insert(node, context.server().map(str::to_owned));
            }
            Output::Event(ClusterEvent::Listed { .. }) => _ = self.joined.insert(node, at),
            Output::Event(ClusterEvent::HostRecovered { server }) => {
                self.excused.insert(server.clone());
            }
            Output::Event(ClusterEvent::HostBroken { server, fault }) => {
                // A load or any fault can delay a driver.
                let may_be_late = *fault == HostFault::NoDriver;
                ensure!(
                    NAME,
                    at,
                    may_be_late
                        || facts.drains.broken.had(server, at, Duration::MAX)
                        || self.failed.contains_key(server),
                    "blamed",
                    "the holder reports that {server} {fault}, though nothing has failed because \
                     of its host"
                );
            }
            _ => {}
        }
        Ok(())
    }

    fn written(
        &mut self,
        at: Time,
        old: Option<&ContextRecord>,
        context: &ContextRecord,
        facts: &Facts,
    ) -> CheckResult {
        let id = &context.id;
        let tries = context.failed_hosts().len();
        ensure!(
            NAME,
            at,
            tries <= TRIES_MAX,
            "budget",
            "context {id} has tried {tries} hosts"
        );
        let Some(server) = context.server() else {
            return Ok(());
        };
        let kind = context.intent.as_ref().map(|intent| &intent.kind);
        if kind == Some(&IntentKind::Stop) {
            // The holder does not learn from a context that is being deleted.
            self.excused.insert(server.to_owned());
        }
        if !self.has_healthy_host(at, context, facts) {
            return Ok(());
        }
        let ends = context.ending.is_some() && old.is_some_and(|old| old.ending.is_none());
        let by_host = context.error.as_ref().and_then(HostFault::of).is_some();
        let may_move = context.adhoc || old.is_some_and(|old| old.intent.is_some());
        ensure!(
            NAME,
            at,
            !(ends && by_host && may_move) || tries == TRIES_MAX,
            "not moved",
            "context {id} failed because of the host of {server}, though a healthy host was \
             available"
        );
        let is_launch = matches!(kind, Some(IntentKind::Launch { .. }))
            && old.is_none_or(|old| old.intent != context.intent);
        let is_avoided = self
            .failed
            .get(server)
            .is_some_and(|since| AVOIDED.contains(&at.since(*since)));
        ensure!(
            NAME,
            at,
            !(is_launch && is_avoided) || self.excused.contains(server),
            "attracted",
            "context {id} was placed on {server}, whose host has just failed, though a healthy \
             host was available"
        );
        let reported = facts.drains.broken.since(server);
        ensure!(
            NAME,
            at,
            !is_launch || reported.is_none_or(|since| at.since(since) <= KNOWN_AFTER),
            "report ignored",
            "context {id} was placed on {server}, which reports a broken host, though a healthy \
             host was available"
        );
        Ok(())
    }

    /// Whether the context may go anywhere, only hosts have failed, and that of some member has not.
    fn has_healthy_host(&self, at: Time, context: &ContextRecord, facts: &Facts) -> bool {
        use LaunchFault::{DiskFull, Dying, NoEngine, NoRoom};
        let broken = facts.faults.iter().map(|fault| match fault {
            FaultKind::Launches {
                target: Target::Named(name),
                how: DiskFull | Dying | NoEngine | NoRoom,
            } => Some(name),
            _ => None,
        });
        let Some(broken) = broken
            .collect::<Option<Vec<_>>>()
            .filter(|names| !names.is_empty())
        else {
            return false;
        };
        ["\"spread\"", "\"pack\""]
            .iter()
            .any(|word| context.settings.contains(word))
            && facts.servers().any(|process| {
                let joined = self.joined.get(&process.node);
                joined.is_some_and(|since| at.since(*since) > CONNECTED_AFTER)
                    && !broken.contains(&&process.name)
                    && !facts.is_drained(&process.identity)
            })
    }
}
