//! Connects a server's service to the site: its gateway and its metadata store.

use super::site::{NodeId, Site};
use crate::Gateway;
use async_trait::async_trait;
use doyen_core::identity::{ContextId, JobId};
use doyen_core::input::{Command, Input, NewCall, NewJob, RequestId};
use doyen_core::jobs::relay::{Request, Response};
use doyen_core::output::Answer;
use doyen_core::process::ClusterView;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{Change, CommitOutcome, Query, ReadOutcome, Transaction};
use doyen_metadata::folders::FolderList;
use doyen_runtime::store::{Changes, MetaDataDao};
use doyen_support::lock::lock;
use futures_util::StreamExt;
use std::sync::{Arc, Mutex};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::UnboundedReceiverStream;

pub(super) struct Seams {
    pub(super) site: Arc<Mutex<Site>>,
    pub(super) server: NodeId,
}

impl Seams {
    async fn ask(&self, command: impl FnOnce(RequestId) -> Command) -> Answer {
        let answer = lock(&self.site).ask(self.server, command);
        answer.await.unwrap()
    }

    async fn operate(&self, request: Request) -> Response {
        if lock(&self.site).nodes[self.server].process.is_none() {
            return Response::Unavailable("this server is dead".into());
        }
        let (sender, response) = oneshot::channel();
        let respond = |_: &mut Site, response| drop(sender.send(response));
        lock(&self.site).operate(("service", self.server), request, respond);
        response.await.unwrap()
    }
}

#[async_trait]
impl MetaDataDao for Seams {
    async fn commit(&self, transaction: Transaction) -> CommitOutcome {
        self.operate(Request::Commit(transaction))
            .await
            .into_commit()
    }

    async fn read(&self, query: Query) -> ReadOutcome {
        self.operate(Request::Read(query)).await.into_read()
    }

    async fn watch(&self) -> Changes {
        let (watcher, changes) = mpsc::unbounded_channel();
        watcher.send(Change::Everything).unwrap();
        lock(&self.site).watchers.push(watcher);
        UnboundedReceiverStream::new(changes).boxed()
    }

    async fn store_id(&self) -> Option<String> {
        Some("store".into())
    }
}

#[async_trait]
impl FolderList for Seams {
    async fn subfolders(&self, folder: &Key) -> anyhow::Result<Vec<Key>> {
        let (sender, found) = oneshot::channel();
        let client = ("service", self.server);
        let folder = folder.clone();
        lock(&self.site)
            .in_next_round(move |site| drop(sender.send(site.subfolders(client, &folder))));
        Ok(found.await?)
    }
}

#[async_trait]
impl Gateway for Seams {
    async fn call(&self, call: NewCall) -> Answer {
        self.call_pinned(call, None).await
    }

    async fn submit(&self, job: NewJob) -> Answer {
        self.submit_pinned(job, None).await
    }

    async fn call_pinned(&self, call: NewCall, pin: Option<ContextId>) -> Answer {
        let call = call.into();
        self.ask(|request| Command::Call { request, call }.pinned(pin))
            .await
    }

    async fn submit_pinned(&self, job: NewJob, pin: Option<ContextId>) -> Answer {
        let job = job.into();
        self.ask(|request| Command::Submit { request, job }.pinned(pin))
            .await
    }

    async fn kill(&self, job: JobId) -> Answer {
        self.ask(|request| Command::KillJob { request, job }).await
    }

    fn view(&self) -> Arc<ClusterView> {
        lock(&self.site).view(self.server)
    }

    fn leave(&self) {
        lock(&self.site).tell(self.server, Input::Command(Command::Leave));
    }
}
