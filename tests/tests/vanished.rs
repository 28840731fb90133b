//! A server whose program file is removed or replaced, as by `uv cache clean` or `pip install --upgrade`.

use doyen_tests::fixtures::{Builder, Fixture, SOON, drivers, stop_clean};
use doyen_tests::http::Call;
use doyen_tests::program::find_doyen;
use doyen_tests::{procfs, wait};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// Returns the data file that its class names, and the name of its parent, the keeper.
const READER: &str = r#"#!/bin/sh
path=$("$DOYEN_PROGRAM" data-file "$1") || exit 1
echo "\"$(cat "$path") $(cat /proc/$PPID/comm)\"" >&3
"#;

/// A server of a copy of the program, in a folder that is closed to other accounts.
fn installed() -> (TempDir, Builder) {
    let folder = tempfile::tempdir().unwrap();
    fs::set_permissions(folder.path(), Permissions::from_mode(0o700)).unwrap();
    let program = folder.path().join("doyen");
    // Not in this process, where another test's child could inherit the open file.
    let copied = Command::new("cp").arg(find_doyen()).arg(&program).status();
    assert!(copied.unwrap().success());
    let builder = Fixture::servers_of(&program, 1);
    (folder, builder)
}

/// The process of the embedded store.
fn store(cluster: &Fixture) -> Option<u32> {
    let ending = format!("/doyen store --data-dir {}", cluster.data_dir().display());
    let mut pids = procfs::pids().unwrap().into_iter();
    pids.find(|pid| procfs::command_line(*pid).trim_end().ends_with(&ending))
}

async fn contexts_work_without_the_file(cluster: Fixture, folder: &Path) {
    let api = cluster.api(0);
    api.upload_executable("reader", READER).await.unwrap();
    let upload = api.call(Call::post("/data/a", b"content".to_vec())).await;
    let upload = upload.unwrap().json();
    let name = upload["result"]["filename"].as_str().unwrap();
    let reads = async |context| {
        let result = api.run_job(context, "reader", name, &json!({})).await;
        assert_eq!(result.unwrap(), "content doyen");
    };
    api.create_process_context("before").await.unwrap();
    reads("before").await;

    // pip moves a file away before it removes it.
    let [program, moved] = ["doyen", "moved"].map(|name| folder.join(name));
    fs::rename(&program, &moved).unwrap();
    fs::remove_file(moved).unwrap();
    let killed = store(&cluster).unwrap();
    let pid = Pid::from_raw(killed.try_into().unwrap()).unwrap();
    kill_process(pid, Signal::KILL).unwrap();
    let another = async || store(&cluster).filter(|pid| *pid != killed).ok_or("none");
    wait::until("another store", SOON, another).await.unwrap();
    api.create_process_context("after").await.unwrap();
    reads("before").await;
    reads("after").await;

    fs::write(&program, "half of another release").unwrap();
    api.create_process_context("replaced").await.unwrap();
    for driver in drivers(&cluster) {
        let name = fs::read_to_string(format!("/proc/{driver}/comm"));
        assert_eq!(name.unwrap(), "doyen\n");
    }
    stop_clean(cluster, &["before", "after", "replaced"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_outlives_its_file() {
    let (folder, builder) = installed();
    contexts_work_without_the_file(builder.start().await, folder.path()).await;
}

#[needs(Root)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_of_another_account_outlive_the_file() {
    let (folder, builder) = installed();
    let cluster = crate::access::engine_user::isolated(builder).await;
    contexts_work_without_the_file(cluster, folder.path()).await;
}
