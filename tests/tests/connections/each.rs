//! Every connection of the list with every fault: the message names the step, and nothing stays.

use super::FIRST;
use super::list::{Connection, Target};
use anyhow::Result;
use doyen_support::net::dial::Step;
use doyen_tests::services::names::{HangingPeer, NameServer, SilentPeer};
use doyen_tests::wait;
use std::thread;
use std::time::Duration;
use tokio::runtime::Builder;

/// Well below the two minutes after which the kernel ends an attempt by itself.
const CLOSED_WITHIN: Duration = Duration::from_secs(20);

pub(super) async fn at_most(max: usize, open: impl Fn() -> usize) -> Result<()> {
    let check = async || match open() {
        count if count <= max => Ok(()),
        count => Err(format!("{count} are open")),
    };
    wait::until("closed connections", CLOSED_WITHIN, check).await
}

const fn words(step: Step) -> &'static [&'static str] {
    match step {
        Step::LookUp => &["the look-up of"],
        Step::Connect => &["connecting to"],
        Step::Tls => &["the TLS handshake with"],
        Step::Response => &[
            "waiting for a response",
            "no response within",
            "does not respond",
            "the login failed: timed out",
        ],
    }
}

/// What is wrong with this connection when it stalls at `step`.
async fn check(names: &NameServer, connection: Connection, step: Step) -> Option<String> {
    let silent = SilentPeer::at((FIRST, 0).into());
    let hanging = HangingPeer::at((FIRST, 0).into());
    let target = Target {
        host: format!("{connection:?}.test").to_lowercase(),
        port: if step == Step::Connect {
            silent.address()
        } else {
            hanging.address()
        }
        .port(),
        has_tls: step == Step::Tls,
    };
    names.set(&target.host, &[FIRST]);
    let (message, _server) = connection.fail(&target).await;
    // HDFS's client keeps its one connection until the NameNode answers or closes it.
    let kept = usize::from(connection == Connection::Hdfs && step == Step::Response);
    let problem = if !words(step).iter().any(|words| message.contains(words)) {
        "the step is not named".to_owned()
    } else if let Err(error) = at_most(kept, || silent.open() + hanging.open()).await {
        error.to_string()
    } else if step == Step::Response && hanging.into_requests() == 0 {
        "no request has arrived".to_owned()
    } else {
        return None;
    };
    Some(format!("{connection:?}: {problem}: {message}"))
}

/// Each has a thread, since starting and removing a server blocks.
fn check_all(step: Step, prepare: impl Fn(&NameServer)) {
    if let Some(names) = NameServer::isolate() {
        prepare(&names);
        let all = Connection::ALL
            .iter()
            .filter(|connection| connection.is_tested_at(step));
        let run = |connection| {
            let runtime = Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(check(&names, connection, step))
        };
        let problems: Vec<String> = thread::scope(|scope| {
            let threads: Vec<_> = all
                .map(|connection| scope.spawn(move || run(*connection)))
                .collect();
            threads
                .into_iter()
                .filter_map(|thread| thread.join().unwrap())
                .collect()
        });
        assert!(problems.is_empty(), "{}", problems.join("\n\n"));
    }
}

#[needs(Heavy, Mounts)]
#[test]
fn no_name_server_answers() {
    check_all(Step::LookUp, |names| names.silence_all(true));
}

#[needs(Heavy, Mounts)]
#[test]
fn the_peer_is_silent() {
    check_all(Step::Connect, |_| ());
}

#[needs(Heavy, Mounts)]
#[test]
fn the_peer_hangs_before_tls() {
    check_all(Step::Tls, |_| ());
}

#[needs(Heavy, Mounts)]
#[test]
fn slow_lookup_then_hanging_peer() {
    check_all(Step::Response, |names| names.silence_first(true));
}
