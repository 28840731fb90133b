//! Keeps the pools of warm spares full, and hands spares out (rules P).
//!
//! | the slot's context | the holder |
//! |---|---|
//! | none | creates a spare, once the slot's back-off is over |
//! | none, after three spares in a row that refused to start warm | nothing, until it gets pools again |
//! | a spare whose driver is ready | leaves it `STARTED`; gives it to a creation of the same fit |
//! | a spare that no pool of this server wants, or an old one | stops it |
//! | a spare that ends during its hand-out | launches its owner's context once more |
//!
//! A spare is a context with the mark `spare` in its record, and is launched, watched and ended
//! like any other. A *fit* is a digest of the settings that are fixed when a context starts, and of
//! what a driver takes from its server. The server that takes a creation adds the fit to its
//! settings. The holder compares only fits, so servers that disagree about a template never cause a
//! wrong hand-out.
//!
//! # Rules
//!
//! **P1** Each server has its own configuration of pools, and only the holder's counts. A pool of
//! size N has the N names `~spare-POOL-1` to `~spare-POOL-N`, so by C3 it never has more spares.
//! The holder creates a context for each free name, under its fence and without a context
//! operation. Launches of one name are 2 s apart, doubling up to 5 min, until a spare is handed out
//! or has lived that long. A start whose driver says `unclaimed` has 10 minutes, or
//! `context-init-timeout` if longer.
//!
//! **P2** The holder gives a creation a spare of the same fit whose driver is ready, is connected
//! and has sent a heartbeat lately. One transaction, guarded by the version of the spare's record,
//! accepts the creation, frees the spare's name, takes the new name, and replaces the mark with the
//! owner and the settings. The context keeps its id, which the operation then names. A Livy session
//! replaces the id in its own record before any other step.
//!
//! **P3** A spare stays `STARTED`, so no job is written for it (J1). Its driver's status says
//! `unclaimed` until the driver has read the hand-out and taken the owner's settings. The write
//! that removes this mark also declares the lease of a restart policy (E7), which counts from
//! before that write. Only then is the context `RUNNING` and the creation settled.
//! `context-init-timeout` counts from the hand-out.
//!
//! **P4** The holder stops a spare whose name or fit is in none of its pools, at the earliest 5 s
//! after it got the singleton. It stops the oldest spare of a full pool when that is past its
//! maximum age.
//!
//! **P6** If the driver reports its end or is proved dead (E3) after the hand-out, while the
//! context is still `STARTED`, no job was written for it. One transaction clears the owner as in
//! J5, sets the mark `lost_spare` and records a launch. The mark allows that once. It is no
//! restart, but E14 ends the spare's executors. If all servers are drained, the creation fails.
//!
//! **P7** A spare for an application refuses to start warm if its JVM finds that a run would differ
//! from a cold one. After three such ends in a row, the holder creates no further spare of that
//! name. The count is in its memory, and begins again when its server gives it pools, as after a
//! reload. Any other failure may pass by itself, so it only has the back-off of P1.
//!
//! # Beside older releases
//!
//! A holder from before spares neither fills a pool nor hands out. It makes a ready spare
//! `RUNNING`; such a spare may have had jobs, so the next holder stops it. A driver of that age
//! never says `unclaimed`, so its spare is never handed out and runs into `context-init-timeout`.
//!
//! A holder of 0.4.0 fails the creation instead of applying P6. If a driver of 0.4.0 takes the new
//! launch, it leaves the spare's idle executors to the cluster manager, and the context's stored
//! Spark configuration stays the spare's.
//!
//! Until its hand-out, a spare for an application has `doyen.engine = warm-application`. A driver
//! of 0.4.0 refuses that, and so never runs an application with the settings of a pool. A server of
//! 0.4.0 gives an application no fit.

