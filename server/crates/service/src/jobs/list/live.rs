//! The jobs that have not ended. Each context has a folder of them.

use super::without_payloads;
use crate::reads::Listing;
use crate::{Error, Service};
use doyen_core::identity::ContextId;
use doyen_core::records::context::ContextRecord;
use doyen_core::records::job::JobRecord;
use doyen_core::records::layout::Layout;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Query;
use doyen_stores::records::records;
use std::sync::atomic::Ordering;

/// How many contexts' jobs one read asks for.
const CONTEXTS_PER_READ: usize = 100;
/// With more contexts than this, the store is first asked which of them have jobs.
const CONTEXTS_UNLISTED_MAX: usize = 16;

/// The jobs of all users, without their configurations.
pub(crate) async fn all_live(service: &Service) -> Result<Vec<JobRecord>, Error> {
    let folders = folders(service, &service.layout()?).await?;
    let mut jobs = Vec::new();
    for some in folders.chunks(CONTEXTS_PER_READ) {
        let read = service.read_pages(some.to_vec(), "a job", without_payloads);
        jobs.extend(read.await?);
    }
    Ok(jobs)
}

/// At least the folders that have jobs.
async fn folders(service: &Service, layout: &Layout) -> Result<Vec<Key>, Error> {
    let mut used = Listing::beside(service, &layout.jobs(&ContextId::new("any")));
    let had_few = &service.list_hints.had_few_contexts;
    if !had_few.load(Ordering::Relaxed) {
        used.begin();
    }
    let folder = layout.contexts();
    let few = Query::default().with_page(folder.clone(), CONTEXTS_UNLISTED_MAX);
    let few = service.read(few).await?;
    let has_more = few.more.contains(&folder);
    had_few.store(!has_more, Ordering::Relaxed);
    let contexts: Vec<ContextRecord> = if has_more {
        if let Some(used) = used.folders().await {
            return Ok(used.to_vec());
        }
        service.read_contexts().await?.0
    } else {
        records(&few, &folder, "a context")
    };
    Ok(contexts
        .iter()
        .map(|context| layout.jobs(&context.id))
        .collect())
}
