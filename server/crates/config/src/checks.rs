//! Checks across several keys, and refusals of unsupported features.

use super::report::{Problem, Report};
use super::types::{Cluster, Http};
use super::units::show_duration;
use super::values::Values;
use doyen_core::identity::Address;
pub use doyen_support::net::host::is_loopback;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

pub(super) const MASTERS: &str = "spark.jobserver.ha.masters";
const HOSTNAME: &str = "akka.remote.netty.tcp.hostname";
const PORT: &str = "akka.remote.netty.tcp.port";

/// The values, and the report that collects findings.
pub(super) struct Context<'a> {
    pub(super) values: &'a Values,
    pub(super) report: &'a mut Report,
    /// Whether this is a host of the site, so that its files and credentials should be here.
    pub(super) is_site_host: bool,
}

impl Context<'_> {
    pub(super) fn refuse(&mut self, key: &str, message: impl Into<String>) {
        self.report.errors.push(Problem {
            place: self.values.source(key).place().map(str::to_owned),
            key: Some(key.to_owned()),
            message: message.into(),
        });
    }

    /// Refuses what is wrong with this host and may be right on another, such as a missing file.
    pub(super) fn refuse_on_host(&mut self, key: &str, message: impl Into<String>) {
        if self.is_site_host {
            self.refuse(key, message);
        }
    }

    pub(super) fn note(&mut self, key: &str, message: &str) {
        let place = self.values.source(key).place();
        let start = place.map_or_else(String::new, |place| format!("{place}: "));
        self.report.notes.push(format!("{start}{key}: {message}"));
    }
}

/// A path that was set, absolute.
pub(super) fn path(context: &mut Context<'_>, key: &str) -> Option<PathBuf> {
    let text = context.values.maybe_text(key)?;
    if text.starts_with('~') {
        context.refuse(key, format!("found `{text}`: write ${{HOME}} instead of ~"));
        return None;
    }
    match std::path::absolute(&text) {
        Ok(path) => Some(path),
        Err(error) => {
            context.refuse(key, format!("found `{text}`, expected a path: {error}"));
            None
        }
    }
}

/// A file that drivers read too, which have a working directory of their own.
pub(super) fn shared_file(context: &mut Context<'_>, key: &str) -> Option<PathBuf> {
    let text = context.values.maybe_text(key)?;
    if Path::new(&text).is_relative() && !text.starts_with('~') {
        context.refuse(key, format!("found `{text}`, expected an absolute path"));
        return None;
    }
    path(context, key)
}

/// Like [`shared_file`], and checks that it is readable now.
pub(super) fn readable_file(context: &mut Context<'_>, key: &str) -> Option<PathBuf> {
    let file = shared_file(context, key)?;
    // Opening a pipe would consume it.
    if !doyen_support::named_file::is_pipe(&file)
        && let Err(error) = std::fs::File::open(&file)
    {
        context.refuse_on_host(key, format!("cannot read {}: {error}", file.display()));
    }
    Some(file)
}

/// The data directory; by default the platform's, and never the folder for temporary files.
pub(super) fn data_dir(context: &mut Context<'_>) -> Option<PathBuf> {
    let key = "doyen.data-dir";
    if context.values.maybe_text(key).is_some() {
        return path(context, key);
    }
    let found = directories::ProjectDirs::from("", "", "doyen");
    if found.is_none() {
        if !context.is_site_host {
            return Some(PathBuf::new());
        }
        context.refuse(
            key,
            "this user has no home directory: set the key to a persistent directory",
        );
    }
    let path = found?.data_dir().to_path_buf();
    context
        .report
        .describe_default(key, path.display().to_string());
    Some(path)
}

/// This server's address, and the seed nodes.
pub(super) fn cluster(context: &mut Context<'_>) -> Cluster {
    let values = context.values;
    let host = values.text(HOSTNAME);
    let mut port = values.port(PORT);
    if host.contains('<') {
        let message = format!("`{host}` is a placeholder of the documentation: write the real one");
        context.refuse(HOSTNAME, message);
    } else if Address::new(&host, 1)
        .to_string()
        .parse::<Address>()
        .is_err()
    {
        let message = format!("found `{host}`, expected a host name or IP address");
        context.refuse(HOSTNAME, message);
    }
    let seeds = values.addresses(MASTERS);
    if port == 0 {
        port = 2552;
        if seeds.is_empty() {
            context.note(PORT, "0 (any port) is not supported: 2552 is used");
        } else {
            let message =
                "found `0`, expected the port of this server in spark.jobserver.ha.masters";
            context.refuse(PORT, message);
        }
    }
    let address = Address::new(host, port);
    check_seeds(context, &address, &seeds);
    Cluster {
        seeds: if seeds.is_empty() {
            vec![address.clone()]
        } else {
            seeds
        },
        address,
        name: values.text("doyen.cluster-name"),
    }
}

fn check_seeds(context: &mut Context<'_>, own: &Address, seeds: &[Address]) {
    let mut seen = BTreeSet::new();
    for seed in seeds {
        if !seen.insert(seed) {
            let message = format!("{seed} is listed twice: every server needs its own address");
            context.refuse(MASTERS, message);
        }
    }
    if !seeds.is_empty() && !seeds.contains(own) {
        let list: Vec<String> = seeds.iter().map(ToString::to_string).collect();
        let message = format!(
            "this server's own address {own} is not among {}: set {HOSTNAME} and {PORT} to one of \
             them, spelled the same way, or add it",
            list.join(", ")
        );
        // Hosts that share a file get their names from the command line or the environment.
        match context.values.source(HOSTNAME).place() {
            Some(_) => context.refuse(MASTERS, message),
            None => context.refuse_on_host(MASTERS, message),
        }
    }
}

/// Checks the HTTP settings against each other and against the cluster's.
pub(super) fn http(context: &mut Context<'_>, http: &Http, cluster: &Cluster) {
    if http.idle_timeout <= http.request_timeout
        && context
            .values
            .maybe_time("akka.http.server.idle-timeout")
            .is_some()
    {
        let message = format!(
            "{} must exceed akka.http.server.request-timeout, which is {}",
            show_duration(http.idle_timeout),
            show_duration(http.request_timeout)
        );
        context.refuse("akka.http.server.idle-timeout", message);
    }
    if http.port != 0 && http.port == cluster.address.port() {
        let message = format!("{} is the cluster's port ({PORT}) too", http.port);
        context.refuse("spark.jobserver.port", message);
    }
    let key = "spark.jobserver.bind-address";
    if http.bind.contains('<') {
        let message = format!("`{}` is a placeholder: write the real address", http.bind);
        context.refuse(key, message);
    }
}

/// Refuses features that a configuration may request, but that it would be wrong to ignore.
pub(super) fn features(context: &mut Context<'_>) {
    let values = context.values;
    if values.text("doyen.arbitration") == "gossip" {
        let message = "arbitration by gossip is not supported yet: set store";
        context.refuse("doyen.arbitration", message);
    }
    let contexts = values.json("spark.contexts");
    for (name, settings) in contexts.as_object().into_iter().flatten() {
        if !name.starts_with(char::is_alphabetic) {
            context.note(
                "spark.contexts",
                &format!("`{name}` is not started: a context's name must start with a letter"),
            );
        } else if !settings.is_object() {
            context.note(
                "spark.contexts",
                &format!("`{name}` is not started: write its settings in braces, as {name} {{ }}"),
            );
        }
    }
}
