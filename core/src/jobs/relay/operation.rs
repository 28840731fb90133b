//! One request of a driver: the reads that decide about it, and then the operation itself (rules V2
//! to V4).
//!
//! # Rules
//!
//! **V4** Reads, reports and objects have no fence. The relay allows them only if it has seen,
//! within the last 30 s, that `owner` names this attempt. Once a relay has seen the attempt's end,
//! the rest of those 30 s covers only its logs, its reports and the objects that it may store, so
//! that a driver can store the end of its logs. Otherwise an ended attempt reads only `owner`,
//! which ends its driver.
//!
//! | object | an attempt may |
//! | --- | --- |
//! | one that a server wrote into the class path of its context, or into the class path or configuration of a live job; a data file as in V2 | read it |
//! | a result of its jobs, up to 64 MiB, whose content fits the hash in its name | store it |
//! | rows of its jobs, segments of its logs, the report of its Spark's settings | store and delete it |

use super::evidence::{Evidence, is_own_job, places};
use super::file_rights::{FileRights, JOBS_PER_READ, NamedFiles};
use super::messages::{Denial, ObjectAccess, Request, Response};
use super::scope::{OwnObject, Scope, Subject};
use super::writes::{Obstacle, Write};
use crate::identity::JobId;
use crate::jobs::retention::class_path_objects;
use crate::jobs::task::{Reply, Step, Task};
use crate::planted::planted;
use crate::records::cluster::{ClusterRecord, Secret};
use crate::records::data::{DataRecord, is_data_object};
use crate::records::job::{JobRecord, Payload};
use crate::records::ownership::UploadPolicy;
use crate::store::content::Record;
use crate::store::key::Key;
use crate::store::model::over_bounds;
use crate::store::own::encode;
use crate::store::transaction::{CommitOutcome, Query, ReadOutcome, Snapshot, Stored, Transaction};
use crate::time::Time;
use std::collections::BTreeMap;
use std::sync::Arc;

const FILES_PER_READ: usize = 1_000;
const MAY_GET: Response = Response::Allowed { bytes_max: 0 };

/// A request of a step is the name of a spilled configuration, as for [`FileRights`].
pub(super) type Next = Result<Step<String, Response>, Denial>;

/// What the operations of one attempt share.
pub(super) struct Env<'a> {
    pub(super) now: Time,
    pub(super) scope: &'a Scope,
    pub(super) evidence: &'a mut Evidence,
    pub(super) uploads: UploadPolicy,
}

#[derive(Clone, Debug)]
pub(super) struct Operation {
    stage: Stage,
    /// The query that was sent last.
    last_query: Query,
}

#[derive(Clone, Debug)]
enum Stage {
    Write(Transaction, Write),
    /// With the jobs whose logs it reads.
    Read(Query, Vec<JobId>),
    /// The records of a read wait for the rights to the data files among them.
    ReadFiles(Snapshot, FileRights),
    /// An object is stored or deleted.
    Change(String, OwnObject),
    /// Looks for a record that a server wrote for this context, and that names the object.
    Get(String),
    GetFile(String, FileRights),
}

impl Operation {
    pub(super) fn new(scope: &Scope, request: Request) -> Result<Self, Denial> {
        let stage = match request {
            Request::Commit(transaction) if over_bounds(&transaction).is_some() => {
                return Err(Denial::Form);
            }
            Request::Commit(transaction) => {
                let write = Write::parse(scope, &transaction)?;
                Stage::Write(transaction, write)
            }
            Request::Read(query) => {
                let jobs = scope.query(&query)?;
                Stage::Read(query, jobs)
            }
            Request::Object(ObjectAccess::Get, name) => Stage::Get(name),
            Request::Object(access, name) => {
                let object = scope.own_object(access, &name)?;
                Stage::Change(name, object)
            }
        };
        let last_query = Query::default();
        Ok(Self { stage, last_query })
    }

    /// Whether it writes the driver's status, which renews its lease.
    pub(super) const fn is_urgent(&self) -> bool {
        matches!(
            self.stage,
            Stage::Write(_, Write::Take { .. } | Write::Status { .. })
        )
    }

