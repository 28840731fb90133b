//! The search for a case that kills a mutant. A case is a unit test or a schedule.

use anyhow::Result;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::time::{Duration, Instant};

/// The processor time of one case without a mutant.
pub(super) const BASELINE_LIMIT: Duration = Duration::from_secs(300);
/// The cases of one process.
const BATCH_MAX: usize = 64;

/// What a case does without a mutant.
pub(super) struct Coverage {
    /// The mutants that would have had an effect.
    pub(super) reached: BTreeSet<usize>,
    /// A count of work, by which every machine chooses the same cases. Without it, time counts.
    pub(super) cost: Option<usize>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Kill {
    pub(super) case: String,
    /// `test`, an oracle's name, `undecided`, `error` or `crash`.
    pub(super) by: String,
}

/// A mutated program.
pub(super) trait Runner {
    /// Runs a case without a mutant; `None` if it fails.
    async fn cover(&self, case: &str) -> Result<Option<Coverage>>;

    /// Runs cases with a mutant, in one process with this much processor time.
    async fn run(&self, mutant: usize, cases: &[&str], limit: Duration) -> Result<Option<Kill>>;
}

struct Case {
    name: String,
    coverage: Coverage,
    elapsed: Duration,
}

pub(super) struct Stage<R> {
    runner: R,
    /// The cases that pass without a mutant, cheapest first.
    cases: Vec<Case>,
    /// The others, which can kill nothing.
    pub(super) failing: Vec<String>,
}

impl<R: Runner> Stage<R> {
    /// Runs every case without a mutant.
    pub(super) async fn new(runner: R, names: Vec<String>, jobs: NonZeroUsize) -> Result<Self> {
        let runs = stream::iter(names).map(|name| async {
            let start = Instant::now();
            let coverage = runner.cover(&name).await?;
            anyhow::Ok((name, coverage, start.elapsed()))
        });
        let runs: Vec<_> = runs.buffered(jobs.get()).try_collect().await?;
        let mut cases = Vec::new();
        let mut failing = Vec::new();
        for (name, coverage, elapsed) in runs {
            match coverage {
                Some(coverage) => cases.push(Case {
                    name,
                    coverage,
                    elapsed,
                }),
                None => failing.push(name),
            }
        }
        cases.sort_by_key(|case| {
            (
                case.coverage.cost,
                case.coverage.cost.is_none().then_some(case.elapsed),
            )
        });
        Ok(Self {
            runner,
            cases,
            failing,
        })
    }

    /// How many cases reach this mutant.
    pub(super) fn reach(&self, mutant: usize) -> usize {
        self.reaching(mutant).count()
    }

    fn reaching(&self, mutant: usize) -> impl Iterator<Item = &Case> {
        self.cases
            .iter()
            .filter(move |case| case.coverage.reached.contains(&mutant))
    }

    /// Runs the `max` cheapest cases that reach the mutant, until one fails. If the last run's kill is
    /// among them, it goes first: that saves time, and cannot change whether the mutant survives.
    pub(super) async fn search(
        &self,
        mutant: usize,
        max: usize,
        last: Option<&Kill>,
    ) -> Result<Option<Kill>> {
        let mut cases: Vec<_> = self.reaching(mutant).take(max).collect();
        cases.sort_by_key(|case| last.is_none_or(|kill| kill.case != case.name));
        let mut size = 1;
        while !cases.is_empty() {
            let batch: Vec<_> = cases.drain(..size.min(cases.len())).collect();
            let names: Vec<_> = batch.iter().map(|case| case.name.as_str()).collect();
            let usual: Duration = batch.iter().map(|case| case.elapsed).sum();
            let limit = Duration::from_secs(2) + usual * 10;
            if let Some(kill) = self.runner.run(mutant, &names, limit).await? {
                return Ok(Some(kill));
            }
            size = BATCH_MAX.min(size * 4);
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A case costs its length, reaches the mutants of its digits, and kills them if it has a `!`.
    struct Fake;

    impl Runner for Fake {
        async fn cover(&self, case: &str) -> Result<Option<Coverage>> {
            let reached = (0..10).filter(|digit| case.contains(&format!("{digit}")));
            let coverage = Coverage {
                reached: reached.collect(),
                cost: Some(case.len()),
            };
            Ok((!case.contains("broken")).then_some(coverage))
        }

        async fn run(&self, _: usize, cases: &[&str], _: Duration) -> Result<Option<Kill>> {
            Ok(cases
                .iter()
                .copied()
                .find(|case| case.contains('!'))
                .map(kill))
        }
    }

    fn kill(case: &str) -> Kill {
        Kill {
            case: case.to_owned(),
            by: "test".to_owned(),
        }
    }

    /// Only the cheapest passing cases that reach a mutant can kill it.
    #[tokio::test]
    async fn choice_of_cases() {
        let names = ["1 slow!", "1 ok!", "12", "3!", "2 broken!"].map(str::to_owned);
        let stage = Stage::new(Fake, names.into(), NonZeroUsize::MIN)
            .await
            .unwrap();
        assert_eq!(stage.failing, ["2 broken!"]);
        for (mutant, max, last, killer) in [
            (1, 9, None, Some("1 ok!")),
            (1, 9, Some("1 slow!"), Some("1 slow!")),
            (1, 1, Some("1 slow!"), None),
            (2, 9, Some("3!"), None),
        ] {
            let found = stage.search(mutant, max, last.map(kill).as_ref()).await;
            assert_eq!(found.unwrap(), killer.map(kill), "{mutant} {max} {last:?}");
        }
    }
}
