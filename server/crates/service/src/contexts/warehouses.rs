//! At a server's start, finds the owners of the Hive warehouses on its host that are kept by name
//! alone. Otherwise the next user of such a name would get its tables.

use crate::{Error, Service};
use doyen_auth::ANONYMOUS;
use doyen_core::store::key::unescape;
use doyen_core::store::transaction::Query;
use doyen_jobs::warehouse::{Warehouses, folder_name};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const NAMES_PER_READ: usize = 500;
/// How long it waits for the store.
const PATIENCE: Duration = Duration::from_secs(3_600);

pub(crate) fn start(service: &Arc<Service>) {
    let warehouses = service.extras.warehouses.clone();
    let Some(warehouses) = warehouses.filter(|_| service.extras.logins.is_some()) else {
        return;
    };
    let owned = Arc::clone(service);
    service.extras.tasks.spawn("warehouses", async move {
        if let Err(error) = claim_all(&owned, &warehouses).await {
            tracing::warn!(%error, "cannot record the owners of Hive warehouses; see DATA-DIR/warehouse-owners");
        }
    });
}

async fn claim_all(service: &Service, warehouses: &Warehouses) -> Result<(), Error> {
    let failed = |error: std::io::Error| Error::Internal(error.to_string());
    let unclaimed = warehouses.unclaimed().map_err(failed)?;
    if !unclaimed.is_empty() {
        super::configured::joined(service).await;
        let owners = service.patiently(PATIENCE, || last_owners(service, &unclaimed));
        for (name, owner) in owners.await? {
            warehouses.claim(&name, &owner).map_err(failed)?;
        }
    }
    let mut configured = service.extras.configured_contexts.keys();
    (configured.try_for_each(|name| warehouses.claim(name, ANONYMOUS))).map_err(failed)
}

/// By name, the user whose context has or last had one of these folders.
async fn last_owners(
    service: &Service,
    folders: &[String],
) -> Result<BTreeMap<String, String>, Error> {
    let mut contexts = super::all_live(service).await?;
    contexts.retain(|context| folders.contains(&folder_name(&context.name)));
    let last_contexts = service.layout()?.last_context("any").folder();
    let mut next = last_contexts.map(|folder| Query::default().with_page(folder, NAMES_PER_READ));
    while let Some(query) = next {
        let found = service.read(query.clone()).await?;
        let names = found.records.keys().filter_map(|key| unescape(key.name()));
        for name in names.filter(|name| folders.contains(&folder_name(name))) {
            contexts.extend(super::find(service, &name).await?.map(|(last, _)| last));
        }
        next = query.next_pages(&found);
    }
    contexts.retain(|context| context.user != ANONYMOUS);
    Ok(contexts
        .into_iter()
        .map(|context| (context.name, context.user))
        .collect())
}
