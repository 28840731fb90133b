//! OpenID providers: mocks of five vendors, written from their documentation, and a real one.
#![allow(clippy::unwrap_used, reason = "a mock reports a failure by panicking")]

pub mod certified;
mod endpoints;
mod user_agent;
mod vendor;

pub use endpoints::{Behavior, Key};
pub use user_agent::UserAgent;
pub use vendor::{CLIENT, Vendor};

use crate::program::root;
use endpoints::State;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::fs;
use std::sync::{Arc, Mutex};
use tempfile::NamedTempFile;
use tokio::net::TcpListener;

/// A mock that logs `alice` in without a form. Except at Google, she has the role `analysts`.
pub struct Provider {
    state: Arc<Mutex<State>>,
    /// The file from which servers read the client's secret.
    pub secret_file: NamedTempFile,
}

impl Provider {
    /// `console` is the origin that its client has registered. It serves until the runtime ends.
    pub async fn start(vendor: Vendor, console: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let origin = format!("http://{}", listener.local_addr().unwrap());
        let state = State::new(vendor, origin, console);
        let secret_file = NamedTempFile::new().unwrap();
        fs::write(&secret_file, &state.behavior.secret).unwrap();
        let state = Arc::new(Mutex::new(state));
        let shared = Arc::clone(&state);
        let service = service_fn(move |request: hyper::Request<Incoming>| {
            let state = Arc::clone(&shared);
            async move {
                let (head, body) = request.into_parts();
                let body = body.collect().await?.to_bytes();
                let response = state.lock().unwrap().respond(&head, &body);
                Ok::<_, hyper::Error>(response)
            }
        });
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let http = hyper::server::conn::http1::Builder::new();
                tokio::spawn(http.serve_connection(TokioIo::new(stream), service.clone()));
            }
        });
        Self { state, secret_file }
    }

    /// The book's recipe for this vendor, with this mock's addresses.
    #[must_use]
    pub fn settings(&self) -> String {
        let state = self.state.lock().unwrap();
        let page =
            fs::read_to_string(root().join("docs/src/operations/authentication.md")).unwrap();
        let (_, section) = page
            .split_once(&format!("### {}\n", state.vendor.heading()))
            .unwrap();
        let (_, recipe) = section.split_once("```hocon\n").unwrap();
        let (recipe, _) = recipe.split_once("```").unwrap();
        let recipe = recipe
            .replace("https://login.microsoftonline.com", &state.origin)
            .replace("https://DOMAIN", &state.origin)
            .replace("https://jobs.example.org", &state.console);
        format!(
            "{recipe}doyen.access.oidc {{ issuer = {:?}, console {{ client = {CLIENT}, secret-file = {:?} }} }}\n",
            state.issuer(),
            self.secret_file.path()
        )
    }

    /// As tokens spell it.
    #[must_use]
    pub fn issuer(&self) -> String {
        self.state.lock().unwrap().issuer()
    }

    /// Puts the user into so many groups of Entra ID.
    pub fn set_groups(&self, count: usize) {
        self.change(|behavior| behavior.groups = count);
    }

    /// Changes what it does from now on.
    pub fn change(&self, change: impl FnOnce(&mut Behavior)) {
        change(&mut self.state.lock().unwrap().behavior);
    }

    /// A field of its last response with tokens, such as `access_token`.
    #[must_use]
    pub fn issued(&self, field: &str) -> String {
        self.state.lock().unwrap().issued[field]
            .as_str()
            .unwrap()
            .to_owned()
    }

    /// Whether the user has logged in, and not logged out since.
    #[must_use]
    pub fn has_session(&self) -> bool {
        self.state.lock().unwrap().has_session
    }
}
