//! `justified_driver_loss`: the holder ends a driver's attempt only for one of these reasons.
//!
//! | reason | assumes |
//! | --- | --- |
//! | the driver recorded in its status that it ended | nothing |
//! | its processes were verified dead (E3, E6) | nothing |
//! | no member known to the holder got a heartbeat from it for `driver-lost-after` (E8) | accurate clocks |
//! | instead, if it holds a lease: its status did not change for the lease and its margin (E7) | accurate clocks |
//! | its context is deleted by force (E13) | nothing |
//! | no driver took the context: the launch failed, a stop came, or `driver-take` passed | accurate clocks |
//!
//! The engine of a driver that is declared lost has ended, or ends with the attempt (E8). That
//! assumes accurate clocks, no pause, no launcher fault, that most servers reach the store, and
//! that partitions are resolved sooner than `driver-lost-after`. See also rules E2 and J5.

use crate::oracle::support::facts::{Facts, percent};
use crate::oracle::support::records::{Change, Kind, Transition, kind};
use crate::oracle::support::report::ensure;
use crate::oracle::support::{envelope, kinds};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{NodeId, Observation, PerformedEffect};
use doyen_core::identity::{ContextId, Identity, Incarnation, Role};
use doyen_core::input::{EffectReport, Input, Verdict};
use doyen_core::output::{ClusterEvent, Output};
use doyen_core::process::ClusterView;
use doyen_core::records::call::CallState;
use doyen_core::records::context::{
    ContextState, DriverPhase, IntentKind, IntentNumber, OwnerRecord,
};
use doyen_core::records::host_fault::{HostFault, TRIES_MAX};
use doyen_core::records::restart::Lease;
use doyen_core::store::transaction::{Operation, Transaction, TransactionId};
use doyen_core::time::Time;
use doyen_core::wire::{Message, Placement};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const NAME: &str = "justified_driver_loss";
/// An isolated driver gives its engine five seconds to stop, and the keeper takes a moment more.
const ENGINE: Duration = Duration::from_secs(7);

/// The oracle `justified_driver_loss`.
#[derive(Debug, Default)]
pub(crate) struct JustifiedDriverLoss {
    /// The attempts that each server verified dead.
    proved: BTreeSet<(NodeId, ContextId, Option<Incarnation>)>,
    /// The launches that each server saw fail.
    failed: BTreeSet<(NodeId, ContextId, IntentNumber)>,
    /// Those that another server refused, but not for a fault of its host.
    refused: BTreeSet<(NodeId, ContextId, IntentNumber)>,
    /// The roster that each server last reported.
    rosters: BTreeMap<Incarnation, Vec<Identity>>,
    /// When each server last got a driver's heartbeat, directly or through a member.
    last_heartbeat: BTreeMap<(NodeId, Incarnation), Time>,
    /// How long the driver had been silent when a transaction that may end its attempt was sent. A
    /// heartbeat between sending and commit comes too late.
    silent: BTreeMap<TransactionId, Duration>,
    /// Drivers with a running engine.
    engines: BTreeSet<Incarnation>,
    /// When each of these drivers was declared lost.
    lost: BTreeMap<Incarnation, Time>,
}

