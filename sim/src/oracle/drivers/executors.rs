//! The part of `no_double_run` that is about executors (rule E14).

use crate::oracle::support::facts::Facts;
use crate::trace::observation::TaskObservation;
use doyen_core::identity::{ContextId, Incarnation};
use std::collections::BTreeMap;

/// The executors that are alive, by their driver.
#[derive(Debug, Default)]
pub(super) struct LiveExecutors(BTreeMap<Incarnation, Executors>);

#[derive(Debug)]
struct Executors {
    context: ContextId,
    application: String,
    /// A list of the manager has omitted them.
    was_hidden: bool,
}

impl LiveExecutors {
    /// Returns a context, and two drivers whose executors now run for it without a warning. Executors
    /// that the manager hides are excused, unless the context's record has their application's id.
    pub(super) fn overlap(
        &mut self,
        observation: &TaskObservation<'_>,
        facts: &Facts,
    ) -> Option<(ContextId, [Incarnation; 2])> {
        match *observation {
            TaskObservation::ExecutorsStarted {
                context,
                driver,
                application,
                is_warned,
            } => {
                let record = facts.records.contexts.get(context);
                let stored = record.and_then(|record| record.value.restarts().application_id);
                let is_known = |executors: &Executors| {
                    !executors.was_hidden || stored.as_ref() == Some(&executors.application)
                };
                let mut earlier = self
                    .0
                    .iter()
                    .filter(|(_, executors)| executors.context == *context && is_known(executors));
                let earlier = earlier
                    .next()
                    .map(|(earlier, _)| *earlier)
                    .filter(|_| !is_warned);
                let executors = Executors {
                    context: context.clone(),
                    application: application.to_owned(),
                    was_hidden: false,
                };
                self.0.insert(driver, executors);
                return Some((context.clone(), [earlier?, driver]));
            }
            TaskObservation::ExecutorsHidden { driver } => {
                self.0.get_mut(&driver)?.was_hidden = true;
            }
            TaskObservation::ExecutorsEnded { driver } => _ = self.0.remove(&driver),
            _ => {}
        }
        None
    }
}
