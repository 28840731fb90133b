//! Oracles: the invariants of design.md 5, one file each, and who listens to a run for them.
//!
//! [`Facts`] follow the run once for all of them: who lives, which faults are about, what the store
//! holds, each written record decoded once. An oracle says which [`kinds`] of observations it
//! listens to, so that most observations reach two or three of them.
//!
//! Each says in its head comment what it claims, within which envelope (the faults that it assumes
//! absent), and where the claim comes from.

pub mod envelope;
pub mod facts;
#[cfg(test)]
pub(crate) mod history;
pub mod kinds;
pub mod legitimacy;
pub mod records;
pub mod report;

mod agreement;
mod alone;
mod bounded;
mod bounded_repeats;
mod calm;
mod clocks;
mod converges;
mod decisions;
mod failover;
mod fenced_drivers;
mod guards;
mod hearing;
mod host;
mod host_peers;
mod keys;
mod leaving;
mod limits;
mod listing;
mod newcomers;
mod no_double_run;
mod no_lost_call;
mod no_lost_job;
pub(crate) mod no_panic;
mod no_resurrection;
mod no_resurrection_traces;
mod no_stale_effect;
mod one_cluster;
mod one_survivor;
mod owed;
mod owed_calls;
mod owed_dials;
mod owed_haste;
mod patience;
mod prompt;
mod proof;
mod read_your_writes;
mod rightful_endings;
mod rightful_exits;
mod rightful_moves;
mod rightful_moves_told;
mod sane_records;
mod says;
mod shape;
mod single_effective_singleton;
mod slots;
mod someone_survives;
mod splits;
mod splits_ears;
mod splits_in_time;
mod splits_needless;
mod taken_up;
mod who_has_seen;

use crate::engine::Ran;
use crate::trace::seen::Seen;
use doyen_core::time::Time;
use facts::Facts;

/// An invariant that does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Which invariant, by its name in design.md 5.
    pub oracle: &'static str,
    /// When it was seen.
    pub at: Time,
    /// What is wrong, in words that name members, records and calls.
    pub what: String,
    /// What stays equal when a schedule is shrunk: the invariant and the roles involved, without
    /// names, numbers and times.
    pub fingerprint: String,
}

/// One invariant.
pub trait Oracle {
    /// Its name in design.md 5.
    fn name(&self) -> &'static str;

    /// The [`kinds`] of observations that it listens to, or-ed.
    fn listens(&self) -> u32;

    /// One observation; `facts` know it already.
    ///
    /// # Errors
    /// The violation that it shows.
    fn seen(&mut self, at: Time, seen: &Seen<'_>, facts: &Facts) -> Result<(), Violation>;

    /// The run is over.
    ///
    /// # Errors
    /// The violation that only the end shows.
    fn end(&mut self, at: Time, ran: &Ran, facts: &Facts) -> Result<(), Violation> {
        let _ = (at, ran, facts);
        Ok(())
    }

    /// Whether what it waits for after the heal has come to pass; `true` for what waits for
    /// nothing.
    fn is_settled(&self) -> bool {
        true
    }

    /// What it still waits for, in words; for the verdict of a run that did not settle.
    fn waits_for(&self) -> Option<String> {
        None
    }
}

macro_rules! oracles {
    ($($name:ident: $oracle:ty,)+) => {
        /// Every oracle. Of several violations that one observation shows the first is the run's verdict, so
        /// what names a cause comes before what names a consequence.
        #[derive(Debug, Default)]
        pub struct Oracles {
            $($name: $oracle,)+
        }

        impl Oracles {
            /// All of them, in order.
            pub fn each(&self) -> impl Iterator<Item = &dyn Oracle> {
                [$(&self.$name as &dyn Oracle,)+].into_iter()
            }

            /// All of them, in order.
            pub(crate) fn each_mut(&mut self) -> impl Iterator<Item = &mut dyn Oracle> {
                [$(&mut self.$name as &mut dyn Oracle,)+].into_iter()
            }

            #[inline(always)]
            fn show(
                &mut self,
                kind: u32,
                at: Time,
                seen: &Seen<'_>,
                facts: &Facts,
            ) -> Result<(), Violation> {
                $(if self.$name.listens() & kind != 0 {
                    self.$name.seen(at, seen, facts)?;
                })+
                Ok(())
            }
        }
    };
}

oracles! {
    no_panic: no_panic::NoPanic,
    host: host::Host,
    guards: guards::Guards,
    decisions: decisions::Decisions,
    sane_records: sane_records::SaneRecords,
    single_effective_singleton: single_effective_singleton::SingleEffectiveSingleton,
    one_cluster: one_cluster::OneCluster,
    one_survivor: one_survivor::OneSurvivor,
    no_resurrection: no_resurrection::NoResurrection,
    owed: owed::Owed,
    hearing: hearing::Hearing,
    splits: splits::Splits,
    listing: listing::Listing,
    rightful_moves: rightful_moves::RightfulMoves,
    rightful_endings: rightful_endings::RightfulEndings,
    rightful_exits: rightful_exits::RightfulExits,
    someone_survives: someone_survives::SomeoneSurvives,
    agreement: agreement::Agreement,
    keys: keys::Keys,
    no_stale_effect: no_stale_effect::NoStaleEffect,
    no_double_run: no_double_run::NoDoubleRun,
    clocks: clocks::Clocks,
    slots: slots::Slots,
    no_lost_call: no_lost_call::NoLostCall,
    no_lost_job: no_lost_job::NoLostJob,
    read_your_writes: read_your_writes::ReadYourWrites,
    alone: alone::Alone,
    fenced_drivers: fenced_drivers::FencedDrivers,
    leaving: leaving::Leaving,
    failover: failover::Failover,
    taken_up: taken_up::TakenUp,
    prompt: prompt::Prompt,
    calm: calm::Calm,
    bounded: bounded::Bounded,
    newcomers: newcomers::Newcomers,
    says: says::Says,
    patience: patience::Patience,
    proof: proof::Proof,
    converges: converges::Converges,
}

impl Oracles {
    /// From now on what the runtime's own hosts owe their processes is claimed, too.
    pub const fn hosts_are_real(&mut self) {
        self.host.is_real = true;
    }

    /// One observation of this kind; `facts` know it already.
    ///
    /// # Errors
    /// The first violation that it shows.
    pub fn seen(
        &mut self,
        kind: u32,
        at: Time,
        seen: &Seen<'_>,
        facts: &Facts,
    ) -> Result<(), Violation> {
        // Of the kinds that come all the time the compiler works out who listens.
        match kind {
            kinds::BEAT => self.show(kinds::BEAT, at, seen, facts),
            kinds::MESSAGE => self.show(kinds::MESSAGE, at, seen, facts),
            kinds::TIMEOUT => self.show(kinds::TIMEOUT, at, seen, facts),
            kinds::SNAPSHOT => self.show(kinds::SNAPSHOT, at, seen, facts),
            kinds::CHANGED => self.show(kinds::CHANGED, at, seen, facts),
            kinds::SEND => self.show(kinds::SEND, at, seen, facts),
            kinds::READ => self.show(kinds::READ, at, seen, facts),
            kinds::PLAN => self.show(kinds::PLAN, at, seen, facts),
            kinds::STORE => self.show(kinds::STORE, at, seen, facts),
            _ => self.show(kind, at, seen, facts),
        }
    }
}