impl Oracle for JustifiedDriverLoss {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        let inputs = kinds::REPORT | kinds::MESSAGE | kinds::EVENT | kinds::COMMIT;
        inputs | kinds::STORE | kinds::PERFORMED | kinds::VIEWS
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Input {
                node,
                input: Input::Message { from, message },
                ..
            } => {
                let driver = match message {
                    Message::DriverBeat { .. } => from.incarnation,
                    // A report from a non-member never counts, however late it arrives.
                    Message::DriverSeen { driver } if self.sees_as_member(*node, from, facts) => {
                        *driver
                    }
                    Message::Placement(response) => {
                        self.responded(*node, response);
                        return Ok(());
                    }
                    _ => return Ok(()),
                };
                self.last_heartbeat.insert((*node, driver), at);
            }
            Observation::Input {
                node,
                input: Input::EffectReport(report),
                ..
            } => self.reported(*node, report),
            Observation::Output {
                node,
                output: Output::Event(ClusterEvent::RosterChanged { listed, .. }),
            } => {
                if let Some(process) = facts.last_at_node(*node) {
                    self.rosters
                        .insert(process.identity.incarnation, listed.clone());
                }
            }
            Observation::Output {
                node,
                output: Output::Commit { transaction, .. },
            } => self.sends(at, *node, transaction, facts),
            Observation::Deed { deed: effect, .. } => match effect {
                PerformedEffect::EngineStarted { driver, .. } => {
                    self.engines.insert(*driver);
                }
                PerformedEffect::EngineEnded { driver, .. } => {
                    self.engines.remove(driver);
                    self.lost.remove(driver);
                }
                _ => {}
            },
            Observation::Views { views } => self.check_lost_engines(at, views, facts)?,
            Observation::Store(written) => {
                let silent = self.silent.remove(&written.transaction.id);
                for change in &facts.changes {
                    if let Change::Owner(id, step) = change {
                        self.changed(at, written.by, id, step, silent, facts)?;
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl JustifiedDriverLoss {
    /// Whether `other` is in the latest roster that the server at `node` has read.
    fn sees_as_member(&self, node: NodeId, other: &Identity, facts: &Facts) -> bool {
        let process = facts.last_at_node(node);
        process
            .and_then(|process| self.rosters.get(&process.identity.incarnation))
            .is_some_and(|members| members.contains(other))
    }

    /// Another server may fail to launch a driver, or prove one dead on its own host (E10).
    fn responded(&mut self, node: NodeId, response: &Placement) {
        if let Placement::Launched {
            context,
            intent,
            error: Some(error),
        } = response
        {
            let launches = match HostFault::untag(error) {
                Some(_) => &mut self.failed,
                None => &mut self.refused,
            };
            launches.insert((node, context.clone(), *intent));
        }
        if let Placement::Dead {
            context, driver, ..
        } = response
        {
            self.proved.insert((node, context.clone(), Some(*driver)));
        }
    }

    fn reported(&mut self, node: NodeId, report: &EffectReport) {
        match report {
            EffectReport::Verified {
                context,
                driver,
                verdict: Verdict::Dead,
                ..
            } => {
                self.proved.insert((node, context.clone(), *driver));
            }
            EffectReport::Launched {
                context,
                intent,
                error: Some(_),
            } => {
                self.failed.insert((node, context.clone(), *intent));
            }
            _ => {}
        }
    }

    fn sends(&mut self, at: Time, node: NodeId, transaction: &Transaction, facts: &Facts) {
        for operation in &transaction.operations {
            let Operation::Put { key, .. } = operation else {
                continue;
            };
            if kind(key) != Kind::Owner {
                continue;
            }
            let id = ContextId::new(key.name());
            let owner = facts.records.owners.get(&id);
            if let Some(owner) = owner.and_then(|record| record.value.owner.as_ref()) {
                let silent = self.silence(at, node, &id, owner.driver, facts);
                self.silent.insert(transaction.id.clone(), silent);
            }
        }
    }

    /// How long neither this server nor the store has had a heartbeat from a driver.
    fn silence(
        &self,
        at: Time,
        node: NodeId,
        id: &ContextId,
        driver: Incarnation,
        facts: &Facts,
    ) -> Duration {
        let last_heartbeat = self.last_heartbeat.get(&(node, driver)).copied();
        let moved = facts.records.driver_status(id).map(|status| status.at);
        at.since(last_heartbeat.max(moved).unwrap_or_default())
    }

    fn changed(
        &mut self,
        at: Time,
        by: &Identity,
        id: &ContextId,
        step: &Transition<OwnerRecord>,
        silent: Option<Duration>,
        facts: &Facts,
    ) -> CheckResult {
        let (Some(old), Some(new)) = (step.before.as_ref(), step.now()) else {
            return Ok(());
        };
        let ends = new.owner.is_none() && new.intent > old.value.intent;
        let Some(process) = facts.process(by.incarnation).filter(|_| ends) else {
            return Ok(());
        };
        match &old.value.owner {
            Some(owner) => {
                let driver = owner.driver;
                let silent =
                    silent.unwrap_or_else(|| self.silence(at, process.node, id, driver, facts));
                self.check_ended_attempt(at, process.node, id, driver, silent, facts)
            }
            None => {
                self.check_abandoned_launch(at, process.node, id, old.value.intent, old.at, facts)
            }
        }
    }

    fn check_ended_attempt(
        &mut self,
        at: Time,
        holder: NodeId,
        id: &ContextId,
        driver: Incarnation,
        silent: Duration,
        facts: &Facts,
    ) -> CheckResult {
        let status = facts.records.driver_status(id);
        let has_reported_end = status.is_some_and(|status| {
            status.value.driver == Some(driver)
                && matches!(status.value.phase, DriverPhase::Ended { .. })
        });
        let proved = self.proved.contains(&(holder, id.clone(), Some(driver)));
        if is_deleted_by_force(id, facts) {
            return Ok(());
        }
        if let Some((lease, renewed)) =
            status.and_then(|status| Some((status.value.lease()?, status.at)))
        {
            let age = at.since(renewed);
            let due = lease.duration() + Lease::MARGIN;
            ensure!(
                NAME,
                at,
                has_reported_end || proved || age >= percent(due, 95) || !facts.true_times(),
                "within its lease",
                "the attempt of {driver} in context {id} was ended {age:.3?} after it renewed its \
                 lease, which with its margin lasts {due:?}"
            );
            return Ok(());
        }
        let limit = percent(facts.times.driver_lost_after, 95);
        let lost = silent >= limit || !facts.true_times();
        ensure!(
            NAME,
            at,
            has_reported_end || proved || lost,
            "without a reason",
            "{} ended the attempt of {driver} in context {id}, though it was not proved dead and \
             had been silent for only {silent:.3?}",
            facts
                .at_node(holder)
                .map_or("the singleton holder", |process| process.name.as_str())
        );
        let is_alive = facts
            .process(driver)
            .is_some_and(|process| process.is_alive());
        let spared = facts.launched.get(&driver).map(|_| {
            facts.envelope.free_of(
                at,
                facts.times.driver_lost_after,
                crate::oracle::support::envelope::ANY & !crate::oracle::support::envelope::ORDERLY,
            )
        });
        ensure!(
            NAME,
            at,
            has_reported_end || proved || !(is_alive && spared == Some(true)),
            "lost in calm",
            "{driver} of context {id} was declared lost, though it is alive and there was no fault"
        );
        if !has_reported_end && !proved && self.engines.contains(&driver) {
            self.lost.insert(driver, at);
        }
        Ok(())
    }

    /// A driver fences itself a fifth of the timeout before the holder declares it lost. Its last
    /// acknowledgement may be newer than the holder's last news of it, by the tenth of the timeout
    /// between two reports.
    fn check_lost_engines(
        &mut self,
        at: Time,
        views: &[(NodeId, ClusterView)],
        facts: &Facts,
    ) -> CheckResult {
        let times = &facts.times;
        if most_lack_store(views, facts) {
            // Servers without the store may acknowledge each other's drivers until it is back.
            self.lost.values_mut().for_each(|since| *since = at);
        }
        let decided = times.unreachable_after() + times.stable_after + times.downing_delay();
        if !facts.true_times() || times.driver_lost_after < decided {
            return Ok(());
        }
        let limit = times.unreachable_after() + times.driver_heartbeat_interval() + ENGINE;
        let limit = limit.saturating_sub(times.driver_lost_after / 10);
        let classes = envelope::STOPPED | envelope::CLOCK | envelope::LAUNCH;
        for (driver, since) in &self.lost {
            let runs = at.since(*since);
            let sound = facts
                .envelope
                .free_of(at, times.driver_lost_after + runs, classes);
            ensure!(
                NAME,
                at,
                runs <= limit || !sound,
                "runs on",
                "the engine of {driver} is still running {runs:.3?} after it was declared lost"
            );
        }
        Ok(())
    }

    fn check_abandoned_launch(
        &self,
        at: Time,
        holder: NodeId,
        id: &ContextId,
        intent: IntentNumber,
        since: Time,
        facts: &Facts,
    ) -> CheckResult {
        let Some(context) = facts.records.contexts.get(id).map(|context| &context.value) else {
            return Ok(());
        };
        let relaunched = context
            .intent
            .as_ref()
            .is_some_and(|intent| matches!(intent.kind, IntentKind::Launch { .. }));
        if relaunched || context.state == ContextState::Stopping {
            return Ok(());
        }
        let launch = (holder, id.clone(), intent);
        let waited = at.since(since);
        let failed = self.failed.contains(&launch)
            || has_no_launcher(holder, id, waited, self.refused.contains(&launch), facts);
        let dead = self.proved.contains(&(holder, id.clone(), None));
        let due: Duration = percent(facts.times.driver_take, 95);
        ensure!(
            NAME,
            at,
            failed || dead || waited >= due || !facts.true_times(),
            "given up too soon",
            "the launch of context {id} was abandoned after {waited:.3?}, though it was not known \
             to have failed"
        );
        Ok(())
    }
}

/// E10: a holder that cannot launch a driver itself ends the start when another server has refused,
/// is lost, or has had its time.
fn has_no_launcher(
    holder: NodeId,
    id: &ContextId,
    waited: Duration,
    is_refused: bool,
    facts: &Facts,
) -> bool {
    let before = facts.changes.iter().find_map(|change| match change {
        Change::Context(changed, step) if changed == id => step.was(),
        _ => None,
    });
    let (Some(before), Some(holder)) = (before, facts.last_at_node(holder)) else {
        return false;
    };
    let own = holder.identity.address.to_string();
    let failed = before.failed_hosts();
    let timeout = facts.times.driver_take;
    let cannot_launch = facts.drains.drained.had(&own, facts.at, timeout)
        || failed.iter().any(|host| host.server == own);
    let may_be_lost = !facts.envelope.free_of(facts.at, timeout, !envelope::LAUNCH);
    let is_last_try = failed.len() + 1 >= TRIES_MAX;
    before.server() != Some(own.as_str())
        && cannot_launch
        && (is_refused || may_be_lost || is_last_try || waited >= percent(timeout, 85))
}

fn is_deleted_by_force(id: &ContextId, facts: &Facts) -> bool {
    facts.records.calls.values().any(|call| {
        call.value.is_forced()
            && matches!(&call.value.progress, CallState::Accepted { context, .. } if context == id)
    })
}

/// Whether most servers have not reached the store recently.
fn most_lack_store(views: &[(NodeId, ClusterView)], facts: &Facts) -> bool {
    let is_server = |view: &&ClusterView| {
        let process = facts.process(view.identity.incarnation);
        process.is_some_and(|process| process.role == Role::Server)
    };
    let servers = views.iter().map(|(_, view)| view).filter(is_server);
    let without = servers.clone().filter(|view| {
        let age = view.store_age_ms.map(Duration::from_millis);
        age.is_none_or(|age| age > facts.times.store_unreachable_after())
    });
    2 * without.count() > servers.count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{
        History, context_record, driver, driver_status, layout, owner, server,
    };
    use doyen_core::records::cluster::Generation;
    use doyen_core::store::encode;

    fn cluster() -> History {
        let mut history = History::cluster(JustifiedDriverLoss::default(), vec![]);
        history.creates_context(&server(1, 1), "a");
        history
    }

    fn owned() -> History {
        let mut history = cluster();
        history.launches(1, "a", 1, 1);
        history.takes_context(1, "a");
        history
    }

    /// The holder clears the owner.
    fn ends(history: &mut History) {
        let id = ContextId::new("a");
        let mut record = context_record("a", ContextState::Started, None);
        record.ending = Some(ContextState::Killed);
        let transaction = history
            .fenced()
            .put_any(layout().owner(&id), owner(2, None))
            .put_any(layout().context(&id), encode(&record));
        history.writes(&server(1, 1), &transaction);
    }

    #[test]
    fn ended_dead_or_lost_attempt() {
        let id = ContextId::new("a");
        let mut history = owned();
        let ended = DriverPhase::Ended {
            orderly: true,
            error: None,
        };
        let say = history
            .transaction()
            .put_any(layout().life(&id), driver_status(Some(1), ended, 2));
        history.writes(&driver(1), &say);
        ends(&mut history);
        assert_eq!(history.verdict(), Ok(()));

        let mut history = owned();
        let report = EffectReport::Verified {
            context: id,
            driver: Some(driver(1).incarnation),
            verdict: Verdict::Dead,
            last_output: String::new(),
        };
        history.input(1, &Input::EffectReport(report));
        ends(&mut history);
        assert_eq!(history.verdict(), Ok(()));

        let mut history = owned();
        history.dies(&driver(1)).wait(300_000);
        ends(&mut history);
        assert_eq!(history.verdict(), Ok(()));
    }

    #[test]
    fn recent_heartbeat_keeps_attempt() {
        let mut history = owned();
        history.wait(10_000);
        ends(&mut history);
        assert_eq!(history.fails(), "justified_driver_loss/without a reason");
        let mut history = owned();
        history.wait(400_000);
        ends(&mut history);
        assert_eq!(history.fails(), "justified_driver_loss/lost in calm");
    }

    #[test]
    fn lost_attempts_engine_stops() {
        let context = ContextId::new("a");
        let driver = driver(1);
        for ends_in_time in [true, false] {
            let mut history = owned();
            let incarnation = driver.incarnation;
            let engine = PerformedEffect::EngineStarted {
                context: context.clone(),
                driver: incarnation,
            };
            history
                .performed_effect(101, &engine)
                .dies(&driver)
                .wait(300_000);
            ends(&mut history);
            if ends_in_time {
                let engine = PerformedEffect::EngineEnded {
                    context: context.clone(),
                    driver: incarnation,
                };
                history.wait(5_000).performed_effect(101, &engine);
            }
            history.wait(60_000).looks();
            assert_eq!(history.verdict().is_ok(), ends_in_time);
        }
    }

    /// A server was paused and downed. Its old report of the driver arrived when it resumed.
    #[test]
    fn only_reports_of_members_count() {
        for (numbers, good) in [(vec![1, 2], false), (vec![1], true), (vec![], true)] {
            let mut history = owned();
            let driver = driver(1);
            history.dies(&driver).wait(290_000);
            if !numbers.is_empty() {
                let listed = numbers.iter().map(|number| server(*number, 1)).collect();
                let generation = Generation(4);
                history.event(1, ClusterEvent::RosterChanged { generation, listed });
            }
            let message = Message::DriverSeen {
                driver: driver.incarnation,
            };
            let from = server(2, 1);
            history.input(1, &Input::Message { from, message });
            history.wait(20_000);
            ends(&mut history);
            assert_eq!(history.verdict().is_ok(), good, "{numbers:?}");
        }
    }

    #[test]
    fn launch_abandoned_on_failure_or_timeout() {
        for (millis, good) in [(5_000, false), (30_000, true)] {
            let mut history = cluster();
            history.wait(millis);
            ends(&mut history);
            assert_eq!(history.verdict().is_ok(), good, "{millis} ms");
        }
    }
}
