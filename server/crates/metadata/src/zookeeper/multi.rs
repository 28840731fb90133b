//! Transactions as one `multi` of ZooKeeper, and its answer as their outcomes.

use super::clock;
use super::node::{CLOCK, encode};
use super::session::{Link, OTHER_USER, QUOTA};
use anyhow::{Context as _, anyhow};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{CommitOutcome, Operation, Transaction, Version};
use doyen_core::time::Stamp;
use futures_util::future::join_all;
use std::collections::BTreeSet;
use zookeeper_client::{CreateMode, Error, MultiWriteError, MultiWriteResult, MultiWriter};

/// How often transactions are sent when folders that were there are gone meanwhile.
const ROUNDS_MAX: usize = 4;

/// What became of transactions that went out together.
pub(super) enum Sent {
    /// The same for all of them.
    All(CommitOutcome),
    /// One has an outcome that hindered the others: of those nothing was carried out.
    Without {
        /// Which one.
        index: usize,
        /// Its outcome.
        outcome: CommitOutcome,
    },
}

/// Carries out transactions that share only guards: all of them, or none.
pub(super) async fn commit(link: &Link, transactions: &[&Transaction]) -> Sent {
    for _ in 0..ROUNDS_MAX {
        match round(link, transactions).await {
            Round::Done(sent) => {
                let (Sent::All(outcome) | Sent::Without { outcome, .. }) = &sent;
                link.refusal.note(outcome);
                return sent;
            }
            Round::FolderMissing { .. } => link.folders.forget(&parents(link, transactions)),
        }
    }
    Sent::All(not_sent(
        "parent nodes in ZooKeeper are deleted as fast as they are created: is another program deleting them?",
    ))
}

enum Round {
    Done(Sent),
    /// Nothing was done: a folder is not there, though it was made or seen before.
    FolderMissing {
        /// Of which transaction.
        of: usize,
    },
}

async fn round(link: &Link, transactions: &[&Transaction]) -> Round {
    let (mut writer, plan) = match plan(link, transactions) {
        Ok(planned) => planned,
        Err(sent) => return Round::Done(sent),
    };
    // Requests go out in this order, at the calls and not at the awaits, and ZooKeeper keeps it: the
    // folders are there when the transactions come, without a round of their own.
    let parents: Vec<String> = parents(link, transactions)
        .into_iter()
        .filter(|path| !link.folders.knows(path))
        .collect();
    let options = CreateMode::Container.with_acls(link.acls());
    let made: Vec<_> = parents
        .iter()
        .map(|path| link.client.create(path, b"", &options))
        .collect();
    let committed = writer.commit();
    let made = join_all(made).await;
    let outcome = committed.await;
    let mut denied = None;
    for (path, made) in parents.iter().zip(made) {
        match made {
            Ok(_) | Err(Error::NodeExists) => link.folders.learn(path),
            Err(Error::NoAuth) => denied = Some(path),
            Err(_) => {}
        }
    }
    // A folder that we may not make may be there all the same: the transactions tell.
    match (plan.judge(link, outcome), denied) {
        (Round::FolderMissing { of }, Some(path)) => Round::Done(Sent::Without {
            index: of,
            outcome: no_rights(path),
        }),
        (round, _) => round,
    }
}

/// Whether ZooKeeper makes a node for it.
const fn makes(operation: &Operation) -> bool {
    matches!(
        operation,
        Operation::Create { .. } | Operation::CheckAbsent { .. }
    )
}

fn parents(link: &Link, transactions: &[&Transaction]) -> BTreeSet<String> {
    let all = transactions.iter().flat_map(|one| &one.operations);
    all.filter(|operation| makes(operation))
        .flat_map(|operation| link.root.parents(operation.key()))
        .collect()
}

/// What each operation of the `multi` is for.
#[derive(Default)]
struct Plan(Vec<Part>);

/// What an operation of the `multi` is for.
enum Part {
    Operation {
        /// Of which transaction.
        of: usize,
        /// Its index there.
        index: usize,
        /// It fails with "no node" only if a folder is missing.
        makes: bool,
    },
    /// The time of the commit.
    Clock,
}

fn plan<'a>(
    link: &'a Link,
    transactions: &[&Transaction],
) -> Result<(MultiWriter<'a>, Plan), Sent> {
    let mut writer = link.client.new_multi_writer();
    let mut plan = Plan::default();
    let mut is_stamped = false;
    let mut guarded = BTreeSet::new();
    for (of, transaction) in transactions.iter().enumerate() {
        for (index, operation) in transaction.operations.iter().enumerate() {
            // What an earlier transaction looks at too, none of them changes.
            if guard(operation).is_some_and(|guard| guarded.contains(&guard)) {
                continue;
            }
            add(link, &mut writer, transaction, operation).map_err(|reason| {
                let reason = format!("record `{}`: {reason}", operation.key());
                let outcome = CommitOutcome::NotSent { reason };
                Sent::Without { index: of, outcome }
            })?;
            let makes = makes(operation);
            let steps = match operation {
                Operation::CheckAbsent { .. } => 2,
                _ => 1,
            };
            plan.0
                .extend((0..steps).map(|_| Part::Operation { of, index, makes }));
            is_stamped |= matches!(operation, Operation::Create { .. } | Operation::Put { .. });
        }
        guarded.extend(transaction.operations.iter().filter_map(guard));
    }
    if !is_stamped {
        // Guards and deletions bring no stamp: the clock's node does.
        let path = link.root.own(CLOCK);
        let added = writer.add_set_data(&path, b"", None);
        added.map_err(|error| Sent::All(not_sent(&error.to_string())))?;
        plan.0.push(Part::Clock);
    }
    Ok((writer, plan))
}

