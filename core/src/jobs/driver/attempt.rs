//! The attempt of a driver that owns its context: engine, jobs and life, under one fence
//! (rules W1, E2, E8).

use super::ending::{Reason, stops_on_job_error};
use super::env::{Env, look};
use super::expiry::Expiry;
use super::life::{Life, Written};
use super::listing::Scope;
use super::slots::Jobs;
use super::take::{Standing, is_stopping, standing};
use crate::input::Ticket;
use crate::output::{Effect, Output};
use crate::planted::planted;
use crate::records::context::{DriverPhase, LifeRecord};
use crate::records::job::JobError;
use crate::store::transaction::{CommitOutcome, Query, Snapshot, Version};
use crate::time::{SLEPT, Time};
use std::time::Duration;

/// How often everything is read again, in case that an event was lost (B1).
const RELIST: Duration = Duration::from_secs(10);
/// How long the engine may take to end; then the driver exits, and the keeper ends the engine (E4).
pub(super) const STOP_BOUND: Duration = Duration::from_secs(60);

/// The engine as the driver knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Engine {
    /// Told to start.
    Starting,
    /// Takes jobs.
    Ready {
        /// Since when.
        at: Time,
    },
    /// Told to end.
    Stopping {
        /// Since when.
        since: Time,
    },
    /// Gone.
    Ended {
        /// The listing that shows every job that was submitted before.
        listing: u64,
    },
}

impl Engine {
    pub(super) const fn is_ready(self) -> bool {
        matches!(self, Self::Ready { .. })
    }

    /// Whether it is there and was not told to end.
    const fn is_up(self) -> bool {
        matches!(self, Self::Starting | Self::Ready { .. })
    }
}

/// How an attempt is over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// The fence is lost, or nobody hears the driver.
    Lost(String),
    /// Everything is stored.
    Done,
}

/// The attempt.
#[derive(Clone, Debug)]
pub(super) struct Attempt {
    pub(super) jobs: Jobs,
    pub(super) engine: Engine,
    pub(super) reason: Option<Reason>,
    pub(super) stop_on_error: bool,
    pub(super) life: Life,
    /// When the context was taken.
    pub(super) began: Time,
    /// The expiry of the lease that the keeper knows.
    pub(super) lease_told: Option<Time>,
    fence: Version,
    /// The first read that was sent after the context was taken.
    reads_from: u64,
    relist_at: Time,
    idle_asked: bool,
    expiry: Expiry,
}

impl Attempt {
    /// The context is taken: start its engine, unless it is to stop already.
    pub(super) fn begin(fence: Version, life: Life, env: &mut Env) -> Self {
        let context = env.context().cloned();
        let settings = context.as_ref().map_or("{}", |one| one.settings.as_str());
        let stop_on_error = stops_on_job_error(settings).unwrap_or_else(|error| {
            let id = env.launch.context.clone();
            env.warn(format!(
                "settings of context {id} are not a JSON object: {error}"
            ));
            false
        });
        let mut attempt = Self {
            jobs: Jobs::default(),
            engine: Engine::Starting,
            reason: None,
            stop_on_error,
            life,
            began: env.now,
            lease_told: None,
            fence,
            reads_from: env.records.mark(),
            relist_at: env.now.after(RELIST),
            idle_asked: false,
            expiry: Expiry::new(env),
        };
        let listing = env.listing.mark();
        let has_lease = attempt.keep_lease(env).is_none();
        match context {
            Some(context) if has_lease && !is_stopping(&context) => {
                let context = Box::new(context);
                env.outbox
                    .push(Output::Effect(Effect::StartEngine { context }));
            }
            Some(_) | None => {
                attempt.engine = Engine::Ended { listing };
                attempt.reason = Some(Reason::Asked);
            }
        }
        attempt
    }

    /// Takes a read of context, owner and life.
    pub(super) fn observe(&mut self, found: &Snapshot, read: u64, env: &mut Env) -> Option<Fate> {
        if read < self.reads_from {
            return None;
        }
        let fate = self.fence(found, env).or_else(|| context_over(found, env));
        planted!(DriverIgnoresFence if fate.is_some() => return None);
        if fate.is_some() {
            return self.soften(fate);
        }
        let key = env.keys.life.clone();
        match look::<LifeRecord>(found, &key, "a driver's status") {
            Ok(Some(life)) => fate_of(self.life.observe(life, read, env)),
            Ok(None) => Some(Fate::Lost(format!("`{key}` is gone"))),
            Err(error) => {
                env.warn_of(&key, error.to_string());
                None
            }
        }
    }

    /// Takes a read of these jobs.
    pub(super) fn list(
        &mut self,
        found: &Snapshot,
        read: u64,
        scope: &Scope,
        env: &mut Env,
    ) -> Option<Fate> {
        let fate = self.fence(found, env);
        if fate.is_none() {
            self.jobs.observe(found, read, scope, env);
        }
        self.soften(fate)
    }

