//! Finds the drivers on a host that were declared lost, which a server there may kill (rule E8). No
//! I/O.
//!
//! The holder can kill only on its own host (E5). A read may be stale, but an attempt that was
//! declared lost never owns its context again, so such a record stays true however old it is.
//! Anything else, including a missing record, proves nothing.

use crate::identity::ContextId;
use crate::records::context::{ContextRecord, GivenUp};
use crate::records::layout::Layout;
use crate::store::decode;
use crate::store::transaction::{Query, Snapshot};

/// Contexts per query; each has two records of at most 256 KiB (W6), and a small one.
const CONTEXTS_AT_ONCE: usize = 40;

/// The queries for the contexts in `contexts`, whose drivers are on this host. Pass each result to
/// [`given_up`].
#[must_use]
pub fn queries(layout: &Layout, contexts: &[ContextId]) -> Vec<Query> {
    let some = contexts.chunks(CONTEXTS_AT_ONCE);
    let keys = |context| {
        [
            layout.context(context),
            layout.ended(context),
            layout.owner(context),
        ]
    };
    some.map(|some| Query::keys(some.iter().flat_map(keys)))
        .collect()
}

/// The attempts that were declared lost, among the contexts in `snapshot`.
#[must_use]
pub fn given_up(snapshot: &Snapshot) -> Vec<(ContextId, GivenUp)> {
    let named = snapshot.records.iter().filter_map(|(key, stored)| {
        let context = decode::<ContextRecord>(key, "a context", stored).ok()?;
        let context = context.value;
        let is_past = context.state.is_final() || context.attempt() > 1;
        let lost = context.given_up.filter(|_| is_past)?;
        Some((context.id, lost))
    });
    named.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::ClusterId;

    #[test]
    fn each_context_is_queried_once() {
        let layout = Layout::new(&ClusterId::new("one"));
        let contexts: Vec<_> = (0..100).map(|n| ContextId::new(n.to_string())).collect();
        let queries = queries(&layout, &contexts);
        let sizes: Vec<usize> = queries.iter().map(|query| query.keys.len()).collect();
        assert_eq!(sizes, [120, 120, 60]);
    }
}
