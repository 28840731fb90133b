//! Name servers and peers that are slow or silent.
//!
//! The system's resolver reads `/etc/resolv.conf` and asks port 53, so a test with [`NameServer`]
//! runs in network and mount namespaces of its own, which have only loopback.

#![allow(clippy::unwrap_used, reason = "only tests use it")]

use super::debian::{Tool, tool_below};
use crate::running::run;
use std::collections::BTreeMap;
use std::io::Read;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::{env, fs, thread};

/// Holds the mount namespace of the test's first run.
const OUTSIDE: &str = "DOYEN_TEST_OUTER_MOUNTS";
const SERVERS: [&str; 2] = ["127.0.53.1", "127.0.53.2"];
const HEADER_BYTES: usize = 12;

/// The two name servers of a test.
pub struct NameServer(Arc<Mutex<Zone>>);

#[derive(Default)]
struct Zone {
    addresses: BTreeMap<String, Vec<Ipv4Addr>>,
    queries: BTreeMap<String, usize>,
    is_silent: [bool; 2],
}

impl NameServer {
    /// Runs the calling test again in namespaces of its own, and returns `None` when it has passed
    /// there. In that run it returns the name servers. Call it first, on the test's thread.
    #[must_use]
    pub fn isolate() -> Option<Self> {
        Self::isolate_with(None)
    }

    /// The same with RHEL's `hosts: files dns myhostname`, where a silent name server makes every name
    /// unknown. That takes 2 s.
    #[must_use]
    pub fn isolate_with_myhostname() -> Option<Self> {
        let module = myhostname(&mut |_| ()).unwrap();
        let names = Self::isolate_with(module.environment())?;
        // Both files are covered by now.
        let servers = fs::read_to_string("/etc/resolv.conf").unwrap();
        fs::write(
            "/etc/resolv.conf",
            servers + "options timeout:1 attempts:1\n",
        )
        .unwrap();
        let sources = fs::read_to_string("/etc/nsswitch.conf").unwrap();
        fs::write(
            "/etc/nsswitch.conf",
            sources.replace("dns", "dns myhostname"),
        )
        .unwrap();
        Some(names)
    }

    fn isolate_with(variable: Option<(&str, &Path)>) -> Option<Self> {
        let mounts = fs::read_link("/proc/self/ns/mnt").unwrap();
        if let Some(outside) = env::var_os(OUTSIDE) {
            assert_ne!(mounts, outside, "the test has no mounts of its own");
            return Some(Self::start());
        }
        let mut again = Command::new("unshare");
        again
            .args(["--net", "--mount"])
            .arg(env::current_exe().unwrap());
        again.args([
            "--include-ignored",
            "--exact",
            thread::current().name().unwrap(),
        ]);
        for name in ["http_proxy", "https_proxy", "all_proxy", "res_options"] {
            again.env_remove(name).env_remove(name.to_uppercase());
        }
        let output = again.envs(variable).env(OUTSIDE, mounts).output().unwrap();
        let output = [output.stdout, output.stderr].concat();
        let output = String::from_utf8_lossy(&output);
        assert!(output.contains("ok. 1 passed"), "{output}");
        None
    }

    /// Whether this is the run in the namespaces, which can download nothing.
    #[must_use]
    pub fn is_isolated() -> bool {
        env::var_os(OUTSIDE).is_some()
    }

    fn start() -> Self {
        run(Command::new("ip").args(["link", "set", "lo", "up"])).unwrap();
        let [first, second] = SERVERS;
        let servers = format!("nameserver {first}\nnameserver {second}\nsearch .\n");
        replace("/etc/resolv.conf", &servers);
        replace(
            "/etc/nsswitch.conf",
            "passwd: files\ngroup: files\nhosts: files dns\n",
        );
        let zone = Arc::new(Mutex::new(Zone::default()));
        for (index, address) in SERVERS.into_iter().enumerate() {
            let socket = UdpSocket::bind((address, 53)).unwrap();
            let zone = Arc::clone(&zone);
            thread::spawn(move || {
                let mut query = [0; 512];
                while let Ok((length, client)) = socket.recv_from(&mut query) {
                    if let Some(response) = zone.lock().unwrap().respond(index, &query[..length]) {
                        let _ = socket.send_to(&response, client);
                    }
                }
            });
        }
        Self(zone)
    }

    /// Creates or moves a name.
    pub fn set(&self, name: &str, addresses: &[Ipv4Addr]) {
        let mut zone = self.0.lock().unwrap();
        zone.addresses.insert(name.to_owned(), addresses.to_vec());
    }

    /// While the first server is silent, every look-up takes 5 s.
    pub fn silence_first(&self, is_silent: bool) {
        self.0.lock().unwrap().is_silent[0] = is_silent;
    }

