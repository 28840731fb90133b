//! Runs the blocks of `requests.txt` against a site.

use super::provider;
use super::seams::Seams;
use super::site::{Cause, NodeId, SERVERS, Site, TICK};
use super::table::{Measurement, routes};
use crate::connect::Port;
use crate::http::access::{Access, Policy};
use crate::http::request::segments;
use crate::http::route::matches;
use crate::tests::support::parse;
use crate::{Extras, Http, HttpSettings, Peer, router_with};
use axum::Router;
use axum::body::Body;
use axum::http::{HeaderMap, Request};
use doyen_auth::Logins;
use doyen_auth::settings::{KeyTimes, LoginSettings, OidcSettings, StoredTokenSettings};
use doyen_auth::tokens::{self, Entry};
use doyen_config::features::livy::LivySettings;
use doyen_runtime::store::memory::MemoryBinaries;
use doyen_support::lock::lock;
use http_body_util::BodyExt;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::mem;
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tower::ServiceExt;
use url::Url;

/// The server that gets the requests. It never holds the singleton.
const ENTRY_SERVER: NodeId = SERVERS - 1;
/// The time after a response in which the operations that its request caused still count.
const AFTERMATH: Duration = Duration::from_millis(150);
const HOUR: Duration = Duration::from_secs(3_600);

pub(super) struct Script {
    site: Arc<Mutex<Site>>,
    contexts: usize,
    binaries: MemoryBinaries,
    folder: TempDir,
    /// `POST /cluster/leave` looks up the owner of the client's socket.
    connection: (TcpStream, TcpListener),
    /// Once there is one, the servers have logins.
    token: Option<String>,
    /// Whether the servers keep tokens in the store.
    stores_tokens: bool,
    /// While there is one, requests are a browser's.
    provider: Option<OidcSettings>,
    /// Each as `name=value`, by name.
    cookies: BTreeMap<String, String>,
    variables: BTreeMap<String, String>,
    last_response: Value,
    pub(super) measurements: Vec<Measurement>,
}