    /// Takes the result of the last step, and decides the next one. Every read includes the `owner`
    /// record.
    pub(super) fn next(&mut self, env: &mut Env<'_>, reply: Reply<NamedFiles>) -> Next {
        let snapshot = match &reply {
            Reply::Read(ReadOutcome::Failed { reason }) => return unavailable(reason),
            Reply::Read(ReadOutcome::Snapshot(snapshot)) => {
                env.evidence
                    .see(env.now, env.scope, &self.last_query, snapshot);
                Some(snapshot.clone())
            }
            Reply::Committed(outcome) => {
                if let Stage::Write(made, write) = &self.stage
                    && let CommitOutcome::Committed { stamp } = outcome
                    && !matches!(write, Write::Report { .. })
                {
                    env.evidence.see_commit(env.now, env.scope, made, *stamp);
                }
                return Ok(Step::Done(Response::Commit(outcome.clone())));
            }
            Reply::Resumed | Reply::Response(_) => None,
        };
        let mut step = self.decide(env, snapshot.as_ref(), reply)?;
        if let Step::Read(query) = &mut step {
            if !query.keys.contains(&env.scope.owner) {
                query.add_keys([env.scope.owner.clone()]);
            }
            self.last_query = query.clone();
        }
        Ok(step)
    }

    fn decide(
        &mut self,
        env: &mut Env<'_>,
        snapshot: Option<&Snapshot>,
        reply: Reply<NamedFiles>,
    ) -> Next {
        self.stage = match (&mut self.stage, snapshot) {
            (Stage::Write(transaction, write), _) => {
                return commit(env, transaction, write, snapshot);
            }
            (Stage::Change(name, object), _) => {
                let bytes_max = object.bytes_max;
                let denial = || Denial::Object(name.clone());
                let proof = prove(env, object.job.as_slice(), snapshot, denial)?;
                return Ok(proof.unwrap_or(Step::Done(Response::Allowed { bytes_max })));
            }
            // All that an ended attempt can still see, so it costs the store no more.
            (Stage::Read(..), None)
                if env.evidence.has_ended() && !env.evidence.is_current(env.now) =>
            {
                return Ok(Step::Read(Query::default()));
            }
            (Stage::Read(query, jobs), None) => {
                let mut query = query.clone();
                for job in jobs {
                    query.add_keys(places(env.scope, job));
                }
                return Ok(Step::Read(query));
            }
            (Stage::Read(query, jobs), Some(snapshot)) => {
                let shown = visible(env, query, jobs, snapshot)?;
                let files = data_files(env, &shown);
                if files.is_empty() {
                    return Ok(Step::Done(Response::Snapshot(shown)));
                }
                for (key, file) in &files {
                    env.evidence.see_file(file.object.clone(), key.clone());
                }
                Stage::ReadFiles(shown, file_rights(env, files))
            }
            (Stage::ReadFiles(shown, rights), _) => {
                return search(rights.next(env.now, reply), |forbidden| {
                    Ok(Response::Snapshot(without_files(shown, forbidden)))
                });
            }
            (Stage::Get(_), _) if env.evidence.has_ended() => return Err(Denial::NotOwner),
            (Stage::Get(name), None) => return Ok(begin_get(env, name)),
            (Stage::Get(name), Some(snapshot)) => {
                prove(env, &[], Some(snapshot), || Denial::NotOwner)?;
                if is_named(env.scope, name, snapshot) {
                    return Ok(Step::Done(MAY_GET));
                }
                let mut files = data_files(env, snapshot);
                files.retain(|_, file| file.object == *name);
                if files.is_empty() {
                    let next = self.last_query.next_pages(snapshot).map(Step::Read);
                    return next.ok_or_else(|| Denial::Object(name.clone()));
                }
                Stage::GetFile(name.clone(), file_rights(env, files))
            }
            (Stage::GetFile(name, rights), _) => {
                return search(rights.next(env.now, reply), |forbidden| {
                    forbidden
                        .is_empty()
                        .then_some(MAY_GET)
                        .ok_or(Denial::Object(name.clone()))
                });
            }
        };
        self.decide(env, None, Reply::Resumed)
    }
}

