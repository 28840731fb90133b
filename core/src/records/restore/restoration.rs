//! The second pass over the records of a backup: the records of the new site.

use super::SavedRecord;
use super::livy::is_of_livy;
use super::survey::{Survey, id_of};
use crate::identity::{Address, ClusterId, ContextId, Identity, Incarnation, JobId};
use crate::records::Rest;
use crate::records::call::KeyRecord;
use crate::records::callback::CallbackStatus;
use crate::records::context::{
    ContextRecord, ContextState, DriverPhase, IntentNumber, LifeRecord, NameRecord, OwnerRecord,
};
use crate::records::grants::{CONTEXT_GRANTS, ContextGrants};
use crate::records::job::{JobContextRecord, JobError, JobRecord, JobState, Payload};
use crate::records::layout::Layout;
use crate::records::long_lived::create_final;
use crate::records::quota::QuotaRecord;
use crate::records::restart::{Lease, Restarts};
use crate::records::singleton::{
    ChallengeRecord, Epoch, PulseRecord, SingletonRecord, SplitRecord,
};
use crate::store::content::{Content, Record};
use crate::store::key::Key;
use crate::store::own::encode;
use crate::store::transaction::{Operation, TRANSACTION_BYTES_MAX, Transaction, TransactionId};
use crate::time::Stamp;
use serde_json::Value;

/// The class of the error of jobs and contexts that a restore ends.
const ERROR_CLASS: &str = "doyen.Restored";
/// The bytes that a transaction needs besides the content of one record.
const OVERHEAD_BYTES: usize = 512;

/// Which of the contexts that ran at the time of the backup start again, without their jobs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum StartContexts {
    /// None.
    None,
    /// Those with a restart policy, as after the loss of their host.
    #[default]
    Supervised,
    /// All but ad-hoc contexts.
    All,
}

/// What becomes of callbacks that were pending at the time of the backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Callbacks {
    /// Delivery is abandoned: the original site may have reported another outcome since.
    #[default]
    Cancel,
    /// The new site delivers them.
    Send,
}

/// The texts that users get about the work that a restoration ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Reasons {
    /// Completes "the site was".
    event: &'static str,
    /// What a context that starts again waits for.
    wait: &'static str,
    job: &'static str,
}

const RESTORED: Reasons = Reasons {
    event: "restored from a backup",
    wait: "",
    job: "This site was restored from a backup in which the job had not ended. It may have run to \
          its end in the original site, and is not run again here",
};

const REPAIRED: Reasons = Reasons {
    event: "repaired after its store lost data",
    wait: "; a context starts once its old driver's lease has expired",
    job: "This site was repaired after its store lost data, and no end of the job was recorded. It \
          may have run to its end, and is not run again",
};

/// Maps the records of a backup to those of a new site.
#[derive(Clone, Debug)]
pub struct Restoration {
    survey: Survey,
    /// The key prefix of the original site.
    old_root: String,
    layout: Layout,
    /// When the backup was made. Unfinished jobs and contexts end at this time.
    taken: Stamp,
    now: Stamp,
    contexts: StartContexts,
    callbacks: Callbacks,
    reasons: Reasons,
    /// The contexts that were ended so far, by name.
    ended: Vec<(String, ContextId)>,
    started: Vec<String>,
}

impl Restoration {
    /// Restores a backup of the cluster `old`, made at `taken`, as the cluster `new`.
    #[must_use]
    pub fn new(survey: Survey, old: &ClusterId, taken: Stamp, new: &ClusterId, now: Stamp) -> Self {
        Self {
            survey,
            old_root: format!("{}/", Layout::new(old).root()),
            layout: Layout::new(new),
            taken,
            now,
            contexts: StartContexts::default(),
            callbacks: Callbacks::default(),
            reasons: RESTORED,
            ended: Vec::new(),
            started: Vec::new(),
        }
    }

    /// The same with these choices.
    #[must_use]
    pub const fn with(mut self, contexts: StartContexts, callbacks: Callbacks) -> Self {
        (self.contexts, self.callbacks) = (contexts, callbacks);
        self
    }

