//! Encodes transactions as one ZooKeeper `multi`, and decodes its response into their outcomes.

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

/// The maximum number of attempts when folders are removed concurrently.
const ROUNDS_MAX: usize = 4;

/// The result of transactions that were sent together.
pub(super) enum Sent {
    /// All have the same outcome.
    All(CommitOutcome),
    /// One transaction failed the `multi`. None of the others was applied.
    Without {
        /// The index of that transaction.
        index: usize,
        /// Its outcome.
        outcome: CommitOutcome,
    },
}

/// Commits transactions that share only guards: all of them, or none.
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
    /// Nothing was applied: a folder is missing, although it was created or seen before.
    FolderMissing {
        /// The index of the transaction.
        of: usize,
    },
}

async fn round(link: &Link, transactions: &[&Transaction]) -> Round {
    let (mut writer, plan) = match plan(link, transactions) {
        Ok(planned) => planned,
        Err(sent) => return Round::Done(sent),
    };
    // Requests are sent at the calls, not at the awaits, and ZooKeeper keeps their order. So the
    // folders exist when the transactions arrive, without an extra round trip.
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
    // A folder that we may not create may exist anyway. The transactions' result shows that.
    match (plan.judge(link, outcome), denied) {
        (Round::FolderMissing { of }, Some(path)) => Round::Done(Sent::Without {
            index: of,
            outcome: no_rights(path),
        }),
        (round, _) => round,
    }
}

/// Whether ZooKeeper creates a node for it.
const fn makes(operation: &Operation) -> bool {
    matches!(
        operation,
        Operation::Create { .. } | Operation::CheckAbsent { .. }
    )
}

fn parents(link: &Link, transactions: &[&Transaction]) -> BTreeSet<String> {
    let all = transactions
        .iter()
        .flat_map(|transaction| &transaction.operations);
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
        /// The index of the transaction.
        of: usize,
        /// The operation's index in that transaction.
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
            // An earlier transaction has checked this guard, and none of them changes its record.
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
        // Guards and deletions return no timestamp, so the clock's node is written to get one.
        let path = link.root.own(CLOCK);
        let added = writer.add_set_data(&path, b"", None);
        added.map_err(|error| Sent::All(not_sent(&error.to_string())))?;
        plan.0.push(Part::Clock);
    }
    Ok((writer, plan))
}

/// The record and version that a pure guard checks. No version means that the record must be
/// absent.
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

/// A version as ZooKeeper's signed number. A negative one would mean "any".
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

/// The outcome of a request that failed as a whole. It is certain only if ZooKeeper reported that
/// it rejected the request.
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
    fn not_sent_only_when_certain() {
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
    fn negative_version_is_refused() {
        assert_eq!(number(Version(7)).unwrap(), 7);
        assert!(number(Version(u32::MAX)).is_err());
    }
}
