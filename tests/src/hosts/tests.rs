//! The hosts themselves, seen through small programs.

use super::*;
use crate::running::ChildProcess;
use crate::{needs, wait};
use std::time::Duration;

/// Listens on the address that it is given, and answers each line with itself.
const ECHO: &str = "
import socket, sys, threading
def serve(client):
    for line in client.makefile('rb'):
        client.sendall(line)
server = socket.create_server((sys.argv[1], 8000))
print('up', flush=True)
while True:
    threading.Thread(target=serve, args=(server.accept()[0],), daemon=True).start()
";
/// Sends a line to the address that it is given, and says what came of it.
const ASK: &str = "
import socket, sys
try:
    client = socket.create_connection((sys.argv[1], 8000), timeout=0.5)
    client.sendall(b'echo\\n')
    print(client.recv(9).decode().strip() or 'closed')
except ConnectionError:
    print('refused')
except TimeoutError:
    print('silence')
";
/// Connects to the address that it is given, and prints the milliseconds until a line came back.
const ROUND_TRIP: &str = "
import socket, sys, time
client = socket.create_connection((sys.argv[1], 8000), timeout=20)
start = time.monotonic()
client.sendall(b'echo\\n')
assert client.recv(9) == b'echo\\n'
print(int((time.monotonic() - start) * 1000))
";
/// Sends 300 datagrams to the address that it is given, and counts those that come back.
const COUNT: &str = "
import socket, sys
there = socket.socket(type=socket.SOCK_DGRAM)
there.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)
there.settimeout(0.3)
if len(sys.argv) > 2:
    there.bind((sys.argv[1], 8000))
    print('up', flush=True)
    there.settimeout(None)
    while True:
        data, sender = there.recvfrom(9)
        there.sendto(data, sender)
for _ in range(300):
    there.sendto(b'x', (sys.argv[1], 8000))
count = 0
try:
    while there.recv(9):
        count += 1
except TimeoutError:
    print(count)
";

fn python(host: &Host, script: &str, arguments: &[&str]) -> Command {
    let mut command = host.command(Path::new("python3"));
    command.args(["-c", script]).args(arguments);
    command
}

async fn serve(host: &Host, script: &str, folder: &Path) -> ChildProcess {
    let address = host.address().to_string();
    let command = python(host, script, &[&address, "serve"]);
    let server = ChildProcess::start(command, folder, &address).unwrap();
    wait::until("the server", Duration::from_secs(20), async || {
        let said = server.stdout();
        if said.contains("up") {
            Ok(())
        } else {
            Err(server.stderr())
        }
    })
    .await
    .unwrap();
    server
}

fn ask(from: &Host, to: &Host) -> String {
    let address = to.address().to_string();
    let said = run(&mut python(from, ASK, &[&address])).unwrap();
    said.trim().to_owned()
}

#[needs(Hosts)]
#[tokio::test]
async fn cut_and_refused_ways_block() {
    let mut network = Network::create(3).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let [a, b, c] = [0, 1, 2].map(|index| network.host(index).clone());
    let _servers = [
        serve(&a, ECHO, folder.path()).await,
        serve(&b, ECHO, folder.path()).await,
    ];
    assert_eq!(ask(&a, &b), "echo");
    assert_eq!(ask(&a, &c), "refused", "nothing listens there");

    network.between(0, 1, Way::Cut).unwrap();
    assert_eq!(
        (ask(&a, &b), ask(&b, &a)),
        ("silence".into(), "silence".into())
    );
    assert_eq!(ask(&c, &a), "echo", "others are not cut");

    // What goes back is lost, so neither can talk with the other over TCP.
    network.heal().unwrap();
    network.one_way(0, 1, Way::Cut).unwrap();
    assert_eq!(
        (ask(&a, &b), ask(&b, &a)),
        ("silence".into(), "silence".into())
    );

    network.one_way(0, 1, Way::Refusing).unwrap();
    assert_eq!(ask(&a, &b), "refused");
    assert_eq!(ask(&c, &b), "echo");

    network.heal().unwrap();
    assert_eq!(ask(&a, &b), "echo");
    network.around(1, Way::Cut).unwrap();
    assert_eq!(
        (ask(&a, &b), ask(&c, &b)),
        ("silence".into(), "silence".into())
    );
    assert_eq!(
        ask(&Host::local(), &b),
        "echo",
        "clients reach a host that is cut off"
    );
}

#[needs(Hosts)]
#[tokio::test]
async fn a_lossy_way_loses_some() {
    let mut network = Network::create(2).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let [a, b] = [0, 1].map(|index| network.host(index).clone());
    let _server = serve(&b, COUNT, folder.path()).await;
    let count = || {
        let address = b.address().to_string();
        let said = run(&mut python(&a, COUNT, &[&address])).unwrap();
        said.trim().parse::<u32>().unwrap()
    };
    assert!(count() > 290);
    network.one_way(0, 1, Way::Lossy(50)).unwrap();
    let came = count();
    assert!((60..240).contains(&came), "{came} of 300 came back");
}

#[needs(Hosts)]
#[tokio::test]
async fn slow_link_delays_until_healed() {
    let mut network = Network::create(2).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let [a, b] = [0, 1].map(|index| network.host(index).clone());
    let _server = serve(&b, ECHO, folder.path()).await;
    let late = Delay {
        ms: 100,
        jitter_ms: 50,
    };
    network.slow(0, late).unwrap();
    // Not `ask`: with the ARP request, a connection takes up to 600 ms, which it counts as silence.
    let round_trip = run(&mut python(&a, ROUND_TRIP, &[&b.address().to_string()])).unwrap();
    let ms: u16 = round_trip.trim().parse().unwrap();
    assert!(ms >= 2 * (late.ms - late.jitter_ms), "{ms} ms");
    let refusal = run(&mut python(&b, ROUND_TRIP, &[&a.address().to_string()])).unwrap_err();
    assert!(
        refusal.to_string().contains("ConnectionRefusedError"),
        "{refusal}"
    );
    let links = ip("link show").unwrap();
    let detour = format!("{}l", a.name());
    assert!(links.contains(&detour), "{links}");
    network.heal().unwrap();
    assert_eq!(ask(&a, &b), "echo");
    assert!(!ip("link show").unwrap().contains(&detour));
}

#[needs(Hosts)]
#[test]
fn own_identities_and_no_leftovers() {
    let network = Network::create(2).unwrap();
    let [a, b] = [0, 1].map(|index| network.host(index).clone());
    let id = |host: &Host| run(host.command(Path::new("cat")).arg("/etc/machine-id")).unwrap();
    assert_ne!(id(&a), id(&b));
    let known = run(b.command(Path::new("getent")).args(["hosts", a.name()]));
    assert!(known.unwrap().starts_with(&a.address.to_string()));
    let own = run(a.command(Path::new("uname")).arg("-n")).unwrap();
    assert_eq!(own.trim(), a.name());
    let mut left = a.command(Path::new("sleep")).arg("60").spawn().unwrap();
    let bridge = bridge(network.number);
    // No other test may take the number, and create the same bridge, before this one has looked.
    let _reserved = network._lock.try_clone().unwrap();
    drop(network);
    assert!(
        !left.wait().unwrap().success(),
        "what ran on a host is killed"
    );
    let links = ip("link show").unwrap();
    assert!(!links.contains(&bridge), "{links}");
    assert!(!etc(a.namespace.as_deref().unwrap()).exists());
}
