//! The sequence of faults, which is drawn from a seed.

use doyen_core::splitmix::SplitMix64;
use doyen_tests::site::{Fault, InfrastructureFault, Store, Victim};
use std::time::Duration;

/// How many servers and ZooKeeper servers there are.
pub(super) const SERVERS: usize = 3;
pub(super) const ZOOKEEPERS: usize = 3;

/// Where servers and drivers run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// Drivers run on the servers' hosts.
    Hosts,
    /// Drivers run in the servers' containers, and restart.
    Containers,
    /// Drivers run on Spark's workers, and restart.
    Cluster,
    /// Drivers run on the servers' hosts, and restart. The store, name servers and disks fail too.
    Infrastructure(Store),
}

/// A fault, its duration, and the quiet time after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Turn {
    pub(super) fault: Fault,
    pub(super) lasts: Duration,
    pub(super) rest: Duration,
}

impl Turn {
    /// `spread`, from 0 to 999, chooses the duration within the range of this fault.
    pub(super) const fn of_infrastructure(fault: InfrastructureFault, spread: u64) -> Self {
        let (min_seconds, max_seconds) = match fault {
            // The default lease promises to outlast two minutes.
            InfrastructureFault::StoreOutage => (65, 120),
            InfrastructureFault::DeadStandby => (30, 60),
            _ => (5, 15),
        };
        Self {
            fault: Fault::Infrastructure(fault),
            lasts: Duration::from_millis(
                min_seconds * 1_000 + (max_seconds - min_seconds) * spread,
            ),
            rest: Duration::from_secs(2),
        }
    }
}

/// An endless sequence of turns.
pub(super) struct Plan {
    random: SplitMix64,
    mode: Mode,
    /// The infrastructure faults that this round has not had yet.
    round: Vec<InfrastructureFault>,
    turns: usize,
}

impl Plan {
    pub(super) const fn new(seed: u64, mode: Mode) -> Self {
        Self {
            random: SplitMix64(seed),
            mode,
            round: Vec::new(),
            turns: 0,
        }
    }

    /// A number below `limit`. The bias of the remainder does not matter here.
    fn below(&mut self, limit: u64) -> u64 {
        self.random.next() % limit
    }

    fn index(&mut self, limit: usize) -> usize {
        let drawn = self.below(u64::try_from(limit).unwrap_or(u64::MAX));
        usize::try_from(drawn).unwrap_or(0)
    }

    /// Half of all faults hit the holder, where they matter most.
    fn who(&mut self) -> Victim {
        match self.below(2) {
            0 => Victim::Holder,
            _ => Victim::Server(self.index(SERVERS)),
        }
    }

    /// Each comes once in a round, so that a short run has them all.
    fn infrastructure_turn(&mut self, store: Store) -> Turn {
        if self.round.is_empty() {
            self.round.extend(InfrastructureFault::ALL);
            self.round
                .retain(|fault| store == Store::Postgres || !fault.needs_postgres());
        }
        let index = self.index(self.round.len());
        Turn::of_infrastructure(self.round.swap_remove(index), self.below(1_000))
    }

    fn ordinary_turn(&mut self) -> Turn {
        let who = self.who();
        let kinds = match self.mode {
            Mode::Hosts | Mode::Infrastructure(_) => 13,
            Mode::Cluster => 18,
            Mode::Containers => 22,
        };
        let has_workers = self.mode == Mode::Cluster;
        let fault = match self.below(kinds) {
            0 | 1 => Fault::Kill(who),
            2 => Fault::Stop(who),
            3 => Fault::Alone(who),
            4 => Fault::NoStore(who),
            5 => Fault::Apart(who),
            6 => Fault::Mute(who),
            7 => Fault::Refused(who),
            8 => Fault::Lossy(who, 10 + 10 * u8::try_from(self.below(4)).unwrap_or(0)),
            9 => Fault::PowerOff(Victim::WithoutDriver),
            10 => Fault::Late(who),
            11 => Fault::NameNode,
            12 => Fault::ZooKeeper(self.index(ZOOKEEPERS)),
            13 => Fault::PowerOff(Victim::Holder),
            14 | 15 if has_workers => Fault::KillAll,
            _ if has_workers => Fault::PowerOffWorker,
            14 => Fault::PowerOff(Victim::WithDriver),
            15 => Fault::Kill(Victim::WithDriver),
            16 | 17 => Fault::Terminate(Victim::WithDriver),
            18 => Fault::KillDriver(Victim::WithDriver),
            _ => Fault::PauseDriver(Victim::WithDriver),
        };
        // One in six lasts beyond `stable-after`, so that a server is downed.
        let lasts = match self.below(6) {
            0 => 10_000 + self.below(5_000),
            _ => 300 + self.below(6_000),
        };
        Turn {
            fault,
            lasts: Duration::from_millis(lasts),
            rest: Duration::from_millis(500 + self.below(2_000)),
        }
    }
}

impl Iterator for Plan {
    type Item = Turn;

    fn next(&mut self) -> Option<Turn> {
        let Mode::Infrastructure(store) = self.mode else {
            return Some(self.ordinary_turn());
        };
        self.turns += 1;
        if !self.turns.is_multiple_of(2) {
            return Some(self.infrastructure_turn(store));
        }
        std::iter::repeat_with(|| self.ordinary_turn()).find(|turn| match turn.fault {
            Fault::NameNode => false,
            Fault::ZooKeeper(_) => store != Store::Postgres,
            _ => true,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn deterministic_with_every_fault_kind() {
        let plan = |seed| Plan::new(seed, Mode::Hosts).take(200).collect::<Vec<_>>();
        assert_eq!(plan(7), plan(7));
        assert_ne!(plan(7), plan(8));
        let kinds = plan(7)
            .into_iter()
            .map(|turn| match turn.fault.to_string() {
                text if text.contains('%') => "loss".to_owned(),
                text => text.split(' ').skip(2).collect::<Vec<_>>().join(" "),
            });
        let kinds: BTreeSet<String> = kinds.collect();
        assert!(kinds.len() >= 12, "{kinds:?}");
    }

    #[test]
    fn first_round_has_all_infrastructure_faults() {
        for store in [Store::Postgres, Store::ZooKeeper(ZOOKEEPERS)] {
            let plan = Plan::new(7, Mode::Infrastructure(store));
            let faults: Vec<_> = plan.take(200).map(|turn| turn.fault).collect();
            let is_postgres = store == Store::Postgres;
            for fault in InfrastructureFault::ALL {
                let comes = faults[..16].contains(&Fault::Infrastructure(fault));
                assert_eq!(comes, is_postgres || !fault.needs_postgres(), "{fault:?}");
            }
            let kills_zookeeper = faults
                .iter()
                .any(|fault| matches!(fault, Fault::ZooKeeper(_)));
            assert_eq!(kills_zookeeper, !is_postgres);
            assert!(!faults.contains(&Fault::NameNode));
        }
    }

    #[test]
    fn driver_faults_need_restart_policy() {
        for (fault, only) in [
            (Fault::PowerOffWorker, Mode::Cluster),
            (Fault::KillAll, Mode::Cluster),
            (Fault::PowerOff(Victim::WithDriver), Mode::Containers),
            (Fault::Terminate(Victim::WithDriver), Mode::Containers),
            (Fault::PauseDriver(Victim::WithDriver), Mode::Containers),
        ] {
            for mode in [Mode::Hosts, Mode::Containers, Mode::Cluster] {
                let mut turns = Plan::new(7, mode).take(200);
                assert_eq!(turns.any(|turn| turn.fault == fault), mode == only);
            }
        }
    }
}
