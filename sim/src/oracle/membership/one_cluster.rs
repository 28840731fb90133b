//! `one_cluster`: a store holds one cluster forever. Its id and secret never change, its record is
//! never deleted, and no process shows another. A seed node bootstraps it, in its turn.
//!
//! Assumes nothing; the turn assumes accurate clocks. Rules F3, F7.

use crate::oracle::support::facts::{Facts, percent};
use crate::oracle::support::kinds;
use crate::oracle::support::records::{Change, Transition};
use crate::oracle::support::report::{ensure, ensure_unless, or_none};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::Observation;
use doyen_core::identity::Identity;
use doyen_core::records::cluster::ClusterRecord;
use doyen_core::time::Time;

const NAME: &str = "one_cluster";

/// The oracle `one_cluster`.
#[derive(Debug, Default)]
pub(crate) struct OneCluster;

impl Oracle for OneCluster {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE | kinds::VIEWS
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Store(written) => {
                for change in &facts.changes {
                    if let Change::Cluster(step) = change {
                        self.written(at, written.by, step, facts)?;
                    }
                }
            }
            Observation::Views { views } => {
                let known = facts
                    .records
                    .cluster
                    .as_ref()
                    .map(|cluster| &cluster.value.id);
                for (_, view) in *views {
                    ensure!(
                        NAME,
                        at,
                        view.cluster.is_none() || view.cluster.as_ref() == known,
                        "view",
                        "{} shows cluster {}, but the store holds cluster {}",
                        view.identity,
                        or_none(view.cluster.as_ref()),
                        or_none(known)
                    );
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl OneCluster {
    fn written(
        &self,
        at: Time,
        by: &Identity,
        step: &Transition<ClusterRecord>,
        facts: &Facts,
    ) -> CheckResult {
        let name = facts.name(by);
        let Some(new) = step.now() else {
            ensure!(
                NAME,
                at,
                false,
                "deleted",
                "{name} deleted the `cluster` record"
            );
            return Ok(());
        };
        if let Some(old) = step.was() {
            ensure!(
                NAME,
                at,
                old.id == new.id && old.secret == new.secret,
                "changed",
                "{name} changed the id or the secret of cluster {}",
                old.id
            );
            return Ok(());
        }
        let seeds = facts.seeds.get(&name);
        let Some(turn) = seeds.and_then(|seeds| seeds.iter().position(|seed| *seed == name)) else {
            ensure!(
                NAME,
                at,
                seeds.is_none(),
                "no seed",
                "{name} bootstrapped the cluster, though it is not a seed node"
            );
            return Ok(());
        };
        let Some(process) = facts.process(by.incarnation) else {
            return Ok(());
        };
        let turn = u32::try_from(turn).unwrap_or(u32::MAX);
        let wait = percent(facts.times.bootstrap_delay().saturating_mul(turn), 98);
        ensure_unless!(
            !facts.true_times(),
            NAME,
            at,
            at.since(process.began) >= wait,
            "too early",
            "{name} bootstrapped the cluster {:.3?} after its start, before its turn at {wait:.3?}",
            at.since(process.began)
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, server};
    use doyen_core::identity::ClusterId;
    use doyen_core::records::cluster::{Roster, Secret};
    use doyen_core::records::layout::cluster_key;
    use doyen_core::store::encode;

    #[test]
    fn unchanged_cluster_passes() {
        assert_eq!(History::cluster(OneCluster, vec![]).verdict(), Ok(()));
    }

    #[test]
    fn changed_id_or_deletion() {
        let mut history = History::cluster(OneCluster, vec![]);
        let other = encode(&ClusterRecord {
            id: ClusterId::new("y"),
            secret: Secret("s".into()),
            roster: Roster::default(),
            rest: Default::default(),
        });
        let swap = history.transaction().put_any(cluster_key(), other);
        history.writes(&server(1, 1), &swap);
        assert_eq!(history.fails(), "one_cluster/changed");
        let mut history = History::cluster(OneCluster, vec![]);
        let gone = history.transaction().delete_any(cluster_key());
        history.writes(&server(1, 1), &gone);
        assert_eq!(history.fails(), "one_cluster/deleted");
    }

    #[test]
    fn second_seed_waits_its_turn() {
        for (millis, bootstrap) in [(5_000, false), (25_000, true)] {
            let mut history = History::new(OneCluster, vec![]);
            history.begins(2, 1).wait(millis).bootstraps(&server(2, 1));
            assert_eq!(history.verdict().is_ok(), bootstrap, "{millis} ms");
        }
    }
}
