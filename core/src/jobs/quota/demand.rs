//! Derives what a transaction adds to its user's usage.

use crate::records::call::{CallOperation, CallRecord};
use crate::records::data::DataRecord;
use crate::records::job::BinaryRecord;
use crate::records::kind::RecordKind;
use crate::records::layout::Layout;
use crate::records::livy::PlannedJob;
use crate::records::quota::Resource;
use crate::records::uploads::UploadsRecord;
use crate::store::content::Content;
use crate::store::key::Key;
use crate::store::transaction::Operation;

/// One new context, job or upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Demand {
    pub(super) resource: Resource,
    /// The item's name in the census; `None` for an upload whose content has not arrived.
    pub(super) id: Option<String>,
    pub(super) amount: u64,
    /// Whether its object stays until the sweep after a deletion, as for a binary or an
    /// application's file (Q10).
    pub(super) awaits_sweep: bool,
    /// The binary that it is a version of.
    pub(super) binary: Option<Key>,
}

/// The index of an operation that writes a record of no known kind, whose demand is unknown too.
pub(super) struct UnknownKind(pub(super) usize);

impl Demand {
    fn new(resource: Resource, id: &str, amount: u64) -> Self {
        let id = Some(id.to_owned());
        Self {
            resource,
            id,
            amount,
            awaits_sweep: false,
            binary: None,
        }
    }

    /// Its object, if that stays until the sweep.
    pub(super) fn swept_object(&self) -> Option<&str> {
        self.id.as_deref().filter(|_| self.awaits_sweep)
    }

    /// The demands of a transaction, at most one for each resource.
    pub(super) fn of(layout: &Layout, operations: &[Operation]) -> Result<Vec<Self>, UnknownKind> {
        let mut demands = None;
        for (index, operation) in operations.iter().enumerate() {
            let (Operation::Create { key, value } | Operation::Put { key, value, .. }) = operation
            else {
                continue;
            };
            let kind = layout.kind_of(key).ok_or(UnknownKind(index))?;
            let is_new = matches!(operation, Operation::Create { .. });
            demands = demands.or_else(|| Self::of_write(kind, key, value, is_new));
        }
        Ok(demands.unwrap_or_default())
    }

    /// Names every kind, so that no write is free by omission.
    fn of_write(kind: RecordKind, key: &Key, value: &Content, is_new: bool) -> Option<Vec<Self>> {
        let job = |id: &str| Self::new(Resource::Jobs, id, 1);
        let swept = |hash: &str, bytes| Self {
            awaits_sweep: true,
            ..Self::new(Resource::Bytes, hash, bytes)
        };
        Some(match kind {
            RecordKind::Call | RecordKind::Job | RecordKind::LivyStatement if !is_new => {
                return None;
            }
            RecordKind::Call => match value.read::<CallRecord>().ok()?.operation {
                CallOperation::CreateContext { name, adhoc, .. } => {
                    // Charge the job too, so that no context is started for a job that would then
                    // be refused.
                    let job = adhoc.then(|| job(key.name()));
                    let context = Self::new(Resource::Contexts, &name, 1);
                    [context].into_iter().chain(job).collect()
                }
                CallOperation::DeleteContext { .. } => return None,
            },
            RecordKind::Job => vec![job(key.name())],
            RecordKind::LivyStatement => vec![job(value.read::<PlannedJob>().ok()?.id.as_str())],
            RecordKind::Binary => {
                let binary = value.read::<BinaryRecord>().ok()?;
                let newest = binary.versions.first()?;
                vec![Self {
                    binary: Some(key.clone()),
                    ..swept(&newest.hash, newest.bytes)
                }]
            }
            RecordKind::Data => {
                let file = value.read::<DataRecord>().ok()?;
                vec![Self::new(Resource::Bytes, &file.object, file.bytes)]
            }
            RecordKind::Uploads => {
                let uploads = value.read::<UploadsRecord>().ok()?;
                let newest = uploads.files.first()?;
                vec![swept(&newest.hash, newest.bytes)]
            }
            // Free: these accompany one of the records above, or a user's request never adds one.
            RecordKind::Singleton
            | RecordKind::StoreHeartbeat
            | RecordKind::Challenge
            | RecordKind::Split
            | RecordKind::SilentDrivers
            | RecordKind::Settled
            | RecordKind::Key
            | RecordKind::Context
            | RecordKind::Ended
            | RecordKind::ContextName
            | RecordKind::ContextLast
            | RecordKind::ContextGrants
            | RecordKind::Owner
            | RecordKind::DriverStatus
            | RecordKind::Done
            | RecordKind::JobContext
            | RecordKind::LongLived
            | RecordKind::Callback
            | RecordKind::BinaryDeletions
            | RecordKind::DataIndex
            | RecordKind::Imported
            | RecordKind::LivyCounter
            | RecordKind::LivyBatch
            | RecordKind::LivySession
            | RecordKind::LivyName
            | RecordKind::Quota
            | RecordKind::Drains
            | RecordKind::Token
            | RecordKind::TokenChanges
            | RecordKind::TokenFiles
            | RecordKind::Observe => return None,
        })
    }
}

/// The paths of a transaction's records from which a count finds what it adds of this resource
/// (Q7).
pub(super) fn paths_of(
    layout: &Layout,
    resource: Resource,
    operations: &[Operation],
) -> Vec<String> {
    let leads_there = |key: &&Key| match layout.kind_of(key) {
        Some(RecordKind::LivyBatch | RecordKind::LivySession) => true,
        Some(RecordKind::Call) => resource == Resource::Contexts,
        Some(RecordKind::Job) => resource == Resource::Jobs,
        _ => false,
    };
    operations
        .iter()
        .filter(|operation| matches!(operation, Operation::Create { .. } | Operation::Put { .. }))
        .map(Operation::key)
        .filter(leads_there)
        .filter_map(|key| layout.path_of(key).map(str::to_owned))
        .collect()
}
