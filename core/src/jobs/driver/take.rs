//! Takes ownership of the context, unless this driver is too late (rule E2).
//!
//! | found | then |
//! | --- | --- |
//! | context absent or terminal, another intent, another owner | too late: exit |
//! | the owner is this driver | taken already, the response was lost (W4) |
//! | a record missing or unreadable | read again until `driver_take` |
//! | nobody owns it, the intent is ours | take |
//!
//! # Rules
//!
//! **E2** The driver takes its lock file, then `owner/<context>` (guarded by the intent number and
//! by the absence of an owner), and only then starts the engine. An intent that no driver took may
//! be superseded.

use super::DriverLaunch;
use super::env::{Env, Keys, read_record};
use super::status::DriverStatus;
use crate::input::Ticket;
use crate::planted::planted;
use crate::records::context::{
    ContextRecord, ContextState, DriverPhase, IntentKind, LifeRecord, Owner, OwnerRecord,
};
use crate::records::restart::Lease;
use crate::store::key::Key;
use crate::store::own::encode;
use crate::store::transaction::{CommitOutcome, Snapshot, Version};
use crate::store::{RecordError, Versioned};
use crate::time::Time;

/// The ownership of the context, as a read shows it.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Ownership {
    /// This driver owns it; the version is its fence.
    Mine(Version),
    /// Nobody owns it, and the intent is the one that launched this driver.
    Free(Box<Versioned<OwnerRecord>>),
    /// Another driver owns or owned it, or it has ended.
    Lost(String),
}

/// Reads the ownership from the owner record.
///
/// # Errors
/// The record cannot be decoded, which neither grants nor revokes the fence.
pub(super) fn ownership(
    launch: &DriverLaunch,
    key: &Key,
    found: &Snapshot,
) -> Result<Ownership, RecordError> {
    let Some(owner) = read_record::<OwnerRecord>(found, key, "an owner")? else {
        return Ok(Ownership::Lost(format!("`{key}` is gone")));
    };
    let lost = |why: String| {
        Ok(Ownership::Lost(format!(
            "context {}: {why}",
            launch.context
        )))
    };
    let is_superseded = owner.value.intent != launch.intent;
    planted!(TakesAnyIntent => let is_superseded = false);
    if is_superseded {
        return lost(format!(
            "its intent is {}, this driver was launched by {}",
            owner.value.intent.0, launch.intent.0
        ));
    }
    match &owner.value.owner {
        None => Ok(Ownership::Free(Box::new(owner))),
        Some(own) if own.driver == launch.identity.incarnation => {
            Ok(Ownership::Mine(owner.version))
        }
        Some(other) => {
            planted!(TakesOwned => return Ok(Ownership::Free(Box::new(owner))));
            lost(format!("driver {} owns it", other.driver))
        }
    }
}

/// Whether a context is to stop.
pub(super) fn is_stopping(context: &ContextRecord) -> bool {
    let kind = context.intent.as_ref().map(|intent| &intent.kind);
    context.state == ContextState::Stopping || matches!(kind, Some(IntentKind::Stop))
}

/// The next step of a driver that does not own its context yet.
#[derive(Clone, Debug, PartialEq)]
enum Decision {
    /// Take it, guarded by these versions.
    Take {
        context: Version,
        owner: Box<Versioned<OwnerRecord>>,
        status: Box<Versioned<LifeRecord>>,
    },
    /// This driver has already taken it.
    Mine(Version, Box<Versioned<LifeRecord>>),
    /// Too late.
    Lost(String),
}

/// Decides from what was read.
///
/// # Errors
/// A record that the decision depends on cannot be decoded.
fn decide(launch: &DriverLaunch, keys: &Keys, found: &Snapshot) -> Result<Decision, RecordError> {
    let key = &keys.context;
    let Some(context) = read_record::<ContextRecord>(found, key, "a context")? else {
        return Ok(Decision::Lost(format!("`{key}` is not there")));
    };
    if context.value.state.is_final() {
        let state = context.value.state.name();
        return Ok(Decision::Lost(format!("`{key}` is {state} already")));
    }
    let ownership = ownership(launch, &keys.owner, found)?;
    let status = read_record::<LifeRecord>(found, &keys.status, "a driver's status");
    Ok(match (ownership, status) {
        (Ownership::Lost(why), _) => Decision::Lost(why),
        (_, Err(error)) => return Err(error),
        (_, Ok(None)) => Decision::Lost(format!("`{}` is not there", keys.status)),
        (Ownership::Mine(fence), Ok(Some(status))) => Decision::Mine(fence, Box::new(status)),
        (Ownership::Free(owner), Ok(Some(status))) => Decision::Take {
            context: context.version,
            owner,
            status: Box::new(status),
        },
    })
}

