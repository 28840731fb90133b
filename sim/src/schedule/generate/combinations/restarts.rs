//! A combination for contexts with a restart policy.

use crate::schedule::generate::faults::Draw;
use crate::schedule::model::{At, Fault, FaultKind, Target};

const BLINK: At = At::from_millis(20);
const SHORT: At = At::from_millis(200);
const WHILE: At = At::from_secs(4);
/// Around the shortest lease, and around that lease with its margin.
const LEASES: (At, At) = (At::from_secs(7), At::from_secs(30));

impl Draw<'_> {
    /// A driver fails while it has jobs, and so may its successors. The holder or the next driver
    /// may hit a crash point during the restart.
    pub(super) fn driver_fails_repeatedly(&mut self, at: At) -> Vec<Fault> {
        let Some(driver) = self.cast.driver(&mut self.stream) else {
            return Vec::new();
        };
        let asked = self.edges.request(self.heal, &mut self.stream);
        let mut at = asked.map_or(at, |(at, _)| at);
        let mut faults = Vec::new();
        for _ in 0..self.stream.between(1, 3) {
            at = self.near(at, BLINK, WHILE);
            faults.push(self.driver_failure(at, driver.clone()));
            let (target, armed) = match self.stream.below(4) {
                0 => (Target::SingletonHost, at),
                1 => (driver.clone(), self.near(at, BLINK, SHORT)),
                _ => continue,
            };
            let act = self.act();
            let nth = self.stream.between_u32(1, 5);
            let what = self.action();
            faults.push(self.crash_point_at(armed, target, act, nth, what));
        }
        faults
    }

    fn driver_failure(&mut self, at: At, target: Target) -> Fault {
        let lasting = match self.stream.below(6) {
            0 | 1 => return Fault::new(at, FaultKind::Crash { target }),
            2 | 3 => return Fault::new(at, FaultKind::EngineDeath { target }),
            4 => FaultKind::Pause { target },
            _ => FaultKind::StoreAway {
                targets: vec![target],
                refuses: self.stream.percent(40),
            },
        };
        let span = self.stream.time(LEASES.0, LEASES.1);
        Fault {
            until: self.end(at, span),
            ..Fault::new(at, lasting)
        }
    }
}
