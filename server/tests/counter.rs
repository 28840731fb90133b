//! Runs the example `counter` as two processes on the embedded store, and kills the holder.
//!
//! The test has no harness: with the example's arguments this program is the example, so it needs no
//! second build.

#[path = "../examples/counter.rs"]
mod counter;

use rustix::process::{Pid, Signal, kill_process};
use std::error::Error;
use std::io::{BufRead, BufReader, Write, stdout};
use std::net::TcpListener;
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const TIMEOUT: Duration = Duration::from_secs(120);

fn main() -> Result<ExitCode> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let has = |flag: &str| arguments.iter().any(|argument| argument == flag);
    if arguments
        .first()
        .is_some_and(|first| first == "store" || first.starts_with('/'))
    {
        return Ok(counter::main());
    }
    // As much of a harness as `cargo test` and nextest need.
    let name = "survives_kill_of_its_holder";
    if has("--ignored") {
        return Ok(ExitCode::SUCCESS);
    }
    if has("--list") {
        writeln!(stdout(), "{name}: test")?;
    } else {
        survives_kill_of_its_holder()?;
        writeln!(stdout(), "test {name} ... ok")?;
    }
    Ok(ExitCode::SUCCESS)
}

fn survives_kill_of_its_holder() -> Result<()> {
    let mut cluster = Cluster::start()?;
    cluster.wait(|cluster| cluster.joined == 2 && cluster.counts.len() >= 3)?;
    let last = *cluster.counts.iter().max().ok_or("no count")?;
    cluster.nodes[last.node].kill()?;
    let goes_on = |count: &&Count| count.node != last.node && count.epoch > last.epoch;
    cluster.wait(|cluster| cluster.counts.iter().filter(goes_on).count() >= 3)?;

    // No value was counted twice, and no holder counted after its successor.
    cluster.counts.sort();
    for pair in cluster.counts.windows(2) {
        assert!(
            pair[0].value < pair[1].value && pair[0].epoch <= pair[1].epoch,
            "{pair:?}"
        );
    }
    Ok(())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Count {
    value: u64,
    epoch: u64,
    node: usize,
}

/// The processes, and what they have printed.
struct Cluster {
    folder: tempfile::TempDir,
    nodes: Vec<Child>,
    lines: mpsc::Receiver<(usize, String)>,
    joined: usize,
    counts: Vec<Count>,
}

impl Cluster {
    fn start() -> Result<Self> {
        let free = [
            TcpListener::bind("127.0.0.1:0")?,
            TcpListener::bind("127.0.0.1:0")?,
        ];
        let seeds = [free[0].local_addr()?, free[1].local_addr()?].map(|seed| seed.to_string());
        drop(free);
        let (sender, lines) = mpsc::channel();
        let mut cluster = Self {
            folder: tempfile::tempdir()?,
            nodes: Vec::new(),
            lines,
            joined: 0,
            counts: Vec::new(),
        };
        for (node, address) in seeds.iter().enumerate() {
            let mut command = Command::new(std::env::current_exe()?);
            command.arg(cluster.folder.path()).arg(address).args(&seeds);
            let mut child = command.stdout(Stdio::piped()).spawn()?;
            let output = BufReader::new(child.stdout.take().ok_or("no pipe")?);
            cluster.nodes.push(child);
            let sender = sender.clone();
            std::thread::spawn(move || {
                for line in output.lines().map_while(std::io::Result::ok) {
                    let _ = sender.send((node, line));
                }
            });
        }
        Ok(cluster)
    }

    fn wait(&mut self, is_done: impl Fn(&Self) -> bool) -> Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        while !is_done(self) {
            let left = deadline.checked_duration_since(Instant::now());
            let Some((node, line)) = left.and_then(|left| self.lines.recv_timeout(left).ok())
            else {
                let joined = self.joined;
                let last = self.counts.last();
                return Err(format!("no progress: {joined} joined, last {last:?}").into());
            };
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["joined"] => self.joined += 1,
                ["count", value, "epoch", epoch] => {
                    let value = value.parse()?;
                    let epoch = epoch.parse()?;
                    self.counts.push(Count { value, epoch, node });
                }
                _ => return Err(format!("unexpected output: {line}").into()),
            }
        }
        Ok(())
    }

    /// The store's process, which its lock file names.
    fn store(&self) -> Option<Pid> {
        let lock = std::fs::read_to_string(self.folder.path().join("store/lock")).ok()?;
        let mark: serde_json::Value = serde_json::from_str(&lock).ok()?;
        Pid::from_raw(mark["pid"].as_i64()?.try_into().ok()?)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            let _ = node.kill();
            let _ = node.wait();
        }
        if let Some(store) = self.store() {
            let _ = kill_process(store, Signal::TERM);
        }
    }
}
