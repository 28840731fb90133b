//! Compares a user's rule or settings with others, on the same faults.

use super::runs::{BACKENDS, Problem, Repeat, ServiceBackend, in_order};
use super::{Failure, Simulation};
use crate::judge::Verdict;
use crate::lab::comparison::{Cell, Comparison, Row};
use crate::lab::scenarios;
use crate::lab::variant::{Run, Variant, applied};
use crate::schedule::model::Schedule;
use doyen_core::cluster::Service;
use std::ops::Range;

impl<S: Service<Tag: Send> + Send + 'static> Simulation<S> {
    /// Runs the same schedules as they are and under each variant. Returns the table of
    /// `doyen-sim compare` in Markdown, once for each backend.
    ///
    /// A variant is a strategy, settings, or both: `keep-majority,stable-after=10s`. The schedules are
    /// the scenarios of that command, unless you have set a [`profile`](Self::profile).
    ///
    /// # Errors
    /// A variant is invalid, or as [`Self::run`].
    pub fn compare(&self, seeds: Range<u64>, variants: &[&str]) -> Result<String, Failure> {
        let profile = self.valid_profile()?;
        let mut all = vec![Variant::default()];
        all[0].name.clone_from(&self.name);
        for text in variants {
            let variant = Variant::parse(text).map_err(Failure::new)?;
            if variant.is_classic() {
                let why = "the variant `classic` runs no service: use it with `doyen-sim compare`";
                return Err(Failure::new(why));
            }
            if self.rule.is_some()
                && text.contains("down-if-alone")
                && !text.contains("keep-oldest")
            {
                let why =
                    "`down-if-alone` has no effect on your rule: add `keep-oldest` to its variant";
                return Err(Failure::new(why));
            }
            all.push(variant);
        }
        let mut tables = Vec::new();
        for backend in BACKENDS {
            let rows = in_order(seeds.clone(), |seed| {
                let schedule = match self.profile {
                    Some(_) => self.generate(seed, &profile)?,
                    None => scenarios::generate(seed, None),
                };
                self.row(
                    *backend,
                    &all,
                    &schedule,
                    Repeat::sample(seed - seeds.start),
                )
            });
            let rows = rows.map_err(|problem| self.investigate(problem))?;
            let comparison = Comparison {
                variants: all.iter().map(|variant| variant.name.clone()).collect(),
                rows: (0..).zip(rows).collect(),
            };
            tables.push(format!(
                "{} schedules on the {} backend\n\n{}",
                comparison.compared(),
                backend.plain.name(),
                comparison.table()
            ));
        }
        Ok(tables.join("\n\n"))
    }

    fn row(
        &self,
        backend: ServiceBackend,
        variants: &[Variant],
        base: &Schedule,
        repeat: Repeat,
    ) -> Result<Row, Problem> {
        let mut cells = Vec::new();
        for (variant, schedule) in variants.iter().zip(applied(variants, base)) {
            let schedule = self.adopt(schedule).map_err(|error| {
                Failure::new(format!("{} under `{}`: {error}", base.name, variant.name))
            })?;
            cells.push(Cell::of(&Ok(Run {
                timeline: self.pass(backend, &schedule, repeat)?,
                verdict: Some(Verdict::Pass),
            })));
        }
        Ok(Row {
            schedule: base.name.clone(),
            servers: base.servers.len(),
            cells,
        })
    }
}