    /// The same for a repair in place (F11), whose contexts wait for their old leases.
    #[doc(hidden)]
    #[must_use]
    pub const fn for_repair(mut self) -> Self {
        self.reasons = REPAIRED;
        self
    }

    /// The records to restore for this one.
    pub fn place(&mut self, record: &SavedRecord) -> Vec<(Key, Content)> {
        let key = self.layout.root().child(&record.path);
        let changed = match record.kind() {
            "singleton" | "pulse" | "challenge" | "split" | "silent-drivers" | "call" | "owner"
            | "life" | "context-name" | "context-last" | "job-context" => {
                return Vec::new();
            }
            "drains" if self.reasons == RESTORED => return Vec::new(),
            CONTEXT_GRANTS if !names_owner(record) => return Vec::new(),
            "job" => return self.unfinished_job(key, record),
            "context" => return self.live_context(record),
            _ if is_of_livy(record) => return self.survey.livy.place(&self.layout, record),
            "key" | "callback" | "long-lived" if self.is_void(record) => return Vec::new(),
            "done" => self.with_cancelled_callback(record),
            "ended" => without_processes(record),
            "quota" => for_recount(record),
            "data-index" => self.recounted(record),
            _ => self.with_new_keys(record),
        };
        vec![(key, changed.unwrap_or_else(|| record.value.clone()))]
    }

    /// The time from which the retention of those records counts.
    #[must_use]
    pub fn modified(&self, record: &SavedRecord) -> Stamp {
        match record.kind() {
            "job" | "context" => record.modified.max(self.taken),
            _ => record.modified,
        }
    }

    /// The names of the contexts that start again.
    #[must_use]
    pub fn started_contexts(&self) -> &[String] {
        &self.started
    }

    /// The records that follow all others: the last context of each name, and a singleton that
    /// nobody holds. Under an empty roster, the first server takes it at once (F5).
    pub fn finish(mut self) -> impl Iterator<Item = (Key, Content)> {
        let layout = self.layout;
        let epoch = Epoch(0);
        let rest = Rest::new;
        let singleton = SingletonRecord {
            epoch,
            holder: Identity::new(Address::new("nobody.invalid", 0), Incarnation(0)),
            rest: rest(),
        };
        let heartbeat = PulseRecord {
            epoch,
            count: 0,
            rest: rest(),
        };
        let own = [
            (layout.singleton(), encode(&singleton)),
            (layout.pulse(), encode(&heartbeat)),
            (layout.challenge(), encode(&ChallengeRecord::default())),
            (layout.split(), encode(&SplitRecord::default())),
        ];
        let counters =
            (self.survey.livy).counters(&layout, (self.reasons == REPAIRED).then_some(self.now));
        let mut last = self.survey.last_ended;
        let ended = self.ended.into_iter();
        last.extend(ended.map(|(name, id)| (name, (self.taken, id))));
        let names = last.into_iter().map(move |(name, (_, context))| {
            let rest = self.survey.name_fields.remove(&name).unwrap_or_default();
            let record = NameRecord { context, rest };
            (layout.last_context(&name), encode(&record))
        });
        names.chain(counters).chain(own)
    }

    /// Whether a record that points to another one has nothing to point to, or is made again here.
    fn is_void(&self, record: &SavedRecord) -> bool {
        let survey = &self.survey;
        let name = record.name();
        match record.kind() {
            "key" => record
                .value
                .read::<KeyRecord>()
                .is_ok_and(|key| survey.dangling.contains(id_of(&key.object))),
            "callback" => {
                self.callbacks == Callbacks::Cancel
                    || !survey.callbacks.contains_key(&JobId::new(name))
            }
            _ => {
                survey.live_jobs.contains(&JobId::new(name))
                    || survey.live_contexts.contains_key(&ContextId::new(name))
            }
        }
    }

