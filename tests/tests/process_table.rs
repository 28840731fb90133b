//! The ordinary end of a job or a context does not read the host's process table (rule E4).

use doyen_tests::fixtures::{CONTEXT, SOON, cluster, drivers, stop_clean};
use doyen_tests::{leftovers, procfs, wait};
use serde_json::Value;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

/// One scan of `/proc` makes at least two reads for each.
const BYSTANDERS: u64 = 300;
/// The jobs by their names. `hide` returns the pid of a process in another session.
const JOBS: [(&str, &str); 3] = [
    ("empty", "echo null >&3"),
    ("sleep", "exec sleep 600"),
    (
        "hide",
        "echo $(setsid sh -c 'echo $$; exec sleep 600 >&- 2>&- 3>&-' &) >&3",
    ),
];

/// The calls of `read` by these processes, and by the children that they have reaped.
fn reads(pids: &[u32]) -> u64 {
    let of = |pid| {
        let io = fs::read_to_string(format!("/proc/{pid}/io")).unwrap();
        let count = io.lines().find_map(|line| line.strip_prefix("syscr: "));
        count.unwrap().parse::<u64>().unwrap()
    };
    pids.iter().map(of).sum()
}

async fn until_reaped(pid: u32) {
    let reaped = wait::until("a process is reaped", SOON, async || {
        match Path::new(&format!("/proc/{pid}")).exists() {
            true => Err(procfs::command_line(pid)),
            false => Ok(()),
        }
    });
    reaped.await.unwrap();
}

// Only root may read the I/O counters of a server, which is not dumpable.
#[needs(Root)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn orphans_die_without_a_scan() {
    let cluster = cluster(1).await;
    let api = cluster.api(0);
    for (name, body) in JOBS {
        let script = format!("#!/bin/sh\n{body}\n");
        api.upload_executable(name, script).await.unwrap();
    }
    api.create_process_context(CONTEXT).await.unwrap();
    let run = async |job| api.run_job(CONTEXT, job, job, &Value::Null).await.unwrap();
    let sleeping = api.start_job(CONTEXT, "sleep", "sleep", &Value::Null).await;
    api.wait_job(&sleeping.unwrap(), "RUNNING", SOON)
        .await
        .unwrap();
    let orphan = run("hide").await;
    until_reaped(serde_json::from_value(orphan).unwrap()).await;

    // They exit when the pipe closes, also if this test fails.
    let (input, keeps_them) = std::io::pipe().unwrap();
    let bystander = |_| {
        let input = input.try_clone().unwrap();
        Command::new("cat")
            .stdin(input)
            .stdout(Stdio::null())
            .spawn()
    };
    let bystanders: Vec<_> = (0..BYSTANDERS).map(bystander).collect();
    let server = cluster.server(0).pid().unwrap();
    let driver = drivers(&cluster)[0];
    let keeper = leftovers::with_verb(cluster.path(), "keeper")[0].pid;
    let folder = fs::read_link(format!("/proc/{driver}/cwd")).unwrap();
    let before = reads(&[server, driver, keeper]);
    run("empty").await;
    let deleted = api.delete_context(CONTEXT).await.unwrap();
    deleted.expect(&[200, 202]).unwrap();
    until_reaped(driver).await;
    let count = reads(&[server]) - before;
    eprintln!("{count} reads");
    assert!(count < 2 * BYSTANDERS);
    let lock = fs::read_to_string(folder.join("lock")).unwrap();
    assert!(lock.contains("clean_end"), "{lock}");

    drop(keeps_them);
    for bystander in bystanders {
        bystander.unwrap().wait().unwrap();
    }
    stop_clean(cluster, &[]).await;
}
