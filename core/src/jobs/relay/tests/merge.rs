//! Reads that share a query (rule V7).

use super::*;
use crate::jobs::coalescing::RELAY_BUSY_QUERIES;
use crate::records::layout::cluster_key;

fn reread(number: u64) -> Query {
    let id = context(number);
    let keys = [
        cluster_key(),
        layout().context(&id),
        layout().owner(&id),
        layout().life(&id),
    ];
    Query::keys(keys).with_page(layout().jobs(&id), 128)
}

impl Site {
    /// Sends reads that the store never answers.
    fn make_busy(&mut self) {
        for number in (1_000..).take(RELAY_BUSY_QUERIES) {
            assert_eq!(
                self.send(number, &Request::Read(reread(number)), 1).len(),
                1
            );
        }
    }

    fn begin(&mut self, reads: &[(u64, Query)]) {
        for (number, query) in reads {
            self.relay.open(&attempt(*number));
            self.relay
                .request(self.now, &attempt(*number), Request::Read(query.clone()));
        }
    }

    fn next_output(&mut self) -> Option<RelayOutput> {
        self.relay.poll_output().or_else(|| {
            self.now = self.relay.deadline()?;
            self.relay.step(self.now);
            self.relay.poll_output()
        })
    }

    /// In the order of their requests.
    fn responses(&mut self) -> Vec<Response> {
        let mut responses = std::collections::BTreeMap::new();
        while let Some(output) = self.next_output() {
            match output {
                RelayOutput::Respond(ticket, response) => drop(responses.insert(ticket, response)),
                output => self.carry_out(output),
            }
        }
        responses.into_values().collect()
    }
}

/// Checks that merging changes no response. Returns the number of queries.
#[track_caller]
fn check(prepare: impl Fn(&mut Site), reads: &[(u64, Query)]) -> usize {
    let mut alone = Site::new();
    prepare(&mut alone);
    let mut expected = Vec::new();
    for read in reads.chunks(1) {
        alone.begin(read);
        expected.extend(alone.responses());
    }
    let mut busy = Site::new();
    prepare(&mut busy);
    busy.make_busy();
    busy.begin(reads);
    assert_eq!(expected.len(), reads.len());
    assert!(busy.responses() == expected, "{reads:?}");
    busy.reads
}

#[test]
fn moving_drivers_share_queries() {
    let prepare = |site: &mut Site| {
        for number in 1..=333 {
            site.set(layout().owner(&context(number)), &owner(number));
        }
    };
    let reads: Vec<_> = (1..=333).map(|number| (number, reread(number))).collect();
    let queries = check(prepare, &reads);
    assert!((21..=42).contains(&queries), "{queries}");
}

#[test]
fn no_pair_changes_a_response() {
    let reads = [OWN, OTHER]
        .map(|number| {
            [
                reread(number),
                Query::default().with_page(layout().jobs(&context(number)), 1),
                Query::keys([layout().job(&context(number), &job_id(7))]),
                Query::keys([layout().done(&job_id(OTHER))]),
                Query::keys([layout().log(job_id(OTHER).as_str())]),
            ]
            .map(|query| (number, query))
        })
        .concat();
    let prepare = |site: &mut Site| {
        site.set(layout().job(&context(OWN), &job_id(7)), &job(OWN));
        site.set(layout().done(&job_id(OTHER)), &job(OTHER));
    };
    for first in &reads {
        for second in &reads {
            let pair = [first.clone(), second.clone()];
            assert!(check(prepare, &pair) == 1 || first.0 == second.0);
            check(Site::end_attempt, &pair);
        }
    }
}

#[test]
fn crowded_page_is_read_alone() {
    let large = with(json!({}), "text", "x".repeat(200_000));
    let prepare = |site: &mut Site| {
        for number in 10..40 {
            site.set(
                layout().job(&context(OWN + number % 2), &job_id(number)),
                &large,
            );
        }
    };
    assert_eq!(
        check(prepare, &[(OWN, reread(OWN)), (OTHER, reread(OTHER))]),
        2
    );
}

#[test]
fn failure_separates_parts() {
    let reads = [OWN, OTHER].map(|number| (number, Query::keys([job_key(number)])));
    let timeout = Times::default().store_timeout();
    for (delay, served) in [(timeout / 2, 2), (timeout, 0)] {
        let mut site = Site::new();
        site.make_busy();
        site.begin(&reads);
        let merged = site.next_output().unwrap();
        assert_eq!(site.now, Time::from_millis(25));
        site.now = site.now.after(delay);
        site.is_store_down = true;
        site.carry_out(merged);
        site.is_store_down = false;
        let mut responses = site.responses();
        assert_eq!(responses.len(), 2);
        responses.retain(|response| matches!(response, Response::Snapshot(_)));
        assert_eq!(responses.len(), served);
        site.begin(&reads);
        assert_eq!(site.outputs().len(), 2, "the drivers' retries go alone");
    }
}
