//! The ordered queue of outputs, and the bookkeeping of store operations that every part shares.

use crate::identity::Identity;
use crate::input::Ticket;
use crate::output::{ClusterEvent, Output};
use crate::store::transaction::{Query, Transaction, TransactionId};
use crate::wire::Message;
use std::collections::VecDeque;

/// Outputs in the order in which they were decided, and the numbers of store operations.
#[derive(Clone, Debug)]
pub struct Outbox {
    /// This process's identity, as its transactions name it.
    name: String,
    queue: VecDeque<Output>,
    tickets: u64,
}

impl Outbox {
    /// An empty outbox of this process.
    #[must_use]
    pub fn new(identity: &Identity) -> Self {
        Self {
            name: identity.to_string(),
            queue: VecDeque::new(),
            tickets: 0,
        }
    }

    /// Adds an output.
    pub fn push(&mut self, output: Output) {
        self.queue.push_back(output);
    }

    /// Adds an event.
    pub fn event(&mut self, event: ClusterEvent) {
        self.push(Output::Event(event));
    }

    /// Adds a message.
    pub fn send(&mut self, to: &Identity, message: Message) {
        self.push(Output::Send {
            to: to.clone(),
            message,
        });
    }

    /// Takes the next output.
    pub fn pop(&mut self) -> Option<Output> {
        self.queue.pop_front()
    }

    /// Whether all outputs were taken.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Whether the queue holds only messages to peers and store reads.
    #[must_use]
    pub fn has_only_words(&self) -> bool {
        let mut waiting = self.queue.iter();
        waiting.all(|output| matches!(output, Output::Send { .. } | Output::Read { .. }))
    }

    /// An empty transaction with a fresh id of this process (W4).
    pub fn transaction(&mut self) -> Transaction {
        self.tickets = self.tickets.saturating_add(1);
        let id = [&self.name, "/", &self.tickets.to_string()].concat();
        Transaction::new(TransactionId(id))
    }

    /// Commits a transaction.
    pub fn commit(&mut self, transaction: Transaction) -> Ticket {
        let ticket = self.ticket();
        self.push(Output::Commit {
            ticket,
            transaction,
        });
        ticket
    }

    /// Reads from the store.
    pub fn read(&mut self, query: Query) -> Ticket {
        let ticket = self.ticket();
        self.push(Output::Read { ticket, query });
        ticket
    }

    fn ticket(&mut self) -> Ticket {
        self.tickets = self.tickets.saturating_add(1);
        Ticket(self.tickets)
    }
}