    fn unfinished_job(&self, key: Key, record: &SavedRecord) -> Vec<(Key, Content)> {
        let Ok(mut job) = record.value.read::<JobRecord>() else {
            return Vec::new();
        };
        if job.state.is_final() {
            // A refused job stays in its place, where its client may look for it (J3).
            let context = job.context;
            let place = encode(&JobContextRecord { context });
            return vec![
                (key, record.value.clone()),
                (self.layout.job_context(&job.id), place),
            ];
        }
        if !self.survey.live_jobs.contains(&job.id) {
            return Vec::new();
        }
        let ended = self.modified(record);
        job.never_ran = job.state == JobState::Submitted;
        job.state = JobState::Error;
        job.ended = Some(ended);
        job.error = Some(JobError::new(ERROR_CLASS, self.reasons.job));
        self.cancel_callback(&mut job);
        if encode(&job).len() + OVERHEAD_BYTES > TRANSACTION_BYTES_MAX {
            // As when its context ends (W6).
            job.config = Payload::Inline("{}".to_owned());
            job.class_path.clear();
        }
        self.final_records(self.layout.done(&job.id), &job, ended)
    }

    fn live_context(&mut self, record: &SavedRecord) -> Vec<(Key, Content)> {
        let context = record.value.read::<ContextRecord>().ok();
        let is_live = |context: &ContextRecord| self.survey.live_contexts.contains_key(&context.id);
        let Some(mut context) = context.filter(is_live) else {
            return Vec::new();
        };
        let mut records = Vec::new();
        if self.starts_again(&context) {
            records = self.successor(&context);
            self.started.push(context.name.clone());
        }
        let was_stopped = context.state == ContextState::Stopping && context.error.is_none();
        let ended = self.modified(record);
        context.state = context.ending.take().unwrap_or(match was_stopped {
            true => ContextState::Finished,
            false => ContextState::Killed,
        });
        if context.state == ContextState::Killed && context.error.is_none() {
            let text = format!(
                "This site was {}, without the context's driver",
                self.reasons.event
            );
            context.error = Some(JobError::new(ERROR_CLASS, text));
        }
        (context.intent, context.given_up, context.ended) = (None, None, Some(ended));
        records.extend(self.final_records(self.layout.ended(&context.id), &context, ended));
        self.ended.push((context.name, context.id));
        records
    }

    fn starts_again(&self, context: &ContextRecord) -> bool {
        let runs = matches!(
            context.state,
            ContextState::Running | ContextState::Restarting
        );
        let is_wanted = match self.contexts {
            StartContexts::None => false,
            StartContexts::Supervised => context.restart_policy().is_some(),
            StartContexts::All => true,
        };
        // A session that has just got a spare still names its creation (P2).
        let ids = [context.id.as_str(), context.creation().as_str()].map(ContextId::new);
        let is_of_session = ids.iter().any(|id| self.survey.livy.is_of_session(id));
        let is_single_use = context.adhoc || context.is_spare() || is_of_session;
        is_wanted && runs && context.ending.is_none() && !is_single_use
    }

    /// A context that waits for its launch (E12). Folders and locks on a host are named by a
    /// context's id, and the original's driver may still hold them, so it gets a new one.
    fn successor(&self, old: &ContextRecord) -> Vec<(Key, Content)> {
        let high = self.now.0 >> 16;
        let low = self.now.0 & 0xffff;
        let random = old.id.as_str().get(13..).unwrap_or(old.id.as_str());
        let id = ContextId::new(format!("{high:08x}-{low:04x}{random}"));
        let mut context = ContextRecord {
            id: id.clone(),
            state: ContextState::Restarting,
            intent: None,
            started: self.now,
            given_up: None,
            error: None,
            application_id: None,
            url: None,
            ..old.clone()
        };
        context.clear_past_attempts();
        context.clear_failed_hosts();
        ContextRecord::MOVE.clear(&mut context);
        ContextRecord::HAND_OUT.clear(&mut context);
        ContextRecord::LOST_SPARE.clear(&mut context);
        context.set_restarts(&Restarts {
            cause: format!("the site was {}{}", self.reasons.event, self.reasons.wait),
            ..Restarts::default()
        });
        let name = NameRecord {
            context: id.clone(),
            rest: Rest::new(),
        };
        let owner = OwnerRecord {
            intent: IntentNumber(0),
            owner: None,
            given_up: None,
            rest: Rest::new(),
        };
        let mut status = LifeRecord {
            driver: None,
            phase: DriverPhase::Silent,
            count: 0,
            room: 0,
            rest: Rest::new(),
        };
        if let Some(policy) = old.restart_policy().filter(|_| self.reasons == REPAIRED) {
            status.set_lease(&Lease::new(Incarnation(0), &policy));
        }
        let mut records = vec![
            (self.layout.context(&id), encode(&context)),
            (self.layout.context_name(&context.name), encode(&name)),
            (self.layout.owner(&id), encode(&owner)),
            (self.layout.life(&id), encode(&status)),
        ];
        if let Some(mut grants) = self.survey.grants.get(&old.id).cloned() {
            grants.context = id.clone();
            records.push((self.layout.context_grants(&id), encode(&grants)));
        }
        records
    }

