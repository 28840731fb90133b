//! Which servers are newer than release 0.4.0, which knows neither stored logins nor bound UI passes.
//!
//! Later builds share its version, so those with single sign-on or Spark's UI register in the store.

use crate::{Error, Service, stored_logins};
use doyen_core::identity::{Identity, Role};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{Query, Version};
use doyen_stores::records::record;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

const OLD_VERSIONS: [&str; 4] = ["0.1.0", "0.2.0", "0.3.0", "0.4.0"];
const SERVERS_MAX: usize = 256;
const CHECK_INTERVAL: Duration = Duration::from_secs(3_600);
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Registry {
    servers: Vec<Identity>,
}

impl Registry {
    fn is_upgraded(&self, server: &Identity, version: &str) -> bool {
        !OLD_VERSIONS.contains(&version) || self.servers.contains(server)
    }
}

/// False while a server may be of release 0.4.0 or older.
pub async fn all_servers_are_upgraded(service: &Service) -> Result<bool, Error> {
    let (registry, _) = read(service).await?;
    let view = service.gateway.view();
    let members = view.members.iter();
    Ok(members
        .filter(|member| member.role == Role::Server && member.identity != view.identity)
        .all(|member| registry.is_upgraded(&member.identity, &member.version)))
}

pub(super) fn start(service: &Arc<Service>) {
    let logins = service.extras.logins.as_ref();
    if logins.is_none_or(|logins| logins.sign_on.is_none()) && !service.extras.relays_spark_ui {
        return;
    }
    let weak = Arc::downgrade(service);
    service.extras.tasks.spawn("upgraded servers", async move {
        let mut pause = RETRY_PAUSE_MIN;
        while let Some(service) = weak.upgrade() {
            pause = if !service.gateway.view().takes_calls {
                RETRY_PAUSE_MIN
            } else if register(&service).await.is_err() {
                RETRY_PAUSE_MAX.min(pause * 2)
            } else {
                CHECK_INTERVAL
            };
            drop(service);
            sleep(pause).await;
        }
    });
}

fn key(service: &Service) -> Result<Key, Error> {
    stored_logins::key(service, stored_logins::UPGRADED_SERVERS)
}

async fn read(service: &Service) -> Result<(Registry, Option<Version>), Error> {
    let key = key(service)?;
    let snapshot = service.read(Query::keys([key.clone()])).await?;
    let registry = record::<Registry>(&snapshot, &key, "the upgraded servers");
    let registry = registry.map(|registry| registry.value).unwrap_or_default();
    let version = snapshot.records.get(&key).map(|stored| stored.version);
    Ok((registry, version))
}

async fn register(service: &Service) -> Result<(), Error> {
    let (mut registry, version) = read(service).await?;
    let own = service.gateway.view().identity.clone();
    let servers = &mut registry.servers;
    if servers.contains(&own) {
        return Ok(());
    }
    servers.retain(|server| server.address != own.address);
    servers.insert(0, own);
    servers.truncate(SERVERS_MAX);
    stored_logins::write(service, &key(service)?, version, Some(&registry)).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_core::identity::{Address, Incarnation};

    #[test]
    fn registration_holds_for_one_incarnation() {
        let server = |number| Identity::new(Address::new("a", 1), Incarnation(number));
        let registry = Registry {
            servers: vec![server(1)],
        };
        assert!(registry.is_upgraded(&server(1), "0.4.0"));
        assert!(!registry.is_upgraded(&server(2), "0.4.0"), "a rollback");
        assert!(registry.is_upgraded(&server(2), "0.5.0"));
    }
}
