//! `doyen doctor`: checks a host and what its configuration names, with or without a running server.
//!
//! Each check has a thread of its own, which is left behind at the deadline: a name lookup, a
//! network file system or the Kerberos library may block it for any time. No check writes anything.
//!
//! So it cannot tell whether ZooKeeper, HDFS or S3 would accept a write, nor read ZooKeeper's
//! clock. It tests the console's client secret by a request with an invalid code. The configuration
//! does not say where other servers listen for HTTP, so it compares seed lists and clocks only with
//! `--url`.

mod certificates;
mod configuration;
mod event_logs;
mod folders;
mod headroom;
mod isolation;
mod keytab;
mod network;
mod provider;
mod servers;
mod spark;
mod stores;
mod tables;

use super::finding::{Finding, Verdict};
use super::preflight;
use crate::client::connection::ConnectionArgs;
use clap::Args;
use doyen_config::ConfigArgs;
use doyen_config::{Configuration, Settings};
use doyen_support::exit;
use doyen_support::text;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

pub(crate) const EXAMPLES: &str = "\
Examples:
  doyen doctor --config site.conf
  doyen doctor --config site.conf --url http://host2:8090,http://host3:8090
  doyen doctor --config site.conf --json | jq '.checks[] | select(.verdict != \"ok\")'

Run it on each server's host, as the server's user and with its environment.
It changes nothing, and contacts only what the configuration and --url name.

Exit codes: 0 no check failed (there may be warnings), 1 a check failed,
2 invalid usage.";

const URL_HELP: &str = "Another server, to compare its seed list and clock with this host's; \
                        repeat it or use commas";
/// After the deadline a check gets this long to kill the programs that it started.
const GRACE: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
#[command(
    mut_arg("url", |url| url.help(URL_HELP)),
    mut_arg("retry_for", |unused| unused.hide(true))
)]
pub(crate) struct DoctorArgs {
    #[command(flatten)]
    config: ConfigArgs,
    /// Print one JSON object instead of lines
    #[arg(long)]
    json: bool,
    /// Checks that have no result after this many seconds fail
    #[arg(long, value_name = "SECONDS", default_value_t = 25)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=3_600))]
    timeout: u64,
    #[command(flatten)]
    connection: ConnectionArgs,
}

pub(crate) fn run(args: &DoctorArgs) -> ExitCode {
    let mut doctor = Doctor {
        timeout: args.timeout,
        deadline: Instant::now() + Duration::from_secs(args.timeout),
        prints_lines: !args.json,
        findings: Vec::new(),
    };
    if let Err(error) = args.connection.named_servers() {
        return text::fail(exit::USAGE, &error);
    }
    let config = args.config.clone();
    let reading = doctor.start(async move || configuration::check(&config));
    let (configuration, findings) = doctor.wait(&reading).unwrap_or_else(|| {
        let remedy = "check that the file and its includes can be read";
        (None, vec![doctor.late("config", remedy)])
    });
    doctor.add(findings);
    match configuration {
        Some(configuration) => doctor.examine(configuration, args.connection.clone()),
        None => doctor.add(vec![Finding::skipped(
            "others",
            "the other checks need a valid configuration",
            "fix it, and run this command again",
        )]),
    }
    doctor.finish()
}

/// What is wrong with the Spark, Java and Python of a context with default settings.
pub(crate) async fn flaws_of_spark(settings: &Settings) -> Vec<Finding> {
    let (spark, python) =
        tokio::join!(spark::spark(settings, true, false), spark::python(settings));
    let mut findings = Vec::from_iter(spark.into_iter().chain(python));
    findings
        .retain(|it| it.verdict != Verdict::Ok && ["spark", "java", "python"].contains(&it.check));
    findings
}

struct Doctor {
    timeout: u64,
    deadline: Instant,
    prints_lines: bool,
    findings: Vec<Finding>,
}