/// A driver that does not own its context yet.
#[derive(Clone, Debug, Default)]
pub(super) struct Taking {
    write: Option<Write>,
    refusals: u32,
    sent: Time,
    first_sent: Option<Time>,
}

/// The transaction in flight that takes the context.
#[derive(Clone, Debug)]
struct Write {
    ticket: Ticket,
    owner: Version,
    status: Version,
    record: LifeRecord,
}

/// The result of trying to take the context.
#[derive(Clone, Debug)]
pub(super) enum TakeResult {
    /// Not yet.
    NotYet,
    /// This driver owns the context, under this fence.
    Mine(Version, Box<DriverStatus>),
    /// Too late.
    Lost(String),
}

impl Taking {
    /// Decides from a read.
    pub(super) fn observe(&mut self, found: &Snapshot, env: &mut Env) -> TakeResult {
        if self.write.is_some() {
            return TakeResult::NotYet;
        }
        env.policy = env.context().and_then(ContextRecord::restart_policy);
        match decide(&env.launch, &env.keys, found) {
            Ok(Decision::Lost(why)) => TakeResult::Lost(why),
            Ok(Decision::Mine(fence, status)) => {
                // Any of the tries may be the one that was committed (E7).
                let first = self.first_sent.filter(|_| env.policy.is_some());
                planted!(LeaseFromRead => let first = first.map(|_| env.now));
                let status = DriverStatus::taken(
                    status.value,
                    status.version,
                    first.unwrap_or(self.sent),
                    env,
                );
                TakeResult::Mine(fence, Box::new(status))
            }
            Ok(Decision::Take {
                context,
                owner,
                status,
            }) => {
                self.take(context, *owner, *status, env);
                TakeResult::NotYet
            }
            Err(error) => {
                let key = Key::new(error.key.clone());
                env.warn_of(&key, error.to_string());
                env.records.mark();
                env.store.delay(env.now);
                TakeResult::NotYet
            }
        }
    }

    fn take(
        &mut self,
        context: Version,
        owner: Versioned<OwnerRecord>,
        status: Versioned<LifeRecord>,
        env: &mut Env,
    ) {
        let launch = &env.launch;
        let keys = &env.keys;
        let driver = launch.identity.incarnation;
        let owned = OwnerRecord {
            owner: Some(Owner {
                driver,
                process: launch.process.clone(),
            }),
            ..owner.value
        };
        let mut record = LifeRecord {
            driver: Some(driver),
            phase: DriverPhase::Starting,
            count: status.value.count.saturating_add(1),
            room: 0,
            rest: status.value.rest,
        };
        record.set_compiling(false);
        record.set_job_fault(None);
        record.set_unclaimed(env.context().is_some_and(ContextRecord::is_spare));
        if let Some(policy) = &env.policy {
            record.set_lease(&Lease::new(driver, policy));
        }
        let transaction = env
            .outbox
            .transaction()
            .check(keys.context.clone(), context)
            .put(keys.owner.clone(), encode(&owned), owner.version)
            .put(keys.status.clone(), encode(&record), status.version);
        let ticket = env.outbox.commit(transaction);
        self.sent = env.now;
        self.first_sent.get_or_insert(env.now);
        self.write = Some(Write {
            ticket,
            owner: owner.version.next(),
            status: status.version.next(),
            record,
        });
    }

    /// Handles the outcome of the transaction that takes the context. If it was refused or its
    /// outcome is unknown, reads and decides again (W4).
    pub(super) fn committed(
        &mut self,
        ticket: Ticket,
        outcome: &CommitOutcome,
        env: &mut Env,
    ) -> TakeResult {
        let Some(write) = self.write.take_if(|write| write.ticket == ticket) else {
            return TakeResult::NotYet;
        };
        match outcome {
            CommitOutcome::Committed { .. } => {
                let status = DriverStatus::taken(write.record, write.status, self.sent, env);
                return TakeResult::Mine(write.owner, Box::new(status));
            }
            CommitOutcome::Refused { .. } => {
                self.refusals = self.refusals.saturating_add(1);
                if self.refusals >= 2 {
                    env.store.delay(env.now);
                }
            }
            CommitOutcome::Unknown | CommitOutcome::NotSent { .. } => {}
        }
        planted!(TakeUnknownFails if *outcome == CommitOutcome::Unknown =>
            return TakeResult::Lost("the context could not be taken".to_owned()));
        env.records.mark();
        TakeResult::NotYet
    }
}
