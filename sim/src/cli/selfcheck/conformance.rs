//! The inputs of each process under madsim give the same outputs in a bare core, and each output
//! was carried out once or is accounted for.

use super::Options;
use crate::backend::HarnessFault;
use crate::backend::madsim::{Conformance, Madsim, Mismatch};
use crate::cli::run::cores;
use crate::cli::{Exit, Outcome, note, say_json};
use crate::run::runner::run_all;
use crate::run::trial::alone;
use crate::schedule::generate::generate;
use crate::schedule::generate::profile::ValidProfile;
use crate::schedule::model::Schedule;
use crate::trace::observation::{Observation, Sink};
use anyhow::bail;
use doyen_core::time::Time;
use serde_json::json;
use std::num::NonZeroUsize;

/// How many mismatches are printed.
const PRINTED_MAX: u64 = 10;

/// A sink that ignores the run.
struct NullSink;

impl Sink for NullSink {
    fn seen(&mut self, _: Time, _: &Observation<'_>) {}

    fn is_settled(&self) -> bool {
        true
    }
}

pub(super) fn check(options: &Options) -> Outcome {
    let jobs = options.jobs.map_or_else(cores, NonZeroUsize::get);
    let mut checked = 0_u64;
    let mut inputs = 0_u64;
    let mut mismatches = 0_u64;
    let mut unaccounted = 0_u64;
    let mut fault = None;
    let run_one = |seed: u64| {
        let schedule = generate(seed, &ValidProfile::default());
        alone(&Madsim, || replayed(&schedule))
    };
    run_all(options.seeds(), jobs, run_one, |seed, result| {
        checked = checked.saturating_add(1);
        match result {
            Ok(Ok(conformance)) => inputs = inputs.saturating_add(conformance.inputs),
            Ok(Err(mismatch)) => {
                match mismatch {
                    Mismatch::Differs(_) => mismatches = mismatches.saturating_add(1),
                    Mismatch::Unaccounted(_) => unaccounted = unaccounted.saturating_add(1),
                }
                if mismatches.saturating_add(unaccounted) <= PRINTED_MAX {
                    note(&format!("seed {seed}: {mismatch}"));
                }
            }
            Err(error) => fault = Some(format!("seed {seed}: {error}")),
        }
        fault.is_none()
    });
    if let Some(fault) = fault {
        bail!(fault);
    }
    note(&format!(
        "{checked} seeds, {inputs} inputs replayed: {mismatches} with mismatches, {unaccounted} \
         with outputs unaccounted for"
    ));
    if options.json {
        say_json(&json!({
            "checked": checked,
            "inputs": inputs,
            "mismatches": mismatches,
            "unaccounted": unaccounted,
        }));
    }
    Ok(if mismatches == 0 && unaccounted == 0 {
        Exit::Passed
    } else {
        Exit::Violation
    })
}

fn replayed(schedule: &Schedule) -> Result<Result<Conformance, Mismatch>, HarnessFault> {
    let (_, recording) = Madsim.record(schedule, &mut NullSink)?;
    Ok(recording.check())
}
