//! The order and the limits of waiting requests (rule V6).

use super::*;
use crate::jobs::relay::server::REQUESTS_MAX;

fn read(number: u64) -> Request {
    Request::Read(Query::keys([job_key(number)]))
}

fn report() -> Request {
    let key = layout().report(context(OWN).as_str(), "progress");
    Request::Commit(transaction().delete_any(key))
}

fn renewal(number: u64) -> Request {
    Request::Commit(status(number, &status_record(number)))
}

const fn is_busy(output: &RelayOutput) -> bool {
    matches!(output, RelayOutput::Respond(_, Response::Unavailable(_)))
}

impl Site {
    /// Sends a request several times, to a store that does not respond.
    pub(super) fn send(
        &mut self,
        number: u64,
        request: &Request,
        times: usize,
    ) -> Vec<RelayOutput> {
        self.relay.open(&attempt(number));
        for _ in 0..times {
            self.relay
                .request(self.now, &attempt(number), request.clone());
        }
        self.relay.close(&attempt(number));
        self.outputs()
    }
}

/// Its neighbour does not wait for them.
#[test]
fn four_reads_per_driver() {
    let mut site = Site::new();
    let mut in_flight = site.send(OWN, &read(OWN), 200);
    assert_eq!(in_flight.len(), 4);
    assert_eq!(site.send(OTHER, &read(OTHER), 1).len(), 1);
    site.carry_out(in_flight.remove(0));
    assert!(matches!(
        site.outputs()[..],
        [RelayOutput::Respond(..), RelayOutput::Read(..)]
    ));
}

#[test]
fn flood_delays_neighbour_one_turn() {
    let mut site = Site::new();
    site.read([]);
    let in_flight = site.send(OWN, &report(), 199);
    assert_eq!(site.send(OTHER, &read(OTHER), 1), []);
    for output in in_flight.into_iter().take(2) {
        site.carry_out(output);
    }
    let is_neighbours = |output: &_| matches!(output, RelayOutput::Read(Ticket(201), _));
    assert!(site.outputs().iter().any(is_neighbours));
}

/// At most one of each driver, and 16 in all.
#[test]
fn leases_pass_full_queue_within_limits() {
    let mut site = Site::new();
    site.read([]);
    assert!(!site.send(OWN, &report(), REQUESTS_MAX).iter().any(is_busy));
    assert!(is_busy(&site.send(OWN, &read(OWN), 1)[0]));
    let sent = site.send(OWN, &renewal(OWN), 2);
    assert!(matches!(sent[0], RelayOutput::Commit(..)) && is_busy(&sent[1]));
    let others = (10..40).map(|number| site.send(number, &renewal(number), 1).len());
    assert_eq!(others.sum::<usize>(), 15);
}

#[test]
fn expired_request_is_never_sent() {
    let mut site = Site::new();
    let in_flight = site.send(OWN, &read(OWN), 100);
    site.relay.close(&attempt(OWN));
    site.now = site.now.after(Times::default().store_timeout());
    assert_eq!(site.relay.deadline(), Some(site.now));
    site.relay.step(site.now);
    let expired = site.outputs();
    assert!(expired.iter().all(is_busy));
    assert_eq!(expired.len() + in_flight.len(), 100);
    for output in in_flight {
        site.carry_out(output);
        assert!(matches!(site.outputs()[..], [RelayOutput::Respond(..)]));
    }
    assert_eq!(site.relay.deadline(), None);
    // The session has gone with its last request.
    site.relay.changed(site.now, &Change::Everything);
    assert_eq!(
        site.outputs(),
        [RelayOutput::Notify(attempt(OTHER), Change::Everything)]
    );
}

/// An attempt holds 8 MiB and all hold 64, but a first request always fits.
#[test]
fn memory_limits_admit_first_request() {
    let mut site = Site::new();
    let large = Request::Object(ObjectAccess::Get, "x".repeat(4 << 20));
    let refused = (1..=9).map(|number| {
        site.send(number, &large, 3)
            .into_iter()
            .filter(is_busy)
            .count()
    });
    assert_eq!(refused.collect::<Vec<_>>(), [1, 1, 1, 1, 1, 1, 1, 1, 2]);
}
