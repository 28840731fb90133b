//! Tests of `timely_reactions`.

use super::*;
use crate::oracle::support::history::{History, layout, server, store_heartbeat};
use doyen_core::gossip::Gossip;
use doyen_core::output::TakenBy;
use doyen_core::records::singleton::SplitRecord;
use doyen_core::store::encode;
use doyen_core::store::transaction::{Query, Transaction};
use doyen_core::time::Stamp;
use doyen_core::wire::{Message, NackReason};

/// Three linked servers in generation 3. The first holds the singleton.
fn cluster_of_three() -> History {
    let mut history = History::new(TimelyReactions::default(), vec![]);
    for number in 1..=3 {
        history.begins(number, 1);
    }
    let first = server(1, 1);
    history.bootstraps(&first);
    let listed = (1..=3).map(|number| server(number, 1)).collect();
    let generation = Generation(3);
    history.event(1, ClusterEvent::RosterChanged { generation, listed });
    let epoch = Epoch(1);
    let by = TakenBy::Founding;
    history.event(1, ClusterEvent::OfficeTaken { epoch, by });
    for number in 2..=3 {
        let peer = server(number, 1);
        history.input(1, &Input::Link(LinkEvent::Up { peer }));
    }
    history
}

fn message(from: u16, message: Message) -> Input {
    Input::Message {
        from: server(from, 2),
        message,
    }
}

fn sends(history: &mut History, to: Identity, message: Message) {
    history.output(1, &Output::Send { to, message });
}

fn asks_to_read(history: &mut History) {
    let query = Query::keys([cluster_key()]);
    let ticket = Ticket(1);
    history.output(1, &Output::Read { ticket, query });
}

#[test]
fn holder_answers_every_challenge() {
    for (raises, good) in [(true, true), (false, false)] {
        let mut history = cluster_of_three();
        history.challenges(&server(2, 1));
        asks_to_read(&mut history);
        history.reads(1);
        if raises {
            let raise = history
                .fenced()
                .put_any(layout().pulse(), store_heartbeat(1, 1));
            history.sends(1, &raise);
        }
        history.wait(1_000).input(1, &Input::Timeout);
        history.wait(10).input(1, &Input::Timeout);
        assert_eq!(history.verdict().is_ok(), good);
    }
}

#[test]
fn failed_challenge_answer_is_retried() {
    let stamp = Stamp(1);
    for (outcome, good) in [
        (CommitOutcome::Committed { stamp }, true),
        (CommitOutcome::Unknown, false),
    ] {
        let mut history = cluster_of_three();
        history.challenges(&server(2, 1));
        asks_to_read(&mut history);
        history.reads(1);
        let raise = history
            .fenced()
            .put_any(layout().pulse(), store_heartbeat(1, 1));
        history.sends(1, &raise);
        let ticket = Ticket(1);
        history.input(1, &Input::Committed { ticket, outcome });
        for _ in 0..3 {
            history.wait(200).input(1, &Input::Timeout);
        }
        assert_eq!(history.verdict().is_ok(), good);
    }
}

/// The leader also writes a store heartbeat with the roster change that removes a leaving member.
#[test]
fn heartbeat_in_flight_answers_challenge() {
    let mut history = cluster_of_three();
    let transaction = history
        .fenced()
        .put_any(layout().pulse(), store_heartbeat(1, 1));
    for ticket in [7, 8].map(Ticket) {
        let transaction = transaction.clone();
        history.output(
            1,
            &Output::Commit {
                ticket,
                transaction,
            },
        );
    }
    history.challenges(&server(2, 1));
    asks_to_read(&mut history);
    history.reads(1);
    for (ticket, good) in [(8, true), (7, false)] {
        let ticket = Ticket(ticket);
        let outcome = CommitOutcome::Unknown;
        history.input(1, &Input::Committed { ticket, outcome });
        history.wait(1_000).input(1, &Input::Timeout);
        history.wait(10).input(1, &Input::Timeout);
        assert_eq!(history.verdict().is_ok(), good);
    }
}

#[test]
fn missed_changes_cause_read() {
    for good in [true, false] {
        let mut history = cluster_of_three();
        history.input(1, &Input::StoreChanged(Change::Everything));
        if good {
            asks_to_read(&mut history);
        }
        history.input(1, &Input::Timeout);
        assert_eq!(history.verdict().is_ok(), good);
    }
}

#[test]
fn read_in_flight_is_repeated() {
    for good in [true, false] {
        let mut history = cluster_of_three();
        asks_to_read(&mut history);
        history.input(1, &Input::StoreChanged(Change::Everything));
        history.input(1, &Input::Timeout).reads(1);
        if good {
            asks_to_read(&mut history);
        }
        history.input(1, &Input::Timeout);
        assert_eq!(history.verdict().is_ok(), good);
    }
}

#[test]
fn contact_and_old_join_answered_immediately() {
    let version = String::new;
    let join = |generation| Message::Join {
        generation: Generation(generation),
        version: version(),
    };
    let seeds = String::new;
    let contact = Message::Contact { seeds: seeds() };
    let refusal = Message::JoinRefused {
        generation: Generation(3),
    };
    let nack = Message::ContactNack {
        seeds: seeds(),
        reason: NackReason::Leaving,
    };
    for (asked, answer, rule) in [
        (join(2), refusal, Some("timely_reactions/refusal")),
        (contact, nack, Some("timely_reactions/answer")),
        (
            join(3),
            Message::JoinRefused {
                generation: Generation(3),
            },
            None,
        ),
    ] {
        let mut good = cluster_of_three();
        good.input(1, &message(2, asked.clone()));
        sends(&mut good, server(2, 2), answer);
        good.input(1, &Input::Timeout);
        assert_eq!(good.verdict(), Ok(()), "{asked:?}");
        let mut silent = cluster_of_three();
        silent
            .input(1, &message(2, asked))
            .input(1, &Input::Timeout);
        let found = silent.verdict().err().map(|found| found.fingerprint);
        assert_eq!(found.as_deref(), rule);
    }
}

