//! The steps of `docs/src/operations/upgrade.md`.

use doyen_tests::cli::Run;
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{Builder, Fixture, SOON};
use doyen_tests::needs::Need;
use doyen_tests::program::find_doyen;
use doyen_tests::running::{Fault, run, send};
use doyen_tests::{cli, leftovers, wait};
use serde_json::Value;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

/// Starts a release. `program_of` names a server's program file: servers on one host share it.
pub(super) async fn start(
    released: &Path,
    builder: Builder,
    program_of: fn(usize) -> String,
) -> Fixture {
    // Until the next release, this program has the version number of the last one.
    let is_same = fs::read(released).unwrap() == fs::read(find_doyen()).unwrap();
    assert!(!is_same, "the program under test is the release itself");
    let mut cluster = builder.python(Need::Spark.python()).prepare();
    for index in 0..cluster.len() {
        let program = cluster.path().join(program_of(index));
        if !program.exists() {
            install(released, &program);
        }
        cluster.server_mut(index).program = program;
        cluster.start_server(index).unwrap();
    }
    wait_up(&mut cluster).await;
    cluster
}

/// The new program accepts the old configuration, and backs up a site of the old program.
pub(super) fn prepare(cluster: &Cluster) {
    let file = cluster.path().join("before.backup");
    cluster.doyen("config check").run().ok();
    cluster.doyen("backup").arg(&file).run().ok();
    cli::doyen("backup --verify").arg(&file).run().ok();
}

/// Replaces a program as a package manager does: processes of the old file keep running.
pub(super) fn install(program: &Path, at: &Path) {
    fs::create_dir_all(at.parent().unwrap()).unwrap();
    let staged = at.with_extension("new");
    // A file that this process wrote could still be open in a child of another thread.
    run(Command::new("cp").arg(program).arg(&staged)).unwrap();
    fs::rename(staged, at).unwrap();
}

pub(super) fn version_of(program: &Path) -> String {
    let output = run(Command::new(program).args(["version", "--json"])).unwrap();
    let output: Value = serde_json::from_str(&output).unwrap();
    output["version"].as_str().unwrap().to_owned()
}

/// Restarts a server gracefully. The member list then shows the installed version.
pub(super) async fn restart(cluster: &mut Cluster, index: usize) {
    assert_eq!(cluster.stop(index).await.unwrap().code(), Some(0));
    cluster.start_server(index).unwrap();
    wait_up(cluster).await;
    let server = cluster.server(index);
    let view = cluster.api(0).get("/cluster").await.unwrap().json();
    let mut members = view["members"].as_array().unwrap().iter();
    let member = members.find(|member| member["address"] == server.address());
    assert_eq!(
        member.unwrap()["version"],
        version_of(&server.program),
        "{view}"
    );
}

/// The embedded store outlives the servers, so it is restarted separately.
pub(super) async fn restart_embedded_store(cluster: &Cluster) {
    let store = || leftovers::with_verb(cluster.path(), "store").pop();
    send(store().unwrap().pid, Fault::Terminate).unwrap();
    let inode = fs::metadata(&cluster.server(0).program).unwrap().ino();
    wait::until("the store runs the installed program", SOON, async || {
        let new = store().ok_or("no store")?;
        let running = fs::metadata(format!("/proc/{}/exe", new.pid));
        let is_new = running.is_ok_and(|file| file.ino() == inode);
        is_new.then_some(()).ok_or_else(|| new.to_string())
    })
    .await
    .unwrap();
}

async fn wait_up(cluster: &mut Cluster) {
    let all = Vec::from_iter(0..cluster.len());
    cluster.wait_up(&all).await.unwrap();
}
