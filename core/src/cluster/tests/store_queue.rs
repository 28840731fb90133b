//! The service's store operations when the window is full (rule A6).

use super::host::Host;
use crate::input::{Input, Ticket};
use crate::load::Priority::{Immediate, New, Stop};
use crate::store::transaction::{Query, ReadOutcome, Snapshot};
use crate::time::Time;

/// A full window, one of its tickets, and one waiting read.
fn full() -> (Host, Ticket) {
    let mut host = Host::new(&[1, 2, 3], 2);
    let sent = (0..1_000).map_while(|_| {
        host.handle().read(Query::default(), Stop);
        host.take_tickets().pop()
    });
    let ticket = sent.last().unwrap();
    (host, ticket)
}

fn answer(host: &mut Host, ticket: Ticket) {
    let outcome = ReadOutcome::Snapshot(Snapshot::default());
    host.tell(Input::Read { ticket, outcome });
}

#[test]
fn a6_immediate_operation_does_not_wait() {
    let (mut host, _) = full();
    host.handle().read(Query::default(), Immediate);
    assert_eq!(host.take_tickets().len(), 1);
}

#[test]
fn a6_waiting_operation_gets_free_slot() {
    let (mut host, ticket) = full();
    host.probe().follow_up = Some(New);
    host.run_until(50);
    answer(&mut host, ticket);
    let next = host.take_tickets()[0];
    answer(&mut host, next);
    assert_eq!(host.probe().reads[1], (Stop, Time::from_millis(50), true));
}

#[test]
fn a6_earlier_epoch_fails_unsent() {
    let (mut host, ticket) = full();
    host.move_singleton(3);
    answer(&mut host, ticket);
    assert_eq!(host.take_tickets(), []);
    assert_eq!(host.probe().reads[1], (Stop, Time::ZERO, false));
}
