//! Runs the commands of the book's parts Start, Use, Operate and Simulator, and compares the shown
//! outputs. `pages.py` reads the chapters, and says how their blocks are marked.

mod site;

use doyen_tests::built::built;
use doyen_tests::hosts::Network;
use doyen_tests::jvm;
use doyen_tests::needs::Need;
use doyen_tests::program::{find_doyen, root};
use doyen_tests::running::{ChildProcess, run, tail};
use doyen_tests::services::debian;
use std::env;
use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(600);

/// What `pages.py` prints.
fn pages(arguments: &[&str]) -> String {
    let program = root().join("tests/tests/guide/pages.py");
    run(Command::new("python3").arg(program).args(arguments)).unwrap()
}

/// Runs a part of the guide on a host of its own, where the default ports are free. `doyen` and
/// `python` come first in its `PATH`, and then curl.
async fn follow(part: &str, python: Option<&Path>, variables: &[(&str, &OsStr)]) {
    let curl = debian::tool("curl", "curl", &mut |_| ()).unwrap();
    let home = tempfile::tempdir().unwrap();
    let network = Network::create(1).unwrap();
    let first = [Some(find_doyen()), python, Some(curl.program())];
    let first = first.into_iter().flatten();
    let first = first.map(|program| program.parent().unwrap().to_owned());
    let inherited = env::var_os("PATH").unwrap();
    let path = env::join_paths(first.chain(env::split_paths(&inherited))).unwrap();
    let mut shell = network.host(0).command(Path::new("bash"));
    shell
        .arg("-c")
        .arg(pages(&["script", part]))
        .env_clear()
        .envs(env::var_os("JAVA_HOME").map(|java| ("JAVA_HOME", java)))
        .envs(curl.environment())
        .envs(variables.iter().copied())
        .env("PATH", path)
        .env("HOME", home.path())
        .env("LAB", home.path());
    let mut shell = ChildProcess::start(shell, home.path(), part).unwrap();
    let ended = shell.wait(LIMIT).await;
    assert!(
        ended.is_ok_and(|status| status.success()),
        "{}\n{}",
        shell.stdout(),
        tail(&shell.stderr(), 80)
    );
}

#[test]
fn every_block_runs_or_is_excused() {
    pages(&["audit"]);
}

#[needs(Heavy, Spark, Connect, Notebook, Hosts, Curl)]
#[tokio::test]
async fn the_examples_for_users_work() {
    let python = Need::Connect.python();
    jvm::install_connect(find_doyen(), &python).unwrap();
    let job_api = jvm::folder();
    let notebook = Need::Notebook.python();
    let client = root().join("server/clients/python");
    let variables = [
        ("JOB_API", job_api.as_os_str()),
        ("NOTEBOOK_PYTHON", notebook.as_os_str()),
        ("PYTHON_CLIENT", client.as_os_str()),
        ("SHORT_RUN", OsStr::new(jvm::SHORT_RUN)),
    ];
    follow("user", Some(&python), &variables).await;
}

#[needs(Heavy, Hosts, Curl)]
#[tokio::test]
async fn a_job_survives_its_server() {
    follow("failover", None, &[]).await;
}

#[needs(Hosts, Curl)]
#[tokio::test]
async fn the_examples_for_operators_work() {
    follow("operate", None, &[]).await;
}

/// The simulator opens no port, so it needs no host of its own.
#[test]
fn the_examples_of_the_simulator_work() {
    let home = tempfile::tempdir().unwrap();
    let first = built("doyen-sim").parent().unwrap().to_owned();
    let inherited = env::var_os("PATH").unwrap();
    let path = env::join_paths([first].into_iter().chain(env::split_paths(&inherited))).unwrap();
    let mut shell = Command::new("bash");
    shell
        .arg("-c")
        .arg(pages(&["script", "simulator"]))
        .env("PATH", path)
        .env("DOYEN_BIN", find_doyen())
        .env("CHECKOUT", root())
        .env("LAB", home.path());
    run(&mut shell).unwrap();
}
