//! Probes HDFS periodically, so that callers learn its availability without waiting.

use super::HdfsOptions;
use super::failure::Kind;
use super::names::NameNodes;
use doyen_runtime::store::Reach;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tokio::time::sleep;

/// The pause between two probes.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// The result of the last probe.
pub(super) struct ReachMonitor(Arc<Mutex<Reach>>);

impl ReachMonitor {
    /// Probes until the NameNodes are dropped, and logs each change.
    pub(super) fn watch(names: &Arc<NameNodes>) -> Self {
        let place = place(names);
        let first = Reach::NotYet(format!("{place} has not answered yet"));
        let known = Arc::new(Mutex::new(first));
        tokio::spawn(watch(Arc::downgrade(names), Arc::clone(&known), place));
        Self(known)
    }

    pub(super) fn get(&self) -> Reach {
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.clone()
    }
}

async fn watch(names: Weak<NameNodes>, known: Arc<Mutex<Reach>>, place: String) {
    let mut is_logged = false;
    while let Some(names) = names.upgrade() {
        let mut probe = names.prepare().await;
        let before = known.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if probe.is_ok() && matches!(before, Reach::NotYet(_)) {
            // Other failures, such as a full quota, do not keep a server from running stored binaries.
            let created = names.create_empty_file().await;
            probe = created.or_else(|failure| match failure.kind {
                Kind::EncryptionZone => Err(failure),
                _ => Ok(()),
            });
        }
        let now = match probe {
            Ok(()) => Reach::Reached,
            Err(failure) => {
                let why = failure
                    .at(&names.site.url, &names.temporaries())
                    .to_string();
                match before {
                    Reach::NotYet(_) => Reach::NotYet(why),
                    Reach::Reached | Reach::Lost(_) => Reach::Lost(why),
                }
            }
        };
        match &now {
            Reach::Reached if before != Reach::Reached => {
                tracing::info!("connected to the binary store {place}");
                is_logged = false;
            }
            Reach::Lost(why) | Reach::NotYet(why) if !is_logged => {
                tracing::warn!("{why}; retrying");
                is_logged = true;
            }
            _ => {}
        }
        *known.lock().unwrap_or_else(PoisonError::into_inner) = now;
        drop(names);
        sleep(PROBE_INTERVAL).await;
    }
}

fn place(names: &NameNodes) -> String {
    format!("{}{}/doyen", names.site.url, names.site.folder)
}

/// Probes once, and changes nothing.
///
/// # Errors
///
/// Why HDFS is unavailable, and the remedy.
pub async fn ask(options: HdfsOptions) -> Result<(), String> {
    let names = NameNodes::new(options).map_err(|error| error.to_string())?;
    let folder = format!("{}/", names.site.folder);
    match names.status(&folder).await {
        Err(failure) if failure.kind != Kind::Missing => {
            Err(failure.at(&names.site.url, &folder).to_string())
        }
        Ok(_) | Err(_) => Ok(()),
    }
}
