//! What each server's split-brain strategy promises. Implemented independently of core, so that a
//! bug there cannot hide itself.

use crate::schedule::model::Schedule;
use crate::schedule::settings::strategy_of;
use doyen_core::config::Strategy;
use doyen_core::identity::Identity;
use doyen_core::records::cluster::Roster;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

/// A user's rule for the preferred side: see `ValidConfig::with_preference`.
pub(crate) type Rule = Arc<dyn Fn(&[Identity], &BTreeSet<Identity>) -> bool + Send + Sync>;

/// Such a rule, and the servers that follow it.
#[derive(Clone)]
pub(crate) struct OwnRule {
    pub(crate) servers: BTreeSet<String>,
    pub(crate) prefers: Rule,
}

// A rule is a pure function, and `Facts` was released with these traits.
impl UnwindSafe for OwnRule {}
impl RefUnwindSafe for OwnRule {}

impl fmt::Debug for OwnRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OwnRule").field(&self.servers).finish()
    }
}

/// The strategies of a run.
#[derive(Clone, Debug)]
pub(crate) struct Strategies {
    by_server: BTreeMap<String, Strategy>,
    down_if_alone: bool,
    pub(crate) own: Option<OwnRule>,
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
            own: None,
        }
    }

    /// Whether the strategy of `server` prefers this side of `roster`.
    pub(crate) fn prefers(&self, server: &str, roster: &Roster, side: &BTreeSet<Identity>) -> bool {
        let members = roster.listed.iter();
        let (here, elsewhere): (Vec<_>, Vec<_>) = members.partition(|member| side.contains(member));
        if let Some(own) = self.own.as_ref().filter(|own| own.servers.contains(server)) {
            let side: BTreeSet<_> = here.into_iter().cloned().collect();
            return !side.is_empty() && (own.prefers)(&roster.listed, &side);
        }
        let strategy = self.by_server.get(server).copied().unwrap_or_default();
        if let Some(quorum_size) = strategy.quorum_size() {
            return here.len() >= quorum_size.get();
        }
        if strategy == Strategy::KeepMajority {
            let lowest =
                |side: &[&Identity]| side.iter().map(|member| member.address.clone()).min();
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

    /// Whether all servers agree which side stays if one member is isolated, and never
    /// prefer that member to two others.
    pub(crate) fn spare_the_rest(&self, roster: &Roster) -> bool {
        if self.own.as_ref().is_some_and(|own| !own.servers.is_empty()) {
            let all: BTreeSet<_> = roster.listed.iter().cloned().collect();
            let yields = |server: &str, member: &Identity| {
                let alone = BTreeSet::from([member.clone()]);
                !self.prefers(server, roster, &alone)
                    && self.prefers(server, roster, &(&all - &alone))
            };
            return self
                .by_server
                .keys()
                .all(|server| all.iter().all(|member| yields(server, member)));
        }
        let members = roster.listed.len();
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
