//! A server's search for drivers on its own host that were declared lost, and their kill (rule E8).
//! The holder may have been unable to reach this host when it declared the loss.

use crate::identity::ContextId;
use crate::input::Verdict;
use crate::jobs::sequence::{Host, Sequence};
use crate::output::Effect;
use crate::planted::planted;
use crate::records::context::{GivenUp, Owner, OwnerRecord};
use crate::records::given_up::{given_up, queries};
use crate::records::layout::Layout;
use crate::store::transaction::{Query, Snapshot};
use std::collections::BTreeSet;

/// For each context, whether its lost driver is dead after the kill.
pub type Verdicts = Vec<(ContextId, Verdict)>;

/// The task of one search. It requests all its kills at once, and ends with the verdicts to log.
pub type LostDriverSearch = Sequence<Vec<Effect>, Verdicts, Verdicts>;

impl LostDriverSearch {
    /// `locked` are the contexts whose lock file is held on this host.
    #[must_use]
    pub fn new(layout: Layout, locked: &[ContextId]) -> Self {
        let queries = queries(&layout, locked);
        Self::of(|host| search(host, layout, queries))
    }
}

async fn search(host: Host<LostDriverSearch>, layout: Layout, queries: Vec<Query>) -> Verdicts {
    let mut kills = Vec::new();
    // The contexts that run again on the host of their lost driver.
    let mut restarted = BTreeSet::new();
    for query in queries.into_iter().rev() {
        // The next search repeats a read that has failed.
        let Ok(found) = host.read(query).await else {
            continue;
        };
        for (context, GivenUp { intent, owner }) in given_up(&found) {
            planted!(SearchSkipsEnded if found.records.contains_key(&layout.ended(&context)) =>
                continue);
            let successor = current_owner(&layout, &found, &context);
            planted!(SearchKillsSuccessor => let owner = successor.clone().unwrap_or(owner));
            if successor.is_some_and(|successor| successor.process.host == owner.process.host) {
                restarted.insert(context.clone());
            }
            kills.push(Effect::Kill {
                context,
                intent,
                owner,
            });
        }
    }
    if kills.is_empty() {
        return Vec::new();
    }
    let mut verdicts = host.request(kills).await;
    planted!(SuccessorLooksLost => return verdicts);
    // A lock that a successor holds makes the lost driver look alive (E3).
    verdicts.retain(|(id, verdict)| *verdict != Verdict::Alive || !restarted.contains(id));
    verdicts
}

fn current_owner(layout: &Layout, found: &Snapshot, context: &ContextId) -> Option<Owner> {
    let stored = found.records.get(&layout.owner(context))?;
    stored.value.read::<OwnerRecord>().ok()?.owner
}
