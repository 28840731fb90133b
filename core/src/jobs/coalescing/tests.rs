//! Seeded runs against a store whose whole state is the number of its acknowledged writes. A read
//! sees the state at which it was sent, the oldest that a store may answer with.

use super::*;
use crate::splitmix::SplitMix64;
use crate::store::key::Key;

const SEEDS: u64 = 100;
const STEPS: usize = 300;

fn below(random: &mut SplitMix64, limit: usize) -> usize {
    usize::try_from(random.next() % limit as u64).unwrap()
}

fn take_any<T>(random: &mut SplitMix64, all: &mut Vec<T>) -> Option<T> {
    (!all.is_empty()).then(|| all.swap_remove(below(random, all.len())))
}

fn keys(first: usize, count: usize) -> Query {
    Query::keys((first..first + count).map(|number| Key::new(number.to_string())))
}

#[test]
fn when_a_round_begins() {
    for (rounds, readers, waiting, count, waited_ms, begins) in [
        (0, 0, 0, 0, 0, false),
        (0, 0, 1, 1, 0, true),
        (1, 3, 2, 2, 0, false),
        (1, 3, 3, 1, 0, true),
        (1, 64, 33, 33, 0, true),
        (2, 6, 9, 9, 149, false),
        (2, 6, 1, 1, 150, true),
    ] {
        let mut state = KeyRounds {
            next: None,
            rounds_in_flight: rounds,
            readers_in_flight: readers,
        };
        for reader in 0..waiting {
            state
                .join(Time::ZERO, &keys(reader % count, 1), ())
                .unwrap();
        }
        let is_due = state.is_due(Time::from_millis(waited_ms));
        assert_eq!(is_due, begins, "{rounds} {readers} {waiting}");
    }
}

#[test]
fn folders_join_no_round() {
    let folder = || Key::new("folder");
    for query in [
        keys(0, 1).with_folder(folder()),
        keys(0, 1).with_page(folder(), 1),
    ] {
        assert_eq!(KeyRounds::default().join(Time::ZERO, &query, 7), Err(7));
    }
}

#[derive(Debug)]
struct Reader {
    query: Query,
    joined: Time,
    acknowledged: usize,
}

#[test]
fn b2_rounds_are_fresh_and_limited() {
    let [mut shared, mut overdue, mut refused] = [0; 3];
    for seed in 0..SEEDS {
        let random = &mut SplitMix64(seed);
        let mut rounds = KeyRounds::default();
        let mut in_flight: Vec<(Round<Reader>, usize)> = Vec::new();
        let mut now = Time::ZERO;
        let mut acknowledged = 0;
        // When each reader joined whose round has not begun.
        let mut waiting = Vec::new();
        for _ in 0..STEPS {
            match below(random, 10) {
                0 => acknowledged += 1,
                1 | 2 => now = now.after(WAIT_MAX / 3),
                3 => {
                    if let Some((round, read)) = take_any(random, &mut in_flight) {
                        for reader in &round.readers {
                            assert!(read >= reader.acknowledged, "seed {seed}: a stale read");
                            let is_read = |key| round.query.keys.contains(key);
                            assert!(reader.query.keys.iter().all(is_read), "seed {seed}");
                        }
                        rounds.end(round.readers.len());
                    }
                }
                _ => {
                    let query = keys(below(random, 200), below(random, 24));
                    let reader = Reader {
                        query: query.clone(),
                        joined: now,
                        acknowledged,
                    };
                    match rounds.join(now, &query, reader) {
                        Ok(()) => waiting.push(now),
                        Err(_) => refused += 1,
                    }
                }
            }
            if let Some(round) = rounds.begin(now) {
                assert_eq!(
                    round.readers.len(),
                    waiting.drain(..).count(),
                    "seed {seed}"
                );
                assert!(round.query.keys.len() <= ROUND_KEYS_MAX, "seed {seed}");
                if in_flight.len() >= IN_FLIGHT_MAX {
                    assert!(
                        now.since(round.readers[0].joined) >= WAIT_MAX,
                        "seed {seed}"
                    );
                    overdue += 1;
                }
                shared += round.readers.len() - 1;
                in_flight.push((round, acknowledged));
            }
            let may_wait = |joined: &Time| !in_flight.is_empty() && now.since(*joined) < WAIT_MAX;
            assert!(waiting.iter().all(may_wait), "seed {seed}");
        }
    }
    assert!(shared > 0 && overdue > 0 && refused > 0);
}

/// A read of [`EqualReads`]. Its handle is its index.
struct ModelRead {
    id: ReadId,
    query: usize,
    /// The state that it has read, once it is sent.
    read: Option<usize>,
    has_ended: bool,
}

#[test]
fn b2_equal_reads_are_fresh_and_limited() {
    let mut shared = 0;
    for seed in 0..SEEDS {
        let random = &mut SplitMix64(seed);
        let mut reads = EqualReads::default();
        let mut model: Vec<ModelRead> = Vec::new();
        let mut unsent: Vec<usize> = Vec::new();
        let mut in_flight: Vec<usize> = Vec::new();
        let mut readers = Vec::new();
        let mut acknowledged = 0;
        for _ in 0..STEPS {
            match below(random, 5) {
                0 => acknowledged += 1,
                1 => {
                    if let Some(index) = take_any(random, &mut unsent) {
                        reads.mark_sent(model[index].id);
                        model[index].read = Some(acknowledged);
                        in_flight.push(index);
                    }
                }
                2 => {
                    if let Some(index) = take_any(random, &mut in_flight) {
                        reads.end(model[index].id);
                        model[index].has_ended = true;
                    }
                }
                _ => {
                    let query = below(random, 3);
                    let (index, new) = reads.join(query, model.len());
                    if let Some(NewRead { id, after }) = new {
                        let is_open = |read: &ModelRead| read.query == query && !read.has_ended;
                        assert_eq!(after, model.iter().rposition(is_open), "seed {seed}");
                        let is_alone = unsent.iter().all(|other| model[*other].query != query);
                        assert!(is_alone, "seed {seed}: two unsent reads of a query");
                        model.push(ModelRead {
                            id,
                            query,
                            read: None,
                            has_ended: false,
                        });
                        unsent.push(index);
                    }
                    assert_eq!(model[index].query, query, "seed {seed}");
                    readers.push((index, acknowledged));
                }
            }
            assert_eq!(
                reads.reads.len(),
                unsent.len() + in_flight.len(),
                "seed {seed}"
            );
        }
        shared += readers.len() - model.len();
        for (index, acknowledged) in readers {
            let is_fresh = model[index].read.is_none_or(|read| read >= acknowledged);
            assert!(is_fresh, "seed {seed}: a stale read");
        }
    }
    assert!(shared > 0);
}
