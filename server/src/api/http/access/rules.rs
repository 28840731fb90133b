//! What each operation requires. The matches are exhaustive, so a new operation needs a decision here.

use crate::api::operation::Operation;
use crate::auth::Permission;

/// The permission of an operation; `None` if it needs no login.
pub(crate) const fn permission(operation: Operation) -> Option<Permission> {
    Some(match operation {
        Operation::ListBinaries | Operation::GetBinary => Permission::BinariesRead,
        Operation::UploadBinary => Permission::BinariesUpload,
        Operation::DeleteBinary => Permission::BinariesDelete,
        Operation::ListContexts | Operation::GetContext | Operation::GetContextConfig => {
            Permission::ContextsRead
        }
        Operation::ResetContexts => Permission::ContextsReset,
        Operation::CreateContext => Permission::ContextsStart,
        Operation::DeleteContext => Permission::ContextsDelete,
        Operation::GetContextLog => Permission::ContextsLog,
        Operation::ListNamedObjects => Permission::ObjectsRead,
        Operation::DropNamedObject => Permission::ObjectsDelete,
        Operation::ListJobs | Operation::GetJob | Operation::GetJobConfig => Permission::JobsRead,
        Operation::SubmitJob => Permission::JobsStart,
        Operation::KillJob => Permission::JobsDelete,
        Operation::GetJobLog => Permission::JobsLog,
        Operation::ListData | Operation::GetData => Permission::DataRead,
        Operation::ResetData => Permission::DataReset,
        Operation::UploadData => Permission::DataUpload,
        Operation::DeleteData => Permission::DataDelete,
        Operation::Events => Permission::EventsRead,
        Operation::Metrics | Operation::Metricz => Permission::MetricsRead,
        Operation::GetCluster => Permission::ClusterRead,
        Operation::Leave => Permission::ClusterLeave,
        Operation::Health | Operation::Live | Operation::Ready | Operation::OpenApi => return None,
    })
}

/// What the second segment of the path names, if its owner is checked before the handler runs.
pub(super) enum Owned {
    Context,
    Job,
}

pub(super) const fn owned(operation: Operation) -> Option<Owned> {
    match operation {
        Operation::GetContext
        | Operation::DeleteContext
        | Operation::GetContextConfig
        | Operation::GetContextLog
        | Operation::ListNamedObjects
        | Operation::DropNamedObject => Some(Owned::Context),
        Operation::GetJob | Operation::KillJob | Operation::GetJobConfig | Operation::GetJobLog => {
            Some(Owned::Job)
        }
        // These handlers check or record owners themselves.
        Operation::ListContexts
        | Operation::ResetContexts
        | Operation::CreateContext
        | Operation::ListJobs
        | Operation::SubmitJob
        | Operation::ListData
        | Operation::ResetData
        | Operation::GetData
        | Operation::UploadData
        | Operation::DeleteData
        | Operation::Events
        // These have no owner.
        | Operation::ListBinaries
        | Operation::GetBinary
        | Operation::UploadBinary
        | Operation::DeleteBinary
        | Operation::Health
        | Operation::Live
        | Operation::Ready
        | Operation::Metrics
        | Operation::Metricz
        | Operation::OpenApi
        | Operation::GetCluster
        | Operation::Leave => None,
    }
}
