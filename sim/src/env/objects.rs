//! The binary store, and what fills it: uploads, jobs with large configurations and results, and
//! logs. A process reaches it whenever it reaches the metadata store.

use super::Env;
use super::executor::Executor;
use super::hosts::AttemptId;
use crate::schedule::model::{ObjectKind, Request};
use crate::schedule::users::{ANONYMOUS, Login, grantee};
use crate::trace::observation::{NodeId, Sink, TaskObservation};
use doyen_core::identity::JobId;
use doyen_core::input::Command;
use doyen_core::jobs::catalog::{Edit, GrantChange, Requester, Shareable};
use doyen_core::jobs::retention::StorageResponse;
use doyen_core::records::call::CallOperation;
use doyen_core::records::context::NameRecord;
use doyen_core::records::data::{DATA_OBJECT, DataRecord};
use doyen_core::records::grants::Right;
use doyen_core::records::job::{BinaryRecord, BinaryType, BinaryVersion, ClassPathEntry, Payload};
use doyen_core::records::layout::Layout;
use doyen_core::records::ownership::UploadPolicy;
use doyen_core::records::reports::Segment;
use doyen_core::records::server_state::CLASS_PATH;
use doyen_core::store::encode;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{Query, Transaction, TransactionId};
use doyen_core::time::{Stamp, Time};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use time::OffsetDateTime;
use time::macros::format_description;

/// Few, so that a sweep needs several pages.
const PAGE_OBJECTS: usize = 4;

/// The objects of a run.
#[derive(Debug, Default)]
pub(crate) struct Objects {
    /// When each was last stored.
    stored: BTreeMap<String, Time>,
    /// The folders of reports that were ever used.
    shards: BTreeSet<u8>,
}

fn hash(content: u64) -> String {
    format!("{content:064x}")
}

