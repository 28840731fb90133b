//! Runs a change of a binary or data file, which [`Change`] decides.

use super::App;
use super::reply::Failure;
use crate::support::task_runner::{TaskStore, run_task};
use async_trait::async_trait;
use doyen_core::jobs::catalog::{Change, ChangeError, Changed, Edit};
use doyen_core::records::transaction::{
    CommitOutcome, Query, ReadOutcome, Transaction, TransactionId,
};
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

/// A change that was not made, or may not have been.
pub(crate) struct FailedChange {
    pub(crate) error: ChangeError,
    /// A commit had an unknown outcome.
    pub(crate) is_in_doubt: bool,
}

impl FailedChange {
    /// The store's failure, or the damaged record.
    pub(crate) fn reason(self) -> String {
        match self.error {
            ChangeError::Unreadable(why)
            | ChangeError::Uncommitted(why)
            | ChangeError::Damaged(why) => why,
            other => format!("{other:?}"),
        }
    }
}

/// Tries a change until it is made, refused, or `timeout` has passed.
pub(crate) async fn change(
    app: &App,
    edit: Edit,
    timeout: Duration,
) -> Result<Result<Changed, FailedChange>, Failure> {
    let mut change = Change::new(app.layout()?, edit, transaction_id(app), timeout);
    let outcome = run_task(&mut change, app, ready).await;
    if let Err(ChangeError::Damaged(error)) = &outcome {
        tracing::error!(error, "a record cannot be read");
    }
    let is_in_doubt = change.is_in_doubt();
    Ok(outcome.map_err(|error| FailedChange { error, is_in_doubt }))
}

/// A fresh id of a transaction of this server (W4).
pub(crate) fn transaction_id(app: &App) -> TransactionId {
    let identity = &app.gateway.view().identity;
    TransactionId(format!("{identity}/http/{}", uuid::Uuid::now_v7()))
}

#[async_trait]
impl TaskStore for App {
    async fn read_for_task(&self, query: Query) -> ReadOutcome {
        match self.try_read(query).await {
            Ok(found) => ReadOutcome::Snapshot(Arc::unwrap_or_clone(found)),
            Err(reason) => ReadOutcome::Failed { reason },
        }
    }

    async fn commit_for_task(&self, transaction: Transaction) -> CommitOutcome {
        self.metadata.commit(transaction).await
    }
}
