//! Queries on a transaction by kind of record.

use super::facts::Facts;
use super::records::{Kind, kind};
use doyen_core::store::content::Record;
use doyen_core::store::transaction::{Operation, Transaction};

/// The broken rule and its description, if any.
pub(crate) type Broken = Option<(&'static str, &'static str)>;

/// A transaction with the kind of each record.
pub(crate) struct Shape<'a> {
    kinds: &'a [Kind],
    operations: &'a [Operation],
}

impl<'a> Shape<'a> {
    /// The shape of the transaction that is being sent or committed.
    pub(crate) fn new(transaction: &'a Transaction, facts: &'a Facts) -> Self {
        let kinds = transaction
            .operations
            .iter()
            .map(|operation| kind(operation.key()));
        debug_assert!(
            kinds.eq(facts.kinds.iter().copied()),
            "the facts are of another transaction"
        );
        Self {
            kinds: &facts.kinds,
            operations: &transaction.operations,
        }
    }

    /// Its operations, each with the kind of its record.
    pub(crate) fn operations(&self) -> impl Iterator<Item = (Kind, &'a Operation)> + use<'a> {
        self.kinds.iter().copied().zip(self.operations)
    }

    pub(crate) fn any(&self, kind: Kind, test: impl Fn(&Operation) -> bool) -> bool {
        self.operations()
            .any(|(of, operation)| of == kind && test(operation))
    }

    /// Whether it checks, puts or deletes such a record under a version.
    pub(crate) fn guards(&self, kind: Kind) -> bool {
        self.any(kind, |operation| {
            matches!(
                operation,
                Operation::Check { .. }
                    | Operation::Put {
                        version: Some(_),
                        ..
                    }
                    | Operation::Delete {
                        version: Some(_),
                        ..
                    }
            )
        })
    }

    pub(crate) fn puts(&self, kind: Kind) -> bool {
        self.any(kind, |operation| matches!(operation, Operation::Put { .. }))
    }

    pub(crate) fn creates(&self, kind: Kind) -> bool {
        self.any(kind, |operation| {
            matches!(operation, Operation::Create { .. })
        })
    }

    pub(crate) fn deletes(&self, kind: Kind) -> bool {
        self.any(kind, |operation| {
            matches!(operation, Operation::Delete { .. })
        })
    }

    pub(crate) fn checks_absent(&self, kind: Kind) -> bool {
        self.any(kind, |operation| {
            matches!(operation, Operation::CheckAbsent { .. })
        })
    }

    pub(crate) fn writes(&self, kind: Kind) -> bool {
        self.puts(kind) || self.creates(kind) || self.deletes(kind)
    }

    /// The first write of a record without a version.
    pub(crate) fn unguarded(&self) -> Option<(Kind, &'a Operation)> {
        let bare = |(_, operation): &(Kind, &Operation)| {
            matches!(
                operation,
                Operation::Put { version: None, .. } | Operation::Delete { version: None, .. }
            )
        };
        let exempt = |of: Kind| match of {
            // The holder's fence is guard enough (S5).
            Kind::Pulse => self.guards(Kind::Singleton),
            // It is written with its job, which is guarded.
            Kind::Place => self.guards(Kind::Job),
            _ => false,
        };
        self.operations().filter(bare).find(|(of, _)| !exempt(*of))
    }

    /// The content that it writes to a record of this kind, if readable.
    pub(crate) fn content<T: Record>(&self, kind: Kind) -> Option<T> {
        self.operations()
            .find_map(|(of, operation)| match operation {
                Operation::Create { value, .. } | Operation::Put { value, .. } if of == kind => {
                    value.read().ok()
                }
                _ => None,
            })
    }
}
