//! Three servers deliver one callback under seeded faults: crashes and pauses between any two steps,
//! commits that are lost or arrive late, and disagreement about turns.
//!
//! | promise | holds |
//! |---|---|
//! | no request is made before the job has ended | always |
//! | delivery ends, and the job reports `DELIVERED` only if the receiver accepted a request | always |
//! | it is given up only after the last attempt | always |
//! | there are no more requests than reported attempts | always |
//! | the receiver accepts at most one request | without crashes and pauses |

use super::tests::{World, id};
use super::*;
use crate::splitmix::SplitMix64;

const TICK: Duration = Duration::from_millis(250);
const FAULTY_TICKS: u64 = 400;

/// A server between deciding a step and carrying it out.
struct Server {
    delivery: Delivery,
    step: Option<Step>,
    paused_until: u64,
}

struct Run {
    world: World,
    random: SplitMix64,
    /// Commits that the store has yet to get.
    delayed: Vec<Transaction>,
    requests: u32,
    accepted: u32,
}

impl Run {
    fn one_in(&mut self, count: u64) -> bool {
        self.random.next().is_multiple_of(count)
    }

    fn advance(&mut self, server: &mut Server, is_faulty: bool) {
        match server.step.take() {
            None | Some(Step::Wait(_) | Step::Done) => {
                let query = server.delivery.query();
                let found = self.world.store.read(&query, self.world.now);
                let turn = u32::from(self.one_in(2));
                server.step = Some(server.delivery.next(&found, turn, id()).unwrap());
            }
            Some(Step::Claim { transaction, .. } | Step::Commit { transaction, .. }) => {
                if is_faulty && self.one_in(4) {
                    self.delayed.push(transaction);
                } else {
                    self.world.commit(&transaction);
                }
            }
            Some(Step::Send { .. }) => {
                assert!(self.world.job.state.is_final());
                let accepts = self.one_in(3);
                self.requests += 1;
                self.accepted += u32::from(accepts);
                let status = if accepts { 200 } else { 500 };
                server.delivery.attempted(Attempt::of_status(status));
            }
        }
    }
}

fn run(seed: u64, has_crashes: bool) -> Run {
    let mut run = Run {
        world: World::new(),
        random: SplitMix64(seed),
        delayed: Vec::new(),
        requests: 0,
        accepted: 0,
    };
    let start = |world: &World, name: String| Server {
        delivery: world.server(&name),
        step: None,
        paused_until: 0,
    };
    let mut servers = [0, 1, 2].map(|index| start(&run.world, index.to_string()));
    for tick in 0..10 * FAULTY_TICKS {
        run.world.now = run.world.now.after(TICK);
        match tick {
            2 => run.world.submit(),
            8 => run.world.finish(),
            _ => {}
        }
        let is_faulty = tick < FAULTY_TICKS;
        for (index, server) in servers.iter_mut().enumerate() {
            if has_crashes && is_faulty && run.one_in(12) {
                match run.one_in(4) {
                    true => server.paused_until = tick + run.random.next() % 100,
                    false => *server = start(&run.world, format!("{index}/{tick}")),
                }
            }
            if tick >= server.paused_until {
                run.advance(server, is_faulty);
            }
        }
        if run.one_in(3)
            && let Some(late) = run.delayed.pop()
        {
            run.world.commit(&late);
        }
        if !run.world.is_pending() {
            break;
        }
    }
    run
}

#[test]
fn delivery_keeps_its_promises_under_faults() {
    let (mut failed, mut repeated) = (0, 0);
    for seed in 0..400 {
        let has_crashes = seed % 2 == 1;
        let run = run(seed, has_crashes);
        let report = run.world.report();
        let report = report.unwrap_or_else(|| panic!("seed {seed}: delivery does not end"));
        assert!(run.requests <= report.attempts, "seed {seed}");
        assert!(has_crashes || run.accepted <= 1, "seed {seed}");
        if report.status == CallbackStatus::Delivered {
            assert!(run.accepted > 0, "seed {seed}");
        } else {
            assert!(report.attempts >= 3 && run.requests > 0, "seed {seed}");
            assert!(has_crashes || run.accepted == 0, "seed {seed}");
            failed += 1;
        }
        repeated += u32::from(run.accepted > 1);
    }
    assert!(failed > 0 && repeated > 0, "the faults must matter");
}
