//! `doyen keeper`: starts the children of one driver and ends them with it (rule E4).
//!
//! Standard input is a socket pair to the driver, standard output is the driver's lock (E3), and
//! standard error is the driver's log. The keeper finds processes by descent and by process group,
//! and uses no cgroup.
//!
//! # Rules
//!
//! **E4** The keeper starts the engine and all jobs. It is a subreaper, so it adopts their orphans.
//! When its socket closes, because the driver has ended in any way, it kills all its descendants
//! and exits after the last one. So no engine process outlives its driver by more than 5 s. It does
//! the same, without a grace period, when the driver's lease expires (E7). If the keeper dies or
//! hangs, the driver kills every process that carries the attempt's mark (E3) or is in its session,
//! before it reports its end. If both die, a server on that host kills the processes with the mark.
//!
//! The keeper exits with 0 only when `wait` says that it has no child, and so no descendant. If the
//! driver has no child either, it notes a *clean end* in the lock file. So the ordinary end of a
//! job or a context does not read the host's process table. These cases do:
//!
//! - The driver or the keeper was killed.
//! - The driver still has a helper, such as a compiler, or has run `spark-env.sh` without the
//!   keeper.
//! - A context ends in cluster mode, where the JVM's children do not descend from the keeper.
//! - The keeper must kill processes that remain, and they keep forking, or the kernel lacks
//!   `CONFIG_PROC_CHILDREN`.
//!
//! Each way in which the holder concludes that an attempt has ended (E6) rests on an assumption:
//!
//! | the holder concludes it from | assumption | if that does not hold |
//! | --- | --- | --- |
//! | the driver's own report | the keeper, as subreaper, has reaped every descendant; a process with SIGKILL pending runs no more code | a system call that hangs in the kernel may still complete |
//! | proof in the server's PID namespace (E3) | `flock` works in the data directory. A job that outlives driver *and* keeper has kept its mark or its session, and `/proc` lists it | a job that changed both, or that `hidepid` hides from the server, runs on unseen |
//! | proof of a container's end (E3) | the container's first process is the server, or a wrapper such as `tini` that exits with it. The kernel then kills the rest | under a wrapper that stays, jobs run on if server, driver and keeper were all killed |
//! | proof of a reboot (E3) | no two machines share a machine id, a host name and a data directory whose locks they do not share | the driver on the other machine runs on until it reads its record |
//! | the cluster manager's report (M3) | the worker has reaped the JVM, and M2 has ended the rest | see M3 |
//! | the lease (E7) | the keeper lives and runs, and both clocks advance at nearly the same rate | old jobs run on, and the next attempt does not wait for them |
//! | `driver-lost-after` (E8) | the driver runs, and so stops its engine first | the engine of a paused driver runs on until a server kills it. Without a policy no next attempt starts |
//! | a forced deletion (E13) | none | the engine may run beside a new context of that name |
//! | a launch that failed or that no driver took | none: no engine has started, and a late driver is fenced (E2) | |
//!
//! None of this covers executors: E14 ends them. Processes that a job has some other service start,
//! such as `at` or a container engine, belong to no attempt.

pub(super) mod background;
mod children;
mod ending;
mod lease;
pub(super) mod left_files;
pub(super) mod log;
pub mod protocol;
mod spawner;
mod streams;

use children::Children;
use lease::Lease;
use protocol::{Command, LINE_BYTES_MAX, Report};
use std::io;
use std::os::fd::AsFd;
use std::process::ExitCode;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use tokio::net::unix::OwnedWriteHalf;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_util::codec::{FramedRead, LinesCodec};

/// The max number of reports that wait for the driver. A paused driver then blocks its children.
const REPORTS_MAX: usize = 64;

/// Runs `doyen keeper`. Exits with 0 when all its descendants are gone.
pub fn run() -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    match runtime.and_then(|runtime| runtime.block_on(serve())) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            tracing::error!("{e}; a keeper is started by `doyen driver`, not by hand");
            ExitCode::FAILURE
        }
    }
}

async fn serve() -> io::Result<()> {
    rustix::process::set_child_subreaper(rustix::process::Pid::from_raw(1))?;
    let mut ended = signal(SignalKind::child())?;
    let mut terminated = signal(SignalKind::terminate())?;
    // A hang-up of the terminal ends the driver, which the keeper learns from the socket.
    let _hung_up = signal(SignalKind::hangup())?;
    let socket = std::os::unix::net::UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.set_nonblocking(true)?;
    let (read, write) = UnixStream::from_std(socket)?.into_split();
    let lock = std::fs::File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let (reports, queue) = mpsc::channel(REPORTS_MAX);
    let writer = tokio::spawn(write_reports(write, queue));
    let lines = FramedRead::new(read, LinesCodec::new_with_max_length(LINE_BYTES_MAX));
    let mut children = Children::new(lock, reports, spawner::Spawner::new()?);
    let lease = Lease::default();
    // Runs beside `follow`, which blocks while a paused driver does not read its reports.
    tokio::select! {
        biased;
        () = lease.expired() => {}
        () = follow(lines, &mut children, &lease, &mut ended, &mut terminated) => {}
    }
    let is_expired = lease.is_expired();
    let grace = if is_expired {
        Duration::ZERO
    } else {
        ending::GRACE
    };
    children.close_inputs();
    ending::end_everything(&mut ended, grace).await;
    if is_expired {
        tracing::warn!("the driver's lease expired: killed its engine and jobs");
    }
    drop(children);
    writer.abort();
    Ok(())
}

/// Until the driver is gone, or the machine shuts down.
async fn follow(
    mut lines: FramedRead<tokio::net::unix::OwnedReadHalf, LinesCodec>,
    children: &mut Children,
    lease: &Lease,
    ended: &mut Signal,
    terminated: &mut Signal,
) {
    loop {
        tokio::select! {
            biased;
            _ = terminated.recv() => return,
            line = lines.next() => match line {
                Some(Ok(line)) => match serde_json::from_str::<Command>(&line) {
                    Ok(_) if lease.is_expired() => return,
                    Ok(Command::Lease { until_boot_nanos }) => lease.renew(until_boot_nanos),
                    Ok(command) => children.carry_out(command).await,
                    Err(e) => tracing::error!("a command cannot be read: {e}"),
                },
                Some(Err(e)) => {
                    tracing::error!("the driver's commands cannot be read: {e}");
                    return;
                }
                None => return,
            },
            _ = ended.recv() => children.reap(),
        }
    }
}

async fn write_reports(mut write: OwnedWriteHalf, mut queue: mpsc::Receiver<Report>) {
    while let Some(report) = queue.recv().await {
        let Ok(mut line) = serde_json::to_string(&report) else {
            continue;
        };
        line.push('\n');
        if write.write_all(line.as_bytes()).await.is_err() {
            return;
        }
    }
}

/// The first names, and how many follow.
fn listed(names: &[String], shown_max: usize) -> String {
    match names.split_at_checked(shown_max) {
        Some((shown, more @ [_, ..])) => format!("{} and {} more", shown.join(", "), more.len()),
        _ => names.join(", "),
    }
}
