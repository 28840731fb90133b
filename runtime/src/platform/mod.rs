//! What the runtime takes from the machine: tasks, timers, sockets, a clock.
//!
//! Everything above this module is the same in production and in simulation. Production is tokio;
//! with `--cfg madsim` it is one process of a simulated world. Nothing else of this
//! crate names tokio's tasks, timers or sockets; its channels and traits work in both.

#[cfg(not(madsim))]
mod production;
#[cfg(madsim)]
pub mod simulated;

#[cfg(not(madsim))]
pub use production::resolver::{LookupProblem, Resolver, SITE_NAMES, USER_NAMES};
#[cfg(not(madsim))]
pub(crate) use production::{
    Alarm, CloseFirst, DedicatedThread, Id, JoinHandle, JoinSet, TcpListener, TcpStream,
    boot_nanos, consume_budget, is_abandoned, is_outdated, listen, lookup_host, sleep, spawn,
    timeout, tune, watch, yield_now,
};
#[cfg(madsim)]
pub(crate) use simulated::{
    Alarm, CloseFirst, DedicatedThread, Id, JoinHandle, JoinSet, TcpListener, TcpStream,
    boot_nanos, consume_budget, is_abandoned, is_outdated, listen, lookup_host, sleep, spawn,
    timeout, tune, watch, yield_now,
};

use std::time::Duration;

/// A silent name server costs 5 s before the next one is asked, and a host has up to three.
pub const LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);

/// The settings that detect a dead connection, idle or stalled.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tuning {
    /// A connection ends if data stays unacknowledged for this long.
    pub(crate) user_timeout: Duration,
    /// The idle time before the first keepalive probe.
    pub(crate) keepalive_idle: Duration,
    /// The time between two probes.
    pub(crate) keepalive_interval: Duration,
    /// How many unanswered probes end the connection. The user timeout overrides this.
    #[cfg_attr(madsim, expect(dead_code, reason = "overruled, as Linux does"))]
    pub(crate) keepalive_probes: u32,
}
