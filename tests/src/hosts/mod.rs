//! Several hosts on one machine: network namespaces with addresses, machine ids and cables of their
//! own, behind one switch that cuts, loses and refuses what goes from one to another.
//!
//! They share disk, clock and processes. The machine itself, where clients live, reaches every host
//! that has power. Needs root and `ip`; `nft` is fetched when it is missing.

mod detour;
mod rules;

pub use detour::Delay;
pub use rules::Way;

use crate::running::{Fault, run, send};
use crate::services::debian::{Tool, tool};
use anyhow::{Result, bail, ensure};
use detour::Detour;
use rules::Ways;
use rustix::fs::{FlockOperation, flock};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::{self, File};
use std::io::{self, Write};
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// So many networks can be there at once: 198.18.1.0/24 and so on, addresses that RFC 2544 keeps
/// free for such use.
const NETWORKS_MAX: u8 = 200;

/// Sets the host's name, and then executes the program.
const NAMED: &str = "echo \"$0\" >/proc/sys/kernel/hostname && exec \"$@\"";

/// Where a program runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    address: Ipv4Addr,
    namespace: Option<String>,
}

impl Host {
    /// The machine itself, on loopback.
    #[must_use]
    pub const fn local() -> Self {
        Self {
            address: Ipv4Addr::LOCALHOST,
            namespace: None,
        }
    }

    /// Where its servers listen.
    #[must_use]
    pub const fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// What it is called, by itself and by other hosts of its network.
    #[must_use]
    pub fn name(&self) -> &str {
        self.namespace.as_deref().unwrap_or("localhost")
    }

    /// Opens a socket of this process in the host's network.
    pub(crate) fn within<T: Send>(
        &self,
        open: impl FnOnce() -> io::Result<T> + Send,
    ) -> io::Result<T> {
        let Some(namespace) = &self.namespace else {
            return open();
        };
        let file = File::open(Path::new("/run/netns").join(namespace))?;
        let enter_and_open = || {
            move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network))?;
            open()
        };
        let opened = std::thread::scope(|scope| scope.spawn(enter_and_open).join());
        opened.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// A program that will run on it, under the pid that it is started with.
    #[must_use]
    pub fn command(&self, program: &Path) -> Command {
        let Some(namespace) = &self.namespace else {
            return Command::new(program);
        };
        let mut command = Command::new("ip");
        command
            .args(["netns", "exec", namespace, "unshare", "--uts"])
            .args(["sh", "-c", NAMED, namespace])
            .arg(program);
        command
    }
}

/// Hosts and the switch between them. Dropping it ends what still runs on them and removes them.
#[derive(Debug)]
pub struct Network {
    number: u8,
    hosts: Vec<Host>,
    ways: Ways,
    detours: Vec<Detour>,
    /// Hosts without power.
    unplugged: Vec<usize>,
    nft: Tool,
    /// Held as long as the network is used; the system frees it, however this program ends.
    _lock: File,
}

impl Network {
    /// So many hosts, all connected.
    ///
    /// # Errors
    /// Not root, no `ip`, no `nft`, or a system that gives no namespaces.
    pub fn create(count: u8) -> Result<Self> {
        ensure!(
            rustix::process::geteuid().is_root(),
            "only root may make network namespaces"
        );
        let nft = tool("nftables", "nft", &mut |_| ())?;
        let (number, lock) = reserve()?;
        // Removes what a killed program has left.
        remove(number);
        let hosts = (1..=count).map(|index| Host {
            address: Ipv4Addr::new(198, 18, number, index),
            namespace: Some(namespace(number, index)),
        });
        let network = Self {
            number,
            hosts: hosts.collect(),
            ways: Ways::default(),
            detours: Vec::new(),
            unplugged: Vec::new(),
            nft,
            _lock: lock,
        };
        network.build()?;
        Ok(network)
    }