    /// The holder ends an attempt once it read that it is over: what was to be said was said.
    fn soften(&self, fate: Option<Fate>) -> Option<Fate> {
        fate.map(|fate| {
            if self.life.says_ended() {
                Fate::Done
            } else {
                fate
            }
        })
    }

    /// A fence that a read shows lost is lost: every read is a barrier (W1, B2).
    fn fence(&mut self, found: &Snapshot, env: &mut Env) -> Option<Fate> {
        let standing = standing(&env.launch, &env.keys.owner, found);
        planted!(DriverIgnoresFence if matches!(standing, Ok(Standing::Free(_) | Standing::Lost(_))) =>
            return None);
        match standing {
            Ok(Standing::Mine(version)) => {
                self.fence = version;
                None
            }
            Ok(Standing::Free(_)) => {
                let context = &env.launch.context;
                Some(Fate::Lost(format!(
                    "the attempt of context {context} was ended"
                )))
            }
            Ok(Standing::Lost(why)) => Some(Fate::Lost(why)),
            Err(error) => {
                let key = env.keys.owner.clone();
                env.warn_of(&key, error.to_string());
                None
            }
        }
    }

    /// Takes the answer to a commit.
    pub(super) fn committed(
        &mut self,
        ticket: Ticket,
        outcome: &CommitOutcome,
        env: &mut Env,
    ) -> Option<Fate> {
        if self.jobs.committed(ticket, outcome, env) {
            return None;
        }
        let written = self.life.committed(ticket, outcome, env)?;
        fate_of(written)
    }

    /// Ends the context for this reason, unless it is ending already.
    pub(super) fn stop(&mut self, reason: Reason, env: &mut Env) {
        if self.reason.is_some() {
            return;
        }
        self.reason = Some(reason);
        if self.engine.is_up() {
            self.engine = Engine::Stopping { since: env.now };
            env.outbox.push(Output::Effect(Effect::StopEngine));
        }
    }

    /// The engine is gone.
    pub(super) fn engine_ended(&mut self, error: Option<JobError>, env: &mut Env) {
        if matches!(self.engine, Engine::Ended { .. }) {
            return;
        }
        let silent = || JobError::new("doyen.EngineEnded", "The engine ended without being asked");
        let reason = self
            .reason
            .get_or_insert_with(|| Reason::EngineDied(error.unwrap_or_else(silent)));
        let listing = env.listing.mark();
        self.engine = Engine::Ended { listing };
        self.jobs.end_all(reason, env);
    }

    /// Decides and writes; tells when the attempt is over.
    pub(super) fn pump(
        &mut self,
        heard: Option<Time>,
        is_quiet: bool,
        env: &mut Env,
    ) -> Option<Fate> {
        if env.now >= self.alone_at(heard, env) {
            let last = env.now.since(self.last_sign(heard)).as_secs();
            return Some(Fate::Lost(format!(
                "neither the store nor a server has confirmed this driver for {last} s"
            )));
        }
        if let Some(why) = self.keep_lease(env) {
            return Some(Fate::Lost(why));
        }
        if env.now >= self.relist_at {
            self.relist_at = env.now.after(RELIST);
            env.records.mark();
            env.listing.mark();
        }
        let before = self.engine;
        self.look_for_reasons(env);
        self.time_out_restart(env);
        // Thousands of jobs may wait, and several events tell of each new one.
        let is_settled = is_quiet && before == self.engine;
        if !is_settled {
            self.jobs.decide(self.engine, self.reason.as_ref(), env);
        }
        self.conclude(env);
        let takes_jobs =
            self.engine.is_ready() && self.reason.is_none() && !self.expiry.is_due(env.now);
        let queue = takes_jobs.then_some(self.jobs.queue);
        self.life.pump(self.fence, queue, &mut self.jobs.room, env);
        if !is_settled {
            self.jobs.write(self.fence, env);
        }
        None
    }

    fn look_for_reasons(&mut self, env: &mut Env) {
        let Some(context) = env.context() else {
            return;
        };
        let adhoc = context.adhoc;
        if is_stopping(context) {
            self.stop(Reason::Asked, env);
        } else if adhoc && self.jobs.settled {
            self.stop(Reason::AdhocDone, env);
        } else if let Some(at) = self.idle_at(env)
            && env.now >= at
        {
            let listed = env.listing.answered().is_some_and(|one| one.sent >= at);
            if listed {
                self.stop(Reason::AdhocDone, env);
            } else if !std::mem::replace(&mut self.idle_asked, true) {
                env.listing.mark();
            }
        }
        let is_idle = self.engine.is_ready() && self.jobs.table.is_empty();
        planted!(ExpiresWhileBusy => let is_idle = self.engine.is_ready());
        if self
            .expiry
            .has_expired(is_idle, self.life.offers_credits(), env)
        {
            self.stop(Reason::Expired, env);
        }
        if let Engine::Stopping { since } = self.engine
            && env.now >= since.after(STOP_BOUND)
        {
            let bound = STOP_BOUND.as_secs();
            env.warn(format!(
                "the engine did not end within {bound} s of being told to: the keeper will end it"
            ));
            self.engine_ended(None, env);
        }
    }