use super::calls::{accept_creation, new_context, stopping, take_name};
use super::contexts::ContextRecords;
use super::{Contacts, Supervisor};
use crate::identity::{CallId, ContextId, derived_id};
use crate::jobs::purpose::NodeHandle;
use crate::output::ClusterEvent;
use crate::planted::planted;
use crate::records::call::{CallOperation, CallRecord};
use crate::records::context::{ContextRecord, ContextState};
use crate::records::job::JobError;
use crate::records::layout::Layout;
use crate::records::spare::{HandOut, NOBODY, Pool, REFUSALS_MAX, Spare, fit_of, slot_names};
use crate::store::Versioned;
use crate::store::own::encode;
use crate::store::transaction::{Transaction, Version};
use crate::time::Time;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The back-off after a slot's first launch. It doubles with each further launch.
const BACKOFF_MIN: Duration = Duration::from_secs(2);
const BACKOFF_MAX: Duration = Duration::from_secs(300);
/// The delay before a spare is replaced: a start would compete for CPU with that spare's first
/// jobs.
const REFILL_DELAY: Duration = Duration::from_secs(2);
/// A new holder stops no spare for this long: a server that has just started may not have its pools
/// yet.
const GRACE: Duration = Duration::from_secs(5);
/// A spare whose driver has missed this many heartbeats is not handed out.
const HEARTBEATS_MISSED_MAX: u32 = 3;

type Context = Arc<Versioned<ContextRecord>>;

/// The holder's in-memory state about spares. A new holder starts without it.
#[derive(Clone, Debug, Default)]
pub(super) struct Spares {
    /// When this server acquired the singleton.
    pub(super) since: Time,
    slots: BTreeMap<String, Slot>,
    /// The last spares of each name, while all of them have refused to start warm (P7).
    refused: BTreeMap<String, BTreeSet<ContextId>>,
    /// The spares that could be handed out when this step began, oldest first.
    ready: Vec<(Spare, Context)>,
    /// The event to emit once the decision about a creation is committed.
    events: BTreeMap<CallId, ClusterEvent>,
    /// The spare created last, until it is read back or the given time has passed.
    unread: Option<(ContextId, Time)>,
}

/// The back-off state of one slot (one spare name) of a pool.
#[derive(Clone, Debug, Default)]
struct Slot {
    fit: String,
    /// Launches since this slot's spare was last handed out or ran for a long time.
    launches: u32,
    not_before: Time,
}

impl Slot {
    fn launched(&mut self, now: Time) {
        if now >= self.not_before.after(BACKOFF_MAX) {
            self.launches = 0;
        }
        let backoff = BACKOFF_MIN.saturating_mul(2_u32.saturating_pow(self.launches));
        self.not_before = now.after(backoff.min(BACKOFF_MAX));
        self.launches = self.launches.saturating_add(1);
    }
}

impl Spares {
    /// Handles the outcome of this call's decision. Returns the event to emit if it was committed.
    pub(super) fn answered(&mut self, call: &CallId) -> Option<ClusterEvent> {
        self.events.remove(call)
    }

    /// Whether a spare is being created, and so missing from the holder's view.
    pub(super) const fn is_creating(&self) -> bool {
        self.unread.is_some()
    }

    fn is_promised(&self, id: &ContextId) -> bool {
        let mut events = self.events.values();
        events
            .any(|event| matches!(event, ClusterEvent::SpareTaken { context, .. } if context == id))
    }

    /// Resets the back-off of a slot whose spare did not fail, and delays its refill until
    /// `not_before`.
    fn vacate(&mut self, name: &str, not_before: Time) {
        self.refused.remove(name);
        if let Some(slot) = self.slots.get_mut(name) {
            (slot.launches, slot.not_before) = (0, not_before);
        }
    }
}

impl Supervisor {
    /// Sets the pools of this server's configuration. They apply while it holds the singleton (P1).
    pub(crate) fn set_pools(&mut self, pools: Vec<Pool>) {
        self.pools = pools.into();
        self.spares.refused.clear();
        self.has_changes = true;
    }

