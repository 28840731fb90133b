//! `graceful_leave`: a server that is asked to leave exits within `shutdown-timeout`, whatever the
//! others do. It first hands the singleton over, if a member can take it, and gets removed from the
//! roster. Meanwhile it reports itself as leaving and not ready.
//!
//! The timeout is by its own clock, while it runs. Hand-over and removal assume no other fault.
//! Rule S3.

use crate::oracle::support::facts::{Facts, Process, percent};
use crate::oracle::support::records::Change;
use crate::oracle::support::report::{ensure, ensure_unless};
use crate::oracle::support::{envelope, kinds};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{Ended, NodeId, Observation};
use doyen_core::gossip::Status;
use doyen_core::identity::{Identity, Incarnation, Role};
use doyen_core::input::{Command, Input};
use doyen_core::output::StopReason;
use doyen_core::process::ClusterView;
use doyen_core::records::cluster::ClusterRecord;
use doyen_core::records::singleton::SingletonRecord;
use doyen_core::time::Time;
use std::collections::BTreeMap;
use std::time::Duration;

const NAME: &str = "graceful_leave";
/// Slack for this oracle's one-second sampling.
const SLACK: Duration = Duration::from_secs(3);

/// The oracle `graceful_leave`.
#[derive(Debug, Default)]
pub(crate) struct GracefulLeave {
    leavers: BTreeMap<NodeId, Leaver>,
    /// When a roster of one member last grew.
    second_member_joined: Option<Time>,
}

/// A leaving server.
#[derive(Clone, Copy, Debug)]
struct Leaver {
    incarnation: Incarnation,
    /// When it was asked to leave, by its own clock.
    clock: Time,
    /// The same, in simulated time.
    at: Time,
    /// As far as it could know it was the only member then, so it need not drain.
    is_alone: bool,
}

