//! The permission of each operation. The service checks it again; this table refuses a request before
//! its body is read, and documents it.

use crate::http::operation::Operation;
use doyen_auth::Permission;

/// The permission of an operation; `None` if it needs no login.
#[expect(
    clippy::too_many_lines,
    reason = "a table with one arm for each operation"
)]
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
        Operation::ListSpares => Permission::ClusterRead,
        Operation::ListNamedObjects => Permission::ObjectsRead,
        Operation::DropNamedObject => Permission::ObjectsDelete,
        Operation::ListJobs | Operation::GetJob | Operation::GetJobConfig => Permission::JobsRead,
        Operation::SubmitJob | Operation::RerunJob => Permission::JobsStart,
        Operation::KillJob => Permission::JobsDelete,
        Operation::SubmitQuery => Permission::JobsStart,
        Operation::GetJobRows => Permission::JobsRead,
        Operation::GetJobLog => Permission::JobsLog,
        Operation::SubmitApplication => Permission::JobsStart,
        Operation::ListApplicationFiles => Permission::BinariesRead,
        Operation::DeleteApplicationFile => Permission::BinariesDelete,
        Operation::UploadApplicationFile => Permission::BinariesUpload,
        Operation::ListData | Operation::GetData => Permission::DataRead,
        Operation::ResetData => Permission::DataReset,
        Operation::UploadData => Permission::DataUpload,
        Operation::DeleteData => Permission::DataDelete,
        Operation::ListBinaryVersions | Operation::ListBinaryGrants => Permission::BinariesRead,
        Operation::ListContextGrants => Permission::ContextsRead,
        Operation::ListDataGrants => Permission::DataRead,
        Operation::ShareBinary | Operation::UnshareBinary | Operation::HandOverBinary => {
            Permission::BinariesUpload
        }
        Operation::ShareContext | Operation::UnshareContext | Operation::HandOverContext => {
            Permission::ContextsStart
        }
        Operation::ShareData | Operation::UnshareData | Operation::HandOverData => {
            Permission::DataUpload
        }
        Operation::ListQuotas => Permission::JobsRead,
        Operation::ListTokens
        | Operation::AddToken
        | Operation::RevokeToken
        | Operation::RevokeUserTokens
        | Operation::ListUserObjects => Permission::Tokens,
        Operation::Events => Permission::EventsRead,
        Operation::Metrics | Operation::Metricz => Permission::MetricsRead,
        Operation::GetCluster => Permission::ClusterRead,
        Operation::Leave => Permission::ClusterLeave,
        Operation::GetDrain | Operation::DrainServer | Operation::UndoDrain => Permission::Drain,
        Operation::ListBatches | Operation::GetBatch | Operation::GetBatchState => {
            Permission::JobsRead
        }
        Operation::CreateBatch => Permission::JobsStart,
        Operation::DeleteBatch => Permission::JobsDelete,
        Operation::GetBatchLog => Permission::JobsLog,
        Operation::ListSessions
        | Operation::GetSession
        | Operation::GetSessionState
        | Operation::ListStatements
        | Operation::GetStatement => Permission::JobsRead,
        Operation::CreateSession | Operation::PostStatement | Operation::CompleteCode => {
            Permission::JobsStart
        }
        Operation::DeleteSession
        | Operation::StopSession
        | Operation::InterruptSession
        | Operation::CancelStatement => Permission::JobsDelete,
        Operation::GetSessionLog => Permission::JobsLog,
        Operation::LivyVersion => return None,
        Operation::Health | Operation::Live | Operation::Ready | Operation::OpenApi => return None,
    })
}