/// The record and version that an operation looks at, if it does nothing else; no version for absence.
const fn guard(operation: &Operation) -> Option<(&Key, Option<Version>)> {
    match operation {
        Operation::Check { key, version } => Some((key, Some(*version))),
        Operation::CheckAbsent { key } => Some((key, None)),
        _ => None,
    }
}

fn add(
    link: &Link,
    writer: &mut MultiWriter<'_>,
    transaction: &Transaction,
    operation: &Operation,
) -> anyhow::Result<()> {
    let path = link.root.record(operation.key());
    let options = CreateMode::Persistent.with_acls(link.acls());
    let data = |value: &str| {
        encode(&transaction.id, value).context("the transaction's id has more than one line")
    };
    let added = match operation {
        Operation::Check { version, .. } => writer.add_check_version(&path, number(*version)?),
        Operation::CheckAbsent { .. } => writer
            .add_create(&path, b"", &options)
            .and_then(|()| writer.add_delete(&path, None)),
        Operation::Create { value, .. } => writer.add_create(&path, &data(value)?, &options),
        Operation::Put { value, version, .. } => {
            writer.add_set_data(&path, &data(value)?, version.map(number).transpose()?)
        }
        Operation::Delete { version, .. } => {
            writer.add_delete(&path, version.map(number).transpose()?)
        }
    };
    added.map_err(anyhow::Error::msg)
}

/// A version as ZooKeeper counts it; negative ones would mean "any".
fn number(version: Version) -> anyhow::Result<i32> {
    i32::try_from(version.0).map_err(|_| anyhow!("version {} is over the limit", version.0))
}

impl Plan {
    fn judge(&self, link: &Link, outcome: Result<Vec<MultiWriteResult>, MultiWriteError>) -> Round {
        let (index, source) = match outcome {
            Ok(results) => {
                let stamp = stamp_of(&results).unwrap_or_else(|| link.clock.now());
                link.clock.stamped(stamp);
                return Round::Done(Sent::All(CommitOutcome::Committed { stamp }));
            }
            Err(MultiWriteError::RequestFailed { source }) => {
                return Round::Done(Sent::All(failed(&source)));
            }
            Err(MultiWriteError::OperationFailed { index, source }) => (index, source),
        };
        let Some(Part::Operation { of, index, makes }) = self.0.get(index) else {
            return Round::Done(Sent::All(failed(&source)));
        };
        let outcome = match source {
            Error::NoNode if *makes => return Round::FolderMissing { of: *of },
            Error::NoNode | Error::NodeExists | Error::BadVersion | Error::NotEmpty => {
                CommitOutcome::Refused { operation: *index }
            }
            source => failed(&source),
        };
        Round::Done(Sent::Without {
            index: *of,
            outcome,
        })
    }
}

fn stamp_of(results: &[MultiWriteResult]) -> Option<Stamp> {
    results.iter().find_map(|result| match result {
        MultiWriteResult::Create { stat, .. } | MultiWriteResult::SetData { stat }
            if !stat.is_invalid() =>
        {
            Some(clock::stamp(stat.mtime))
        }
        _ => None,
    })
}

/// The outcome of a transaction that failed as a whole: certain only where ZooKeeper said that it
/// did not take it.
fn failed(error: &Error) -> CommitOutcome {
    match error {
        Error::NoAuth => no_rights("a node of this transaction"),
        Error::QuotaExceeded => not_sent(&format!("the folder in ZooKeeper: {QUOTA}")),
        Error::InvalidAcl
        | Error::Throttled
        | Error::Unimplemented
        | Error::NotReadOnly
        | Error::NoChildrenForEphemerals
        | Error::BadArguments(_) => {
            not_sent(&format!("ZooKeeper rejected the transaction: {error}"))
        }
        _ => CommitOutcome::Unknown,
    }
}

fn no_rights(path: &str) -> CommitOutcome {
    not_sent(&format!("ZooKeeper denies writing {path}: {OTHER_USER}"))
}

fn not_sent(reason: &str) -> CommitOutcome {
    CommitOutcome::NotSent {
        reason: reason.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_zookeeper_certainly_did_not_take_is_not_sent() {
        for (error, sent) in [
            (Error::NoAuth, false),
            (Error::QuotaExceeded, false),
            (Error::Throttled, false),
            (Error::ConnectionLoss, true),
            (Error::SessionExpired, true),
            (Error::SessionMoved, true),
            (Error::ClientClosed, true),
            (Error::Timeout, true),
            (Error::UnexpectedErrorCode(-7), true),
        ] {
            let is_unknown = failed(&error) == CommitOutcome::Unknown;
            assert_eq!(is_unknown, sent, "{error:?}");
        }
    }

    #[test]
    fn a_version_that_would_mean_any_is_refused() {
        assert_eq!(number(Version(7)).unwrap(), 7);
        assert!(number(Version(u32::MAX)).is_err());
    }
}
