//! Events of the cluster, as log lines with fields.

use doyen_core::identity::Identity;
use doyen_core::output::ClusterEvent;

fn list<T: ToString>(things: &[T]) -> String {
    let texts: Vec<String> = things.iter().map(ToString::to_string).collect();
    texts.join(" ")
}

/// Writes an event of this process to the log.
pub(super) fn log(event: &ClusterEvent, own: &Identity) {
    use tracing::{info, warn};
    let name = event.name();
    match event {
        ClusterEvent::Founded { cluster } => info!(event = name, %cluster, "cluster bootstrapped"),
        ClusterEvent::Refounded { generation } => {
            info!(event = name, %generation, "cluster bootstrapped again");
        }
        ClusterEvent::Listed { generation } => {
            info!(event = name, %generation, "this server joined the cluster");
        }
        ClusterEvent::RosterChanged { generation, listed } => {
            info!(event = name, %generation, listed = list(listed), "member list changed");
        }
        ClusterEvent::SingletonMoved { epoch, holder } => {
            info!(event = name, %epoch, member = %holder, "singleton moved");
        }
        ClusterEvent::OfficeTaken { epoch, by } => {
            let by = by.name();
            info!(event = name, %epoch, by, member = %own, "this server acquired the singleton");
        }
        ClusterEvent::OfficeReady { epoch } => info!(event = name, %epoch, "singleton is ready"),
        ClusterEvent::SteppedDown { epoch } => {
            warn!(event = name, %epoch, "this server lost the singleton");
        }
        ClusterEvent::Unreachable { member } => {
            warn!(event = name, %member, "member is unreachable");
        }
        ClusterEvent::Reachable { member } => {
            info!(event = name, %member, "member is reachable again");
        }
        ClusterEvent::Challenged { member } => {
            warn!(event = name, %member, "no heartbeat from the singleton holder; taking over unless it responds through the store");
        }
        ClusterEvent::ProofOfDeath { member, how } => {
            warn!(event = name, %member, how, "member is dead");
        }
        ClusterEvent::Warning { text } => warn!(event = name, "{text}"),
        ClusterEvent::StoreReachable { reachable: true } => {
            info!(event = name, "the store is available again");
        }
        ClusterEvent::StoreReachable { reachable: false } => {
            warn!(event = name, "the store is unavailable");
        }
        ClusterEvent::HostBroken { server, fault } => {
            let cause = fault.name();
            warn!(event = name, server, cause, "a server {fault}");
        }
        ClusterEvent::HostRecovered { server } => info!(event = name, server, "a host is well"),
        ClusterEvent::SpareTaken { context, pool } => {
            info!(event = name, %context, pool, "a new context took a warm spare");
        }
        ClusterEvent::SpareMissed { context, pool } => {
            info!(event = name, %context, pool, "a new context starts without a warm spare");
        }
        ClusterEvent::AttemptEnded {
            context,
            driver,
            orderly,
            why,
        } => {
            let driver = driver.map(|d| d.to_string()).unwrap_or_default();
            if *orderly {
                info!(event = name, %context, driver, why, "context's driver ended");
            } else {
                warn!(event = name, %context, driver, why, "context's driver ended");
            }
        }
    }
}
