//! Checks running servers over HTTP: this host's if its port is in use, and those of `--url`.

use super::network::is_free;
use crate::admin::finding::Finding;
use crate::client::connection::{ConnectionArgs, is_exposed};
use anyhow::anyhow;
use doyen_config::Settings;
use doyen_config::features::spares::PoolSettings;
use doyen_core::config::Strategy;
use doyen_core::identity::{Address, Role};
use doyen_core::process::ClusterView;
use doyen_support::errors::root_cause;
use doyen_support::health::{Cause, Severity};
use doyen_support::net::request;
use doyen_support::text;
use futures_util::future::join_all;
use reqwest::StatusCode;
use reqwest::header::{AUTHORIZATION, DATE, HeaderValue};
use serde::Deserialize;
use std::io;
use std::net::IpAddr;
use std::num::NonZeroUsize;
use std::time::{Duration, SystemTime};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc2822;
use url::Url;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
const SPARES: &str = "spares";
const TROUBLESHOOTING: &str = "look this message up on the manual's troubleshooting page";

/// The body of `GET /readyz`.
#[derive(Deserialize)]
struct Readiness {
    status: String,
    warnings: Vec<String>,
    reason: Option<String>,
    store: Option<String>,
    binaries: Option<String>,
    #[serde(default)]
    problems: Vec<Problem>,
}

/// It stays text, since a newer server may know more causes.
#[derive(Deserialize)]
struct Problem {
    cause: String,
    severity: String,
    title: String,
    evidence: String,
    remedy: String,
}

/// The body of `GET /cluster`. Release 0.1.0 shows neither its seed nodes nor its strategy.
#[derive(Deserialize)]
struct Cluster {
    #[serde(flatten)]
    view: ClusterView,
    seeds: Option<Vec<Address>>,
    strategy: Option<String>,
    quorum_size: Option<NonZeroUsize>,
}

/// What a server said.
struct Server {
    name: String,
    readiness: Readiness,
    clock: Option<Finding>,
    cluster: anyhow::Result<Cluster>,
}

pub(super) async fn check(
    settings: &Settings,
    uses_tls: bool,
    pools: &[PoolSettings],
    args: &ConnectionArgs,
) -> Vec<Finding> {
    let urls = args.named_servers().unwrap_or_default();
    let others = join_all(urls.iter().map(|url| ask(url, args)));
    let ((mut findings, own), others) = tokio::join!(own_ports(settings, uses_tls, args), others);
    let mut servers: Vec<Server> = own.into_iter().collect();
    for (url, other) in urls.iter().zip(others) {
        match other {
            // One list of all servers can be used on every host.
            Ok(server) if servers.iter().any(|known| known.name == server.name) => {}
            Ok(server) => servers.push(server),
            Err(why) => {
                let remedy = "start that server, or correct --url";
                findings.push(Finding::failed("server", format!("{url}: {why}"), remedy));
            }
        }
    }
    let clusters = servers.iter().filter_map(|s| s.cluster.as_ref().ok());
    let mut asked: Vec<_> = clusters.map(|c| c.view.identity.address.clone()).collect();
    asked.push(settings.cluster.address.clone());
    for server in servers {
        server.report(settings, &mut findings);
    }
    if findings.iter().all(|finding| finding.check != SPARES) {
        findings.extend(pools.iter().map(|PoolSettings { name, size, .. }| {
            let evidence = format!("pool {name} has the size {size}; GET /spares shows its spares");
            Finding::ok(SPARES, evidence)
        }));
    }
    let mut rest = settings.cluster.seeds.clone();
    rest.retain(|seed| !asked.contains(seed));
    if !rest.is_empty() {
        let evidence = format!("seed list and clock of {} were not compared", list(&rest));
        let remedy = "once they run, name their HTTP addresses with --url";
        findings.push(Finding::skipped("seeds", evidence, remedy));
    }
    findings
}

