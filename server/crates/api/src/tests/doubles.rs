//! Test doubles for the metadata store, the binary store and the gateway.

use super::support::THEN;
use crate::{Gateway, GatewayRequest};
use async_trait::async_trait;
use axum::body::Bytes;
use doyen_core::identity::{ContextId, JobId};
use doyen_core::input::{NewCall, NewJob};
use doyen_core::output::Answer;
use doyen_core::process::ClusterView;
use doyen_core::records::context::ContextRecord;
use doyen_core::records::spare::Pool;
use doyen_core::store::key::Key;
use doyen_core::store::model::StoreModel;
use doyen_core::store::transaction::{Change, CommitOutcome, Query, ReadOutcome, Transaction};
use doyen_core::time::Stamp;
use doyen_metadata::folders::FolderList;
use doyen_runtime::store::{BinaryDao, BinaryError, Changes, Content, MetaDataDao};
use futures_util::{StreamExt, stream};
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio_stream::wrappers::UnboundedReceiverStream;

#[derive(Default)]
pub(crate) struct TestStore {
    pub(crate) model: Mutex<StoreModel>,
    pub(crate) is_unavailable: AtomicBool,
    pub(crate) reads: AtomicU32,
    pub(crate) queries: Mutex<Vec<Query>>,
    /// How long the response to a read takes.
    pub(crate) round_trip: Mutex<Duration>,
    /// The pages of this folder cannot be read.
    pub(crate) failing_folder: Mutex<Option<Key>>,
    /// How many commits are refused before the next one is carried out.
    pub(crate) refuse: AtomicU32,
    /// How many commits are carried out with their responses lost.
    pub(crate) lose: AtomicU32,
    /// The store is unavailable after its next commit.
    pub(crate) fails_after_commit: AtomicBool,
    /// The watchers. They get only the changes that a test sends them.
    pub(crate) watchers: Mutex<Vec<UnboundedSender<Change>>>,
    clock: AtomicU64,
}

impl TestStore {
    async fn travel(&self) {
        let round_trip = *self.round_trip.lock().unwrap();
        if !round_trip.is_zero() {
            tokio::time::sleep(round_trip).await;
        }
    }
}

fn take_one(count: &AtomicU32) -> bool {
    count
        .try_update(Ordering::SeqCst, Ordering::SeqCst, |n| n.checked_sub(1))
        .is_ok()
}

#[async_trait]
impl FolderList for TestStore {
    async fn subfolders(&self, folder: &Key) -> anyhow::Result<Vec<Key>> {
        self.travel().await;
        let model = self.model.lock().unwrap();
        let folders = model.records().filter_map(|(key, _)| key.folder());
        Ok(folders.filter(|found| found.is_in(folder)).collect())
    }
}

#[async_trait]
impl MetaDataDao for TestStore {
    async fn commit(&self, transaction: Transaction) -> CommitOutcome {
        if self.is_unavailable.load(Ordering::SeqCst) {
            let reason = String::from("test: unavailable");
            return CommitOutcome::NotSent { reason };
        }
        if take_one(&self.refuse) {
            return CommitOutcome::Refused { operation: 0 };
        }
        let stamp = Stamp(THEN + self.clock.fetch_add(1, Ordering::SeqCst));
        let (outcome, _) = self.model.lock().unwrap().commit(&transaction, stamp);
        self.is_unavailable.fetch_or(
            self.fails_after_commit.load(Ordering::SeqCst),
            Ordering::SeqCst,
        );
        if take_one(&self.lose) {
            return CommitOutcome::Unknown;
        }
        outcome
    }

    async fn read(&self, query: Query) -> ReadOutcome {
        self.reads.fetch_add(1, Ordering::SeqCst);
        self.queries.lock().unwrap().push(query.clone());
        let failing = self.failing_folder.lock().unwrap().clone();
        if self.is_unavailable.load(Ordering::SeqCst)
            || failing.is_some_and(|folder| query.pages.contains_key(&folder))
        {
            let reason = String::from("test: unavailable");
            return ReadOutcome::Failed { reason };
        }
        let stamp = Stamp(THEN + self.clock.load(Ordering::SeqCst));
        let found = self.model.lock().unwrap().read(&query, stamp);
        self.travel().await;
        ReadOutcome::Snapshot(found)
    }

    async fn watch(&self) -> Changes {
        let (watcher, changes) = unbounded_channel();
        watcher.send(Change::Everything).unwrap();
        self.watchers.lock().unwrap().push(watcher);
        UnboundedReceiverStream::new(changes).boxed()
    }

