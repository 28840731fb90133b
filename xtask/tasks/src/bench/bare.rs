//! The bare mechanism of a failover, which is the best possible time on this machine. A process is
//! killed. Its peer sees the connection reset, dials again, is refused, and commits once (an append
//! and an `fdatasync`). It then answers the next request of a client that sends one every 10 ms.

use anyhow::{Result, anyhow, bail, ensure};
use doyen_tests::load::millis;
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// About the size of one transaction in the WAL of a store without pages.
const COMMIT_BYTES: usize = 300;
/// The client's period.
const PERIOD: Duration = Duration::from_millis(10);
/// More than any round can take, even on a busy machine.
const ROUND_MAX: Duration = Duration::from_secs(20);

/// Runs the process that is killed: it listens, prints its port, and keeps its connections open.
///
/// # Errors
/// It cannot listen, or cannot print its port.
pub(crate) fn hold() -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut output = std::io::stdout().lock();
    writeln!(output, "{}", listener.local_addr()?.port())?;
    output.flush()?;
    let mut kept = Vec::new();
    // The list stays short: a round makes two connections.
    while kept.len() < 16 {
        kept.push(listener.accept()?.0);
    }
    Ok(())
}

/// Whether the take-over is committed, and the condition variable for those that wait for it.
type TakeOver = Arc<(Mutex<bool>, Condvar)>;

/// Runs one round. Returns the milliseconds from the kill to the first response to a request that
/// was sent after it.
///
/// # Errors
/// The round could not be set up, or took too long.
pub(super) fn round(folder: &Path, phase: Duration) -> Result<f64> {
    let (mut holder, port) = start_holder()?;
    let outcome = measure(&mut holder, port, folder, phase);
    let _ = holder.kill();
    let _ = holder.wait();
    outcome
}

fn start_holder() -> Result<(Child, u16)> {
    let mut command = Command::new(std::env::current_exe()?);
    command
        .arg("bare-holder")
        .stdin(Stdio::null())
        .stdout(Stdio::piped());
    let mut holder = command.spawn()?;
    let mut line = String::new();
    if let Some(output) = holder.stdout.take() {
        BufReader::new(output).read_line(&mut line)?;
    }
    match line.trim().parse() {
        Ok(port) => Ok((holder, port)),
        Err(_) => {
            let _ = holder.kill();
            let _ = holder.wait();
            bail!("the bare holder did not print its port")
        }
    }
}

fn measure(holder: &mut Child, port: u16, folder: &Path, phase: Duration) -> Result<f64> {
    let link = TcpStream::connect(("127.0.0.1", port))?;
    let log = File::options()
        .create(true)
        .append(true)
        .open(folder.join("bare.log"))?;
    let take_over: TakeOver = Arc::default();
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut client = TcpStream::connect(listener.local_addr()?)?;
    client.set_nodelay(true)?;
    client.set_read_timeout(Some(ROUND_MAX))?;
    let gateway = listener.accept()?.0;
    gateway.set_nodelay(true)?;
    let claimed = Arc::clone(&take_over);
    let claimant = std::thread::spawn(move || claim(link, port, &log, &claimed));
    let answering = std::thread::spawn(move || answer(gateway, &take_over));

    // The client's clock ticks every 10 ms; the kill falls between two ticks.
    let first_tick = Instant::now() + PERIOD;
    std::thread::sleep((first_tick + phase).saturating_duration_since(Instant::now()));
    let fault = Instant::now();
    holder.kill()?;
    let mut tick = first_tick;
    while tick <= fault {
        tick += PERIOD;
    }
    std::thread::sleep(tick.saturating_duration_since(Instant::now()));
    client.write_all(b"?")?;
    client.read_exact(&mut [0])?;
    let took = millis(fault.elapsed());
    drop(client);
    let ended = [claimant.join(), answering.join()];
    for outcome in ended {
        outcome.map_err(|_| anyhow!("a thread of the bare round panicked"))??;
    }
    Ok(took)
}

/// The peer: sees the end of the connection, dials again until refused, commits.
fn claim(mut link: TcpStream, port: u16, mut log: &File, take_over: &TakeOver) -> Result<()> {
    // An end of file and a reset mean the same.
    let _ = link.read(&mut [0]);
    while TcpStream::connect(("127.0.0.1", port)).is_ok() {}
    log.write_all(&[b'.'; COMMIT_BYTES])?;
    log.sync_data()?;
    let (claimed, changed) = &**take_over;
    *claimed.lock().unwrap_or_else(PoisonError::into_inner) = true;
    changed.notify_all();
    Ok(())
}

/// Holds each request until the take-over, then answers it.
fn answer(mut gateway: TcpStream, take_over: &TakeOver) -> Result<()> {
    let (claimed, changed) = &**take_over;
    while gateway.read(&mut [0])? == 1 {
        let mut is_claimed = claimed.lock().unwrap_or_else(PoisonError::into_inner);
        while !*is_claimed {
            let waited = changed.wait_timeout(is_claimed, ROUND_MAX);
            let (guard, timeout) = waited.unwrap_or_else(PoisonError::into_inner);
            is_claimed = guard;
            ensure!(!timeout.timed_out(), "the bare take-over never happened");
        }
        drop(is_claimed);
        gateway.write_all(b"!")?;
    }
    Ok(())
}