    pub(super) fn find_ready_spares(&mut self, node: &NodeHandle<'_>, drivers: &Contacts) {
        let silence = node
            .times()
            .driver_heartbeat_interval()
            .saturating_mul(HEARTBEATS_MISSED_MAX);
        let ids = Vec::from_iter(&self.view.spares);
        planted!(SpareGivenTwice => let ids = Vec::from_iter(self.view.contexts.keys()));
        let ready = ids.into_iter().filter_map(|id| {
            let context = self.view.contexts.get(id)?;
            let spare = context.value.spare();
            planted!(SpareGivenTwice => let spare = spare.or_else(|| {
                let pool = context.value.hand_out()?.pool;
                let fit = fit_of(&context.value.settings)?;
                Some(Spare { pool, fit })
            }));
            let spare = spare.filter(|_| self.drains.of(&context.value).is_none())?;
            let status = &self.view.statuses.get(id)?.value;
            let driver = self.view.owners.get(id)?.value.owner.as_ref()?.driver;
            let contact = drivers.get(driver)?;
            let progress = self.progress.get(id)?;
            let is_alive = contact.linked && node.now() < contact.last_heartbeat.after(silence);
            let is_avoided = |server| self.placer.broken.avoids(server, &context.value, node.now());
            if context.value.server().is_some_and(is_avoided) {
                return None;
            }
            let is_ready = context.value.is_ready_spare(status);
            planted!(SpareGivenTwice if !context.value.is_spare() => let is_ready = status.is_unclaimed());
            (is_ready && is_alive && progress.is_undisturbed()).then(|| (spare, Arc::clone(context)))
        });
        self.spares.ready = ready.collect();
    }

    /// The spare that a requested context gets (P2).
    pub(super) fn spare_for(
        &self,
        node: &NodeHandle<'_>,
        requested: &ContextRecord,
    ) -> Option<(Spare, Context)> {
        let fit = fit_of(&requested.settings)?;
        let ready = self.spares.ready.iter();
        let mut ready =
            ready.filter(|(_, spare)| self.has_room_for_spare(node, requested, &spare.value));
        let found = ready.find(|(spare, context)| {
            planted!(SpareOfOtherFit => return !self.spares.is_promised(&context.value.id));
            spare.fit == fit && !self.spares.is_promised(&context.value.id)
        });
        found.cloned()
    }

    /// Notes that a creation starts a context of its own, on a site with pools.
    pub(super) fn note_cold_start(&mut self, call: &CallRecord) {
        if let Some(fit) = fit_of_creation(&call.operation) {
            let pool = self.pools.iter().find(|pool| pool.fit == fit);
            let event = ClusterEvent::SpareMissed {
                context: ContextId::new(call.id.as_str()),
                pool: pool.map(|pool| pool.name.clone()),
            };
            self.spares.events.insert(call.id.clone(), event);
        }
    }

    /// P2: one transaction accepts the creation and gives the spare its name, owner and settings.
    /// The creation is settled when the driver has confirmed them (P3).
    pub(super) fn hand_out(
        &mut self,
        node: &NodeHandle<'_>,
        transaction: Transaction,
        layout: &Layout,
        call: &Versioned<CallRecord>,
        (Spare { pool, .. }, spare): (Spare, Context),
    ) -> Option<Transaction> {
        let CallOperation::CreateContext {
            name,
            settings,
            adhoc,
        } = &call.value.operation
        else {
            return None;
        };
        let id = &spare.value.id;
        let mut record = ContextRecord {
            name: name.clone(),
            settings: settings.clone(),
            adhoc: *adhoc,
            user: call.value.user.clone(),
            started: node.store_time(),
            key: call.value.key.clone().filter(|_| *adhoc),
            ..spare.value.clone()
        };
        // The hosts that the spare has left are not its owner's: E14 has ended what ran there.
        record.clear_failed_hosts();
        record.set_hand_out(&HandOut {
            pool: pool.clone(),
            call: call.value.id.clone(),
        });
        let slot = layout.context_name(&spare.value.name);
        let transaction = take_name(transaction, layout.context_name(name), id)
            .put(layout.context(id), encode(&record), spare.version)
            .delete(slot, Version(0));
        let event = ClusterEvent::SpareTaken {
            context: id.clone(),
            pool,
        };
        self.spares.events.insert(call.value.id.clone(), event);
        self.spares
            .vacate(&spare.value.name, node.now().after(REFILL_DELAY));
        Some(accept_creation(node, transaction, layout, call, id.clone()))
    }