#[test]
fn membership_change_is_gossiped_soon() {
    for (recipients, good) in [(vec![2, 3], true), (vec![2], false)] {
        let mut history = cluster_of_three();
        let member = server(3, 1);
        history.event(1, ClusterEvent::Unreachable { member });
        for number in recipients {
            let to = server(number, 1);
            let gossip = Default::default();
            let message = Message::Gossip { to, gossip };
            sends(&mut history, server(number, 1), message);
        }
        history.wait(200).input(1, &Input::Timeout);
        history.wait(1).input(1, &Input::Timeout);
        assert_eq!(history.verdict().is_ok(), good);
    }
}

/// Time passes, and server 1 gossips.
fn time_passes(history: &mut History) {
    for number in [2, 3] {
        let to = server(number, 1);
        let gossip = std::sync::Arc::default();
        let message = Message::Gossip {
            to: to.clone(),
            gossip,
        };
        history.output(1, &Output::Send { to, message });
    }
    for _ in 0..2 {
        history.wait(4_100).input(1, &Input::Timeout);
    }
}

/// An announcement for the generation of [`cluster_of_three`].
fn split(history: &mut History, writer: u16) -> Transaction {
    let record = SplitRecord {
        generation: Generation(3),
        writer: Some(server(writer, 1)),
        connected: Default::default(),
        rest: Default::default(),
    };
    let transaction = history.transaction();
    transaction.put_any(layout().split(), encode(&record))
}

/// This applies to a server with an unreachable member.
#[test]
fn announcement_forces_decision() {
    for (misses, decides, good) in [
        (true, true, true),
        (true, false, false),
        (false, false, true),
    ] {
        let mut history = cluster_of_three();
        asks_to_read(&mut history);
        history.reads(1);
        if misses {
            let member = server(3, 1);
            history.event(1, ClusterEvent::Unreachable { member });
        }
        let other = split(&mut history, 2);
        history.writes(&server(2, 1), &other);
        asks_to_read(&mut history);
        history.reads(1);
        if decides {
            let own = split(&mut history, 1);
            history.sends(1, &own);
        }
        history.input(1, &Input::Timeout);
        assert_eq!(history.verdict(), Ok(()));
        time_passes(&mut history);
        assert_eq!(history.verdict().is_ok(), good, "{misses} {decides}");
    }
}

fn later_roster() -> Message {
    let mut gossip = Gossip::default();
    gossip.roster.generation = Generation(4);
    let gossip = std::sync::Arc::new(gossip);
    Message::Gossip {
        to: server(1, 1),
        gossip,
    }
}

#[test]
fn reasons_that_waive_decision() {
    for why in ["resumed", "announced", "later roster"] {
        let mut history = cluster_of_three();
        asks_to_read(&mut history);
        history.reads(1);
        match why {
            "resumed" => drop(history.pauses(1, true).pauses(1, false)),
            "announced" => {
                let own = split(&mut history, 1);
                history.sends(1, &own);
            }
            _ => {}
        }
        let member = server(3, 1);
        history.event(1, ClusterEvent::Unreachable { member });
        let other = split(&mut history, 2);
        history.writes(&server(2, 1), &other);
        asks_to_read(&mut history);
        history.reads(1);
        if why == "later roster" {
            history.input(1, &message(2, later_roster()));
        }
        time_passes(&mut history);
        assert_eq!(history.verdict(), Ok(()), "{why}");
    }
}

#[test]
fn driver_dials_every_member() {
    for (last, good) in [(3, true), (2, false)] {
        let mut history = History::cluster(TimelyReactions::default(), vec![]);
        history.launches(1, "a", 1, 1);
        let addresses = [server(1, 1).address].into();
        history.output(101, &Output::Dial { addresses });
        history.reads(101);
        let addresses = (1..=last).map(|number| server(number, 1).address).collect();
        history.output(101, &Output::Dial { addresses });
        for _ in 0..2 {
            history.input(101, &Input::Timeout);
        }
        let found = history.verdict().err().map(|found| found.fingerprint);
        assert_eq!(found, (!good).then(|| "timely_reactions/dials".to_owned()));
    }
}

#[test]
fn driver_retries_failed_read() {
    for (again, good) in [(true, true), (false, false)] {
        let mut history = History::cluster(TimelyReactions::default(), vec![]);
        history.launches(1, "a", 1, 1);
        let read = |ticket| Output::Read {
            ticket: Ticket(ticket),
            query: Query::keys([cluster_key()]),
        };
        history.output(101, &read(1)).input(
            101,
            &Input::Read {
                ticket: Ticket(1),
                outcome: ReadOutcome::Failed {
                    reason: "no answer in time".into(),
                },
            },
        );
        history.wait(1_000).input(101, &Input::Timeout);
        if again {
            history.output(101, &read(2));
        }
        for _ in 0..2 {
            history.wait(3_000).input(101, &Input::Timeout);
        }
        let found = history.verdict().err().map(|found| found.fingerprint);
        assert_eq!(
            found,
            (!good).then(|| "timely_reactions/reads again".to_owned())
        );
    }
}
