//! The store in ZooKeeper, on real servers: what it promises, and what it does when they fail.

#[path = "zookeeper/backlog.rs"]
mod backlog;
#[path = "zookeeper/faults.rs"]
mod faults;
#[path = "zookeeper/program.rs"]
mod program;
#[path = "zookeeper/promises.rs"]
mod promises;
#[path = "zookeeper/secured.rs"]
mod secured;
#[path = "zookeeper/support.rs"]
mod support;
