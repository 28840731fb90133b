//! `kept_budget`: the holder publishes the true size of the metadata store, and frees it of results
//! when half of the budget is used.
//!
//! | check | assumes |
//! | --- | --- |
//! | the published size is within a hundredth of the budget of the true one | the faults end; the holder has a budget |
//! | from half of the budget, no ended job keeps a large result in its record | the same |
//!
//! `no_lost_object` checks that a moved result exists. Rules O6, O7.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::{Kind, kind};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{NodeId, Observation, Phase, TaskObservation};
use doyen_core::jobs::budget::{Budget, Usage};
use doyen_core::records::job::{JobRecord, Payload};
use doyen_core::store::model::StoreModel;
use doyen_core::time::Time;

const NAME: &str = "kept_budget";
/// What a record costs besides its text.
const RECORD_OVERHEAD: usize = 400;
const LARGE_BYTES: usize = 1_024;
/// The counters in store heartbeats gain digits all the time.
const DRIFT_BYTES: u64 = 64;

/// The oracle `kept_budget`.
#[derive(Debug, Default)]
pub(crate) struct KeptBudget {
    /// What was wrong when this holder began its last round.
    wrong: Option<(NodeId, String)>,
}

impl Oracle for KeptBudget {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::VIEWS
    }

    fn seen(&mut self, _: Time, _: &Observation<'_>, facts: &Facts) -> CheckResult {
        self.wrong.take_if(|(node, _)| !facts.is_holder(*node));
        Ok(())
    }

    fn task_seen(
        &mut self,
        _: Time,
        observation: &TaskObservation<'_>,
        facts: &Facts,
    ) -> CheckResult {
        // The run ends before the next round could show what one in the final phase has published.
        if let TaskObservation::AccountingRound {
            node,
            budget,
            store,
        } = *observation
            && facts.phase.0 != Phase::Final
        {
            self.wrong = what_is_wrong(budget, store).map(|what| (node, what));
        }
        Ok(())
    }

    fn is_settled(&self) -> bool {
        self.wrong.is_none()
    }

    fn waits_for(&self) -> Option<String> {
        self.wrong.as_ref().map(|(_, what)| what.clone())
    }
}

fn what_is_wrong(Budget(budget): Budget, store: &StoreModel) -> Option<String> {
    let records = || {
        store
            .records()
            .filter(|(key, _)| key.as_str().starts_with("c/"))
    };
    let sizes = records().map(|(key, stored)| {
        key.as_str().len() + stored.value.len() + stored.written_by.0.len() + RECORD_OVERHEAD
    });
    let size = sizes.sum::<usize>() as u64;
    let usage = store
        .get(&Usage::key())
        .and_then(|stored| stored.value.read::<Usage>().ok());
    let published = usage.map_or(0, |usage| usage.bytes);
    if size.abs_diff(published) > budget / 100 + DRIFT_BYTES {
        return Some(format!(
            "the store has {size} bytes, and {published} are published"
        ));
    }
    if size < budget / 2 + DRIFT_BYTES {
        return None;
    }
    let ended = records().filter(|(key, _)| kind(key) == Kind::Done);
    let mut jobs = ended.filter_map(|(_, stored)| stored.value.read::<JobRecord>().ok());
    let job = jobs.find(
        |job| matches!(&job.result, Some(Payload::Inline(text)) if text.len() >= LARGE_BYTES),
    )?;
    Some(format!(
        "{size} of {budget} bytes are used, and the result of job {} is not moved",
        job.id
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{job_record, layout};
    use doyen_core::records::job::JobState;
    use doyen_core::store::encode;
    use doyen_core::store::transaction::{Transaction, TransactionId};
    use doyen_core::time::Stamp;

    #[test]
    fn published_size_and_moved_results() {
        let mut job = job_record("a", "j", JobState::Finished);
        job.result = Some(Payload::Inline("1".repeat(100_000)));
        let wrong = |published: u64, budget| {
            let usage = format!(r#"{{"bytes":{published}}}"#);
            let both = Transaction::new(TransactionId("t".to_owned()))
                .create(layout().done(&job.id), encode(&job))
                .create(Usage::key(), usage.into());
            let mut store = StoreModel::new();
            store.commit(&both, Stamp(1));
            what_is_wrong(Budget(budget), &store).unwrap_or_default()
        };
        assert_eq!(wrong(100_500, 300_000), "");
        assert!(wrong(90_000, 300_000).contains("90000 are published"));
        assert!(wrong(100_500, 190_000).contains("job j is not moved"));
    }
}
