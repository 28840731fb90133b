//! A server's search for drivers on its own host that were declared lost, and their kill (rule E8).
//! The holder may have been unable to reach this host when it declared the loss.

use crate::identity::ContextId;
use crate::input::Verdict;
use crate::jobs::task::{Reply, Step, Task};
use crate::output::Effect;
use crate::planted::planted;
use crate::records::context::{GivenUp, Owner, OwnerRecord};
use crate::records::given_up::{given_up, queries};
use crate::records::layout::Layout;
use crate::store::transaction::{Query, ReadOutcome, Snapshot};
use crate::time::Time;
use std::collections::BTreeSet;
use std::mem::take;

/// For each context, whether its lost driver is dead after the kill.
pub type Verdicts = Vec<(ContextId, Verdict)>;

/// The task of one search. It requests all its kills at once, and ends with the verdicts to log.
#[derive(Debug)]
pub struct LostDriverSearch {
    layout: Layout,
    queries: Vec<Query>,
    kills: Vec<Effect>,
    /// The contexts that run again on the host of their lost driver.
    restarted: BTreeSet<ContextId>,
}

impl LostDriverSearch {
    /// `locked` are the contexts whose lock file is held on this host.
    #[must_use]
    pub fn new(layout: Layout, locked: &[ContextId]) -> Self {
        Self {
            queries: queries(&layout, locked),
            layout,
            kills: Vec::new(),
            restarted: BTreeSet::new(),
        }
    }

    fn select(&mut self, found: &Snapshot) {
        for (context, GivenUp { intent, owner }) in given_up(found) {
            planted!(SearchSkipsEnded if found.records.contains_key(&self.layout.ended(&context)) =>
                continue);
            let successor = self.current_owner(found, &context);
            planted!(SearchKillsSuccessor => let owner = successor.clone().unwrap_or(owner));
            if successor.is_some_and(|successor| successor.process.host == owner.process.host) {
                self.restarted.insert(context.clone());
            }
            self.kills.push(Effect::Kill {
                context,
                intent,
                owner,
            });
        }
    }

    fn current_owner(&self, found: &Snapshot, context: &ContextId) -> Option<Owner> {
        let stored = found.records.get(&self.layout.owner(context))?;
        stored.value.read::<OwnerRecord>().ok()?.owner
    }

    /// A lock that a successor holds makes the lost driver look alive (E3).
    fn is_conclusive(&self, context: &ContextId, verdict: Verdict) -> bool {
        planted!(SuccessorLooksLost => return true);
        verdict != Verdict::Alive || !self.restarted.contains(context)
    }
}

impl Task for LostDriverSearch {
    type Request = Vec<Effect>;
    type Response = Verdicts;
    type Outcome = Verdicts;

    fn next(&mut self, _: Time, reply: Reply<Verdicts>) -> Step<Vec<Effect>, Verdicts> {
        match reply {
            Reply::Response(mut verdicts) => {
                verdicts.retain(|(context, verdict)| self.is_conclusive(context, *verdict));
                return Step::Done(verdicts);
            }
            Reply::Read(ReadOutcome::Snapshot(found)) => self.select(&found),
            // The next search repeats a read that has failed.
            Reply::Read(ReadOutcome::Failed { .. }) | Reply::Resumed | Reply::Committed(_) => {}
        }
        match self.queries.pop() {
            Some(query) => Step::Read(query),
            None if self.kills.is_empty() => Step::Done(Vec::new()),
            None => Step::Request(take(&mut self.kills)),
        }
    }
}
