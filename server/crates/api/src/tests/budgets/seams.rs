//! Connects a server's service to the site: its gateway and its metadata store.

use super::site::{NodeId, Site};
use crate::{Gateway, GatewayRequest};
use async_trait::async_trait;
use doyen_core::input::{Command, Input, RequestId};
use doyen_core::jobs::relay::{Request, Response};
use doyen_core::output::Answer;
use doyen_core::process::ClusterView;
use doyen_core::records::context::ContextRecord;
use doyen_core::records::spare::Pool;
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
    async fn send_request(&self, command: impl FnOnce(RequestId) -> Command) -> Answer {
        let answer = lock(&self.site).send_request(self.server, command);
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
    async fn send(&self, sent: GatewayRequest) -> Answer {
        self.send_request(|request| match sent {
            GatewayRequest::CreateContext { call, account } => {
                let call = call.into();
                Command::Call { request, call }.charged(account)
            }
            GatewayRequest::DeleteContext { call, pin } => {
                let call = call.into();
                Command::Call { request, call }.pinned(pin)
            }
            GatewayRequest::SubmitJob { job, pin, account } => Command::Submit { request, job }
                .charged(account)
                .pinned(pin),
            GatewayRequest::KillJob { job, user } => Command::KillJobAs { request, job, user },
        })
        .await
    }

    async fn keep_pools(&self, _: Vec<Pool>) {}

    async fn waiting_for(&self, _: &ContextRecord) -> Option<String> {
        None
    }

    fn view(&self) -> Arc<ClusterView> {
        lock(&self.site).view(self.server)
    }

    fn leave(&self) {
        lock(&self.site).deliver(self.server, Input::Command(Command::Leave));
    }
}
