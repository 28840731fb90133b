//! Store operations that await their outcome.

use crate::input::Ticket;
use crate::outbox::Outbox;
use crate::records::singleton::Epoch;
use crate::store::transaction::{Query, Transaction};
use crate::time::Time;
use std::collections::BTreeMap;

/// A store operation, given back to its sender together with the outcome.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Pending<T> {
    /// The sender's note of what it is for.
    pub tag: T,
    /// When it was sent.
    pub sent: Time,
    /// The singleton's epoch at that time.
    pub epoch: Epoch,
    /// The transaction of a commit.
    pub transaction: Option<Transaction>,
    /// The query of a read.
    pub query: Option<Query>,
}

/// The pending operations of one sender, by ticket.
#[derive(Clone, Debug)]
pub(super) struct Operations<T>(BTreeMap<Ticket, Box<Pending<T>>>);

impl<T> Operations<T> {
    pub(super) const fn new() -> Self {
        Self(BTreeMap::new())
    }

    pub(super) fn commit(
        &mut self,
        outbox: &mut Outbox,
        sent: Time,
        epoch: Epoch,
        transaction: Transaction,
        tag: T,
    ) {
        let ticket = outbox.commit(transaction.clone());
        let transaction = Some(transaction);
        let query = None;
        self.insert(
            ticket,
            Pending {
                tag,
                sent,
                epoch,
                transaction,
                query,
            },
        );
    }

    pub(super) fn read(
        &mut self,
        outbox: &mut Outbox,
        sent: Time,
        epoch: Epoch,
        query: Query,
        tag: T,
    ) {
        let ticket = outbox.read(query.clone());
        let transaction = None;
        let query = Some(query);
        self.insert(
            ticket,
            Pending {
                tag,
                sent,
                epoch,
                transaction,
                query,
            },
        );
    }

    /// Removes the operation that this ticket answers, if it is one of this sender's.
    pub(super) fn take(&mut self, ticket: Ticket) -> Option<Box<Pending<T>>> {
        self.0.remove(&ticket)
    }

    pub(super) fn insert(&mut self, ticket: Ticket, pending: Pending<T>) {
        let replaced = self.0.insert(ticket, Box::new(pending));
        assert!(replaced.is_none(), "a ticket names one operation");
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Pending<T>> {
        self.0.values().map(|pending| &**pending)
    }
}
