//! What `/proc` says of processes and of the machine.

use ::procfs::process::{Process, Stat, all_processes};
use ::procfs::{CpuTime, Current, CurrentSI, KernelStats, LoadAverage, ticks_per_second};
use anyhow::{Context, Result};
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};
use std::net::TcpStream;
use std::time::Duration;

/// The process of a pid.
pub(crate) fn process(pid: u32) -> Result<Process> {
    let pid = i32::try_from(pid)?;
    Ok(Process::new(pid)?)
}

fn stat(pid: u32) -> Result<Stat> {
    Ok(process(pid)?.stat()?)
}

/// Whether the process runs: it exists and is no zombie.
#[must_use]
pub fn is_alive(pid: u32) -> bool {
    stat(pid).is_ok_and(|stat| !matches!(stat.state, 'Z' | 'X'))
}

/// Copies of the TCP connections of a process that this one has started. While they are open, its
/// peers do not notice its death, as if its host were lost.
///
/// # Errors
/// There is no such process.
pub fn hold_connections(pid: u32) -> Result<Vec<TcpStream>> {
    let number = i32::try_from(pid).ok().and_then(Pid::from_raw);
    let number = number.with_context(|| format!("{pid} is not a pid"))?;
    let handle = pidfd_open(number, PidfdFlags::empty())?;
    let connection = |entry: std::fs::DirEntry| {
        let file = entry.file_name().to_str()?.parse().ok()?;
        let copy = pidfd_getfd(&handle, file, PidfdGetfdFlags::empty()).ok()?;
        Some(TcpStream::from(copy)).filter(|stream| stream.peer_addr().is_ok())
    };
    let files = std::fs::read_dir(format!("/proc/{pid}/fd"))?.flatten();
    Ok(files.filter_map(connection).collect())
}

/// The pid of its parent.
///
/// # Errors
/// The process is gone.
pub fn parent(pid: u32) -> Result<u32> {
    Ok(stat(pid)?.ppid.unsigned_abs())
}

/// The memory of a process that is resident, in bytes.
///
/// # Errors
/// The process is gone.
pub fn resident_bytes(pid: u32) -> Result<u64> {
    memory(pid, |status| status.vmrss)
}

/// The peak resident memory of a process, in bytes.
///
/// # Errors
/// The process is gone.
pub fn peak_bytes(pid: u32) -> Result<u64> {
    memory(pid, |status| status.vmhwm)
}

fn memory(pid: u32, kib: fn(&::procfs::process::Status) -> Option<u64>) -> Result<u64> {
    let status = process(pid)?.status()?;
    let kib = kib(&status).with_context(|| format!("process {pid} has ended"))?;
    Ok(kib.saturating_mul(1024))
}

/// What a process holds.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Usage {
    /// Its memory, resident or swapped, without mapped files and shared memory.
    pub anonymous_kib: u64,
    /// Its open files and sockets.
    pub descriptors: u64,
    /// Its threads.
    pub threads: u64,
}

/// What a process holds now.
///
/// # Errors
/// The process is gone.
pub fn usage(pid: u32) -> Result<Usage> {
    let status = process(pid)?.status()?;
    let resident = status
        .rssanon
        .with_context(|| format!("process {pid} has ended"))?;
    Ok(Usage {
        anonymous_kib: resident + status.vmswap.unwrap_or(0),
        descriptors: std::fs::read_dir(format!("/proc/{pid}/fd"))?.count() as u64,
        threads: status.threads,
    })
}

/// The processor time that a process has used, user and system.
///
/// # Errors
/// The process is gone.
pub fn processor_time(pid: u32) -> Result<Duration> {
    let stat = stat(pid)?;
    let millis = (stat.utime + stat.stime) * 1000 / ticks_per_second();
    Ok(Duration::from_millis(millis))
}

/// The command line, its parts joined by blanks.
#[must_use]
pub fn command_line(pid: u32) -> String {
    arguments(pid).join(" ")
}

