//! Starts the journal of cluster events that the console shows.

use super::server::Site;
use crate::api::console::{Console, Journal};
use std::sync::Arc;
use tokio::sync::broadcast::error::RecvError;

pub(super) fn start(site: &Site<'_>) -> Console {
    let journal = Arc::new(Journal::default());
    let (mut events, own) = (site.handle.events(), site.handle.view().identity.clone());
    let writer = Arc::clone(&journal);
    tokio::spawn(async move {
        loop {
            match events.recv().await {
                Ok(event) => writer.record(event, &own),
                Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return,
            }
        }
    });
    Console {
        journal,
        seeds: site.settings.cluster.seeds.clone(),
        slots: site.settings.jobs.max_jobs_per_context,
    }
}
