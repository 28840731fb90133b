//! `kept_pools`: the spares are those of the singleton holder's pools, and no spare is leaked.
//!
//! | check | assumes |
//! | --- | --- |
//! | a spare that no pool of the holder wants is stopped within [`STOPPED_WITHIN`] | a live holder; no fault in that time |
//! | a spare that fails is not started again in a loop | nothing |
//! | a holder creates no spare of a name whose last three have refused to start warm | nothing |
//! | every pool is full in the end, except for such names, unless the limit of contexts is reached | the faults end |
//!
//! Rules P1, P4, P7.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::ensure;
use crate::oracle::support::{kinds, liveness};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::Observation;
use doyen_core::identity::Incarnation;
use doyen_core::input::{Command, Input};
use doyen_core::records::context::{ContextRecord, ContextState};
use doyen_core::records::job::JobError;
use doyen_core::records::singleton::Epoch;
use doyen_core::records::spare::{Pool, REFUSALS_MAX, slot_names};
use doyen_core::time::Time;
use std::collections::BTreeMap;
use std::time::Duration;

const NAME: &str = "kept_pools";
/// A new holder waits for 5 s.
const STOPPED_WITHIN: Duration = Duration::from_secs(15);
/// A slot gets no more spares than this within [`WINDOW`], beside the first of each holder: a new
/// holder starts without a back-off (P1).
const CREATIONS_MAX: usize = 4;
const WINDOW: Duration = Duration::from_secs(4);

/// The oracle `kept_pools`.
#[derive(Debug, Default)]
pub(crate) struct KeptPools {
    /// The pools of each server that has any.
    pools: BTreeMap<Incarnation, Vec<Pool>>,
    /// The epoch of the holder that created the last spare of each name.
    creators: BTreeMap<String, Epoch>,
    /// When the last spares of each name were created, except each holder's first.
    created: BTreeMap<String, Vec<Time>>,
    /// How many spares have refused in a row, by the holder's epoch and their name.
    refusals: BTreeMap<(Epoch, String), usize>,
    awaited: Option<String>,
}

impl Oracle for KeptPools {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::COMMAND | kinds::STORE | kinds::VIEWS
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Input {
                node,
                input: Input::Command(Command::KeepPools { pools }),
                ..
            } => {
                let server = facts
                    .at_node(*node)
                    .map(|process| process.identity.incarnation);
                self.pools
                    .extend(server.map(|server| (server, pools.clone())));
            }
            _ if self.pools.is_empty() => {}
            Observation::Store(_) => {
                for change in &facts.changes {
                    let Change::Context(_, step) = change else {
                        continue;
                    };
                    let is_spare = step.now().is_some_and(ContextRecord::is_spare);
                    match (step.was(), step.now()) {
                        (None, Some(new)) if is_spare => {
                            self.check_back_off(at, &new.name, facts)?;
                            self.check_refusals(at, &new.name, facts)?;
                        }
                        // It has ended, or was handed out.
                        (Some(old), _) if old.is_spare() && !is_spare => {
                            self.count_refusal(old, facts);
                        }
                        _ => {}
                    }
                }
            }
            Observation::Views { .. } => self.compare(at, facts)?,
            _ => {}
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

impl KeptPools {
    fn check_back_off(&mut self, at: Time, name: &str, facts: &Facts) -> CheckResult {
        if let Some(epoch) = facts.records.singleton.as_ref().map(|it| it.value.epoch)
            && self.creators.insert(name.to_owned(), epoch) != Some(epoch)
        {
            return Ok(());
        }
        let times = self.created.entry(name.to_owned()).or_default();
        times.retain(|time| at.since(*time) < WINDOW);
        times.push(at);
        let count = times.len();
        ensure!(
            NAME,
            at,
            count <= CREATIONS_MAX,
            "loop",
            "the spare {name} was created again {count} times within {WINDOW:?}"
        );
        Ok(())
    }

    fn count_refusal(&mut self, context: &ContextRecord, facts: &Facts) {
        let Some(tenure) = facts.records.singleton.as_ref().map(|stored| &stored.value) else {
            return;
        };
        let mut pools = self
            .pools
            .get(&tenure.holder.incarnation)
            .into_iter()
            .flatten();
        let is_wanted = pools.any(|pool| context.spare().is_some_and(|it| it.fit == pool.fit));
        let error = context.error.as_ref();
        let count = self
            .refusals
            .entry((tenure.epoch, context.name.clone()))
            .or_default();
        *count = match is_wanted && error.is_some_and(JobError::is_refusal_of_spare) {
            true => *count + 1,
            false => 0,
        };
    }

    fn is_stopped(&self, name: &str, facts: &Facts) -> bool {
        let tenure = facts.records.singleton.as_ref();
        let count = tenure.and_then(|it| self.refusals.get(&(it.value.epoch, name.to_owned())));
        count.is_some_and(|count| *count >= REFUSALS_MAX)
    }

    fn check_refusals(&self, at: Time, name: &str, facts: &Facts) -> CheckResult {
        ensure!(
            NAME,
            at,
            !self.is_stopped(name, facts),
            "refused",
            "the spare {name} was created again after {REFUSALS_MAX} refusals"
        );
        Ok(())
    }

    /// Compares the spares in the store with the holder's pools.
    fn compare(&mut self, at: Time, facts: &Facts) -> CheckResult {
        let records = &facts.records;
        let Some(singleton) = &records.singleton else {
            return Ok(());
        };
        let holder = singleton.value.holder.incarnation;
        let pools = self.pools.get(&holder).into_iter().flatten();
        let mut missing: BTreeMap<String, &str> = pools
            .flat_map(|pool| slot_names(&pool.name, pool.size).map(|name| (name, &*pool.fit)))
            .collect();
        let span = STOPPED_WITHIN.saturating_add(liveness::membership_limit(facts));
        // The record names a dead holder for as long as no server runs.
        let is_holder_alive = facts
            .process(holder)
            .is_some_and(|process| process.is_alive());
        let had_time = is_holder_alive
            && at.since(singleton.at) > span
            && facts.calm_for(span)
            && !facts.mixed;
        self.awaited = None;
        for (id, stored) in &records.contexts {
            let (context, Some(spare)) = (&stored.value, stored.value.spare()) else {
                continue;
            };
            if missing.get(&context.name) == Some(&&*spare.fit) {
                missing.remove(&context.name);
                continue;
            }
            ensure!(
                NAME,
                at,
                is_ending(context) || !had_time,
                "leaked",
                "spare {id} ({}) is in no pool of the singleton holder, and is not stopped",
                context.name
            );
            self.awaited = Some(format!("spare {id} is in no pool, and has not ended"));
        }
        if let Some(name) = missing.keys().find(|name| !self.is_stopped(name, facts))
            && records.contexts.len() < facts.limits.contexts_max
        {
            self.awaited = Some(format!("there is no spare {name}"));
        }
        Ok(())
    }
}

fn is_ending(context: &ContextRecord) -> bool {
    context.state == ContextState::Stopping || context.ending.is_some()
}
