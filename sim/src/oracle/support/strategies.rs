//! What each server's split-brain strategy promises. Implemented independently of core, so that a
//! bug there cannot hide itself.

use crate::schedule::model::Schedule;
use crate::schedule::settings::strategy_of;
use doyen_core::config::Strategy;
use doyen_core::identity::Identity;
use doyen_core::records::cluster::Roster;
use std::collections::{BTreeMap, BTreeSet};

/// The strategies of a run.
#[derive(Clone, Debug)]
pub(crate) struct Strategies {
    by_server: BTreeMap<String, Strategy>,
    down_if_alone: bool,
}

impl Strategies {
    pub(crate) fn new(schedule: &Schedule, down_if_alone: bool) -> Self {
        // A schedule with a wrong strategy is refused before it runs.
        let by_server = schedule.servers.iter().map(|server| {
            let strategy = strategy_of(&schedule.settings, Some(&server.settings));
            (server.name.clone(), strategy.unwrap_or_default())
        });
        Self {
            by_server: by_server.collect(),
            down_if_alone,
        }
    }

    /// Whether the strategy of `server` prefers this side of `roster`.
    pub(crate) fn prefers(&self, server: &str, roster: &Roster, side: &BTreeSet<Identity>) -> bool {
        let members = roster.listed.iter();
        let (here, elsewhere): (Vec<_>, Vec<_>) = members.partition(|member| side.contains(member));
        let strategy = self.by_server.get(server).copied().unwrap_or_default();
        if let Some(quorum_size) = strategy.quorum_size() {
            return here.len() >= quorum_size.get();
        }
        if strategy == Strategy::KeepMajority {
            let lowest = |side: &[&Identity]| side.iter().map(|one| one.address.clone()).min();
            let wins_tie = here.len() == elsewhere.len() && lowest(&here) < lowest(&elsewhere);
            return here.len() > elsewhere.len() || wins_tie;
        }
        // Keep-oldest: the side with the oldest member, unless that member is alone against two or
        // more; then the side with all the others.
        let yields = self.down_if_alone && roster.listed.len() >= 3;
        match roster.listed.first() {
            Some(oldest) if side.contains(oldest) => here.len() > 1 || !yields,
            Some(_) => yields && elsewhere.len() == 1,
            None => false,
        }
    }

    /// Whether all servers agree which side stays if one of so many members is isolated, and never
    /// prefer that member to two others.
    pub(crate) fn spare_the_rest(&self, members: usize) -> bool {
        let first = self.by_server.values().next();
        // Of two members, keep-oldest and keep-majority may each prefer another one.
        let agree = members > 2 || self.by_server.values().all(|other| Some(other) == first);
        agree
            && self.by_server.values().all(|strategy| {
                strategy.quorum_size().map_or(
                    *strategy == Strategy::KeepMajority || self.down_if_alone,
                    |size| (2..members).contains(&size.get()),
                )
            })
    }
}
