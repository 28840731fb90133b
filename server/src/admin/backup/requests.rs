//! Carries out the requests that every recovery has, for a command or for a server.

use super::Site;
use super::create::objects_of;
use super::progress::Progress;
use doyen_core::cluster::{Founding, Secret};
use doyen_core::identity::ClusterId;
use doyen_core::jobs::recovery::{PROBLEMS_MAX, Report, Request, Response};
use doyen_core::records::restore::SavedRecord;
use doyen_metadata::folders::FolderList;
use doyen_runtime::store::{BinaryDao, BinaryError};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::OnceCell;
use uuid::Uuid;

pub(crate) struct Requests {
    folders: Arc<dyn FolderList>,
    binaries: Arc<dyn BinaryDao>,
    objects: OnceCell<Result<BTreeSet<String>, String>>,
    progress: Mutex<Option<Progress>>,
}

impl Requests {
    pub(crate) fn new(folders: Arc<dyn FolderList>, binaries: Arc<dyn BinaryDao>) -> Self {
        Self {
            folders,
            binaries,
            objects: OnceCell::new(),
            progress: Mutex::default(),
        }
    }

    pub(super) fn of(site: &Site) -> Self {
        Self::new(Arc::clone(&site.folders), Arc::clone(&site.binaries))
    }

    /// The id and secret of a new cluster.
    pub(crate) fn founding() -> Founding {
        let secret = [Uuid::new_v4(), Uuid::new_v4()].map(|id| id.simple().to_string());
        Founding {
            cluster: ClusterId::new(Uuid::new_v4().to_string()),
            secret: Secret(secret.concat()),
        }
    }

    pub(crate) async fn perform(&self, request: Request) -> Response {
        match request {
            Request::Folders(top) => {
                let listing = super::site::list(&*self.folders, &top).await;
                Response::Folders(listing.map_err(|error| error.to_string()))
            }
            Request::Draw => Response::Drawn(Self::founding(), Uuid::new_v4().as_u64_pair().1),
            Request::MissingObjects(records) => {
                Response::MissingObjects(self.missing_objects(&records).await)
            }
            Request::Report(Report::Progress(activity, records)) => {
                let mut shown = self.progress.lock().unwrap_or_else(PoisonError::into_inner);
                shown.take_if(|progress| progress.activity != activity);
                let progress = shown.get_or_insert_with(|| Progress::new(activity));
                progress.add_records(records);
                Response::Noted
            }
            Request::Report(Report::Retrying(text)) => {
                tracing::warn!("{text}");
                Response::Noted
            }
            other => unreachable!("its own host carries out {other:?}"),
        }
    }

    pub(crate) fn end_progress(&self) {
        *self.progress.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// A binary store that is unavailable does not hold a repair back.
    async fn missing_objects(&self, records: &[SavedRecord]) -> Vec<String> {
        let mut missing = Vec::new();
        let list = || async {
            let names = self.binaries.list().await;
            names
                .map(BTreeSet::from_iter)
                .map_err(|error| error.to_string())
        };
        let is_first = !self.objects.initialized();
        let listing = match self.objects.get_or_init(list).await {
            Ok(listing) => listing,
            Err(error) => {
                let text = format!("no object was checked: cannot list the binary store: {error}");
                return Vec::from_iter(is_first.then_some(text));
            }
        };
        for record in records {
            let path = &record.path;
            // The objects of an imported site are not listed.
            let mut unlisted = objects_of(record);
            unlisted.retain(|name| !listing.contains(name));
            unlisted.truncate(PROBLEMS_MAX);
            for name in unlisted {
                match self.binaries.get(&name).await {
                    Ok(_) => {}
                    Err(BinaryError::NotFound(_)) => {
                        missing.push(format!("{path} names {name}, which the binary store lacks"));
                    }
                    Err(error) => missing.push(format!("{path} names {name}: {error}")),
                }
            }
        }
        missing
    }
}
