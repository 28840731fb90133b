//! One connection of a driver, at a server.

use super::objects::{Objects, working};
use crate::wire::{
    self, Event, Frame, ObjectError, Purpose, REQUEST_BYTES_MAX, Reader, TRANSFERS_PER_DRIVER,
    Transfer, Writer, unexpected,
};
use doyen_core::input::Ticket;
use doyen_core::jobs::relay::{AttemptId, ObjectAccess, Request, Response};
use doyen_core::store::transaction::Change;
use doyen_runtime::transport::attempts::Accepted;
use std::io;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, broadcast, mpsc, oneshot};

/// A driver that is further behind gets [`Change::Everything`].
const CHANGES_MAX: usize = 256;
/// Requests whose responses are not sent yet. Beyond this the connection is not read.
const UNANSWERED_MAX: usize = 512;
/// The records of an attempt's unsent responses. A query counts as at most a quarter of them, so
/// one that is large holds up no other.
const RECORDS_MAX: u32 = 64;

pub(super) type Respond = Box<dyn FnOnce(Response) + Send>;

/// A request on its way to the relay.
pub(super) struct DriverRequest {
    pub(super) attempt: AttemptId,
    pub(super) request: Request,
    pub(super) respond: Respond,
}

/// What the connections of one attempt share.
pub(super) struct Peer {
    attempt: AttemptId,
    requests: mpsc::Sender<DriverRequest>,
    changes: broadcast::Sender<Change>,
    records: Arc<Semaphore>,
    transfers: Semaphore,
}

type UnsentEvent = (Event, OwnedSemaphorePermit);

/// `losses` is `None` while this server has no connection to the metadata store.
pub(super) async fn serve(
    accepted: Accepted,
    peer: Arc<Peer>,
    objects: Arc<Objects>,
    losses: Option<u64>,
) -> io::Result<()> {
    let _permit = accepted.permit;
    let (mut reader, mut writer) = wire::split(accepted.connection, REQUEST_BYTES_MAX);
    match reader.due().await? {
        Frame::Message(Purpose::Records) => {
            let losses = losses.ok_or(io::ErrorKind::NotConnected)?;
            let changes = peer.changes.subscribe();
            writer.send(&Event::Ready { losses }).await?;
            let (responses, unsent) = mpsc::channel(UNANSWERED_MAX);
            tokio::select! {
                biased;
                ended = send_events(writer, unsent, changes) => ended,
                ended = peer.take_requests(reader, responses) => ended,
            }
        }
        Frame::Message(Purpose::Object(access, name)) => {
            let transfer = async {
                let _turn = working(&mut writer, peer.transfers.acquire()).await?;
                let bytes_max = working(&mut writer, peer.right_to(access, &name)).await??;
                objects
                    .transfer(access, &name, bytes_max, &mut reader, &mut writer)
                    .await
            };
            let last = transfer
                .await
                .map_or_else(Transfer::Failed, |()| Transfer::End);
            writer.send(&last).await
        }
        Frame::Data(_) => Err(unexpected()),
    }
}

impl Peer {
    pub(super) fn new(attempt: AttemptId, requests: mpsc::Sender<DriverRequest>) -> Self {
        Self {
            attempt,
            requests,
            changes: broadcast::Sender::new(CHANGES_MAX),
            records: Arc::new(Semaphore::new(RECORDS_MAX as usize)),
            transfers: Semaphore::new(TRANSFERS_PER_DRIVER),
        }
    }

    pub(super) fn notify(&self, change: Change) {
        // It may only be moving an object through this server.
        let _ = self.changes.send(change);
    }

    async fn take_requests(
        &self,
        mut reader: Reader,
        responses: mpsc::Sender<UnsentEvent>,
    ) -> io::Result<()> {
        loop {
            let (ticket, request): (Ticket, Request) = reader.request().await?;
            let records = match &request {
                Request::Commit(_) => 0,
                Request::Read(query) if query.pages.is_empty() => {
                    u32::try_from(query.keys.len()).unwrap_or(RECORDS_MAX)
                }
                Request::Read(_) => RECORDS_MAX,
                _ => return Err(unexpected()),
            };
            let held = Arc::clone(&self.records).acquire_many_owned(records.min(RECORDS_MAX / 4));
            let held = held.await.map_err(io::Error::other)?;
            let place = responses.clone().reserve_owned().await;
            let place = place.map_err(io::Error::other)?;
            let respond =
                move |response| drop(place.send((Event::Response(ticket, response), held)));
            self.send(request, Box::new(respond)).await?;
        }
    }

    /// Returns the limit of the object's size.
    async fn right_to(&self, access: ObjectAccess, name: &str) -> Result<u64, ObjectError> {
        let (respond, response) = oneshot::channel();
        let respond = Box::new(|response| drop(respond.send(response)));
        self.send(Request::Object(access, name.to_owned()), respond)
            .await?;
        match response.await.map_err(io::Error::other)? {
            Response::Allowed { bytes_max } => Ok(bytes_max),
            Response::Denied(why) => Err(ObjectError::Denied(why)),
            Response::Unavailable(why) => Err(ObjectError::Unreachable(why)),
            _ => Err(unexpected().into()),
        }
    }

    async fn send(&self, request: Request, respond: Respond) -> io::Result<()> {
        let request = DriverRequest {
            attempt: self.attempt.clone(),
            request,
            respond,
        };
        self.requests
            .send(request)
            .await
            .map_err(|_| io::Error::other("this server is stopping"))
    }
}

async fn send_events(
    mut writer: Writer,
    mut unsent: mpsc::Receiver<UnsentEvent>,
    mut changes: broadcast::Receiver<Change>,
) -> io::Result<()> {
    loop {
        tokio::select! {
            biased;
            Some((response, _held)) = unsent.recv() => writer.send(&response).await?,
            change = changes.recv() => {
                writer.send(&Event::Change(change.unwrap_or(Change::Everything))).await?;
            }
        }
    }
}
