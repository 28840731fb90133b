//! Derives what a transaction adds to its user's usage.

use crate::records::call::{CallOperation, CallRecord};
use crate::records::data::DataRecord;
use crate::records::job::BinaryRecord;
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
    pub(super) fn of(layout: &Layout, operations: &[Operation]) -> Vec<Self> {
        let of = |operation: &Operation| match operation {
            Operation::Create { key, value } => Self::of_new(layout, key, value),
            Operation::Put { key, value, .. } => {
                Self::of_upload(layout, key, value).map(|upload| vec![upload])
            }
            Operation::Check { .. } | Operation::CheckAbsent { .. } | Operation::Delete { .. } => {
                None
            }
        };
        operations.iter().find_map(of).unwrap_or_default()
    }

    fn of_new(layout: &Layout, key: &Key, value: &Content) -> Option<Vec<Self>> {
        let job = |id: &str| Self::new(Resource::Jobs, id, 1);
        Some(match kind(layout, key)? {
            "call" => match value.read::<CallRecord>().ok()?.operation {
                CallOperation::CreateContext { name, adhoc, .. } => {
                    // Charge the job too, so that no context is started for a job that would then
                    // be refused.
                    let job = adhoc.then(|| job(key.name()));
                    let context = Self::new(Resource::Contexts, &name, 1);
                    [context].into_iter().chain(job).collect()
                }
                CallOperation::DeleteContext { .. } => return None,
            },
            "job" => vec![job(key.name())],
            "livy-statement" => vec![job(value.read::<PlannedJob>().ok()?.id.as_str())],
            _ => vec![Self::of_upload(layout, key, value)?],
        })
    }

    fn of_upload(layout: &Layout, key: &Key, value: &Content) -> Option<Self> {
        let kind = kind(layout, key)?;
        let (object, bytes) = match kind {
            "binary" => {
                let binary = value.read::<BinaryRecord>().ok()?;
                let newest = binary.versions.into_iter().next()?;
                (newest.hash, newest.bytes)
            }
            "data" => {
                let file = value.read::<DataRecord>().ok()?;
                (file.object, file.bytes)
            }
            "uploads" => {
                let uploads = value.read::<UploadsRecord>().ok()?;
                let newest = uploads.files.into_iter().next()?;
                (newest.hash, newest.bytes)
            }
            _ => return None,
        };
        Some(Self {
            awaits_sweep: kind != "data",
            binary: (kind == "binary").then(|| key.clone()),
            ..Self::new(Resource::Bytes, &object, bytes)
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
    let leads_there = |key: &&Key| match kind(layout, key) {
        Some("livy-batch" | "livy-session") => true,
        Some("call") => resource == Resource::Contexts,
        Some("job") => resource == Resource::Jobs,
        _ => false,
    };
    (operations.iter())
        .filter(|operation| matches!(operation, Operation::Create { .. } | Operation::Put { .. }))
        .map(Operation::key)
        .filter(leads_there)
        .filter_map(|key| path(layout, key).map(str::to_owned))
        .collect()
}

/// A key relative to the folder of its cluster.
pub(super) fn path<'a>(layout: &Layout, key: &'a Key) -> Option<&'a str> {
    key.as_str()
        .strip_prefix(layout.root().as_str())?
        .strip_prefix('/')
}

/// The first folder of that path.
pub(super) fn kind<'a>(layout: &Layout, key: &'a Key) -> Option<&'a str> {
    path(layout, key)?.split('/').next()
}
