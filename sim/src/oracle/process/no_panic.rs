//! `no_panic`: no process panics, and none spins on a timeout that does not advance.
//!
//! Assumes nothing. Core returns errors as values, and after a timeout `poll_timeout` lies in the
//! future.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::report::violation;
use crate::oracle::{CheckResult, Oracle, Violation};
use crate::trace::observation::{NodeId, Observation};
use doyen_core::time::Time;

const NAME: &str = "no_panic";

/// The oracle `no_panic`.
#[derive(Debug, Default)]
pub(crate) struct NoPanic;

/// The violation for a panic. Its fingerprint is the source location, without the message's
/// numbers.
pub(crate) fn panicked(at: Time, who: &str, message: &str) -> Violation {
    let place = message.rsplit_once(" at ").map_or("", |(_, place)| place);
    let what = format!("{who} panicked: {message}");
    violation(NAME, at, &format!("panic {place}"), what)
}

impl Oracle for NoPanic {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::BROKEN
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        let name = |node: &NodeId| {
            let process = facts.last_at_node(*node);
            process.map_or_else(
                || format!("node {}", node.0),
                |process| process.name.clone(),
            )
        };
        match observation {
            Observation::Spins { node } => {
                let what = format!(
                    "{} spins: its timer keeps firing without progress",
                    name(node)
                );
                Err(violation(NAME, at, "spins", what))
            }
            Observation::Panicked { node, message } => Err(panicked(at, &name(node), message)),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::History;

    #[test]
    fn spin_or_panic_names_process() {
        let mut history = History::cluster(NoPanic, vec![]);
        history.sees(&Observation::Spins { node: NodeId(2) });
        assert_eq!(
            history.verdict().unwrap_err().what.split(' ').next(),
            Some("s2")
        );
        let mut history = History::cluster(NoPanic, vec![]);
        history.sees(&Observation::Panicked {
            node: NodeId(2),
            message: "R1: forward at core/src/gossip/mod.rs:10",
        });
        assert_eq!(history.fails(), "no_panic/panic core/src/gossip/mod.rs:10");
        assert!(History::cluster(NoPanic, vec![]).verdict().is_ok());
    }
}