impl Oracle for GracefulLeave {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::COMMAND | kinds::LIFECYCLE | kinds::STORE | kinds::VIEWS
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Input {
                node,
                clock,
                input: Input::Command(Command::Leave),
            } => {
                // Drivers are exempt: they store the results of their jobs first.
                let process = facts.at_node(*node);
                if let Some(process) = process.filter(|process| process.role == Role::Server) {
                    let members = facts.roster().map_or(0, |roster| roster.listed.len());
                    // The response to the commit that added a member may still be in flight.
                    let timeout = facts.times.store_timeout();
                    let lately = self
                        .second_member_joined
                        .is_some_and(|when| at.since(when) <= timeout);
                    self.leavers.entry(*node).or_insert(Leaver {
                        incarnation: process.identity.incarnation,
                        clock: *clock,
                        at,
                        is_alone: members <= 1 || lately,
                    });
                }
            }
            Observation::Ended {
                node,
                identity,
                how,
            } => {
                let leaver = self.leavers.remove(node);
                let left = matches!(how, Ended::Stopped(StopReason::Left));
                if let Some(leaver) = leaver.filter(|_| left) {
                    return check_left(at, identity, leaver.at, facts);
                }
            }
            Observation::Store(written) => {
                let by = written.by;
                if facts.changes.iter().any(adds_second_member) {
                    self.second_member_joined = Some(at);
                }
                if facts.changes.iter().any(|change| is_hand_over(change, by)) {
                    self.drained(at, by, facts)?;
                }
            }
            Observation::Views { views } => {
                for (node, leaver) in &self.leavers {
                    let process = facts.at_node(*node);
                    let Some(process) = process
                        .filter(|process| process.identity.incarnation == leaver.incarnation)
                    else {
                        continue;
                    };
                    let limit = facts.times.shutdown_timeout().saturating_add(SLACK);
                    let classes = envelope::STOPPED | envelope::CLOCK;
                    let runs = facts.envelope.spared(at, SLACK, classes, *node);
                    let took = process.clock.since(leaver.clock);
                    ensure_unless!(
                        !runs || facts.mixed,
                        NAME,
                        at,
                        took <= limit,
                        "stays",
                        "{} was asked to leave {took:.3?} ago and is still running",
                        process.name
                    );
                    if let Some((_, view)) = views.iter().find(|(of, _)| of == node) {
                        check_view(at, process, view)?;
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// Checks what a leaving server reports about itself.
fn check_view(at: Time, process: &Process, view: &ClusterView) -> CheckResult {
    let own = view
        .members
        .iter()
        .find(|member| member.identity == process.identity);
    let status = own.map(|member| member.status);
    ensure!(
        NAME,
        at,
        !view.ready && status != Some(Status::Up),
        "forgotten",
        "{} was asked to leave, but still reports itself as {}",
        process.name,
        if view.ready { "ready" } else { "Up" }
    );
    Ok(())
}

impl GracefulLeave {
    /// S3: a holder serves for `drain-delay` before it hands over, unless it was the only member.
    fn drained(&self, at: Time, by: &Identity, facts: &Facts) -> CheckResult {
        let mut leavers = self.leavers.values();
        let leaver =
            leavers.find(|leaver| leaver.incarnation == by.incarnation && !leaver.is_alone);
        let Some(waited) = leaver.map(|leaver| at.since(leaver.at)) else {
            return Ok(());
        };
        let wait = percent(facts.times.drain_delay, 95);
        ensure_unless!(
            !facts.true_times(),
            NAME,
            at,
            waited >= wait,
            "not drained",
            "{by} handed the singleton over {:.3?} after it was asked to leave, before \
             drain-delay ({:.3?})",
            waited,
            facts.times.drain_delay
        );
        Ok(())
    }
}

/// Whether this change is a hand-over by the server `by`.
fn is_hand_over(change: &Change, by: &Identity) -> bool {
    let holds = |record: Option<&SingletonRecord>| record.map(|record| record.holder == *by);
    match change {
        Change::Singleton(step) => {
            holds(step.was()) == Some(true) && holds(step.now()) == Some(false)
        }
        _ => false,
    }
}

/// Whether this change adds members to a roster of one.
fn adds_second_member(change: &Change) -> bool {
    let count =
        |record: Option<&ClusterRecord>| record.map_or(0, |record| record.roster.listed.len());
    match change {
        Change::Cluster(step) => count(step.was()) == 1 && count(step.now()) > 1,
        _ => false,
    }
}

/// Checks that a server that left is neither holder nor member, if another member could take over.
fn check_left(at: Time, identity: &Identity, since: Time, facts: &Facts) -> CheckResult {
    let holds = facts.holder() == Some(identity);
    let since_long = |process: &Process| {
        process.is_alive() && process.began.after(facts.times.unreachable_after()) < since
    };
    let has_successor = facts.roster().is_some_and(|roster| {
        let mut others = roster.listed.iter().filter(|member| *member != identity);
        others.any(|member| facts.process(member.incarnation).is_some_and(since_long))
    });
    let span = at
        .since(since)
        .saturating_add(facts.times.unreachable_after());
    let quiet = facts.envelope.free_of(
        at,
        span,
        envelope::ANY & !envelope::ORDERLY & !envelope::LAUNCH,
    );
    ensure_unless!(
        !has_successor || !quiet,
        NAME,
        at,
        !holds,
        "kept the office",
        "{identity} left without handing the singleton over, though another member could take it"
    );
    // A server that just became a member may not know it yet.
    let is_member = facts.records.cluster.as_ref().is_some_and(|cluster| {
        let known = since.since(cluster.at) > facts.times.unreachable_after();
        known && cluster.value.roster.lists(identity)
    });
    ensure_unless!(
        !has_successor || !quiet,
        NAME,
        at,
        !is_member,
        "still listed",
        "{identity} exited while still a member, though another member could have removed it"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, member, server, view};
    use doyen_core::process::MemberView;

    fn leaves(number: u16) -> History {
        let mut history = History::cluster(GracefulLeave::default(), vec![]);
        history.wait(60_000);
        history.input(number, &Input::Command(Command::Leave));
        history
    }

    #[test]
    fn exits_within_timeout() {
        for (millis, good) in [(10_000, true), (15_000, false)] {
            let mut history = leaves(3);
            history.wait(millis).input(3, &Input::Timeout).looks();
            assert_eq!(history.verdict().is_ok(), good, "{millis} ms");
        }
    }

    #[test]
    fn reports_leaving_until_exit() {
        for (status, ready, good) in [
            (Status::Leaving, false, true),
            (Status::Exiting, false, true),
            (Status::Up, false, false),
            (Status::Leaving, true, false),
        ] {
            let mut history = leaves(3);
            let own = MemberView {
                status,
                ..member(3, Some(2))
            };
            let view = ClusterView {
                ready,
                ..view(3, 3, vec![own])
            };
            let views = [(NodeId(3), view)];
            history.sees(&Observation::Views { views: &views });
            assert_eq!(history.verdict().is_ok(), good, "{status:?} {ready}");
        }
    }

    #[test]
    fn holder_hands_over_first() {
        let left = Ended::Stopped(StopReason::Left);
        let mut history = leaves(1);
        history.wait(3_000).ends(&server(1, 1), &left);
        assert_eq!(history.fails(), "graceful_leave/kept the office");
        let mut hasty = leaves(1);
        hasty.wait(1_000).claims(&server(1, 1), &server(2, 1));
        assert_eq!(hasty.fails(), "graceful_leave/not drained");
        let mut alone = History::cluster(GracefulLeave::default(), vec![]);
        alone.rosters(&server(1, 1), 4, vec![server(1, 1)]);
        alone.input(1, &Input::Command(Command::Leave));
        alone.rosters(&server(1, 1), 5, vec![server(1, 1), server(2, 1)]);
        alone.claims(&server(1, 1), &server(2, 1));
        assert_eq!(alone.verdict(), Ok(()));
        // It has just admitted the other server and does not know yet, so it need not drain.
        let mut alone = History::cluster(GracefulLeave::default(), vec![]);
        alone.rosters(&server(1, 1), 4, vec![server(1, 1)]);
        alone.rosters(&server(1, 1), 5, vec![server(1, 1), server(2, 1)]);
        alone.wait(1).input(1, &Input::Command(Command::Leave));
        alone.claims(&server(1, 1), &server(2, 1));
        assert_eq!(alone.verdict(), Ok(()));
        let mut history = leaves(1);
        history.wait(2_000).claims(&server(1, 1), &server(2, 1));
        history.rosters(&server(2, 1), 4, vec![server(2, 1), server(3, 1)]);
        history.wait(1_000).ends(&server(1, 1), &left);
        assert_eq!(history.verdict(), Ok(()));
    }

    #[test]
    fn removed_before_exit() {
        let left = Ended::Stopped(StopReason::Left);
        let mut history = leaves(3);
        history.wait(3_000).ends(&server(3, 1), &left);
        assert_eq!(history.fails(), "graceful_leave/still listed");
    }
}