    /// P6: whether a driver that has ended or died was a spare during its first hand-out.
    pub(super) fn is_lost_spare(&self, records: &ContextRecords) -> bool {
        let context = &records.context.value;
        context.state == ContextState::Started
            && context.hand_out().is_some()
            && !context.has_lost_spare()
            && !self.drains.forbids_launch(&context.settings)
    }

    /// Launches the context of a lost spare once more. No job was written for it yet (J1).
    pub(super) fn replace_lost_spare(
        &mut self,
        node: &mut NodeHandle<'_>,
        records: &ContextRecords,
    ) {
        let id = &records.context.value.id;
        let mut records = records.clone();
        Arc::make_mut(&mut records.context).value.set_lost_spare();
        let text = format!("context {id} is launched again: its spare ended during the hand-out");
        self.supersede(node, id, &records, Some(ClusterEvent::Warning { text }));
    }

    /// Counts the refusals of a name's spares (P7). It may be called several times for one end.
    pub(super) fn note_spare_end(&mut self, node: &mut NodeHandle<'_>, context: &ContextRecord) {
        let Some(spare) = context.spare() else {
            return;
        };
        let is_wanted = |pool: &Pool| pool.name == spare.pool && pool.fit == spare.fit;
        let error = context.error.as_ref();
        let name = &context.name;
        if !error.is_some_and(JobError::is_refusal_of_spare) || !self.pools.iter().any(is_wanted) {
            self.spares.refused.remove(name);
            return;
        }
        let refused = self.spares.refused.entry(name.clone()).or_default();
        if refused.insert(context.id.clone()) && refused.len() == REFUSALS_MAX {
            let text = format!(
                "{name} is not started again until the configuration is reloaded: it has refused \
                 to start warm {REFUSALS_MAX} times, and GET /spares shows why"
            );
            node.event(ClusterEvent::Warning { text });
        }
    }

    /// Creates the spares that are missing, and stops those that are not wanted (P1, P4).
    pub(super) fn keep_pools(&mut self, node: &mut NodeHandle<'_>) {
        let spares = self.view.spares.iter();
        let spares = spares.filter_map(|id| self.view.contexts.get(id));
        let mut spares: BTreeMap<String, Context> = spares
            .map(|context| (context.value.name.clone(), Arc::clone(context)))
            .collect();
        let now = node.now();
        let contexts = &self.view.contexts;
        self.spares
            .unread
            .take_if(|(id, until)| contexts.contains_key(id) || now >= *until);
        let mut names = BTreeSet::new();
        let mut unwanted = Vec::new();
        for pool in Arc::clone(&self.pools).iter() {
            let mut kept = Vec::new();
            for name in slot_names(&pool.name, pool.size) {
                match spares.remove(&name) {
                    None => self.fill(node, pool, &name),
                    Some(spare) if self.drains.of(&spare.value).is_some() => unwanted.push(spare),
                    Some(spare) if is_of(pool, &spare.value) => kept.push(spare),
                    Some(spare) => unwanted.push(spare),
                }
                names.insert(name);
            }
            unwanted.extend(self.too_old(node, pool, kept));
        }
        self.spares.slots.retain(|name, _| names.contains(name));
        planted!(SparesOutliveTheirPool => spares.clear());
        for spare in unwanted.into_iter().chain(spares.into_values()) {
            self.stop_spare(node, &spare);
        }
    }

    /// The oldest spare, if it is past the maximum age and the whole pool is ready, so that the
    /// pool keeps serving.
    fn too_old(&self, node: &NodeHandle<'_>, pool: &Pool, kept: Vec<Context>) -> Option<Context> {
        let is_ready = |spare: &&Context| {
            self.spares
                .ready
                .iter()
                .any(|(_, ready)| ready.value.id == spare.value.id)
        };
        let is_full = u32::try_from(kept.iter().filter(is_ready).count()) == Ok(pool.size);
        let oldest = kept.into_iter().min_by_key(|spare| spare.value.started)?;
        (is_full && node.store_time() >= oldest.value.started.after(pool.max_age)).then_some(oldest)
    }

