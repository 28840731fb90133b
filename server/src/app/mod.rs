//! What each verb starts: where configuration, stores, runtime, engines and REST meet.

mod access;
mod args;
pub(crate) mod backup;
mod broken_hosts;
mod connect;
mod connection_limit;
mod driver;
mod driver_access;
mod headroom;
mod import;
mod incarnation;
mod lost_drivers;
mod occupied;
mod recovery;
mod reload;
mod request_thread;
mod runs;
mod server;
mod stores;
mod tasks;
mod watch_filter;
mod watermark;

pub use args::{DriverArgs, KeeperArgs, StoreArgs};
pub(crate) use import::import;

use doyen_config::{Configuration, Scope, Settings};
use doyen_core::records::cluster::Secret;
use doyen_engine::cluster::sidecar::{self, SidecarArgs};
use doyen_engine::keeper;
use doyen_engine::launcher::own_session;
use doyen_engine::target::TargetPolicy;
use doyen_metadata::embedded::run_store;
use doyen_support::exit;
use doyen_support::exit::Failure;
use doyen_support::text::fail;
use std::path::Path;
use std::process::ExitCode;

/// Runs one job server until it is stopped. The file of `settings` must still be as it was.
pub fn server(settings: Settings) -> ExitCode {
    match Configuration::complete(settings, Scope::Server) {
        Ok(configuration) => server_of(configuration),
        Err(error) => fail(exit::USAGE, &format!("{error:#}")),
    }
}

pub(crate) fn server_of(configuration: Configuration) -> ExitCode {
    doyen_support::allocator::release_large_buffers();
    block_on(server::run(configuration))
}

/// Runs the driver of one context until the context ends. The file of `settings` must still be as
/// it was.
pub fn driver(settings: Settings, args: DriverArgs) -> ExitCode {
    match Configuration::complete(settings, Scope::Stores) {
        Ok(configuration) => driver_of(configuration, args, None, None),
        Err(error) => fail(exit::USAGE, &format!("{error:#}")),
    }
}

/// With the `secret` of its attempt, the driver reaches the stores through servers.
pub(crate) fn driver_of(
    configuration: Configuration,
    args: DriverArgs,
    secret: Option<Secret>,
    policy: Option<TargetPolicy>,
) -> ExitCode {
    // Its own session: what stops the server's terminal or unit does not stop it (E1). It fails
    // only for the leader of a group, which a shell makes of it; then it is detached as well.
    let _ = own_session();
    in_runtime(driver::run(configuration, args, secret, policy))
}

/// Watches over an engine process.
#[expect(
    clippy::needless_pass_by_value,
    reason = "every verb takes its arguments"
)]
pub fn keeper(args: KeeperArgs) -> ExitCode {
    if !args.rest.is_empty() {
        return fail(exit::USAGE, &"keeper takes no arguments: drivers start it");
    }
    keeper::run()
}

/// Runs a driver beside the JVM that started this process.
pub(crate) fn sidecar(args: SidecarArgs) -> ExitCode {
    in_runtime(async {
        sidecar::run(args).await.map_err(Failure::failed)?;
        Ok(exit::STOPPED)
    })
}

/// Stands for that JVM below the keeper.
pub(crate) fn stand_in(socket: &Path, address_file: &Path) -> ExitCode {
    match sidecar::stand_in(socket, address_file) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(exit::FAILED, &format!("lost the sidecar: {error}")),
    }
}

/// Runs the embedded store of a data folder.
#[expect(
    clippy::needless_pass_by_value,
    reason = "every verb takes its arguments"
)]
pub fn store(args: StoreArgs) -> ExitCode {
    run_store(&args.data_dir, args.idle_exit)
}

/// Runs a process that has nothing to reload.
fn in_runtime(run: impl Future<Output = Result<u8, Failure>>) -> ExitCode {
    block_on(async {
        survive_hangups()?;
        run.await
    })
}

/// One thread runs everything but file I/O and a server's requests.
fn block_on(run: impl Future<Output = Result<u8, Failure>>) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => return fail(exit::FAILED, &format!("cannot start: {error}")),
    };
    let ended = runtime.block_on(run);
    runtime.shutdown_background();
    match ended {
        Ok(code) => ExitCode::from(code),
        Err(failure) => fail(failure.code, &failure.message),
    }
}

/// SIGHUP comes from log rotation, a reload or a closed terminal. By default it would end the process
/// in a way that systemd takes for a clean exit. It is handled, not ignored: children would inherit that.
fn survive_hangups() -> Result<(), Failure> {
    let mut hangups = reload::hangups()?;
    tokio::spawn(async move {
        while hangups.recv().await.is_some() {
            tracing::info!("SIGHUP is ignored: only servers reload their configuration");
        }
    });
    Ok(())
}
