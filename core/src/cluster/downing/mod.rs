//! Changes of the roster, and the split-brain resolver (rules R). Each strategy has its own file.

mod contest;
pub(super) mod joiners;
mod keep_majority;
pub mod keep_oldest;
mod resolver;
pub(super) mod roster;
mod static_quorum;

use crate::config::{Strategy, ValidConfig};
use crate::identity::Identity;
use crate::records::cluster::Roster;
use std::collections::BTreeSet;

/// Whether the strategy of `config` prefers the side `connected`, which contains the decider (R4).
///
/// Only members of `roster` count. The cases are in `core/tests/testdata/{keep_oldest,strategies}.txt`.
#[must_use]
pub fn is_preferred(config: &ValidConfig, roster: &Roster, connected: &BTreeSet<Identity>) -> bool {
    if let Some(rule) = config.preference() {
        let mut side = connected.clone();
        side.retain(|member| roster.lists(member));
        return !side.is_empty() && rule.0(&roster.listed, &side);
    }
    match config.strategy() {
        Strategy::KeepOldest => {
            keep_oldest::is_preferred(roster, connected, config.get().down_if_alone)
        }
        Strategy::KeepMajority => keep_majority::is_preferred(roster, connected),
        Strategy::StaticQuorum { quorum_size } => {
            static_quorum::is_preferred(roster, connected, quorum_size)
        }
    }
}

/// How many members of `roster` are on the side `connected`.
fn members_among(roster: &Roster, connected: &BTreeSet<Identity>) -> usize {
    let members = roster.listed.iter();
    members.filter(|member| connected.contains(*member)).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::identity::{Address, Incarnation};
    use crate::records::cluster::Generation;

    #[test]
    fn own_rule_sees_only_members() {
        let member = |port| Identity::new(Address::new("h", port), Incarnation(1));
        let roster = Roster {
            generation: Generation(1),
            listed: vec![member(1), member(2)],
        };
        let prefers = |config: &ValidConfig, ports: &[u16]| {
            is_preferred(
                config,
                &roster,
                &ports.iter().copied().map(member).collect(),
            )
        };
        let config = Config::new(Vec::new()).validate().unwrap();
        let config = config.with_preference(|members, side| side.iter().all(|m| *m == members[1]));
        assert!(prefers(&config, &[2, 9]));
        assert!(!prefers(&config, &[1]));
        assert!(!prefers(&config, &[9]));
        assert!(prefers(&config.with_strategy(Strategy::KeepOldest), &[1]));
    }
}
