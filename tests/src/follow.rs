//! Responses that are read while they come: followed logs and server-sent events.

use crate::api::Api;
use crate::fixtures::SOON;
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::header::HeaderMap;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde_json::Value;

/// A 200 response on a connection of its own. It stalls while it is not read.
#[derive(Debug)]
pub struct Follower {
    /// The headers.
    pub headers: HeaderMap,
    /// What has been read, and not been taken as events.
    pub received: Vec<u8>,
    body: Incoming,
}

impl Follower {
    /// Sends a GET and waits for the head of its response.
    ///
    /// # Errors
    /// The connection fails, or the status is not 200.
    pub async fn open(api: &Api, path: &str) -> Result<Self> {
        let url = api.client().url(path);
        let client = Client::builder(TokioExecutor::new()).build_http::<Empty<Bytes>>();
        let response = client.get(url.parse()?);
        let response = tokio::time::timeout(SOON, response).await?;
        let (head, body) = response?.into_parts();
        ensure!(head.status == 200, "GET {url}: {}", head.status);
        Ok(Self {
            headers: head.headers,
            received: Vec::new(),
            body,
        })
    }

    /// Reads the next piece; false at the end.
    ///
    /// # Errors
    /// The response was aborted, or nothing came in time.
    pub async fn read(&mut self) -> Result<bool> {
        let Some(frame) = tokio::time::timeout(SOON, self.body.frame()).await? else {
            return Ok(false);
        };
        let frame = frame.context("aborted")?;
        let bytes = frame.into_data().unwrap_or_default();
        self.received.extend_from_slice(&bytes);
        Ok(true)
    }

    /// Reads to the end.
    ///
    /// # Errors
    /// As for [`Self::read`].
    pub async fn read_to_end(&mut self) -> Result<()> {
        while self.read().await? {}
        Ok(())
    }

    /// Reads until this text has come.
    ///
    /// # Errors
    /// The response ends before.
    pub async fn read_until(&mut self, text: &str) -> Result<()> {
        while !self.text().contains(text) {
            ensure!(self.read().await?, "no {text:?} in {:?}", self.text());
        }
        Ok(())
    }

    /// What has been read.
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.received).into_owned()
    }

    /// The name and data of the next server-sent event.
    ///
    /// # Errors
    /// The response ends before, or only comments come for too long.
    pub async fn event(&mut self) -> Result<(String, Value)> {
        let next = async {
            loop {
                self.read_until("\n\n").await?;
                let text = self.text();
                let frame = text.split("\n\n").next().unwrap_or_default();
                self.received.drain(..frame.len() + 2);
                let event = frame.strip_prefix("event: ");
                if let Some((name, data)) = event.and_then(|event| event.split_once("\ndata: ")) {
                    return Ok((name.to_owned(), serde_json::from_str(data)?));
                }
            }
        };
        tokio::time::timeout(SOON, next).await?
    }
}