impl Doctor {
    /// Runs all checks at once, and reports them in this order.
    fn examine(&mut self, configuration: Configuration, connection: ConnectionArgs) {
        const NETWORK: &str = "check name resolution, and firewalls that drop packets";
        const STORE: &str = "check that the store runs, and firewalls that drop packets";
        const MOUNT: &str = "check the mounts of the configured folders, and `dmesg`";
        const PROGRAM: &str = "run `java -version` and the configured Python by hand";
        self.add(Vec::from_iter(isolation::check(&configuration)));
        if let Err(missing) = doyen_engine::shutdown::require_process_handles() {
            self.add(vec![Finding::warning("kernel", missing, "upgrade Linux")]);
        }
        let settings = &Arc::new(configuration.settings());
        let uses_tls = configuration.security.tls.https.is_some();
        let pools = configuration.contexts.spares.clone();
        let servers = async move |settings: &Settings| {
            servers::check(settings, uses_tls, &pools, &connection).await
        };
        let has_connect = configuration.api.connect.is_some();
        let is_default = !configuration.contexts.defaults_to_processes();
        let spark =
            async move |settings: &Settings| spark::spark(settings, is_default, has_connect).await;
        let budget = configuration.storage.budget;
        let headroom = async move |settings: &Settings| headroom::check(settings, budget).await;
        let access = configuration.contexts.driver_access;
        let keytab = async move |settings: &Settings| keytab::check(settings, access);
        let folder = configuration.api.spark_ui.event_log_dir.clone();
        let events = async move || Vec::from_iter(event_logs::check(folder.as_deref()));
        let tls = configuration.security.tls.cluster.clone();
        let peers = async move |settings: &Settings| network::peers(settings, tls.as_ref()).await;
        let examined = configuration.clone();
        let certificates = async move || certificates::check(&examined);
        let logins = configuration.security.access.logins.clone();
        let provider = async move || provider::check(&logins).await;
        let obstacles = self.start(async move || preflight::obstacles(&configuration));
        let folders = async |settings: &Settings| folders::check(settings);
        let checks = [
            ("server", NETWORK, self.check(settings, servers)),
            (certificates::CHECK, MOUNT, self.start(certificates)),
            ("peer", NETWORK, self.check(settings, peers)),
            ("data-dir", MOUNT, self.check(settings, folders)),
            ("store", STORE, self.check(settings, stores::metadata)),
            ("binaries", STORE, self.check(settings, stores::binaries)),
            ("headroom", STORE, self.check(settings, headroom)),
            ("keytab", MOUNT, self.check(settings, keytab)),
            ("provider", NETWORK, self.start(provider)),
            ("events", MOUNT, self.start(events)),
            ("spark", PROGRAM, self.check(settings, spark)),
            ("python", PROGRAM, self.check(settings, spark::python)),
        ];
        for (name, remedy, result) in checks {
            let findings = self.wait(&result);
            self.add(findings.unwrap_or_else(|| vec![self.late(name, remedy)]));
        }
        for problem in doyen_support::health::reported() {
            let remedy = problem.cause.remedy();
            self.add(vec![Finding::warning("problem", problem, remedy)]);
        }
        let Some(mut obstacles) = self.wait(&obstacles) else {
            return self.add(vec![self.late("start", MOUNT)]);
        };
        // The checks above have more to say about what they found themselves.
        let failed = self.findings.iter().filter(|f| f.verdict == Verdict::Fail);
        obstacles.retain(|obstacle| failed.clone().all(|f| f.check != obstacle.check));
        let remedy = "correct this, or the server does not start";
        let findings = obstacles
            .iter()
            .map(|it| Finding::failed(it.check, &it.problem, remedy));
        self.add(findings.collect());
    }

    fn check(
        &self,
        settings: &Arc<Settings>,
        check: impl AsyncFnOnce(&Settings) -> Vec<Finding> + Send + 'static,
    ) -> Receiver<Vec<Finding>> {
        let settings = Arc::clone(settings);
        self.start(async move || check(&settings).await)
    }

    /// Starts work on a thread of its own. At the deadline it is dropped, unless it blocks.
    fn start<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce() -> T + Send + 'static,
    ) -> Receiver<T> {
        let (sender, result) = mpsc::channel();
        let deadline = self.deadline.into();
        std::thread::spawn(move || {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            let runtime = match builder.enable_all().build() {
                Ok(runtime) => runtime,
                Err(error) => return text::error(&format!("doyen: cannot run a check: {error}")),
            };
            let done = runtime.block_on(async { tokio::time::timeout_at(deadline, work()).await });
            if let Ok(value) = done {
                let _ = sender.send(value);
            }
            runtime.shutdown_background();
        });
        result
    }

    fn wait<T>(&self, result: &Receiver<T>) -> Option<T> {
        let left = (self.deadline + GRACE).saturating_duration_since(Instant::now());
        result.recv_timeout(left).ok()
    }

    fn late(&self, check: &'static str, remedy: &str) -> Finding {
        let evidence = format!("no result within {} s", self.timeout);
        Finding::failed(check, evidence, remedy)
    }

    fn add(&mut self, findings: Vec<Finding>) {
        for finding in findings {
            if self.prints_lines {
                text::line(&finding.to_string());
            }
            self.findings.push(finding);
        }
    }

    fn finish(self) -> ExitCode {
        let count = |verdict| {
            self.findings
                .iter()
                .filter(|f| f.verdict == verdict)
                .count()
        };
        let [ok, warnings, failed, skipped] =
            [Verdict::Ok, Verdict::Warn, Verdict::Fail, Verdict::Skip].map(count);
        text::line(&if self.prints_lines {
            format!("\n{ok} ok, {warnings} with a warning, {failed} failed, {skipped} skipped")
        } else {
            serde_json::json!({"ok": failed == 0, "checks": self.findings}).to_string()
        });
        ExitCode::from(if failed == 0 {
            exit::STOPPED
        } else {
            exit::FAILED
        })
    }
}