    fn final_records(&self, key: Key, record: &impl Record, ended: Stamp) -> Vec<(Key, Content)> {
        let empty = Transaction::new(TransactionId(String::new()));
        let operations = create_final(empty, &self.layout, key, record, Some(ended)).operations;
        let created = operations
            .into_iter()
            .filter_map(|operation| match operation {
                Operation::Create { key, value } => Some((key, value)),
                _ => None,
            });
        created.collect()
    }

    fn with_cancelled_callback(&self, record: &SavedRecord) -> Option<Content> {
        self.survey.callbacks.get(&JobId::new(record.name()))?;
        let mut job = record.value.read::<JobRecord>().ok()?;
        self.cancel_callback(&mut job);
        Some(encode(&job)).filter(|job| job.len() + OVERHEAD_BYTES <= TRANSACTION_BYTES_MAX)
    }

    fn cancel_callback(&self, job: &mut JobRecord) {
        let pending = self.survey.callbacks.get(&job.id);
        if let (Some(report), Callbacks::Cancel) = (pending, self.callbacks) {
            let mut report = report.clone();
            report.status = CallbackStatus::Failed;
            report.last_error = Some(format!("cancelled: the site was {}", self.reasons.event));
            (report.due, report.ended) = (None, Some(self.now));
            job.set_callback(&report);
        }
    }

    /// Counts the data files again: some may have been added or deleted between the reads of the
    /// files and of their index.
    fn recounted(&self, record: &SavedRecord) -> Option<Content> {
        let mut index = record.value.read::<Rest>().ok()?;
        index.insert("files".to_owned(), self.survey.contents().data_files.into());
        Some(encode(&index))
    }

    /// A field that holds the key of another record gets that record's new key.
    fn with_new_keys(&self, record: &SavedRecord) -> Option<Content> {
        if !record.value.contains(&self.old_root) || matches!(record.kind(), "binary" | "data") {
            return None;
        }
        let mut fields = record.value.read::<Rest>().ok()?;
        for value in fields.values_mut() {
            if let Some(path) = value
                .as_str()
                .and_then(|key| key.strip_prefix(&self.old_root))
            {
                *value = Value::from(self.layout.root().child(path).as_str());
            }
        }
        // A driver can write numbers that grow when they are encoded again, past any limit (W6).
        Some(encode(&fields))
            .filter(|new| new.len() <= record.value.len().max(TRANSACTION_BYTES_MAX / 2))
    }
}

/// A server kills the processes that an ended context names (E8), and these belong to the original
/// site.
fn without_processes(record: &SavedRecord) -> Option<Content> {
    let mut fields = record.value.read::<Rest>().ok()?;
    fields.remove("given_up")?;
    Some(encode(&fields))
}

/// A role keeps the members that are known only from their logins. No quota has an empty digest, so
/// the next request counts the use again (Q2).
fn for_recount(record: &SavedRecord) -> Option<Content> {
    let mut quota = record.value.read::<QuotaRecord>().ok()?;
    quota.members_digest.clear();
    quota.index = None;
    Some(encode(&quota))
}

/// Whether these grants say who may read their context in the history.
fn names_owner(grants: &SavedRecord) -> bool {
    let record = grants.value.read::<ContextGrants>();
    record.is_ok_and(|record| record.grants.new_owner().is_some())
}