    /// When an ad-hoc context that got no job is over.
    fn idle_at(&self, env: &Env) -> Option<Time> {
        let adhoc = env.context().is_some_and(|one| one.adhoc);
        match self.engine {
            Engine::Ready { at } if adhoc && !self.jobs.seen => {
                Some(at.after(env.config.times().adhoc_idle))
            }
            Engine::Ready { .. }
            | Engine::Starting
            | Engine::Stopping { .. }
            | Engine::Ended { .. } => None,
        }
    }

    /// Says that the context is over, once every job of it is.
    fn conclude(&mut self, env: &Env) {
        if let (Engine::Ended { listing }, Some(reason)) = (self.engine, &self.reason) {
            let listed = env
                .listing
                .answered()
                .is_some_and(|one| one.number >= listing);
            let stored = self.jobs.table.is_empty();
            planted!(EndsBeforeStored => let stored = true);
            let hands_over = reason.is_restartable(env);
            let is_done = (listed && stored) || (hands_over && self.jobs.are_handed_over());
            if is_done && !self.life.says_ended() {
                if !hands_over {
                    self.life.decline_restart();
                }
                self.life.say(reason.phase());
            }
        }
    }

    /// The engine is ready for jobs.
    pub(super) fn engine_ready(
        &mut self,
        application_id: Option<String>,
        url: Option<String>,
        env: &Env,
    ) {
        if self.engine == Engine::Starting {
            self.engine = Engine::Ready { at: env.now };
            self.life.say(DriverPhase::Ready {
                application_id,
                url,
            });
        }
    }

    /// When it last gave a sign that was confirmed, by the time of its sending (E8).
    fn last_sign(&self, heard: Option<Time>) -> Time {
        self.life.stamped().max(heard.unwrap_or_default())
    }

    /// Nobody could confirm it while it slept: then it first asks store and servers, for a moment. That is
    /// no longer than the fifth by which it gives up before its holder does.
    fn alone_at(&self, heard: Option<Time>, env: &Env) -> Time {
        let fifth = env.config.times().driver_lost_after / 5;
        let alone = self.last_sign(heard).after(fifth.saturating_mul(4));
        let woke = env.woke.map(|woke| woke.after(fifth.min(SLEPT)));
        woke.map_or(alone, |asked| alone.max(asked))
    }

    /// What a read of the jobs asks: them, the fence, and what became of those that are in doubt.
    pub(super) fn listing(&mut self, scope: &Scope, env: &Env) -> Query {
        let owner = env.keys.owner.clone();
        match scope {
            Scope::Page(page) => {
                let mut query = Query::keys([owner]);
                query.pages.insert(env.keys.jobs.clone(), page.clone());
                query
            }
            Scope::Named(named) => {
                self.jobs.asked = self.jobs.in_doubt();
                let done = self.jobs.asked.iter().map(|id| env.layout.done(id));
                let live = named.union(&self.jobs.asked).map(|id| env.keys.job(id));
                Query::keys(done.chain(live).chain([owner]))
            }
        }
    }

    /// The times at which something is to be done.
    pub(super) fn timers(&self, heard: Option<Time>, env: &Env) -> [Option<Time>; 5] {
        let stop = match self.engine {
            Engine::Stopping { since } => Some(since.after(STOP_BOUND)),
            Engine::Starting | Engine::Ready { .. } | Engine::Ended { .. } => None,
        };
        [
            Some(self.alone_at(heard, env)),
            Some(self.relist_at),
            self.life.due(),
            self.idle_at(env)
                .into_iter()
                .chain(self.expiry.due())
                .filter(|at| *at > env.now)
                .min(),
            stop,
        ]
    }
}

fn fate_of(written: Written) -> Option<Fate> {
    (written == Written::Ended).then_some(Fate::Done)
}

/// A context that is final or gone has no attempt any more. The desk has read it in this snapshot,
/// unless it cannot be read.
fn context_over(found: &Snapshot, env: &Env) -> Option<Fate> {
    let key = &env.keys.context;
    let Some(stored) = found.records.get(key) else {
        return Some(Fate::Lost(format!("`{key}` is gone")));
    };
    let context = env.read.as_ref().filter(|read| read.is_of(stored))?;
    let state = context.value.state;
    state
        .is_final()
        .then(|| Fate::Lost(format!("`{key}` is {}", state.name())))
}
