//! The simulated platform: madsim's tasks, with a network and timers of our own.
//!
//! Madsim's TCP is unrealistic where it matters most here: a dial into a partition is refused at
//! once, and a peer's death is visible through a partition. Its datagrams take at least a
//! millisecond, and its timers cannot be cancelled. So this module simulates the machines' kernels.
//! One [`Net`] for each madsim runtime holds every host, path, listener, connection and timer, and a
//! task outside the nodes drives it. The kernel of a paused process therefore keeps accepting
//! connections and bytes for it, as a real one does.
//!
//! ```text
//! TcpStream, TcpListener, sleep          as the runtime uses them
//!         │
//!    net.rs    hosts, faults, the pump   ◄── the simulator's backend
//!         │
//!    kernel/   the kernels' state: dials, segments, retransmissions, resets, keepalive
//!    tcp.rs    the state of a connection
//!    paths.rs  what happens to a packet from one host to another
//!    queue.rs  scheduled events, in a total order
//! ```

mod clocks;
mod kernel;
mod net;
mod paths;
mod queue;
mod random;
mod sockets;
mod tasks;
mod tcp;
#[cfg(test)]
mod tests;
mod timers;
pub(crate) mod watch;

pub use net::{Net, Pump};
pub use paths::{Passage, Path};
pub use tasks::JoinHandle;
pub use timers::{sleep, sleep_until, timeout};

pub(crate) use madsim::task::yield_now;
pub(crate) use sockets::{
    CloseFirst, TcpListener, TcpStream, is_abandoned, is_outdated, listen, lookup_host, tune,
};
pub(crate) use tasks::{DedicatedThread, Id, JoinSet, consume_budget, spawn};
pub(crate) use timers::Alarm;

/// What the clock of the current task's machine reads.
pub(crate) fn boot_nanos() -> u64 {
    Net::current().clock(madsim::plugin::node())
}