fn instant(stamp: Stamp) -> String {
    let format =
        format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z");
    let time = OffsetDateTime::UNIX_EPOCH + Duration::from_millis(stamp.0);
    time.format(format).unwrap_or_default()
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// Handles a request about a binary or data file. A server that cannot take it refuses it
    /// without an observation.
    pub(super) fn request_change(&mut self, node: NodeId, what: &Request, user: String) {
        let Some(layout) = self.layout_for_objects(node) else {
            return;
        };
        let id = self.new_id();
        let is_charged = matches!(what, Request::UploadData { .. });
        let account = self.schedule.account(&user).filter(|_| is_charged);
        let login = Login(user);
        let Some(edit) = self.edit(&layout, what, &id, &login) else {
            return;
        };
        self.sink.task_seen(
            self.now,
            &TaskObservation::ChangeAuthenticated {
                id: &id,
                user: &login.0,
                what,
            },
        );
        self.start_change(self.nodes[node].pid, layout, (edit, account), id, what);
    }

    /// Stores the request's object, if it has one. `None` if what it names is not found.
    fn edit(&mut self, layout: &Layout, what: &Request, id: &str, login: &Login) -> Option<Edit> {
        let user = login.0.clone();
        let requester = (user != ANONYMOUS)
            .then(|| Requester::new(Box::new(login.clone()), UploadPolicy::Protected));
        Some(match what {
            Request::UploadBinary { binary, content } => {
                let hash = hash(u64::from(*content));
                self.put_object(&hash, id);
                let version = BinaryVersion {
                    hash,
                    binary_type: BinaryType::Jar,
                    uploaded: Stamp(0),
                    // Distinguishes the versions of two uploads.
                    bytes: self.events,
                };
                match requester {
                    Some(requester) => Edit::upload_binary_as(binary.clone(), version, requester),
                    None => Edit::upload_binary(binary.clone(), version),
                }
            }
            Request::DeleteBinary { binary } => match requester {
                Some(requester) => Edit::delete_binary_as(binary.clone(), requester),
                None => Edit::delete_binary(binary.clone()),
            },
            Request::UploadData { file } => {
                let object = format!("{}-{DATA_OBJECT}{id}", hash(0));
                self.put_object(&object, id);
                Edit::add_data_file(DataRecord::new(file.clone(), object, 1, user), instant)
            }
            Request::DeleteData { file } => Edit::delete_data_files(self.data_files(layout, file)),
            Request::DeleteDataFile { file } => {
                let is_own = |key: &Key| {
                    self.record::<DataRecord>(key)
                        .is_some_and(|file| file.current_owner().includes(login))
                };
                let (key, object) = self
                    .data_files(layout, file)
                    .into_iter()
                    .find(|(key, _)| is_own(key))?;
                Edit::delete_data_file(key, object).of_own_files(Box::new(login.clone()))
            }
            Request::UploadApplicationFile { content } => {
                let hash = hash(u64::from(*content));
                self.put_object(&hash, id);
                Edit::add_application_file(user, hash, 1)
            }
            Request::Grant {
                object,
                name,
                to,
                revoke,
            } => {
                let change = GrantChange {
                    principal: Box::new(login.clone()),
                    grantee: grantee(to),
                    right: (!revoke).then_some(Right::Use),
                };
                Edit::change_grant(self.shareable(layout, *object, name)?, change)
            }
            Request::HandOver { object, name, to } => {
                let object = self.shareable(layout, *object, name)?;
                Edit::transfer(object, Box::new(login.clone()), grantee(to))
            }
            other => unreachable!("{other:?} is no edit of the catalog"),
        })
    }

    fn shareable(&self, layout: &Layout, kind: ObjectKind, name: &str) -> Option<Shareable> {
        Some(match kind {
            ObjectKind::Binary => Shareable::Binary(name.to_owned()),
            ObjectKind::Context => Shareable::Context(
                self.record::<NameRecord>(&layout.context_name(name))?
                    .context,
            ),
            ObjectKind::DataFile => {
                Shareable::DataFile(self.data_files(layout, name).into_iter().next()?.0)
            }
        })
    }

    fn data_files(&self, layout: &Layout, prefix: &str) -> Vec<(Key, String)> {
        let query = Query::default().with_folder(layout.data_files());
        let found = self.store.model.read(&query, Stamp(0));
        let files = found.records.iter().filter_map(|(key, stored)| {
            let file = stored.value.read::<DataRecord>().ok()?;
            let is_named = file.name.starts_with(&format!("{prefix}-"));
            is_named.then(|| (key.clone(), file.object))
        });
        files.take(Edit::DATA_FILES_MAX).collect()
    }

    /// Puts the newest version of a binary into the class path of a new job or context, as the REST
    /// layer does. Returns how long that takes.
    pub(super) fn use_binary(
        &mut self,
        node: NodeId,
        name: &str,
        command: &mut Command,
    ) -> Duration {
        let Some(layout) = self.layout_for_objects(node) else {
            return Duration::ZERO;
        };
        let record: Option<BinaryRecord> = self.record(&layout.binary(name));
        let newest = record.and_then(|record| Some(record.versions.into_iter().next()?.hash));
        let by = match command {
            Command::Submit { job, .. } => {
                let config = format!("{}-config-{}", hash(0), job.id);
                self.put_object(&config, job.id.as_str());
                job.config = Payload::Object(config);
                job.class_path
                    .extend(newest.iter().map(|hash| ClassPathEntry {
                        name: name.to_owned(),
                        binary_type: BinaryType::Jar,
                        hash: Some(hash.clone()),
                    }));
                job.id.to_string()
            }
            Command::Call { call, .. } => {
                if let CallOperation::CreateContext { settings, .. } = &mut call.operation
                    && let (Some(hash), Ok(mut parsed)) = (&newest, settings.parse::<Value>())
                {
                    parsed[CLASS_PATH] = json!([{"name": name, "hash": hash}]);
                    *settings = parsed.to_string();
                }
                call.id.to_string()
            }
            _ => return Duration::ZERO,
        };
        if let Some(name) = &newest {
            self.sink
                .task_seen(self.now, &TaskObservation::ObjectChosen { name, by: &by });
        }
        self.preparation_time(node)
    }

    /// From the choice of an object until its request reaches the metadata store: mostly short.
    pub(super) fn preparation_time(&mut self, node: NodeId) -> Duration {
        let random = &mut self.nodes[node].random.client;
        let max = if random.below(2) == 0 {
            3_000
        } else {
            2_000_000
        };
        random.micros(200, max)
    }

    /// A driver stores the result of a job.
    pub(super) fn store_result(&mut self, id: AttemptId, job: &JobId) -> Payload {
        let name = format!("{}-result-{job}", hash(self.hosts[id].driver.0));
        self.put_object(&name, job.as_str());
        Payload::Object(name)
    }

    /// A driver stores a segment of a job's log, and then the record that names it.
    pub(super) fn store_log(&mut self, id: AttemptId, job: &JobId) {
        let attempt = &self.hosts[id];
        let node = attempt
            .node
            .filter(|node| attempt.is_driver_alive && !self.nodes[*node].is_paused());
        let (Some(node), Some(cluster)) = (node, self.cluster()) else {
            return;
        };
        let segment = Segment::new(attempt.intent, 0, 1);
        let object = segment.object(job.as_str());
        let key = self.layout(cluster.id).log(job.as_str());
        self.put_object(&object, job.as_str());
        let digits = job.as_str().get(job.as_str().len().saturating_sub(2)..);
        let shard = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
        self.objects.get_or_insert_default().shards.extend(shard);
        let record = encode(&json!({"attempt": segment.attempt, "segments": [segment]}));
        self.commit_report(
            node,
            Transaction::new(TransactionId(object)).create(key, record),
        );
    }

    /// The folder of reports after this one that was ever used.
    pub(super) fn next_shard(&self, last: u8) -> Option<u8> {
        let shards = &self.objects.as_ref()?.shards;
        shards
            .iter()
            .find(|shard| **shard > last)
            .or(shards.first())
            .copied()
    }

    pub(super) fn list_objects(&self, after: Option<&str>) -> StorageResponse {
        let all = self.objects.iter().flat_map(|objects| &objects.stored);
        let page = all
            .filter(|(name, _)| Some(name.as_str()) > after)
            .take(PAGE_OBJECTS);
        let page: Vec<_> = page
            .map(|(name, at)| (name.clone(), self.now.since(*at)))
            .collect();
        let next = page.get(PAGE_OBJECTS - 1).map(|(name, _)| name.clone());
        StorageResponse::Page(page, next)
    }

    /// Deletes these objects if the binary store can be reached. Otherwise they stay for the sweep.
    pub(super) fn delete_objects(&mut self, node: NodeId, names: &[String]) {
        if self.store_is_open(node) {
            for name in names {
                self.delete_object(node, name, Duration::ZERO);
            }
        }
    }

    /// Returns whether it was there, and old enough.
    pub(super) fn delete_object(&mut self, node: NodeId, name: &str, age_min: Duration) -> bool {
        let Some(objects) = &mut self.objects else {
            return false;
        };
        let is_due = objects
            .stored
            .get(name)
            .is_some_and(|at| self.now.since(*at) >= age_min);
        if is_due {
            objects.stored.remove(name);
            self.sink
                .task_seen(self.now, &TaskObservation::ObjectDeleted { node, name });
        }
        is_due
    }

    pub(super) fn put_object(&mut self, name: &str, by: &str) {
        let objects = self.objects.get_or_insert_default();
        objects.stored.insert(name.to_owned(), self.now);
        self.sink
            .task_seen(self.now, &TaskObservation::ObjectStored { name, by });
    }

    /// The layout, if this server takes requests and reaches the stores.
    fn layout_for_objects(&mut self, node: NodeId) -> Option<Layout> {
        let is_running = self.nodes[node].is_alive() && !self.nodes[node].is_paused();
        if !is_running || self.objects.is_none() || !self.store_is_open(node) {
            return None;
        }
        let view = X::published_view(self, node).filter(|view| view.takes_calls)?;
        Some(self.layout(view.cluster?))
    }
}
