//! A driver's connections to a server.

use crate::wire::{self, Event, Frame, Purpose, RESPONSE_BYTES_MAX, Reader, Writer, unexpected};
use doyen_core::identity::Address;
use doyen_core::input::Ticket;
use doyen_core::jobs::relay::Request;
use doyen_runtime::transport::attempts::StoreDialler;
use std::convert::Infallible;
use std::io;
use tokio::sync::mpsc;

pub(super) async fn open(
    dialler: &StoreDialler,
    server: &Address,
    purpose: &Purpose,
) -> io::Result<(Reader, Writer)> {
    let (reader, mut writer) = wire::split(dialler.dial(server).await?, RESPONSE_BYTES_MAX);
    writer.send(purpose).await?;
    Ok((reader, writer))
}

/// Runs a connection for records until it fails.
pub(super) async fn run(
    dialler: &StoreDialler,
    server: &Address,
    mut requests: mpsc::Receiver<(Ticket, Request)>,
    received: impl Fn(Event) + Sync,
) -> io::Result<Infallible> {
    let (mut reader, mut writer) = open(dialler, server, &Purpose::Records).await?;
    let Frame::Message(ready @ Event::Ready { .. }) = reader.due().await? else {
        return Err(unexpected());
    };
    received(ready);
    let read = async {
        loop {
            received(reader.message().await?);
        }
    };
    let write = async {
        while let Some(request) = requests.recv().await {
            writer.send(&request).await?;
        }
        Err(io::ErrorKind::NotConnected.into())
    };
    tokio::select! {
        biased;
        ended = write => ended,
        ended = read => ended,
    }
}