    fn build(&self) -> Result<()> {
        let bridge = bridge(self.number);
        ip(&format!("link add {bridge} type bridge"))?;
        ip(&format!("link set {bridge} up"))?;
        let machine = Ipv4Addr::new(198, 18, self.number, 254);
        ip(&format!("address add {machine}/24 dev {bridge}"))?;
        // Programs exchange the names of their hosts, as Spark's drivers do.
        let mut names = "127.0.0.1 localhost\n".to_owned();
        for host in &self.hosts {
            names.push_str(&format!("{} {}\n", host.address, host.name()));
        }
        for (host, index) in self.hosts.iter().zip(1..) {
            let name = namespace(self.number, index);
            // `ip netns exec` puts these files over those of /etc.
            let etc = etc(&name);
            fs::create_dir_all(&etc)?;
            fs::write(etc.join("machine-id"), format!("{name:0>32}\n"))?;
            fs::write(etc.join("hosts"), &names)?;
            ip(&format!("netns add {name}"))?;
            let peer = format!("peer name eth0 netns {name}");
            ip(&format!("link add {name} type veth {peer}"))?;
            ip(&format!("link set {name} master {bridge} up"))?;
            let address = host.address;
            ip(&format!("-n {name} address add {address}/24 dev eth0"))?;
            ip(&format!("-n {name} link set eth0 up"))?;
            ip(&format!("-n {name} link set lo up"))?;
        }
        Ok(())
    }

    /// A host, from 0.
    #[must_use]
    pub fn host(&self, index: usize) -> &Host {
        &self.hosts[index]
    }

    /// All hosts.
    #[must_use]
    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    /// Programs that start on this host from now on ask these name servers, in this order.
    pub(crate) fn use_name_servers(&self, host: usize, servers: &[Ipv4Addr]) -> Result<()> {
        let lines = servers
            .iter()
            .map(|server| format!("nameserver {server}\n"));
        let file = etc(self.hosts[host].name()).join("resolv.conf");
        fs::write(file, String::from_iter(lines))?;
        Ok(())
    }

    /// What happens from now on to packets of one host for another; not to those back.
    ///
    /// # Errors
    /// `nft` fails.
    pub fn one_way(&mut self, from: usize, to: usize, way: Way) -> Result<()> {
        let from = self.hosts[from].address;
        let to = self.hosts[to].address;
        self.change(|ways| ways.set(from, to, way))
    }

    /// What happens from now on between two hosts.
    ///
    /// # Errors
    /// `nft` fails.
    pub fn between(&mut self, first: usize, other: usize, way: Way) -> Result<()> {
        let first = self.hosts[first].address;
        let other = self.hosts[other].address;
        self.change(|ways| {
            ways.set(first, other, way);
            ways.set(other, first, way);
        })
    }

    /// What happens from now on between a host and all others.
    ///
    /// # Errors
    /// `nft` fails.
    pub fn around(&mut self, host: usize, way: Way) -> Result<()> {
        let centre = self.hosts[host].address;
        let others: Vec<Ipv4Addr> = self.hosts.iter().map(Host::address).collect();
        self.change(|ways| {
            for other in others {
                ways.set(centre, other, way);
                ways.set(other, centre, way);
            }
        })
    }

    /// From now on packets from and to a host are late, and overtake each other.
    ///
    /// # Errors
    /// vde cannot be installed, or the system gives no tap devices.
    pub fn slow(&mut self, host: usize, delay: Delay) -> Result<()> {
        let cable = self.hosts[host].name();
        let detour = Detour::start(cable, &bridge(self.number), delay)?;
        self.detours.push(detour);
        Ok(())
    }

    /// Everything goes through again, at once, and all hosts have power.
    ///
    /// # Errors
    /// `nft` or `ip` fails.
    pub fn heal(&mut self) -> Result<()> {
        self.detours.clear();
        for host in self.unplugged.drain(..) {
            ip(&format!("link set {} up", self.hosts[host].name()))?;
        }
        self.change(|ways| *ways = Ways::default())
    }

