//! A peer's process is killed: its end is seen, and a refused dial proves it (S4).

use crate::peer::{DEADLINE, Peer, down, free_address, identity, refused, up};
use doyen_core::identity::{Address, Identity, Incarnation};
use doyen_core::input::Input;
use std::collections::BTreeMap;
use std::fs;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const ADDRESS: &str = "DOYEN_TEST_ADDRESS";
const DIALS: &str = "DOYEN_TEST_DIALS";
const HARD_LIMIT: &str = "$(ulimit -H -n)";

/// Not a test: this is the process that the other tests kill.
#[tokio::test]
#[ignore = "a child process of other tests"]
async fn child_process() {
    let address: Address = std::env::var(ADDRESS).unwrap().parse().unwrap();
    let dials: Address = std::env::var(DIALS).unwrap().parse().unwrap();
    let mut peer = Peer::member(Identity::new(address, Incarnation(9))).await;
    peer.transport.dial([dials].into());
    // The child exits by itself if a test fails to kill it.
    let read = async { while peer.events.recv().await.is_some() {} };
    let _ = tokio::time::timeout(Duration::from_secs(60), read).await;
}

fn start(address: &Address, dials: &Address, open_files: &str) -> Child {
    Command::new("sh")
        .args([
            "-c",
            &format!(r#"ulimit -n {open_files} && exec "$0" "$@""#),
        ])
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", "death::child_process", "--ignored"])
        .env(ADDRESS, address.to_string())
        .env(DIALS, dials.to_string())
        .stdout(Stdio::null())
        .spawn()
        .unwrap()
}

/// A new incarnation at its address is then reported as up.
#[tokio::test]
async fn killed_peer_is_down_then_refused() {
    let victim = Identity::new(free_address(), Incarnation(9));
    let mut first = Peer::member(identity(1)).await;
    first.dial(&[&victim]);
    for round in 0..5 {
        // The small limit leaves no room for high descriptors.
        let mut child = start(
            &victim.address,
            &first.me.address,
            [HARD_LIMIT, "32"][round % 2],
        );
        first.until_link(up(&victim)).await;
        let killed = Instant::now();
        child.kill().unwrap();
        assert_eq!(first.link().await, down(&victim), "round {round}");
        let seen = killed.elapsed();
        assert_eq!(first.link().await, refused(&victim), "round {round}");
        let proved = killed.elapsed();
        child.wait().unwrap();
        eprintln!("round {round}: down after {seen:?}, refused after {proved:?}");
        while let Ok(event) = first.events.try_recv() {
            assert_eq!(event.input, Input::Link(refused(&victim)));
        }
    }
}

/// The sockets of a process in the order in which Linux releases them at its death, each with its
/// highest descriptor.
fn release_order(pid: u32) -> Vec<(u32, String)> {
    let mut highest = BTreeMap::new();
    for entry in fs::read_dir(format!("/proc/{pid}/fd")).unwrap().flatten() {
        let descriptor: u32 = entry.file_name().to_str().unwrap().parse().unwrap();
        let target = fs::read_link(entry.path()).unwrap_or_default();
        if let Some(inode) = target.to_str().unwrap().strip_prefix("socket:") {
            highest.insert(inode.to_owned(), descriptor);
        }
    }
    let mut sockets: Vec<_> = highest.into_iter().map(|(inode, fd)| (fd, inode)).collect();
    sockets.sort_by(|a, b| b.cmp(a));
    sockets
}

/// Waits until the sockets of a process, in that order, meet a condition.
async fn until(pid: u32, holds: impl Fn(&[(u32, String)]) -> bool) -> Vec<(u32, String)> {
    let deadline = Instant::now() + DEADLINE;
    loop {
        let sockets = release_order(pid);
        if holds(&sockets) {
            return sockets;
        }
        assert!(Instant::now() < deadline, "{sockets:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn closes_on_exec(pid: u32, descriptor: u32) -> bool {
    let info = fs::read_to_string(format!("/proc/{pid}/fdinfo/{descriptor}")).unwrap();
    let flags = info.lines().find_map(|line| line.strip_prefix("flags:"));
    let flags = u32::from_str_radix(flags.unwrap().trim(), 8).unwrap();
    flags & rustix::fs::OFlags::CLOEXEC.bits() != 0
}

#[tokio::test]
async fn server_sockets_close_before_drivers() {
    for (open_files, driver_count) in [(HARD_LIMIT, 300), ("256", 80)] {
        let victim = Identity::new(free_address(), Incarnation(9));
        let mut server = Peer::member(identity(1)).await;
        let mut child = start(&victim.address, &server.me.address, open_files);
        let pid = child.id();
        server.until_link(up(&victim)).await;
        let one_link = release_order(pid).len();
        server.dial(&[&victim]);
        let before = until(pid, |sockets| sockets.len() > one_link).await;
        let mut drivers = Vec::new();
        for number in 0..driver_count {
            let address = Address::new(format!("driver-{number}"), 0);
            let mut driver = Peer::member(Identity::new(address, Incarnation(number))).await;
            driver.dial(&[&victim]);
            driver.until_link(up(&victim)).await;
            drivers.push(driver);
        }
        let is_old = |(_, inode): &(u32, String)| before.iter().any(|(_, old)| old == inode);
        let after = until(pid, |sockets| sockets[..3].iter().all(is_old)).await;
        assert!(after[..3].iter().all(|(fd, _)| closes_on_exec(pid, *fd)));
        let (highest, inode) = &after[0];
        assert!(
            *highest < 1_024,
            "every child inherits a table of {highest} descriptors"
        );
        let table = fs::read_to_string("/proc/net/tcp").unwrap();
        let mut rows = table
            .lines()
            .map(|row| row.split_whitespace().collect::<Vec<_>>());
        assert!(
            rows.any(|row| row[3] == "0A" && format!("[{}]", row[9]) == *inode),
            "the listener is first"
        );
        child.kill().unwrap();
        child.wait().unwrap();
    }
}
