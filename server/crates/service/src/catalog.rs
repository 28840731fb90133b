//! Runs a change of a binary or data file, which [`Change`] decides.

use super::{Error, Service, quotas};
use async_trait::async_trait;
use doyen_core::jobs::catalog::{Change, ChangeError, Changed, Edit};
use doyen_core::records::quota::Account;
use doyen_core::store::transaction::{
    CommitOutcome, Query, ReadOutcome, Transaction, TransactionId,
};
use doyen_support::task_runner::TaskStore;
use std::sync::Arc;
use std::time::Duration;

/// A change that was not made, or may not have been.
pub(super) struct FailedChange {
    pub(super) error: ChangeError,
    /// A commit had an unknown outcome.
    pub(super) is_in_doubt: bool,
}

impl FailedChange {
    /// The store's failure, or the damaged record.
    pub(super) fn reason(self) -> String {
        match self.error {
            ChangeError::Unreadable(why)
            | ChangeError::Uncommitted(why)
            | ChangeError::Damaged(why) => why,
            other => format!("{other:?}"),
        }
    }
}

/// Tries a change until it is made, refused, or `timeout` has passed.
pub(super) async fn change(
    service: &Service,
    edit: Edit,
    timeout: Duration,
) -> Result<Result<Changed, FailedChange>, Error> {
    charged_change(service, edit, None, timeout).await
}

/// The same for an upload, which must fit the account's quotas.
pub(super) async fn charged_change(
    service: &Service,
    edit: Edit,
    account: Option<Account>,
    timeout: Duration,
) -> Result<Result<Changed, FailedChange>, Error> {
    let timeout = service.write_timeout(timeout);
    let change = Change::new(service.layout()?, edit, transaction_id(service), timeout);
    let (outcome, change) = quotas::run(service, change, account).await?;
    if let Err(ChangeError::Damaged(error)) = &outcome {
        tracing::error!(error, "a record cannot be read");
    }
    let is_in_doubt = change.task().is_in_doubt();
    Ok(outcome.map_err(|error| FailedChange { error, is_in_doubt }))
}

/// A fresh id of a transaction of this server (W4).
pub(super) fn transaction_id(service: &Service) -> TransactionId {
    let identity = &service.gateway.view().identity;
    TransactionId(format!("{identity}/http/{}", uuid::Uuid::now_v7()))
}

#[async_trait]
impl TaskStore for Service {
    async fn read_for_task(&self, query: Query) -> ReadOutcome {
        match self.read(query).await {
            Ok(found) => ReadOutcome::Snapshot(Arc::unwrap_or_clone(found)),
            Err(Error::StoreUnavailable(reason)) => ReadOutcome::Failed { reason },
            Err(error) => ReadOutcome::Failed {
                reason: error.to_string(),
            },
        }
    }

    async fn commit_for_task(&self, transaction: Transaction) -> CommitOutcome {
        self.metadata.commit(transaction).await
    }
}