    /// The pids of what runs on a host.
    ///
    /// # Errors
    /// `ip` fails.
    pub fn processes(&self, host: usize) -> Result<Vec<u32>> {
        processes(self.hosts[host].name())
    }

    /// The power of a host fails: all its processes die, and no connection is closed.
    ///
    /// # Errors
    /// `ip` fails.
    pub fn power_off(&mut self, host: usize) -> Result<()> {
        ip(&format!("link set {} down", self.hosts[host].name()))?;
        self.unplugged.push(host);
        kill_all(self.hosts[host].name())
    }

    /// Applies the changed rules: atomically at the switch, and refusals at the hosts that refuse.
    fn change(&mut self, change: impl FnOnce(&mut Ways)) -> Result<()> {
        let before = self.ways.clone();
        change(&mut self.ways);
        let table = bridge(self.number);
        let text = self.ways.at_switch(&table);
        if text != before.at_switch(&table) {
            rules_into(self.nft.command(), &text)?;
        }
        for host in &self.hosts {
            let text = self.ways.at_host(host.address);
            if text != before.at_host(host.address) {
                let mut nft = host.command(self.nft.program());
                nft.envs(self.nft.environment());
                rules_into(nft, &text)?;
            }
        }
        Ok(())
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.detours.clear();
        let table = bridge(self.number);
        let mut nft = self.nft.command();
        // There is none if nothing was ever cut.
        let _ = run(nft.args(["delete", "table", "bridge", &table]));
        remove(self.number);
    }
}

fn bridge(number: u8) -> String {
    format!("doyen{number}")
}

fn namespace(number: u8, index: u8) -> String {
    format!("doyen{number}-{index}")
}

fn etc(namespace: &str) -> PathBuf {
    Path::new("/etc/netns").join(namespace)
}

/// The first number that no living program uses.
fn reserve() -> Result<(u8, File)> {
    for number in 1..=NETWORKS_MAX {
        let lock = File::create(format!("/run/doyen-network-{number}.lock"))?;
        if flock(&lock, FlockOperation::NonBlockingLockExclusive).is_ok() {
            return Ok((number, lock));
        }
    }
    bail!("too many networks are in use")
}

/// Ends what runs on the hosts of a network, and removes them and the switch, whatever is there.
fn remove(number: u8) {
    let bridge = bridge(number);
    let prefix = format!("{bridge}-");
    let names = fs::read_dir("/run/netns").into_iter().flatten().flatten();
    let names = names.map(|entry| entry.file_name().to_string_lossy().into_owned());
    for name in names.filter(|name| name.starts_with(&prefix)) {
        let _ = kill_all(&name);
        // The cable goes first: a namespace deletes its end only later, when the name may be in use
        // again.
        let _ = ip(&format!("link delete {name}"));
        detour::remove(&name);
        let _ = ip(&format!("netns delete {name}"));
        let _ = fs::remove_dir_all(etc(&name));
    }
    let _ = ip(&format!("link delete {bridge}"));
}

fn processes(namespace: &str) -> Result<Vec<u32>> {
    let pids = ip(&format!("netns pids {namespace}"))?;
    Ok(pids.lines().filter_map(|pid| pid.parse().ok()).collect())
}

fn kill_all(namespace: &str) -> Result<()> {
    for pid in processes(namespace)? {
        // It may have ended meanwhile.
        let _ = send(pid, Fault::Kill);
    }
    Ok(())
}

fn ip(arguments: &str) -> Result<String> {
    run(Command::new("ip").args(arguments.split(' ')))
}

/// Gives `nft` its rules by standard input.
fn rules_into(mut nft: Command, text: &str) -> Result<()> {
    nft.args(["-f", "-"])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = nft.spawn()?;
    if let Some(mut input) = child.stdin.take() {
        input.write_all(text.as_bytes())?;
    }
    let output = child.wait_with_output()?;
    if output.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&output.stderr);
    bail!("nft refuses its rules: {said}\n{text}")
}

#[cfg(test)]
mod tests;
