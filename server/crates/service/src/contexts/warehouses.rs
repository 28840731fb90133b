//! At a server's start, finds the owners of the Hive warehouses on its host that are kept by name
//! alone. Otherwise the next user of such a name would get its tables.
//!
//! The owner is the creator of the last context of that name, or `anonymous` if the name is in
//! `spark.contexts`. If the history has none, the next user to start such a context gets the
//! folder.

use super::ended::last_by_name;
use crate::{Error, Service};
use doyen_auth::ANONYMOUS;
use doyen_jobs::warehouse::{Warehouses, folder_name};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long it waits for the store.
const STORE_TIMEOUT: Duration = Duration::from_secs(3_600);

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
        let owners = service.patiently(STORE_TIMEOUT, || last_owners(service, &unclaimed));
        for (name, owner) in owners.await? {
            warehouses.claim(&name, &owner).map_err(failed)?;
        }
    }
    let mut configured = service.extras.configured_contexts.keys();
    configured
        .try_for_each(|name| warehouses.claim(name, ANONYMOUS))
        .map_err(failed)
}

/// By name, the user whose context has or last had one of these folders.
async fn last_owners(
    service: &Service,
    folders: &[String],
) -> Result<BTreeMap<String, String>, Error> {
    let mut contexts = super::all_live(service).await?;
    let has_folder = |name: &str| folders.contains(&folder_name(name));
    contexts.retain(|context| has_folder(&context.name));
    for ended in last_by_name(service, usize::MAX, has_folder)
        .await?
        .contexts
    {
        contexts.extend(
            super::find(service, &ended.name)
                .await?
                .map(|(last, _)| last),
        );
    }
    contexts.retain(|context| context.user != ANONYMOUS);
    Ok(contexts
        .into_iter()
        .map(|context| (context.name, context.user))
        .collect())
}