/// Each port must be free, or in use by the server of this configuration.
async fn own_ports(
    settings: &Settings,
    uses_tls: bool,
    args: &ConnectionArgs,
) -> (Vec<Finding>, Option<Server>) {
    let own = &settings.cluster.address;
    let http = Address::new(settings.http.bind.clone(), settings.http.port);
    let is_http_free = is_free(&http).await;
    let is_cluster_free = is_free(own).await;
    let server = match (&is_http_free, own_url(settings, uses_tls)) {
        (Ok(false), Ok(url)) => ask(&url, args).await,
        (_, Err(why)) => Err(why),
        _ => Err(anyhow!("not by the server of this configuration")),
    };
    let server = server.and_then(|server| match &server.cluster {
        Ok(Cluster { view, .. }) if view.identity.address != *own => {
            Err(anyhow!("by the server {}", view.identity.address))
        }
        _ => Ok(server),
    });
    // Nothing tells who has a port while the TLS handshake fails, or if the HTTP port is not fixed.
    let is_unknown = http.port() == 0 || (uses_tls && matches!(is_http_free, Ok(false)));
    let port = |check, address: &Address, is_free: io::Result<bool>, keys: &str| match (
        is_free, &server,
    ) {
        (Ok(true), _) => Finding::ok(check, format!("{address} is free")),
        (Ok(false), Ok(_)) => Finding::ok(check, format!("{address} is in use by this server")),
        (Ok(false), Err(why)) => {
            let evidence = format!("{address} is in use ({why})");
            let find = format!("`ss -ltnp 'sport = :{}'` shows its user", address.port());
            match is_unknown {
                true => Finding::skipped(check, evidence, &format!("{find}; TLS needs --ca-file")),
                false => Finding::failed(check, evidence, &format!("{find}; or change {keys}")),
            }
        }
        (Err(error), _) => {
            let remedy = format!("set {keys} to an address of this host");
            Finding::failed(
                check,
                format!("cannot listen on {address}: {error}"),
                &remedy,
            )
        }
    };
    let http_keys = "spark.jobserver.bind-address and port";
    let cluster_keys = "akka.remote.netty.tcp.hostname and port";
    let findings = vec![
        port("http-port", &http, is_http_free, http_keys),
        port("cluster-port", own, is_cluster_free, cluster_keys),
    ];
    // Its clock is this host's.
    let server = server.map(|server| Server {
        clock: None,
        ..server
    });
    (findings, server.ok())
}

fn own_url(settings: &Settings, uses_tls: bool) -> anyhow::Result<Url> {
    let bind = settings.http.bind.as_str();
    let host = match bind.parse().ok().filter(IpAddr::is_unspecified) {
        None => bind,
        // The certificate is unlikely to name loopback.
        Some(_) if uses_tls => settings.cluster.address.host(),
        Some(IpAddr::V4(_)) => "127.0.0.1",
        Some(IpAddr::V6(_)) => "::1",
    };
    let scheme = if uses_tls { "https" } else { "http" };
    let url = format!("{scheme}://{}", Address::new(host, settings.http.port));
    Url::parse(&url).map_err(|error| anyhow!("{url}: {error}"))
}

/// The login is sent only to what has answered like one of our servers.
async fn ask(url: &Url, args: &ConnectionArgs) -> anyhow::Result<Server> {
    let login = args.authorization().map_err(anyhow::Error::msg)?;
    let client = args
        .http_client(std::slice::from_ref(url))
        .map_err(anyhow::Error::msg)?;
    let name = url.as_str().trim_end_matches('/').to_owned();
    let get = async |path: &str, login: Option<HeaderValue>| {
        let mut request = client.get(format!("{name}{path}"));
        if let Some(login) = login {
            request = request.header(AUTHORIZATION, login);
        }
        let response = request::send(request.timeout(REQUEST_TIMEOUT)).await;
        response.map_err(|error| anyhow!("GET {path}: {error}"))
    };
    let asked = SystemTime::now();
    let response = get("/readyz", None).await?;
    let date = response.headers().get(DATE).and_then(|d| d.to_str().ok());
    let date = date.and_then(|date| OffsetDateTime::parse(date, &Rfc2822).ok());
    let clock = date.map(|date| Finding::clock(&name, date.into(), asked));
    let status = response.status();
    let readiness = response.json::<Readiness>().await;
    let readiness =
        readiness.map_err(|_| anyhow!("GET /readyz: {status}, not Doyen's response"))?;
    if login.is_some() && is_exposed(url) {
        text::error(&format!("doyen: the login is sent unencrypted to {name}"));
    }
    let cluster = match get("/cluster", login).await {
        Ok(response) if response.status() == StatusCode::OK => {
            let cluster = response.json::<Cluster>().await;
            cluster.map_err(|error| anyhow!("GET /cluster: {}", root_cause(&error)))
        }
        Ok(response) => Err(anyhow!("GET /cluster: {}", response.status())),
        Err(why) => Err(why),
    };
    Ok(Server {
        name,
        readiness,
        clock,
        cluster,
    })
}