impl Script {
    pub(super) fn new(site: Site, contexts: usize) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        Self {
            site: Arc::new(Mutex::new(site)),
            contexts,
            binaries: MemoryBinaries::new(),
            folder: tempfile::tempdir().unwrap(),
            connection: (
                TcpStream::connect(listener.local_addr().unwrap()).unwrap(),
                listener,
            ),
            token: None,
            stores_tokens: false,
            provider: None,
            cookies: BTreeMap::new(),
            variables: BTreeMap::new(),
            last_response: Value::Null,
            measurements: Vec::new(),
        }
    }

    /// Runs some lines with new services, since some of their caches expire by the real clock.
    pub(super) fn run(&mut self, block: &[&str]) {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let of_browser = block.strip_prefix(&["browser"]);
            self.provider = match of_browser {
                Some(_) => Some(provider::start().await),
                None => None,
            };
            // Servers' periodic timers fire together, and would hide a request's timer.
            self.until(|site| {
                site.now
                    .before(TICK)
                    .next(site.config.times().heartbeat_interval())
                    == site.now
            })
            .await;
            lock(&self.site).refresh_views();
            let routers: Vec<_> = (0..SERVERS).map(|server| self.router(server)).collect();
            self.pass(TICK).await;
            for line in of_browser.unwrap_or(block) {
                let replace =
                    |line: String, (name, value): (&String, &String)| line.replace(name, value);
                let line = self.variables.iter().fold(line.trim().to_owned(), replace);
                match line.as_str() {
                    "report-token-files" => self.report_token_files(&routers).await,
                    line => self.line(&routers[ENTRY_SERVER], line).await,
                }
            }
        });
    }

    async fn line(&mut self, router: &Router, line: &str) {
        let (command, note) = line.split_once(" # ").unwrap_or((line, ""));
        let seconds = |text: &str| Duration::from_secs(text.parse().unwrap());
        let words: Vec<_> = command.split(' ').collect();
        let now = lock(&self.site).now;
        lock(&self.site).measure(Cause::Measurement(now));
        match words[..] {
            ["each", ref request @ ..] => {
                for number in 0..self.contexts {
                    let request = request.join(" ").replace("$N", &number.to_string());
                    self.send(router, &request).await;
                    // Store heartbeats of one instant would share the holder's read.
                    self.pass(TICK).await;
                }
            }
            ["do", ref request @ ..] => {
                self.send(router, &request.join(" ")).await;
                self.pass(AFTERMATH).await;
            }
            ["let", name, pointer] => {
                let value = self.last_response.pointer(pointer).and_then(Value::as_str);
                let value = value.unwrap_or_else(|| panic!("{line}: {}", self.last_response));
                self.variables
                    .insert(format!("${name}"), value.replace('/', "%2F"));
            }
            ["publish", id, kind, record] => {
                let key = lock(&self.site).layout.report(id, kind);
                lock(&self.site).publish(key, record.into());
            }
            ["user", name, ref permissions @ ..] => {
                let permissions: Vec<_> = permissions.iter().map(ToString::to_string).collect();
                let (token, entry) = Entry::generate(name, &permissions).unwrap();
                tokens::add(&self.folder.path().join("tokens"), &entry).unwrap();
                self.token = Some(token);
            }
            ["stored-tokens", switch] => self.stores_tokens = switch == "on",
            ["wait", time] => self.pass(seconds(time)).await,
            ["idle", time] => {
                lock(&self.site).measure(Cause::Periodic);
                self.record(note.to_owned(), seconds(time)).await;
            }
            ["failover", time] => {
                let holder = lock(&self.site).holder.take().unwrap();
                lock(&self.site).kill(holder);
                self.until(|site| site.holder.is_some()).await;
                self.record(note.to_owned(), seconds(time)).await;
            }
            _ => {
                let route = self.send(router, command).await;
                self.record(format!("{route} {note}").trim().to_owned(), AFTERMATH)
                    .await;
            }
        }
    }

    /// Real servers report with their probes. These do when they look for a token in vain.
    async fn report_token_files(&self, routers: &[Router]) {
        let revoke = |router: &Router| {
            let request = Request::delete("/tokens/ffffffffffff")
                .header("host", "localhost")
                .header(
                    "authorization",
                    format!("Bearer {}", self.token.as_ref().unwrap()),
                );
            tokio::spawn(router.clone().oneshot(request.body(Body::empty()).unwrap()))
        };
        let responses: Vec<_> = routers.iter().map(revoke).collect();
        self.until(|_| responses.iter().all(JoinHandle::is_finished))
            .await;
        for response in responses {
            assert_eq!(response.await.unwrap().unwrap().status(), 404);
        }
    }

    /// Sends `STATUS METHOD URI BODY`, checks the status, and returns the route.
    async fn send(&mut self, router: &Router, line: &str) -> String {
        let mut words = line.splitn(4, ' ');
        let [status, method, uri, body] = std::array::from_fn(|_| words.next().unwrap_or(""));
        let path = segments(uri.split('?').next().unwrap());
        let route = routes().find(|route| route.0 == method && matches(route.1, &path));
        let (_, route) = route.unwrap_or_else(|| panic!("{line}: no such route"));
        let media = match route {
            "/binaries/{name}" => "text/x-python",
            _ => "application/json",
        };
        let peer = Peer {
            remote: self.connection.0.local_addr().unwrap(),
            bound: self.connection.1.local_addr().unwrap(),
        };
        let mut request = Request::builder().method(method).uri(uri).extension(peer);
        request = request
            .header("host", "localhost")
            .header("content-type", media);
        if self.provider.is_some() {
            for cookie in self.cookies.values() {
                request = request.header("cookie", cookie);
            }
            request = request.header("origin", "http://localhost");
        } else if let Some(token) = &self.token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        let response = router
            .clone()
            .oneshot(request.body(Body::from(body.to_owned())).unwrap());
        let response = tokio::spawn(async move {
            let (head, body) = response.await.unwrap().into_parts();
            // The stream of events has no end.
            let body = if route == "/events" {
                Body::empty()
            } else {
                body
            };
            (head, body.collect().await.unwrap().to_bytes())
        });
        self.until(|_| response.is_finished()).await;
        let (head, body) = response.await.unwrap();
        assert_eq!(head.status.as_str(), status, "{line}: {body:?}");
        self.last_response = serde_json::from_slice(&body).unwrap_or_default();
        self.keep_headers(&head.headers);
        format!("`{method} {route}`")
    }

    /// Keeps the cookies, and the query of a redirect in place of a body.
    fn keep_headers(&mut self, headers: &HeaderMap) {
        for line in headers.get_all("set-cookie") {
            let (cookie, _) = line.to_str().unwrap().split_once(';').unwrap();
            match cookie.split_once('=').unwrap() {
                (name, "") => self.cookies.remove(name),
                (name, _) => self.cookies.insert(name.to_owned(), cookie.to_owned()),
            };
        }
        if self.last_response.is_null()
            && let Some(location) = headers.get("location")
            && let Ok(url) = Url::parse(location.to_str().unwrap())
        {
            self.last_response = url.query_pairs().into_owned().collect();
        }
    }

    /// Ends a measurement: that of round trips now, and the others after `time`.
    async fn record(&mut self, row: String, time: Duration) {
        let round_trips = lock(&self.site).counts.round_trips;
        self.pass(time).await;
        let mut site = lock(&self.site);
        site.counts.round_trips = round_trips;
        self.measurements.push(Measurement {
            row,
            counts: site.counts,
            trace: mem::take(&mut site.trace),
        });
    }

    async fn pass(&self, time: Duration) {
        let end = lock(&self.site).now.after(time);
        self.until(|site| site.now >= end && site.is_quiet()).await;
    }

    /// Lets the services and the site take turns.
    async fn until(&self, is_done: impl Fn(&Site) -> bool) {
        for _ in 0..1_000_000 {
            // A paused clock advances only once all tasks wait, and no blocking work runs.
            tokio::time::sleep(TICK).await;
            let mut site = lock(&self.site);
            if is_done(&site) {
                return;
            }
            site.step();
        }
        panic!("the site is stuck: {:#?}", lock(&self.site).trace);
    }

    fn router(&self, server: NodeId) -> Router {
        let site = Arc::clone(&self.site);
        let seams = Arc::new(Seams { site, server });
        let logins = self.token.as_ref().map(|_| {
            let settings = LoginSettings {
                token_file: Some(self.folder.path().join("tokens")),
                stored_tokens: self.stores_tokens.then_some(StoredTokenSettings {
                    first_file: None,
                    max_age: HOUR,
                }),
                oidc: self.provider.clone(),
                signing_keys: KeyTimes {
                    refresh_interval: HOUR,
                    max_age: HOUR,
                },
                timeout: HOUR,
                ..LoginSettings::default()
            };
            Logins::open(&settings).ok().unwrap()
        });
        let access = Access::new(logins, None, Policy::default());
        let of_service = doyen_service::Extras {
            logins: access.logins(),
            folders: Some(seams.clone()),
            personal_contexts: Some(json!({})),
            livy: Some(LivySettings {
                retention: HOUR,
                idle_timeout: HOUR,
                ..LivySettings::default()
            }),
            ..Default::default()
        };
        let mut settings = HttpSettings::new(self.folder.path().to_owned(), parse);
        settings.context_defaults = json!({"doyen": {"engine": "spark", "placement": "spread"}});
        let http = Http {
            gateway: seams.clone(),
            metadata: seams,
            binaries: Arc::new(self.binaries.clone()),
            settings,
        };
        router_with(
            http,
            Extras {
                access,
                connect: Some(unused_gateway()),
                ..Extras::default()
            },
            of_service,
        )
    }
}

/// Without one, a server lists no sessions.
fn unused_gateway() -> Port {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    Port {
        address: listener.local_addr().unwrap(),
        listener: listener.try_into().unwrap(),
        https: None,
        cluster_tls: None,
    }
}