    async fn store_id(&self) -> Option<String> {
        Some(String::from("test"))
    }

    fn trouble(&self) -> Option<String> {
        let is_unavailable = self.is_unavailable.load(Ordering::SeqCst);
        is_unavailable.then(|| String::from("test: unavailable"))
    }
}

#[derive(Default)]
pub(crate) struct TestObjects {
    pub(crate) objects: Mutex<BTreeMap<String, Bytes>>,
    /// Why puts fail, if they do.
    pub(crate) failure: Mutex<Option<String>>,
    /// Objects larger than this are counted, not kept.
    pub(crate) keep_max: AtomicU64,
    pub(crate) counted: AtomicU64,
    /// How long a put takes for each piece.
    pub(crate) pause: Mutex<Option<std::time::Duration>>,
}

#[async_trait]
impl BinaryDao for TestObjects {
    async fn put(&self, name: &str, mut content: Content) -> Result<u64, BinaryError> {
        if let Some(reason) = self.failure.lock().unwrap().clone() {
            return Err(BinaryError::Content(reason));
        }
        let mut kept = Vec::new();
        let mut length = 0_u64;
        while let Some(piece) = content.next().await {
            let piece = piece?;
            let pause = *self.pause.lock().unwrap();
            if let Some(pause) = pause {
                tokio::time::sleep(pause).await;
            }
            length += u64::try_from(piece.len()).unwrap();
            if length <= self.keep_max.load(Ordering::SeqCst) {
                kept.extend_from_slice(&piece);
            }
        }
        self.counted.store(length, Ordering::SeqCst);
        let mut objects = self.objects.lock().unwrap();
        objects.entry(name.to_owned()).or_insert(Bytes::from(kept));
        Ok(length)
    }

    async fn get(&self, name: &str) -> Result<Content, BinaryError> {
        let objects = self.objects.lock().unwrap();
        let bytes = objects.get(name).cloned();
        let bytes = bytes.ok_or_else(|| BinaryError::NotFound(name.to_owned()))?;
        let pieces: Vec<_> = bytes.chunks(7).map(Bytes::copy_from_slice).collect();
        Ok(stream::iter(pieces.into_iter().map(Ok)).boxed())
    }

    async fn delete(&self, name: &str) -> Result<(), BinaryError> {
        self.objects.lock().unwrap().remove(name);
        Ok(())
    }

    async fn list(&self) -> Result<Vec<String>, BinaryError> {
        Ok(self.objects.lock().unwrap().keys().cloned().collect())
    }
}

/// Gives prepared answers in order; without one it waits to be woken.
pub(crate) struct FakeGateway {
    pub(crate) answers: Mutex<VecDeque<Answer>>,
    pub(crate) calls: Mutex<Vec<NewCall>>,
    pub(crate) jobs: Mutex<Vec<NewJob>>,
    pub(crate) pins: Mutex<Vec<Option<ContextId>>>,
    pub(crate) kills: Mutex<Vec<JobId>>,
    pub(crate) left: AtomicBool,
    pub(crate) wake: tokio::sync::Notify,
    pub(crate) view: Mutex<Arc<ClusterView>>,
}

impl FakeGateway {
    async fn next(&self) -> Answer {
        loop {
            let woken = self.wake.notified();
            let next = self.answers.lock().unwrap().pop_front();
            if let Some(answer) = next {
                return answer;
            }
            woken.await;
        }
    }
}

#[async_trait]
impl Gateway for FakeGateway {
    async fn send(&self, request: GatewayRequest) -> Answer {
        match request {
            GatewayRequest::CreateContext { call, .. } => self.calls.lock().unwrap().push(call),
            GatewayRequest::DeleteContext { call, pin } => {
                self.pins.lock().unwrap().push(pin);
                self.calls.lock().unwrap().push(call);
            }
            GatewayRequest::SubmitJob { job, pin, .. } => {
                self.pins.lock().unwrap().push(pin);
                self.jobs.lock().unwrap().push(*job);
            }
            GatewayRequest::KillJob { job, .. } => self.kills.lock().unwrap().push(job),
        }
        self.next().await
    }

    async fn keep_pools(&self, _: Vec<Pool>) {}

    async fn waiting_for(&self, _: &ContextRecord) -> Option<String> {
        None
    }

    fn view(&self) -> Arc<ClusterView> {
        self.view.lock().unwrap().clone()
    }

    fn leave(&self) {
        self.left.store(true, Ordering::SeqCst);
    }
}
