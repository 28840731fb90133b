//! The metrics of warm spares.

use super::exposition::Exposition;
use doyen_service::Service;
use doyen_service::contexts::spares::{self, PoolStatus, SpareState};

/// Nothing on a site without pools, or while the store cannot be read.
pub(super) fn write(out: &mut Exposition, service: &Service, pools: &[PoolStatus]) {
    if pools.is_empty() {
        return;
    }
    let help = "Spares that a pool keeps, in this server's configuration.";
    out.gauge("doyen_spare_pool_size", help);
    for pool in pools {
        out.sample(&[("pool", &pool.name)], pool.size);
    }
    out.gauge("doyen_spares", "Unclaimed spares in the cluster.");
    for pool in pools {
        for state in SpareState::ALL {
            let labels = [("pool", pool.name.as_str()), ("state", state.name())];
            out.sample(&labels, pool.count(state));
        }
    }
    let help =
        "New contexts that this server accepted as singleton holder, by whether they got a spare.";
    out.counter("doyen_spare_requests_total", help);
    for ((pool, outcome), count) in spares::counts(service) {
        out.sample(&[("pool", &pool), ("outcome", outcome)], count);
    }
}