impl Server {
    fn report(self, settings: &Settings, findings: &mut Vec<Finding>) {
        let name = self.name;
        let readiness = self.readiness;
        let evidence = format!("{name} is {}", readiness.status);
        findings.push(match readiness.reason {
            None => Finding::ok("server", evidence),
            Some(why) => Finding::failed("server", format!("{evidence}: {why}"), TROUBLESHOOTING),
        });
        for problem in &readiness.problems {
            let evidence = format!("{name}: {}: {}", problem.title, problem.evidence);
            let check = match problem.cause == Cause::PoolFailing.name() {
                true => SPARES,
                false => "server",
            };
            findings.push(if problem.severity == Severity::Outage.name() {
                Finding::failed(check, evidence, &problem.remedy)
            } else {
                Finding::warning(check, evidence, &problem.remedy)
            });
        }
        // The older fields repeat the problems.
        let problems = &readiness.problems;
        let is_new = |text: &String| {
            problems
                .iter()
                .all(|problem| !text.ends_with(&problem.evidence))
        };
        let of_stores = readiness.store.into_iter().chain(readiness.binaries);
        for problem in of_stores.filter(is_new) {
            let evidence = format!("{name}: {problem}");
            findings.push(Finding::warning("server", evidence, TROUBLESHOOTING));
        }
        for warning in readiness.warnings.into_iter().filter(is_new) {
            let remedy = "do as the warning says, or see the manual's security page";
            findings.push(Finding::warning(
                "server",
                format!("{name}: {warning}"),
                remedy,
            ));
        }
        findings.extend(self.clock);
        match self.cluster {
            Ok(cluster) => {
                let seeds = &settings.cluster.seeds;
                findings.push(members(&name, &cluster.view, seeds));
                findings.push(seed_list(&name, cluster.seeds.as_deref(), seeds));
                findings.push(strategy(&name, &cluster, settings.core.strategy()));
            }
            Err(why) => {
                let remedy = "log in with the permission cluster:read, by --token-file or --user";
                findings.push(Finding::skipped(
                    "members",
                    format!("{name}: {why}"),
                    remedy,
                ));
            }
        }
    }
}

fn members(name: &str, view: &ClusterView, seeds: &[Address]) -> Finding {
    let mut missing = seeds.to_vec();
    for member in &view.members {
        if member.role == Role::Server && member.reachable {
            missing.retain(|seed| *seed != member.identity.address);
        }
    }
    if missing.is_empty() {
        return Finding::ok("members", format!("{name} reaches every seed node"));
    }
    let evidence = format!("{name} has no reachable member {}", list(&missing));
    let remedy = "start the missing servers; if they run, read their logs for a refused peer";
    Finding::warning("members", evidence, remedy)
}

fn seed_list(name: &str, theirs: Option<&[Address]>, ours: &[Address]) -> Finding {
    let Some(theirs) = theirs else {
        let evidence = format!("the release of {name} does not show its seed list");
        return Finding::skipped("seeds", evidence, "compare the files, or upgrade it");
    };
    if theirs == ours {
        return Finding::ok("seeds", format!("{name} has the same seed list"));
    }
    let theirs = list(theirs);
    let ours = list(ours);
    let evidence = format!("{name} runs with [{theirs}], and this configuration has [{ours}]");
    let remedy = "give all servers the same spark.jobserver.ha.masters, in the same order, and \
                  restart those that had another";
    Finding::failed("seeds", evidence, remedy)
}

/// Only a warning: servers may disagree, as they do during a rolling change.
fn strategy(name: &str, cluster: &Cluster, ours: Strategy) -> Finding {
    let theirs = cluster
        .strategy
        .as_deref()
        .unwrap_or(Strategy::KeepOldest.name());
    let theirs = match Strategy::from_name(theirs, cluster.quorum_size) {
        Ok(theirs) if theirs == ours => {
            return Finding::ok("strategy", format!("{name} has the same strategy"));
        }
        Ok(theirs) => theirs.to_string(),
        Err(_) => theirs.escape_debug().to_string(),
    };
    let evidence = format!("{name} runs with {theirs}, and this configuration has {ours}");
    let remedy = "give all servers the same akka.cluster.split-brain-resolver, and restart those \
                  that had another; until then timing may decide which side of a partition survives";
    Finding::warning("strategy", evidence, remedy)
}

fn list(addresses: &[Address]) -> String {
    let texts: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    texts.join(", ")
}
