//! `sound_placement`: no driver is placed on a server that drains while another one is available.
//!
//! | check | assumes |
//! | --- | --- |
//! | a server that was asked to leave launches no driver for another holder | it does not act as the holder itself |
//! | a holder records no launch for such a server, itself included | no fault for a minute; another member runs and stays |
//!
//! Only contexts with `doyen.placement` are placed. Rule E10.

use crate::oracle::support::facts::{Facts, Process};
use crate::oracle::support::records::Change;
use crate::oracle::support::report::ensure;
use crate::oracle::support::{envelope, kinds};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::Observation;
use doyen_core::identity::{ContextId, Identity, Incarnation};
use doyen_core::input::{Command, Input};
use doyen_core::output::{ClusterEvent, Effect, Output};
use doyen_core::records::context::{ContextRecord, IntentKind, IntentNumber};
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const NAME: &str = "sound_placement";
/// How long the news of a leave may take to reach the holder, and its decision the store.
const KNOWN_AFTER: Duration = Duration::from_millis(500);
/// A holder avoids a server for a minute after a failed launch.
const AVOIDED_FOR: Duration = Duration::from_secs(65);
/// A new member is connected with all others by then.
const CONNECTED_AFTER: Duration = Duration::from_secs(3);

/// The oracle `sound_placement`.
#[derive(Debug, Default)]
pub(crate) struct SoundPlacement {
    /// When each process was first asked to leave.
    leaving: BTreeMap<Incarnation, Time>,
    /// Who recorded each launch.
    recorded_by: BTreeMap<(ContextId, IntentNumber), Incarnation>,
    /// The servers that got the singleton and have not stepped down. They launch what is recorded for them.
    acting_holders: BTreeSet<Incarnation>,
}

impl Oracle for SoundPlacement {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::COMMAND | kinds::STORE | kinds::EFFECT | kinds::EVENT
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Input {
                node,
                input: Input::Command(Command::Leave),
                ..
            } => {
                if let Some(process) = facts.at_node(*node) {
                    self.leaving
                        .entry(process.identity.incarnation)
                        .or_insert(at);
                }
            }
            Observation::Output {
                node,
                output: Output::Effect(Effect::Launch { context, intent }),
            } => {
                let Some(process) = facts.last_at_node(*node) else {
                    return Ok(());
                };
                let by = self.recorded_by.get(&(context.id.clone(), *intent));
                let me = &process.identity.incarnation;
                ensure!(
                    NAME,
                    at,
                    !process.leaves
                        || by.is_none_or(|by| by == me)
                        || self.acting_holders.contains(me),
                    "launches",
                    "{} launched a driver of context {} for the holder while it was leaving",
                    process.name,
                    context.id
                );
            }
            Observation::Output {
                node,
                output: Output::Event(ClusterEvent::SteppedDown { .. }),
            } => {
                if let Some(process) = facts.at_node(*node) {
                    self.acting_holders.remove(&process.identity.incarnation);
                }
            }
            Observation::Store(written) => {
                for change in &facts.changes {
                    if let Change::Singleton(step) = change {
                        let holder = step.now().map(|record| record.holder.incarnation);
                        self.acting_holders.extend(holder);
                    }
                    if let Change::Context(_, step) = change
                        && let Some(context) = step.now()
                        && step.was().is_none_or(|old| old.intent != context.intent)
                    {
                        self.recorded(at, written.by, context, facts)?;
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl SoundPlacement {
    fn recorded(
        &mut self,
        at: Time,
        by: &Identity,
        context: &ContextRecord,
        facts: &Facts,
    ) -> CheckResult {
        let intent = context
            .intent
            .as_ref()
            .filter(|_| context.server().is_some());
        let Some((number, IntentKind::Launch { launcher })) =
            intent.map(|intent| (intent.number, &intent.kind))
        else {
            return Ok(());
        };
        self.recorded_by
            .insert((context.id.clone(), number), by.incarnation);
        let left = self.leaving.get(&launcher.incarnation);
        let drains = left.is_some_and(|since| at.since(*since) > KNOWN_AFTER);
        let faults = envelope::ANY & !envelope::ORDERLY;
        let is_available = |process: &Process| {
            let is_member = facts
                .roster()
                .is_some_and(|all| all.lists(&process.identity));
            let is_drained = facts.is_drained(&process.identity);
            is_member && !process.leaves && !is_drained && at.since(process.began) > CONNECTED_AFTER
        };
        ensure!(
            NAME,
            at,
            !drains
                || !facts.envelope.free_of(at, AVOIDED_FOR, faults)
                || !facts.servers().any(is_available),
            "placed",
            "the driver of context {} was placed on {}, which is leaving",
            context.id,
            facts.name(launcher)
        );
        Ok(())
    }
}