/// Commits if the evidence allows it. Otherwise one read decides, which is `snapshot`.
fn commit(
    env: &mut Env<'_>,
    made: &Transaction,
    write: &Write,
    snapshot: Option<&Snapshot>,
) -> Next {
    let last = || made.operations.last().map(|last| last.key().clone());
    if let Write::Report { job } = write {
        let denial = || last().map_or(Denial::Form, Denial::Record);
        if let Some(read) = prove(env, job.as_slice(), snapshot, denial)? {
            return Ok(read);
        }
    }
    let record = |key: &Key| match snapshot {
        Some(snapshot) => snapshot.records.get(key).map(Arc::as_ref),
        None => env.evidence.record(env.scope, key),
    };
    planted!(RelayDeniesNewcomer if record(&env.scope.owner).is_none() => return Err(Denial::NotOwner));
    match write.check(env.scope, env.evidence.store_time(env.now), record) {
        Ok(()) => Ok(Step::Commit(made.clone())),
        Err(_) if snapshot.is_none() => Ok(Step::Read(match write {
            Write::Job { job, .. } => Query::keys([job.key.clone()]),
            Write::Take { .. } | Write::Status { .. } | Write::Report { .. } => Query::default(),
        })),
        // The store would have said so at the moment of the read.
        Err(Obstacle::Version(operation)) => {
            let refused = CommitOutcome::Refused { operation };
            Ok(Step::Done(Response::Commit(refused)))
        }
        Err(Obstacle::Denied(denial)) => Err(denial),
    }
}

/// Requires that the attempt is current, and that these jobs are its context's. Returns the read
/// that must decide it, unless that is known or `snapshot` is that read.
fn prove(
    env: &mut Env<'_>,
    jobs: &[JobId],
    snapshot: Option<&Snapshot>,
    foreign: impl FnOnce() -> Denial,
) -> Result<Option<Step<String, Response>>, Denial> {
    let nothing = Snapshot::default();
    let is_own = |job| {
        env.evidence
            .proves(env.scope, job, snapshot.unwrap_or(&nothing))
    };
    let are_own = jobs.iter().all(is_own);
    match (env.evidence.is_current(env.now), are_own, snapshot) {
        (true, true, _) => Ok(None),
        (_, _, None) => {
            let keys = jobs.iter().flat_map(|job| places(env.scope, job));
            Ok(Some(Step::Read(Query::keys(keys))))
        }
        (false, _, Some(_)) => Err(Denial::NotOwner),
        (true, false, Some(_)) => Err(foreign()),
    }
}

/// The part of what was found that the driver has asked for and may see.
fn visible(
    env: &mut Env<'_>,
    query: &Query,
    jobs: &[JobId],
    snapshot: &Snapshot,
) -> Result<Snapshot, Denial> {
    let scope = env.scope;
    // The `owner` record is how a driver learns that its attempt has ended.
    let has_ended = env.evidence.has_ended();
    planted!(RelayServesEndedAttempt if env.evidence.is_current(env.now) => let has_ended = false);
    let only_owner = has_ended && query.keys.contains(&scope.owner);
    if !only_owner {
        // Its last logs and reports are all that an attempt may still store after its end.
        let is_report =
            |key| matches!(scope.subject(key), Ok(Subject::Log(_) | Subject::Report(_)));
        if has_ended && !(query.pages.is_empty() && query.keys.iter().all(is_report)) {
            return Err(Denial::NotOwner);
        }
        prove(env, &[], Some(snapshot), || Denial::NotOwner)?;
        for job in jobs {
            let denial = || Denial::Record(scope.layout.log(job.as_str()));
            prove(env, std::slice::from_ref(job), Some(snapshot), denial)?;
        }
    }
    let shown = snapshot.records.iter().filter_map(|(key, stored)| {
        let is_requested =
            query.keys.contains(key) || query.pages.keys().any(|page| key.is_in(page));
        let shown = match scope.subject(key).ok().filter(|_| is_requested)? {
            Subject::Owner => Arc::clone(stored),
            _ if only_owner => return None,
            Subject::Cluster => without_secret(stored)?,
            Subject::Done if !is_own_job(scope, stored) => {
                planted!(RelayShowsAnyResult => return Some((key.clone(), Arc::clone(stored))));
                return None;
            }
            // Its owner is not known.
            Subject::DataFile if stored.value.read::<DataRecord>().is_err() => blank_file(stored),
            _ => Arc::clone(stored),
        };
        Some((key.clone(), shown))
    });
    Ok(Snapshot {
        records: Arc::new(shown.collect()),
        ..snapshot.clone()
    })
}

