//! Doyen's state machines, without I/O: a [`cluster`] with a fenced singleton, and the job server
//! that runs on it.
//!
//! A state machine takes one [`input::Input`] at a time and returns [`output::Output`]s. It has no
//! sockets, clocks, threads or randomness, so production, simulation and tests drive the same code,
//! and equal inputs give equal outputs. `doyen-runtime` drives it over TCP and a real store.
//!
//! Comments cite the protocol's rules, such as S5. Each is defined in the module that implements it,
//! and the book lists them all. A † marks a rule without which the checked model breaks a promise.
//!
//! # Three nodes and a take-over
//!
//! ```
//! use doyen_core::cluster::{Fence, Founding, Handle, Node, Secret, Service};
//! use doyen_core::config::Config;
//! use doyen_core::identity::{Address, ClusterId, Identity, Incarnation};
//! use doyen_core::input::{Input, LinkEvent};
//! use doyen_core::output::Output;
//! use doyen_core::store::model::StoreModel;
//! use doyen_core::store::transaction::{CommitOutcome, ReadOutcome, Transaction, TransactionId};
//! use doyen_core::time::{Stamp, Time};
//! use doyen_core::wire::Beat;
//! use std::collections::{BTreeMap, VecDeque};
//!
//! /// The application: it keeps the fence while its node holds the singleton.
//! struct App(Option<Fence>);
//!
//! impl Service for App {
//!     type Tag = ();
//!     fn acquired(&mut self, node: &mut Handle<'_, ()>) { self.0 = node.fence(); }
//!     fn released(&mut self) { self.0 = None; }
//! }
//!
//! fn id(port: u16) -> Identity { Identity::new(Address::new("host", port), Incarnation(1)) }
//!
//! /// A network, a store and a clock. Nodes are known by their ports.
//! #[derive(Default)]
//! struct World {
//!     nodes: BTreeMap<u16, Node<App>>,
//!     inputs: VecDeque<(u16, Input)>,
//!     store: StoreModel,
//!     ms: u64,
//! }
//!
//! impl World {
//!     fn start(&mut self, port: u16) {
//!         let config = Config::new(vec![id(1).address]).validate().unwrap();
//!         let founding = Founding { cluster: ClusterId::new("demo"), secret: Secret("s".into()) };
//!         for &other in self.nodes.keys() {
//!             self.inputs.push_back((port, Input::Link(LinkEvent::Up { peer: id(other) })));
//!             self.inputs.push_back((other, Input::Link(LinkEvent::Up { peer: id(port) })));
//!         }
//!         let node = Node::new(config, id(port), founding, App(None), Time::from_millis(self.ms));
//!         self.nodes.insert(port, node);
//!         self.carry_out(port);
//!     }
//!
//!     fn run(&mut self, ms: u64) {
//!         for _ in 0..ms {
//!             self.ms += 1;
//!             let now = Time::from_millis(self.ms);
//!             let due = self.nodes.iter().filter(|(_, node)| node.poll_timeout() <= Some(now));
//!             self.inputs.extend(due.map(|(port, _)| (*port, Input::Timeout)));
//!             while let Some((port, input)) = self.inputs.pop_front() {
//!                 let Some(node) = self.nodes.get_mut(&port) else { continue };
//!                 node.handle(now, input);
//!                 self.carry_out(port);
//!             }
//!         }
//!     }
//!
//!     fn carry_out(&mut self, port: u16) {
//!         let mut deliver = |to, input| self.inputs.push_back((to, input));
//!         while let Some(output) = self.nodes.get_mut(&port).unwrap().poll_output() {
//!             match output {
//!                 Output::Send { to, message } => {
//!                     deliver(to.address.port(), Input::Message { from: id(port), message });
//!                 }
//!                 Output::Beat(plan) => for to in plan.targets.keys() {
//!                     let beat = Beat { sequence: self.ms, ..plan.beat.clone().unwrap() };
//!                     deliver(to.port(), Input::Beat(beat));
//!                 },
//!                 Output::Commit { ticket, transaction } => {
//!                     let (outcome, _) = self.store.commit(&transaction, Stamp(self.ms));
//!                     deliver(port, Input::Committed { ticket, outcome });
//!                 }
//!                 Output::Read { ticket, query } => {
//!                     let outcome = ReadOutcome::Snapshot(self.store.read(&query, Stamp(self.ms)));
//!                     deliver(port, Input::Read { ticket, outcome });
//!                 }
//!                 _ => {}
//!             }
//!         }
//!     }
//! }
//!
//! let mut world = World::default();
//! for port in 1..=3 {
//!     world.start(port);
//!     world.run(3_000);
//! }
//! assert_eq!(world.nodes[&3].view(Time::from_millis(world.ms)).members.len(), 3);
//!
//! // The first node bootstrapped the cluster and holds the singleton. Now it dies.
//! let old = world.nodes.remove(&1).unwrap().service().0.clone().unwrap();
//! world.run(2_000);
//!
//! // The next oldest has taken over, and the store refuses the old fence.
//! let new = world.nodes[&2].service().0.clone().unwrap();
//! assert!(new.epoch() > old.epoch());
//! assert_eq!(world.nodes[&3].service().0, None);
//! let late = old.guard(Transaction::new(TransactionId("late".into())));
//! let (outcome, _) = world.store.commit(&late, Stamp(world.ms));
//! assert_eq!(outcome, CommitOutcome::Refused { operation: 0 });
//! ```
#![forbid(unsafe_code)]

pub mod cluster;
mod compat;
pub mod config;
#[doc(hidden)]
pub mod gossip;
pub mod identity;
pub mod input;
#[cfg(debug_assertions)]
mod invariants;
#[doc(hidden)]
pub mod jobs;
#[doc(hidden)]
pub mod load;
#[cfg(feature = "planted")]
#[doc(hidden)]
pub mod mutation;
mod once;
#[doc(hidden)]
pub mod outbox;
pub mod output;
#[doc(hidden)]
pub mod planted;
pub mod process;
#[doc(hidden)]
pub mod recording;
#[doc(hidden)]
pub mod records;
#[doc(hidden)]
pub mod splitmix;
pub mod store;
#[cfg(test)]
mod tests;
pub mod time;
pub mod view;
pub mod wire;

#[doc(hidden)]
pub use compat::modules::*;

/// Whether this build checks the costly invariants. A profile can set that for this crate alone.
#[doc(hidden)]
pub const CHECKS_INVARIANTS: bool = cfg!(debug_assertions);
