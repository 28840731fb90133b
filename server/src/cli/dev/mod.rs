//! `doyen dev`: runs `doyen server` for one person, and stops all that it starts.
//!
//! The server is a child in a process group of its own, so the terminal's signals reach only this
//! process. It ends its jobs and contexts, and is stopped. Then follow the drivers that are left, and
//! last the store, in which they record their end.

mod configuration;
mod folder;
mod log;
mod ports;
mod report;
mod work;

use super::logging::LogFormat;
use crate::admin::doctor;
use crate::client::http::Client;
use clap::Args;
use doyen_config::{ConfigArgs, Configuration};
use doyen_engine::request_settings::RequestSettings;
use doyen_engine::spark::{Installation, default_python};
use doyen_engine::{environment, shutdown};
use doyen_support::exit::{self, Failure};
use doyen_support::{own_program, text};
use folder::DevFolder;
use log::ServerLog;
use ports::Ports;
use report::Reporter;
use rustix::process::{Pid, kill_process};
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use tokio::process::{Child, Command};
use tokio::signal::unix::{Signal, SignalKind, signal};

pub(super) const EXAMPLES: &str = "\
Examples:
  doyen dev
  doyen dev --port 9000 --data-dir ~/second
  doyen dev --set spark.context-settings.spark.driver.memory=4g

It checks Spark and Java, keeps a JVM warm for `doyen run`, has Spark log only
warnings, and serves the console, Spark's UI and Spark Connect. It listens on
loopback without a login: anybody on this machine can run code as you.

Spark is that of SPARK_HOME, or else PySpark: of PYSPARK_PYTHON, of the
environment into which pip has installed this program, or of python3.

Ctrl-C stops the server, its contexts and their jobs. After kill -9, the next
start does. Its settings are in DIR/dev.conf; --config and --set add to them.

Exit codes: 0 stopped gracefully, 1 failure, 2 invalid usage or configuration.";

#[derive(Debug, Args)]
#[command(mut_arg("config", |it| it.help("Further settings of the server (HOCON)")))]
pub(crate) struct DevArgs {
    /// Port of the console and the APIs
    #[arg(long, value_name = "N", default_value_t = ports::HTTP)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    port: u16,
    /// Folder of its jobs, uploads and logs [default: ~/.local/share/doyen/dev]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    config: ConfigArgs,
}

pub(super) fn run(args: &DevArgs, log_format: LogFormat) -> ExitCode {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build().map_err(Failure::failed);
    match runtime.and_then(|runtime| runtime.block_on(serve(args, log_format))) {
        Ok(()) => ExitCode::from(exit::STOPPED),
        Err(failure) => text::fail(failure.code, &failure.message),
    }
}

async fn serve(args: &DevArgs, log_format: LogFormat) -> Result<(), Failure> {
    let program = own_program::path().map_err(Failure::failed)?;
    shutdown::require_process_handles().map_err(Failure::failed)?;
    let folder = DevFolder::lock(args.data_dir.as_deref())?;
    if folder.has_processes() {
        text::error("doyen: stopping what an earlier `doyen dev` has left running");
        folder.stop_processes();
    }
    let ports = Ports::choose(args.port, folder.last_ports())?;
    folder.record(ports)?;
    let config = configuration::write(&folder, ports, &args.config)?;
    let spark = check_spark(&config).await?;
    configuration::write_logging(&folder, &spark)?;
    let reporter = Reporter::new(&program, &folder, &config, &spark)?;

    let mut signals = StopSignals::listen()?;
    let log = ServerLog::open(folder.log());
    let mut command = server_command(&program, &folder, &config);
    if log_format == LogFormat::Json {
        command.arg("--log-format=json");
    }
    let server = command
        .stderr(log.writer()?)
        .stdin(folder.lock_server()?)
        .spawn();
    // It holds the server's lock.
    drop(command);
    let mut server =
        server.map_err(|error| Failure::failed(format!("cannot start the server: {error}")))?;
    if let Err(failure) = folder.record_server(server.id()) {
        report::warn(&failure.message);
    }
    let exited = tokio::select! {
        biased;
        () = signals.next() => None,
        status = server.wait() => Some(status),
        never = reporter.follow() => match never {},
    };
    stop(&mut server, &mut signals, &reporter.client).await;
    folder.stop_processes();
    match exited.transpose().map_err(Failure::failed)? {
        Some(status) if !status.success() => Err(log.failure(status)),
        Some(_) | None => Ok(()),
    }
}

/// Shows the warnings of `doyen doctor` about Spark, Java and Python, and fails where it does.
async fn check_spark(config: &Configuration) -> Result<Installation, Failure> {
    let settings = config.settings();
    for flaw in doctor::flaws_of_spark(&settings).await {
        if flaw.has_failed() {
            return Err(Failure::failed(flaw.text()));
        }
        report::warn(&flaw.text());
    }
    let context = RequestSettings::of_operator(&settings.context_defaults.to_string());
    let context = context.map_err(Failure::usage)?;
    let python = default_python(&settings);
    let found = Installation::find(&context, &python, &environment::allowed()).await;
    found.map_err(Failure::failed)
}

fn server_command(program: &Path, folder: &DevFolder, config: &Configuration) -> Command {
    let mut command = Command::from(own_program::command(program));
    command
        .args(["server", "--config"])
        .arg(folder.configuration());
    for assignment in &config.source.overrides {
        command.args(["--set", assignment]);
    }
    command.env_remove("DOYEN_STOP_DRIVERS");
    command.stdout(Stdio::null()).process_group(0);
    command
}

/// Returns when the server has exited. A further signal kills it.
async fn stop(server: &mut Child, signals: &mut StopSignals, client: &Client) {
    let Some(pid) = server.id().and_then(|id| Pid::from_raw(id.cast_signed())) else {
        return;
    };
    text::error("doyen: stopping the server and its contexts");
    let graceful = async {
        work::end(client).await;
        let _ = kill_process(pid, rustix::process::Signal::TERM);
        server.wait().await
    };
    tokio::select! {
        biased;
        _ = graceful => {}
        () = signals.next() => drop(server.kill().await),
    }
}

/// Ctrl-C, SIGTERM, and the SIGHUP of a closed terminal.
struct StopSignals(Vec<Signal>);

impl StopSignals {
    fn listen() -> Result<Self, Failure> {
        let hangup = (!is_under_nohup()).then(SignalKind::hangup);
        let kinds = [SignalKind::interrupt(), SignalKind::terminate()];
        let signals = kinds.into_iter().chain(hangup).map(signal);
        let signals = signals.collect::<Result<_, _>>().map(Self);
        signals.map_err(|error| Failure::failed(format!("cannot handle signals: {error}")))
    }

    async fn next(&mut self) {
        futures_util::future::select_all(self.0.iter_mut().map(|it| Box::pin(it.recv()))).await;
    }
}

/// Whether SIGHUP, the lowest bit of the mask, is ignored.
fn is_under_nohup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & 1 == 1)
}
