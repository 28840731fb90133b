//! Large files, and as many arguments as Linux takes.

use super::command::User;
use super::{SHARED, SparkServers};
use doyen_tests::applications::{SOON, run, upload};
use doyen_tests::fixtures::{cluster, create_spark_context, stop_clean};
use doyen_tests::needs::Need;
use doyen_tests::{procfs, wait};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use std::fs::{self, File};
use std::io::{self, Read};
use std::process::Command;
use std::time::Instant;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_have_their_own_limit() {
    let cluster = cluster(1).await;
    let user = User::of(&cluster, &[0]);
    user.write("a.py", "");
    let big = File::create(user.path("big.csv")).unwrap();
    big.set_len(38_000_000).unwrap();
    let line = ["a.py", "--files", "big.csv", "--context", "none"];
    // The context is looked for once the files are stored.
    let (_, output) = user.run(&line).await;
    assert!(output.contains("context none not found"), "{output}");

    let server = cluster.server(0);
    let text = fs::read_to_string(&server.config).unwrap();
    fs::write(
        &server.config,
        text + "\ndoyen.max-application-file-size = 1m",
    )
    .unwrap();
    let pid = Pid::from_raw(server.pid().unwrap().cast_signed()).unwrap();
    kill_process(pid, Signal::HUP).unwrap();
    let reloaded = wait::until("the reload", SOON, async || {
        let logs = cluster.logs(100);
        logs.contains("SIGHUP reloaded").then_some(()).ok_or(logs)
    });
    reloaded.await.unwrap();
    let (code, output) = user.run(&line).await;
    let refusal = "cannot upload big.csv: the file big.csv exceeds the size limit of 1048576 bytes \
        (doyen.max-application-file-size): it has 38000000 bytes; name it by a URI";
    assert!(code == 1 && output.contains(refusal), "{code} {output}");
    stop_clean(cluster, &[]).await;
}

/// Driver and task print whether the packed Python runs them, and the size of its library.
const USES_ENVIRONMENT: &str = "import os
from pyspark import SparkContext
def packed(_=None): return os.environ['PACKED'], os.path.getsize('environment/lib/library.so')
print('found', packed(), SparkContext().parallelize([0], 1).map(packed).first())
";

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_environment_takes_little_memory() {
    let python = Need::Spark.python();
    let site = SparkServers::start(&python, 1, "").await;
    let user = User::of(&site.cluster, &[0]);
    for folder in ["bin", "lib"] {
        fs::create_dir(user.path(folder)).unwrap();
    }
    let starter = format!("#!/bin/sh\nPACKED=yes exec '{}' \"$@\"\n", python.display());
    user.write("bin/python", &starter);
    let mut noise = File::open("/dev/urandom").unwrap().take(200_000_000);
    io::copy(
        &mut noise,
        &mut File::create(user.path("lib/library.so")).unwrap(),
    )
    .unwrap();
    let mut tar = Command::new("tar");
    tar.args([
        "--mode=755",
        "-I",
        "gzip -1",
        "-cf",
        "env.tar.gz",
        "bin",
        "lib",
    ]);
    assert!(tar.current_dir(user.path("")).status().unwrap().success());
    user.write("main.py", USES_ENVIRONMENT);

    let server = site.cluster.server(0).pid().unwrap();
    let before = procfs::resident_bytes(server).unwrap();
    let start = Instant::now();
    let line = "main.py --archives env.tar.gz#environment \
        --conf spark.pyspark.python=./environment/bin/python";
    let (code, output) = user.run(&line.split(' ').collect::<Vec<_>>()).await;
    let found = "found ('yes', 200000000) ('yes', 200000000)";
    assert!(code == 0 && output.contains(found), "{code} {output}");
    let grown = procfs::peak_bytes(server).unwrap() - before;
    eprintln!(
        "the server grew by {} KiB in {:?}",
        grown >> 10,
        start.elapsed()
    );
    assert!(grown < 20 << 20, "the server grew by {grown} bytes");
    site.stop(&[]).await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_arguments_and_names_arrive() {
    let site = SparkServers::start(&Need::Spark.python(), 1, "").await;
    let api = &site.api;
    let script = "import os, sys\nfrom pyspark import SparkContext\nSparkContext()\n\
        print('got', len(sys.argv), sum(map(len, sys.argv[1:])), len(os.environ['LONG']), \
        open('n' * 200).read())";
    let mut args = vec!["x".repeat(100); 12_000];
    args.push("y".repeat(131_071));
    let mut application = json!({
        "file": upload(api, "main.py", script).await.unwrap(),
        "files": [upload(api, &"n".repeat(200), "content").await.unwrap()],
        "args": args, "env": {"LONG": "z".repeat(131_066)},
    });
    let expected = ["got 12002 1331071 131066 content"];
    run(api, &application).await.unwrap().has(0, &expected);
    create_spark_context(api, "shared", &[], SOON)
        .await
        .unwrap();
    application["context"] = json!(SHARED);
    run(api, &application).await.unwrap().has(0, &expected);
    site.stop(&["shared"]).await;
}
