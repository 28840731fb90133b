//! The binary store through a server. Callers retry, as with any other binary store, and the next
//! try goes to another server.

use super::link;
use super::records::RelayedStore;
use crate::wire::{
    Frame, ObjectError, Purpose, Reader, TRANSFERS_PER_DRIVER, Transfer, Writer, unexpected,
};
use async_trait::async_trait;
use bytes::Bytes;
use doyen_core::identity::Address;
use doyen_core::jobs::relay::ObjectAccess;
use doyen_runtime::store::{BinaryDao, BinaryError, Content, Reach};
use doyen_support::lock::lock;
use futures_util::{StreamExt, stream};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// How long other servers are preferred to one at which a transfer has failed.
const AVOIDED_FOR: Duration = Duration::from_secs(30);

pub struct RelayedBinaries {
    records: RelayedStore,
    turns: Arc<Semaphore>,
    health: Arc<Mutex<Health>>,
}

#[derive(Default)]
struct Health {
    failed: BTreeMap<Address, Instant>,
    /// Why the last transfer did not reach the store.
    unreachable: Option<String>,
}

/// The transfer of one object.
struct ObjectTransfer {
    reader: Reader,
    writer: Writer,
    name: String,
    server: Address,
    health: Arc<Mutex<Health>>,
    _turn: OwnedSemaphorePermit,
}

impl RelayedBinaries {
    pub fn new(records: RelayedStore) -> Self {
        Self {
            records,
            turns: Arc::new(Semaphore::new(TRANSFERS_PER_DRIVER)),
            health: Arc::default(),
        }
    }

    async fn begin(&self, access: ObjectAccess, name: &str) -> Result<ObjectTransfer, BinaryError> {
        let turn = Arc::clone(&self.turns).acquire_owned().await;
        let turn = turn.map_err(io::Error::other)?;
        let purpose = Purpose::Object(access, name.to_owned());
        let mut failure = io::Error::new(ErrorKind::ConnectionRefused, "no server is known").into();
        for server in self.servers() {
            match link::open(self.records.dialler(), &server, &purpose).await {
                Ok((reader, writer)) => {
                    return Ok(ObjectTransfer {
                        reader,
                        writer,
                        name: name.to_owned(),
                        server,
                        health: Arc::clone(&self.health),
                        _turn: turn,
                    });
                }
                Err(error) => failure = lock(&self.health).failed(&server, name, error.into()),
            }
        }
        Err(failure)
    }

    fn servers(&self) -> Vec<Address> {
        let servers = self.records.servers();
        let has_ended = self.records.has_ended();
        lock(&self.health).by_preference(servers, has_ended)
    }
}

impl Health {
    /// The first of `servers` has the records, and needs no read to allow an object. After the
    /// attempt's end no other allows one (rule V4), so it then stays first despite a failure.
    fn by_preference(&mut self, mut servers: Vec<Address>, has_ended: bool) -> Vec<Address> {
        self.failed
            .retain(|_, at| !has_ended && at.elapsed() < AVOIDED_FOR);
        servers.sort_by_key(|server| self.failed.get(server).copied());
        servers
    }

    fn failed(&mut self, server: &Address, name: &str, error: ObjectError) -> BinaryError {
        self.unreachable = None;
        let (kind, why) = match error {
            ObjectError::NotFound => return BinaryError::NotFound(name.to_owned()),
            ObjectError::Content(why) => return BinaryError::Content(why),
            ObjectError::Denied(why) => {
                return io::Error::new(ErrorKind::PermissionDenied, why).into();
            }
            ObjectError::Lasting(why) => (ErrorKind::Other, why),
            ObjectError::Transient(why) => (ErrorKind::TimedOut, why),
            ObjectError::Unreachable(why) => {
                self.unreachable = Some(why.clone());
                (ErrorKind::ConnectionAborted, why)
            }
        };
        self.failed.insert(server.clone(), Instant::now());
        io::Error::new(kind, format!("through {server}: {why}")).into()
    }
}

impl ObjectTransfer {
    async fn ready(&mut self) -> Result<(), BinaryError> {
        match self.frame().await? {
            Frame::Message(Transfer::Ready) => Ok(()),
            _ => Err(self.failed(unexpected())),
        }
    }

    /// `None` at the end, which only the server's last frame marks: a connection may also just break.
    async fn piece(&mut self) -> Result<Option<Bytes>, BinaryError> {
        match self.frame().await? {
            Frame::Data(piece) => Ok(Some(piece)),
            Frame::Message(Transfer::End) => {
                lock(&self.health).unreachable = None;
                Ok(None)
            }
            Frame::Message(_) => Err(self.failed(unexpected())),
        }
    }

    async fn end(&mut self) -> Result<(), BinaryError> {
        match self.piece().await? {
            None => Ok(()),
            Some(_) => Err(self.failed(unexpected())),
        }
    }

    async fn frame(&mut self) -> Result<Frame<Transfer>, BinaryError> {
        loop {
            match self.reader.due().await {
                Ok(Frame::Message(Transfer::Working)) => {}
                Ok(Frame::Message(Transfer::Failed(error))) => return Err(self.failed(error)),
                frame => return frame.map_err(|error| self.failed(error)),
            }
        }
    }

    fn failed(&self, error: impl Into<ObjectError>) -> BinaryError {
        lock(&self.health).failed(&self.server, &self.name, error.into())
    }
}

#[async_trait]
impl BinaryDao for RelayedBinaries {
    async fn put(&self, name: &str, mut content: Content) -> Result<u64, BinaryError> {
        let mut moving = self.begin(ObjectAccess::Put, name).await?;
        moving.ready().await?;
        let mut bytes = 0;
        while let Some(piece) = content.next().await.transpose()? {
            bytes += piece.len() as u64;
            moving
                .writer
                .data(&piece)
                .await
                .map_err(|error| moving.failed(error))?;
        }
        moving
            .writer
            .send(&Transfer::End)
            .await
            .map_err(|error| moving.failed(error))?;
        moving.end().await.map(|()| bytes)
    }

    async fn get(&self, name: &str) -> Result<Content, BinaryError> {
        let mut moving = self.begin(ObjectAccess::Get, name).await?;
        moving.ready().await?;
        let next = |mut moving: ObjectTransfer| async {
            Ok(moving.piece().await?.map(|piece| (piece, moving)))
        };
        Ok(stream::try_unfold(moving, next).boxed())
    }

    async fn delete(&self, name: &str) -> Result<(), BinaryError> {
        self.begin(ObjectAccess::Delete, name).await?.end().await
    }

    async fn list(&self) -> Result<Vec<String>, BinaryError> {
        Err(io::Error::new(ErrorKind::PermissionDenied, "a driver may not list objects").into())
    }

    fn reach(&self) -> Reach {
        lock(&self.health)
            .unreachable
            .clone()
            .map_or(Reach::Reached, Reach::Lost)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_server_avoided_until_attempt_ends() {
        let servers = vec![Address::new("a", 1), Address::new("b", 1)];
        let mut health = Health::default();
        health.failed(&servers[0], "log", ObjectError::Transient("slow".into()));
        assert_eq!(health.by_preference(servers.clone(), false)[0], servers[1]);
        assert_eq!(health.by_preference(servers.clone(), true), servers);
    }
}