fn without_secret(stored: &Stored) -> Option<Arc<Stored>> {
    let mut cluster: ClusterRecord = stored.value.read().ok()?;
    planted!(RelayShowsSecret => return Some(with_value(stored, &cluster)));
    cluster.secret = Secret(String::new());
    cluster.rest.clear();
    Some(with_value(stored, &cluster))
}

/// A forbidden file shows only that it exists: a driver deletes its copy of one that does not.
fn without_files(snapshot: &Snapshot, forbidden: impl IntoIterator<Item = Key>) -> Snapshot {
    let blank = |key| Some((blank_file(snapshot.records.get(&key)?), key));
    let mut shown = snapshot.clone();
    shown.add(
        forbidden
            .into_iter()
            .filter_map(blank)
            .map(|(stored, key)| (key, stored)),
    );
    shown
}

fn blank_file(stored: &Stored) -> Arc<Stored> {
    let blank = DataRecord::new(String::new(), String::new(), 0, String::new());
    with_value(stored, &blank)
}

fn with_value(stored: &Stored, value: &impl Record) -> Arc<Stored> {
    Arc::new(Stored {
        value: encode(value),
        ..stored.clone()
    })
}

fn begin_get(env: &Env<'_>, name: &str) -> Step<String, Response> {
    let scope = env.scope;
    if env.evidence.is_current(env.now) && env.evidence.jobs().any(|job| is_input(job, name)) {
        return Step::Done(MAY_GET);
    }
    Step::Read(match env.evidence.file_of(name) {
        Some(key) => Query::keys([key]),
        None if is_data_object(name) => {
            Query::default().with_page(scope.layout.data_files(), FILES_PER_READ)
        }
        None => Query::keys([scope.context.clone()]).with_page(scope.jobs.clone(), JOBS_PER_READ),
    })
}

/// Whether the context or a live job names an object, in a field that only servers write.
fn is_named(scope: &Scope, name: &str, snapshot: &Snapshot) -> bool {
    let context = snapshot.records.get(&scope.context);
    let context = context.and_then(|stored| stored.value.read().ok());
    context.is_some_and(|context| class_path_objects(&context).iter().any(|own| own == name))
        || snapshot
            .in_folder(&scope.jobs)
            .any(|(_, job)| is_input(job, name))
}

fn is_input(job: &Stored, name: &str) -> bool {
    job.value.read::<JobRecord>().is_ok_and(|job| {
        matches!(&job.config, Payload::Object(config) if config == name)
            || job
                .class_path
                .iter()
                .any(|entry| entry.hash.as_deref() == Some(name))
    })
}

fn data_files(env: &Env<'_>, snapshot: &Snapshot) -> BTreeMap<Key, DataRecord> {
    let folder = env.scope.layout.data_files();
    let decoded = |(key, stored): (&Key, &Stored)| Some((key.clone(), stored.value.read().ok()?));
    snapshot.in_folder(&folder).filter_map(decoded).collect()
}

fn file_rights(env: &Env<'_>, mut files: BTreeMap<Key, DataRecord>) -> FileRights {
    files.retain(|_, _| env.uploads == UploadPolicy::Private);
    let scope = env.scope;
    FileRights::new(scope.layout.clone(), scope.attempt.context.clone(), files)
}

/// Passes on a step of [`FileRights`].
fn search<T>(
    step: Step<String, Result<T, impl ToString>>,
    done: impl FnOnce(T) -> Result<Response, Denial>,
) -> Next {
    match step {
        Step::Read(query) => Ok(Step::Read(query)),
        Step::Request(config) => Ok(Step::Request(config)),
        Step::Done(Ok(forbidden)) => done(forbidden).map(Step::Done),
        Step::Done(Err(error)) => unavailable(&error),
        Step::Wait(_) | Step::Commit(_) => unreachable!("the search for rights only reads"),
    }
}

fn unavailable(reason: &impl ToString) -> Next {
    Ok(Step::Done(Response::Unavailable(reason.to_string())))
}
