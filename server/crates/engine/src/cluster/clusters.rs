//! The Spark clusters that this server has dealt with lately, and their lists of applications.

use crate::managers::manager::{Application, Manager, Target};
use crate::{held, managers};
use doyen_core::identity::ClusterId;
use doyen_core::jobs::application::{ManagerRequest, ManagerResponse, Reaper};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

/// All launches and checks share a list for this long.
const LIST_FRESH_FOR: Duration = Duration::from_millis(900);
/// A cluster without applications of ours is no longer polled after this time.
const FORGET_AFTER: Duration = Duration::from_secs(3_600);

type Listing = Result<Vec<Application>, Arc<anyhow::Error>>;

/// One Spark cluster.
pub(super) struct Cluster {
    pub(super) manager: Arc<dyn Manager>,
    /// With the id of the Doyen cluster that it works for.
    pub(super) reaper: tokio::sync::Mutex<Option<(ClusterId, Reaper)>>,
    listed: tokio::sync::Mutex<Option<(Instant, Listing)>>,
    used: Mutex<Instant>,
}

/// A manager's name, whether it has the settings of client mode, and its login: that of one user must
/// not serve the contexts of others.
type Key = (String, bool, Vec<String>);

#[derive(Default)]
pub(super) struct Clusters(Mutex<BTreeMap<Key, Arc<Cluster>>>);

impl Clusters {
    /// The cluster of a target, and a manager with this target's own settings to submit with.
    pub(super) fn of(&self, target: &Target) -> anyhow::Result<(Arc<Cluster>, Arc<dyn Manager>)> {
        let manager = managers::of(target)?;
        let cluster = Arc::new(Cluster {
            manager: Arc::clone(&manager),
            reaper: tokio::sync::Mutex::default(),
            listed: tokio::sync::Mutex::default(),
            used: Mutex::new(Instant::now()),
        });
        let mut known = held(&self.0);
        let known = known
            .entry((manager.name(), target.is_in_client_mode(), login(target)))
            .or_insert_with(|| Arc::clone(&cluster));
        // Its manager may have had wrong credentials.
        if known
            .listed
            .try_lock()
            .is_ok_and(|last| matches!(*last, Some((_, Err(_)))))
        {
            *known = cluster;
        }
        known.touch();
        Ok((Arc::clone(known), manager))
    }

    pub(super) fn in_use(&self) -> Vec<Arc<Cluster>> {
        let mut known = held(&self.0);
        known.retain(|_, cluster| held(&cluster.used).elapsed() < FORGET_AFTER);
        known.values().cloned().collect()
    }
}

fn login(target: &Target) -> Vec<String> {
    let names = [".oauthToken", ".oauthTokenFile", ".clientKeyFile"];
    let settings = target.properties.iter();
    settings
        .filter(|(key, _)| names.iter().any(|name| key.ends_with(name)))
        .map(|(key, value)| format!("{key}={value}"))
        .collect()
}

impl Cluster {
    pub(super) fn touch(&self) {
        *held(&self.used) = Instant::now();
    }

    pub(super) async fn applications(&self) -> Listing {
        let mut listed = self.listed.lock().await;
        match &*listed {
            Some((at, listing)) if at.elapsed() < LIST_FRESH_FOR => listing.clone(),
            Some(_) | None => {
                let listing = self.manager.applications().await.map_err(Arc::new);
                *listed = Some((Instant::now(), listing.clone()));
                listing
            }
        }
    }

    /// Lists or kills for a task. A kill that fails is logged, and a later round tries again.
    pub(super) async fn perform(
        &self,
        request: ManagerRequest,
        why_killed: &str,
    ) -> ManagerResponse {
        let (outcome, id) = match request {
            ManagerRequest::ListApplications => {
                return ManagerResponse::Applications(self.applications().await.ok());
            }
            ManagerRequest::ListRemains => {
                return ManagerResponse::Remains(self.manager.remains().await.unwrap_or_default());
            }
            ManagerRequest::Kill(application) => {
                (self.manager.kill(&application).await, application.id)
            }
            ManagerRequest::KillRemains(remains) => {
                (self.manager.kill_executors(&remains).await, remains.id)
            }
            other => unreachable!("only a launch can carry out {other:?}"),
        };
        self.log_kill(&id, outcome, why_killed);
        ManagerResponse::KillSent
    }

    fn log_kill(&self, id: &str, outcome: anyhow::Result<()>, why: &str) {
        let cluster = self.manager.name();
        match outcome {
            Ok(()) => tracing::info!(application = id, cluster, "killed an application: {why}"),
            Err(error) => tracing::warn!(application = id, cluster, "cannot kill yet: {error:#}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_is_shared_per_login() {
        let clusters = Clusters::default();
        for token in ["of-ann", "of-the-site", "of-the-site"] {
            let key = "spark.kubernetes.authenticate.submission.oauthToken";
            let properties = [(key.to_owned(), token.to_owned())].into();
            let target = Target::for_tests("k8s://http://a.invalid", properties, BTreeMap::new());
            clusters.of(&target).unwrap();
        }
        assert_eq!(clusters.in_use().len(), 2);
    }
}
