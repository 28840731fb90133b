//! Runs the example `queue` as two processes on the embedded store, and kills the singleton holder
//! while both work.
//!
//! The test has no harness: with the example's arguments this program is the example, so it needs no
//! second build.
#![allow(clippy::print_stdout, reason = "it reports as a harness does")]

#[path = "../examples/queue/main.rs"]
mod example;

use doyen_cluster_stores::embedded::EmbeddedStore;
use doyen_core::identity::Identity;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{Query, ReadOutcome};
use doyen_runtime::store::MetaDataDao;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const NAME: &str = "survivor_finishes_the_jobs";
const TIMEOUT: Duration = Duration::from_secs(120);

fn main() -> Result<ExitCode> {
    let has = |flag: &str| std::env::args().any(|argument| argument == flag);
    let first = std::env::args().nth(1).unwrap_or_default();
    if first == "store" || first.starts_with('/') {
        return example::main();
    }
    // As much of a harness as `cargo test` and nextest need.
    match (has("--ignored"), has("--list")) {
        (true, _) => {}
        (false, true) => println!("{NAME}: test"),
        (false, false) => {
            survivor_finishes_the_jobs()?;
            println!("test {NAME} ... ok");
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn survivor_finishes_the_jobs() -> Result<()> {
    // The store's process ends when this folder is gone.
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::start(folder.path())?;
    let both = |cluster: &Cluster, verb| (0..2).all(|at| !cluster.printed(at, verb).is_empty());
    cluster.wait(|cluster| both(cluster, "joined"))?;

    // The first seed node holds the singleton, and the other accepts the jobs.
    let input = cluster.members[1].stdin.as_mut().ok_or("no pipe")?;
    input.write_all(b"a\nb\nc\nd\n")?;
    cluster.wait(|cluster| both(cluster, "running"))?;
    cluster.members[0].kill()?;

    let answered = |cluster: &Cluster| {
        cluster.printed(1, "accepted").len() + cluster.printed(1, "unconfirmed").len()
    };
    cluster.wait(|cluster| answered(cluster) == 4)?;
    let survivor = cluster.printed(1, "joined ").pop_first();
    wait_until_empty(folder.path(), &survivor.ok_or("no identity")?)?;
    // Every accepted job has left the store, so it must have run.
    cluster.wait(|cluster| {
        let ran = [0, 1].map(|at| cluster.printed(at, "running queue/job-"));
        cluster
            .printed(1, "accepted ")
            .is_subset(&(&ran[0] | &ran[1]))
    })
}

/// Asks the store, since a member may die between a commit and its line. Fails if the dead member
/// gets a job again.
#[tokio::main(flavor = "current_thread")]
async fn wait_until_empty(folder: &Path, survivor: &str) -> Result<()> {
    let store = EmbeddedStore::open(folder, std::env::current_exe()?)?;
    let jobs = Query::default().with_folder(Key::new("queue"));
    let deadline = Instant::now() + TIMEOUT;
    let mut leases_of_dead = BTreeMap::new();
    loop {
        let outcome = store.read(jobs.clone()).await;
        if let ReadOutcome::Snapshot(found) = &outcome {
            for (job, record) in found.records.iter() {
                let worker: Option<Identity> = serde_json::from_str(&record.value)?;
                if worker.is_some_and(|worker| worker.to_string() != survivor) {
                    let first = *leases_of_dead.entry(job.clone()).or_insert(record.version);
                    assert_eq!(record.version, first, "{job:?} went to {}", record.value);
                }
            }
        }
        match outcome {
            ReadOutcome::Snapshot(found) if found.records.is_empty() => return Ok(()),
            left if Instant::now() > deadline => return Err(format!("{left:?}").into()),
            _ => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

/// The processes, and what they have printed.
struct Cluster {
    members: Vec<Child>,
    output: mpsc::Receiver<(usize, String)>,
    lines: Vec<(usize, String)>,
}

impl Cluster {
    fn start(folder: &Path) -> Result<Self> {
        let free = [
            TcpListener::bind("127.0.0.1:0")?,
            TcpListener::bind("127.0.0.1:0")?,
        ];
        let seeds = [free[0].local_addr()?, free[1].local_addr()?].map(|seed| seed.to_string());
        drop(free);
        let (sender, output) = mpsc::channel();
        let mut cluster = Self {
            members: Vec::new(),
            output,
            lines: Vec::new(),
        };
        for (member, address) in seeds.iter().enumerate() {
            let mut command = Command::new(std::env::current_exe()?);
            command.arg(folder).arg(address).args(&seeds);
            let mut child = command
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()?;
            let lines = BufReader::new(child.stdout.take().ok_or("no pipe")?).lines();
            cluster.members.push(child);
            let sender = sender.clone();
            std::thread::spawn(move || {
                let mut lines = lines.map_while(std::io::Result::ok);
                lines.try_for_each(|line| sender.send((member, line)))
            });
        }
        Ok(cluster)
    }

    /// What follows this verb in the lines of a member.
    fn printed(&self, member: usize, verb: &str) -> BTreeSet<String> {
        let own = self.lines.iter().filter(|(at, _)| *at == member);
        let rests = own.filter_map(|(_, line)| line.strip_prefix(verb));
        rests.map(str::to_owned).collect()
    }

    fn wait(&mut self, is_done: impl Fn(&Self) -> bool) -> Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        while !is_done(self) {
            let left = deadline.checked_duration_since(Instant::now());
            let line = left.and_then(|left| self.output.recv_timeout(left).ok());
            let line = line.ok_or_else(|| format!("no progress after {:?}", self.lines))?;
            self.lines.push(line);
        }
        Ok(())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for member in &mut self.members {
            let _ = member.kill();
            let _ = member.wait();
        }
    }
}
