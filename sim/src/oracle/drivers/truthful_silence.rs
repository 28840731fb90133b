//! `truthful_silence`: the holder lists the silent drivers, and no others.
//!
//! | check | assumes |
//! | --- | --- |
//! | a driver whose heartbeats reach the holder, directly or through a member, is not listed | the holder runs and has the store; accurate clocks |
//! | a driver without heartbeats and without a new status is listed in time | the same; no load |
//!
//! Rule E19.

use crate::oracle::support::facts::{Facts, percent};
use crate::oracle::support::kinds;
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{NodeId, Observation, TaskObservation};
use doyen_core::identity::{ContextId, Identity, Incarnation};
use doyen_core::input::Input;
use doyen_core::output::{ClusterEvent, Output};
use doyen_core::records::context::DriverPhase;
use doyen_core::records::silent_drivers::SilentDrivers;
use doyen_core::time::Time;
use doyen_core::wire::Message;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

const NAME: &str = "truthful_silence";
/// For the holder's reads and its next search.
const SLACK: Duration = Duration::from_secs(5);

/// The oracle `truthful_silence`.
#[derive(Debug, Default)]
pub(crate) struct TruthfulSilence {
    /// The latest unbroken series of each driver's heartbeats at each server.
    heartbeats: BTreeMap<(NodeId, Incarnation), Range<Time>>,
    /// The roster that each server last reported.
    rosters: BTreeMap<NodeId, Vec<Identity>>,
    /// The holder's list in the current sample, unless it is empty.
    list: Option<SilentDrivers>,
}

fn timeout(facts: &Facts) -> Duration {
    Duration::from_secs(10) + facts.times.driver_heartbeat_interval() * 5
}

impl Oracle for TruthfulSilence {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::LIFECYCLE | kinds::MESSAGE | kinds::EVENT | kinds::VIEWS
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Began { node, .. } => {
                self.heartbeats.retain(|(server, _), _| server != node);
                self.rosters.remove(node);
            }
            Observation::Output {
                node,
                output: Output::Event(ClusterEvent::RosterChanged { listed, .. }),
            } => _ = self.rosters.insert(*node, listed.clone()),
            Observation::Input {
                node,
                input: Input::Message { from, message },
                ..
            } => {
                let is_member = || self.rosters.get(node).is_some_and(|all| all.contains(from));
                let driver = match message {
                    Message::DriverBeat { .. } => from.incarnation,
                    Message::DriverSeen { driver } if is_member() => *driver,
                    _ => return Ok(()),
                };
                let series = self.heartbeats.entry((*node, driver)).or_insert(at..at);
                if at.since(series.end) >= percent(timeout(facts), 95) {
                    series.start = at;
                }
                series.end = at;
            }
            Observation::Views { .. } => {
                let list = self.list.take();
                for (id, context) in &facts.records.contexts {
                    let is_listed = list
                        .as_ref()
                        .is_some_and(|list| list.since(&context.value).is_some());
                    let is_silent = self.is_silent(at, id, facts);
                    ensure!(
                        NAME,
                        at,
                        !is_listed || is_silent != Some(false),
                        "heard",
                        "the driver of context {id} is listed as silent, though its heartbeats arrive"
                    );
                    ensure!(
                        NAME,
                        at,
                        is_listed || is_silent != Some(true),
                        "unlisted",
                        "the driver of context {id} is silent, and the holder does not list it"
                    );
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn task_seen(
        &mut self,
        _: Time,
        observation: &TaskObservation<'_>,
        facts: &Facts,
    ) -> CheckResult {
        if let TaskObservation::DriversSilent { node, list } = *observation
            && facts.is_holder(node)
        {
            self.list = Some(list.clone());
        }
        Ok(())
    }
}

impl TruthfulSilence {
    /// What the holder must say of a context's driver; `None` if either is right.
    fn is_silent(&self, at: Time, id: &ContextId, facts: &Facts) -> Option<bool> {
        let records = &facts.records;
        let context = records.contexts.get(id)?;
        let owner = records.owners.get(id)?;
        let status = records.driver_status(id)?;
        let tenure = records.singleton.as_ref()?;
        let holder = facts.process(tenure.value.holder.incarnation)?;
        let driver = owner.value.owner.as_ref()?.driver;
        let series = self.heartbeats.get(&(holder.node, driver));
        let can_know =
            |span| holder.is_alive() && facts.true_times() && facts.sound(holder.node, span);
        let recent = percent(timeout(facts), 95);
        let slack = SLACK + facts.times.store_heartbeat_interval();
        if let Some(series) = series.filter(|series| at.since(series.end) < recent) {
            return (at.since(series.start.max(owner.at)) > slack && can_know(slack))
                .then_some(false);
        }
        let last = series.map(|series| series.end);
        let mut due = timeout(facts) + slack;
        if last.is_none_or(|last| status.at.since(last) > recent) {
            due += facts.times.driver_store_heartbeat_interval();
        }
        let changed = context.at.max(owner.at).max(status.at).max(tenure.at);
        let is_watched =
            !context.value.is_spare() && !matches!(status.value.phase, DriverPhase::Ended { .. });
        let is_due = at.since(changed.max(last.unwrap_or_default())) > due;
        (is_watched && is_due && can_know(due + slack) && facts.load.is_absent()).then_some(true)
    }
}
