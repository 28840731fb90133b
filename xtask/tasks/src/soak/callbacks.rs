//! Receives the callbacks of jobs.

use anyhow::Result;
use serde_json::Value;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const READ_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Receiver {
    pub(super) url: String,
    listener: TcpListener,
    results: RefCell<BTreeMap<String, Value>>,
}

impl Receiver {
    pub(super) async fn bind() -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}/", listener.local_addr()?);
        Ok(Self {
            url,
            listener,
            results: RefCell::default(),
        })
    }

    pub(super) async fn serve(&self) -> Result<Infallible> {
        loop {
            let (stream, _) = self.listener.accept().await?;
            // The servers repeat a delivery that a fault breaks off.
            let _ = tokio::time::timeout(READ_TIMEOUT, self.receive(stream)).await;
        }
    }

    /// The result that was delivered for a job.
    pub(super) fn take(&self, job: &str) -> Option<Value> {
        self.results.borrow_mut().remove(job)
    }

    async fn receive(&self, mut stream: TcpStream) -> Result<()> {
        let mut request = Vec::new();
        while stream.read_buf(&mut request).await? > 0 {
            if let Some((_, body)) = String::from_utf8_lossy(&request).split_once("\r\n\r\n")
                && let Ok(body) = serde_json::from_str::<Value>(body)
                && let Some(job) = body["jobId"].as_str()
            {
                self.results
                    .borrow_mut()
                    .insert(job.to_owned(), body["result"].clone());
                stream
                    .write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
                    .await?;
                return Ok(());
            }
        }
        Ok(())
    }
}