    /// Creates a spare. Only one is created at a time, so that limits and placement see the
    /// previous one.
    fn fill(&mut self, node: &mut NodeHandle<'_>, pool: &Pool, name: &str) {
        let refusals = self.spares.refused.get(name).map_or(0, BTreeSet::len);
        planted!(RefusedSparesStartAgain => let refusals = 0);
        if refusals >= REFUSALS_MAX {
            return;
        }
        let slot = self.spares.slots.entry(name.to_owned()).or_default();
        if slot.fit != pool.fit {
            *slot = Slot::default();
            slot.fit.clone_from(&pool.fit);
        }
        let due = slot.not_before;
        planted!(SparesWithoutBackOff => let due = Time::ZERO);
        if node.now() < due {
            return self.wake(due);
        }
        let creation = CallOperation::CreateContext {
            name: name.to_owned(),
            settings: pool.settings.clone(),
            adhoc: false,
        };
        if self.spares.is_creating() || self.limit_against(node, &creation).is_some() {
            return;
        }
        let (Some(layout), Some(transaction)) = (node.layout(), node.fenced()) else {
            return;
        };
        let id = ContextId::new(derived_id(node.store_time().0, &transaction.id.0));
        let mut record = ContextRecord {
            id: id.clone(),
            name: name.to_owned(),
            settings: pool.settings.clone(),
            adhoc: false,
            user: NOBODY.to_owned(),
            state: ContextState::Started,
            intent: None,
            ending: None,
            started: node.store_time(),
            ended: None,
            given_up: None,
            error: None,
            application_id: None,
            url: None,
            key: None,
            rest: Default::default(),
        };
        record.set_spare(&Spare {
            pool: pool.name.clone(),
            fit: pool.fit.clone(),
        });
        let transaction = new_context(self, node, transaction, &layout, record);
        self.spares
            .slots
            .entry(name.to_owned())
            .or_default()
            .launched(node.now());
        self.spares.unread = Some((id.clone(), node.now().after(BACKOFF_MIN)));
        self.commit_context(node, &id, transaction);
    }

    fn stop_spare(&mut self, node: &mut NodeHandle<'_>, spare: &Context) {
        let id = &spare.value.id;
        let now = node.now();
        let is_ending = spare.value.state == ContextState::Stopping || spare.value.ending.is_some();
        let is_promised = self.spares.is_promised(id);
        let progress = self.progress(id);
        if is_ending || is_promised || progress.commit.is_in_flight() {
            return;
        }
        let retry_at = progress.retry_at;
        let due = self.spares.since.after(GRACE).max(retry_at);
        if now < due {
            return self.wake(due);
        }
        let owner = self.view.owners.get(id).cloned();
        let (Some(owner), Some(layout), Some(transaction)) = (owner, node.layout(), node.fenced())
        else {
            return;
        };
        let record = stopping(node, &spare.value, &owner.value);
        let transaction = transaction.check(layout.owner(id), owner.version).put(
            layout.context(id),
            encode(&record),
            spare.version,
        );
        self.spares.vacate(&spare.value.name, now);
        self.commit_context(node, id, transaction);
    }
}

/// Whether a spare matches its pool. A `RUNNING` spare does not: only a holder of an older release
/// sets that state, and the spare may then have run jobs.
fn is_of(pool: &Pool, context: &ContextRecord) -> bool {
    context.state != ContextState::Running
        && context.spare().is_some_and(|spare| spare.fit == pool.fit)
}

fn fit_of_creation(operation: &CallOperation) -> Option<String> {
    match operation {
        CallOperation::CreateContext { settings, .. } => fit_of(settings),
        CallOperation::DeleteContext { .. } => None,
    }
}

#[cfg(debug_assertions)]
impl Spares {
    pub(super) fn awaited_calls(&self) -> impl Iterator<Item = &CallId> {
        self.events.keys()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn back_off_doubles_and_resets() {
        let mut slot = Slot::default();
        let pauses = [(); 10].map(|()| {
            let now = slot.not_before;
            slot.launched(now);
            slot.not_before.since(now).as_secs()
        });
        assert_eq!(pauses, [2, 4, 8, 16, 32, 64, 128, 256, 300, 300]);
        let later = slot.not_before.after(BACKOFF_MAX);
        slot.launched(later);
        assert_eq!(slot.not_before.since(later), BACKOFF_MIN);
    }
}
