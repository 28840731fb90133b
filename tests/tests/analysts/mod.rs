//! What analysts do, with their own tools on real Spark. Each script starts its own server.

use doyen_tests::cli::Background;
use doyen_tests::fixtures::SOON;
use doyen_tests::needs::Need;
use doyen_tests::program::{find_doyen, root};
use doyen_tests::{jvm, leftovers, ports};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

/// Several JVMs with their metastores, one after another, on a busy machine.
const LIMIT: Duration = Duration::from_secs(840);

/// A script that is killed at its limit leaves its server running.
struct Folder(TempDir);

impl Drop for Folder {
    fn drop(&mut self) {
        leftovers::sweep(self.0.path(), SOON);
    }
}

/// `support.py` describes the arguments.
async fn run(script: &str, need: Need) {
    let python = need.python();
    jvm::install_connect(find_doyen(), &python).unwrap();
    let folder = Folder(tempfile::tempdir().unwrap());
    let mut command = Command::new(python);
    command.arg("-B");
    command.arg(root().join("tests/tests/analysts").join(script));
    command.arg(find_doyen()).arg(folder.0.path());
    command.arg(jvm::folder());
    command.args(ports::free(3).unwrap().iter().map(u16::to_string));
    Background::new(command).end_within(LIMIT).await.ok();
}

#[needs(Heavy, Connect, Analysts)]
#[tokio::test]
async fn the_recipes_work_and_their_tables_last() {
    run("recipes.py", Need::Analysts).await;
}

#[needs(Heavy, Connect)]
#[tokio::test]
async fn sql_at_a_terminal_is_a_prompt() {
    run("prompt.py", Need::Connect).await;
}

#[needs(Heavy, Connect)]
#[tokio::test]
async fn spark_3_keeps_logins_apart() {
    run("logins.py", Need::Connect).await;
}

#[needs(Heavy, Connect4)]
#[tokio::test]
async fn spark_4_keeps_logins_apart() {
    run("logins.py", Need::Connect4).await;
}