/// Its program and arguments; none when it is gone.
#[must_use]
pub fn arguments(pid: u32) -> Vec<String> {
    let arguments = process(pid).ok().and_then(|process| process.cmdline().ok());
    arguments.unwrap_or_default()
}

/// All pids.
///
/// # Errors
/// `/proc` cannot be read.
pub fn pids() -> Result<Vec<u32>> {
    let all = all_processes()?.flatten();
    let mut pids: Vec<u32> = all.map(|process| process.pid.unsigned_abs()).collect();
    pids.sort_unstable();
    Ok(pids)
}

/// The load average of the last minute.
#[must_use]
pub fn load_average() -> f64 {
    // The kernel gives two decimals; widening an f32 would add more.
    LoadAverage::current().map_or(0.0, |load| (f64::from(load.one) * 100.0).round() / 100.0)
}

/// The bytes that went over this machine's loopback since boot.
///
/// # Errors
/// `/proc/net/dev` cannot be read, or has no `lo`.
pub fn loopback_bytes() -> Result<u64> {
    let devices = ::procfs::net::dev_status()?;
    let bytes = devices.get("lo").map(|device| device.recv_bytes);
    bytes.context("/proc/net/dev has no interface lo")
}

/// Ticks of all processors since boot.
#[derive(Clone, Copy, Debug, Default)]
pub struct MachineTicks {
    /// All of them.
    pub total: u64,
    /// Not idle, nor waiting for disks.
    pub busy: u64,
    /// Taken by the hypervisor for others.
    pub stolen: u64,
}

impl MachineTicks {
    /// The counts now; zeros where `/proc/stat` cannot be read.
    #[must_use]
    pub fn now() -> Self {
        KernelStats::current().map_or_else(|_| Self::default(), |stats| Self::of(&stats.total))
    }

    fn of(cpu: &CpuTime) -> Self {
        let stolen = cpu.steal.unwrap_or(0);
        let interrupts = cpu.irq.unwrap_or(0) + cpu.softirq.unwrap_or(0);
        let busy = cpu.user + cpu.nice + cpu.system + interrupts + stolen;
        Self {
            total: busy + cpu.idle + cpu.iowait.unwrap_or(0),
            busy,
            stolen,
        }
    }

    /// Per cent of `part` in all ticks since `before`.
    #[must_use]
    #[expect(
        clippy::cast_precision_loss,
        reason = "a percentage of counts far below 2^52"
    )]
    pub fn percent_since(self, before: Self, part: impl Fn(Self) -> u64) -> f64 {
        let total = self.total.saturating_sub(before.total).max(1);
        part(self).saturating_sub(part(before)) as f64 * 100.0 / total as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_goes_over_loopback_is_counted() {
        let before = loopback_bytes().unwrap();
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let sent = socket.send_to(&[0; 1000], socket.local_addr().unwrap());
        assert_eq!(sent.unwrap(), 1000);
        assert!(loopback_bytes().unwrap() >= before + 1000);
    }

    #[test]
    fn own_memory_and_command_line() {
        let me = std::process::id();
        assert!(is_alive(me));
        assert!(resident_bytes(me).unwrap() > 100_000);
        assert!(processor_time(me).is_ok());
        assert!(!command_line(me).is_empty());
        assert!(pids().unwrap().contains(&me));
        assert!(pids().unwrap().contains(&parent(me).unwrap()));
    }

    #[test]
    fn no_process_is_not_alive() {
        assert!(!is_alive(u32::MAX));
        assert!(resident_bytes(u32::MAX).is_err());
    }

    #[test]
    fn machine_ticks_give_percentages() {
        let now = MachineTicks::now();
        assert!(0 < now.busy && now.busy <= now.total, "{now:?}");
        let ticks = MachineTicks {
            total: 100,
            busy: 35,
            stolen: 5,
        };
        let later = MachineTicks {
            total: 200,
            busy: 85,
            stolen: 15,
        };
        assert!((later.percent_since(ticks, |t| t.stolen) - 10.0).abs() < 1e-9);
    }
}
