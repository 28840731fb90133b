//! `doyen keeper`: starts the children of one driver and ends them with it (rule E4).
//!
//! Standard input is a socket pair to the driver, standard output is the driver's lock (E3), and
//! standard error is the driver's log. The keeper is a subreaper, so it adopts its children's
//! orphans. When the socket closes, because the driver has ended in any way, the keeper kills all
//! its descendants and exits after the last one. It does the same, without a grace period, when the
//! driver's lease expires (E7). It finds processes by descent and by process group, and uses no
//! cgroup.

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
#[must_use]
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