    /// While both are silent, every look-up fails after 20 s.
    pub fn silence_all(&self, is_silent: bool) {
        self.0.lock().unwrap().is_silent = [is_silent; 2];
    }

    /// How often the first server was asked for the IPv4 addresses of a name.
    #[must_use]
    pub fn queries(&self, name: &str) -> usize {
        self.0
            .lock()
            .unwrap()
            .queries
            .get(name)
            .copied()
            .unwrap_or(0)
    }
}

/// The module `myhostname` of glibc's resolver, which is fetched once.
///
/// # Errors
/// It is not installed and cannot be fetched.
pub fn myhostname(say: &mut dyn FnMut(&str)) -> anyhow::Result<Tool> {
    let module = format!(
        "usr/lib/{}-linux-gnu/libnss_myhostname.so.2",
        env::consts::ARCH
    );
    let find = |root: &Path| Some(root.join(&module)).filter(|path| path.is_file());
    tool_below("libnss-myhostname", "libnss_myhostname.so.2", &find, say)
}

/// Covers a file in this mount namespace.
fn replace(path: &str, text: &str) {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("file");
    fs::write(&file, text).unwrap();
    run(Command::new("mount").arg("--bind").arg(file).arg(path)).unwrap();
}

/// What a name server that knows only this name answers to a query.
pub(crate) fn response_for(query: &[u8], name: &str, address: Ipv4Addr) -> Option<Vec<u8>> {
    let mut zone = Zone::default();
    zone.addresses.insert(name.to_owned(), vec![address]);
    zone.respond(0, query)
}

impl Zone {
    /// The format is that of RFC 1035, section 4.1.
    fn respond(&mut self, server: usize, query: &[u8]) -> Option<Vec<u8>> {
        let mut labels = Vec::new();
        let mut at = HEADER_BYTES;
        while let length @ 1.. = usize::from(*query.get(at)?) {
            labels.push(String::from_utf8_lossy(query.get(at + 1..=at + length)?));
            at += length + 1;
        }
        let name = labels.join(".");
        let wants_ipv4 = query.get(at + 1..at + 3)? == [0, 1];
        *self.queries.entry(name.clone()).or_default() += usize::from(wants_ipv4 && server == 0);
        let known = self.addresses.get(&name);
        let addresses = known.filter(|_| wants_ipv4).cloned().unwrap_or_default();
        let status = if known.is_some() { 0x80 } else { 0x83 };
        let count = u8::try_from(addresses.len()).ok()?;
        let mut response = query.get(..at + 5)?.to_vec();
        response[2..HEADER_BYTES].copy_from_slice(&[0x85, status, 0, 1, 0, count, 0, 0, 0, 0]);
        for address in addresses {
            // The question's name, type A, class IN, no time to live, four bytes.
            response.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4]);
            response.extend(address.octets());
        }
        (!self.is_silent[server]).then_some(response)
    }
}

/// The sockets that processes hold towards a port, also those that are connecting or half closed.
fn clients(port: u16) -> usize {
    let table = fs::read_to_string("/proc/self/net/tcp").unwrap();
    let is_client = |line: &&str| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        columns[2].ends_with(&format!(":{port:04X}")) && columns[9] != "0"
    };
    table.lines().filter(is_client).count()
}

/// Drops every attempt to connect, as a host that is off: its backlog is full.
pub struct SilentPeer(TcpListener);

impl SilentPeer {
    /// Port 0 is any free one.
    #[must_use]
    pub fn at(address: SocketAddr) -> Self {
        let listener = TcpListener::bind(address).unwrap();
        rustix::net::listen(&listener, 0).unwrap();
        drop(TcpStream::connect(listener.local_addr().unwrap()).unwrap());
        Self(listener)
    }

    /// Where it is.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.0.local_addr().unwrap()
    }

    /// How many attempts go on.
    #[must_use]
    pub fn open(&self) -> usize {
        clients(self.address().port())
    }
}

/// Accepts connections, and never answers or closes them, as a paused process.
pub struct HangingPeer(TcpListener);

impl HangingPeer {
    /// Port 0 is any free one.
    #[must_use]
    pub fn at(address: SocketAddr) -> Self {
        Self(TcpListener::bind(address).unwrap())
    }

    /// Where it is.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.0.local_addr().unwrap()
    }

    /// How many connections its clients still hold.
    #[must_use]
    pub fn open(&self) -> usize {
        clients(self.address().port())
    }

    /// Ends it, and returns on how many connections a client has sent something.
    #[must_use]
    pub fn into_requests(self) -> usize {
        self.0.set_nonblocking(true).unwrap();
        let has_data = |mut stream: &TcpStream| {
            stream.set_nonblocking(true).unwrap();
            stream.read_exact(&mut [0]).is_ok()
        };
        self.0
            .incoming()
            .map_while(Result::ok)
            .filter(has_data)
            .count()
    }
}
