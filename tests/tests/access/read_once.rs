//! The configuration is read once, from any kind of file, and drivers get what their server read.

use super::support::{shiro_settings, start_server, status, wait_for_status};
use doyen_tests::api::Api;
use doyen_tests::fixtures::{Fixture, SOON, TokenFile, drivers};
use doyen_tests::program::find_doyen;
use doyen_tests::running::{ChildProcess, run};
use doyen_tests::{needs, procfs, wait};
use serde_json::json;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const ECHO: &str = "#!/bin/sh\ncat >&3\n";
const JOB_CONFIG: &str = "doyen.job-config-roots = [app]\napp.password = hunter2\n";

fn site(extra: String) -> Fixture {
    Fixture::servers(1).settings(extra).prepare()
}

/// Runs a script of bash with the program as `$0` and the site's file as `$1`.
fn shell(site: &Fixture, script: &str) -> ChildProcess {
    let mut command = Command::new("bash");
    command.args(["-c", script]).arg(find_doyen());
    command.arg(&site.server(0).config);
    command.current_dir(site.path());
    ChildProcess::start(command, site.path(), "shell").unwrap()
}

async fn started(site: &Fixture, script: &str) -> ChildProcess {
    let mut running = shell(site, script);
    let api = site.stranger();
    let ready = wait::until("the server is ready", SOON, async || {
        assert_eq!(running.ended().unwrap(), None, "{}", running.stderr());
        api.ready().await
    });
    ready.await.unwrap();
    running
}

/// A new driver gives its job the value of [`JOB_CONFIG`], which is not among its arguments.
async fn assert_drivers_have_the_configuration(site: &Fixture, api: &Api) {
    api.upload_executable("echo", ECHO).await.unwrap();
    api.create_process_context("c").await.unwrap();
    let config = api.run_job("c", "echo", "main", &json!({})).await.unwrap();
    assert_eq!(config, json!({"app": {"password": "hunter2"}}));
    let driver = drivers(site)[0];
    let environment = fs::read(format!("/proc/{driver}/environ")).unwrap();
    let visible = procfs::command_line(driver) + &String::from_utf8_lossy(&environment);
    assert!(!visible.contains("hunter2"), "{visible}");
    api.delete_context("c").await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn piped_configuration_reaches_drivers() {
    for script in [
        r#"exec "$0" server --config <(cat "$1")"#,
        r#"exec "$0" server --config /dev/stdin < <(cat "$1")"#,
        r#"mkfifo fifo; cat "$1" >fifo & exec "$0" server --config fifo"#,
        r#"echo 'include "/dev/stdin"' >outer; exec "$0" server --config outer < <(cat "$1")"#,
    ] {
        let tokens = TokenFile::new();
        let token = tokens.add("alice", &["*"]);
        let site = site(tokens.settings() + JOB_CONFIG);
        let _running = started(&site, script).await;
        assert_eq!(status(&site.stranger()).await, 401, "{script}");
        assert_drivers_have_the_configuration(&site, &site.bearer(&token)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drivers_ignore_later_file_changes() {
    let site = site("include \"app\"\n".to_owned());
    let folder = site.path();
    fs::write(folder.join("app.conf"), JOB_CONFIG).unwrap();
    let _running = started(&site, r#"exec "$0" server --config server-0.conf"#).await;
    fs::remove_file(folder.join("app.conf")).unwrap();
    fs::write(folder.join("app.json"), r#"{"app": {"new": 1}}"#).unwrap();
    fs::write(&site.server(0).config, "half { written").unwrap();
    assert_drivers_have_the_configuration(&site, &site.stranger()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn piped_logins_outlast_a_reread() {
    let tokens = TokenFile::new();
    let token = tokens.add("alice", &["*"]);
    let site = site(tokens.settings() + &shiro_settings(Path::new("/dev/fd/8")));
    let script = format!(
        r#"exec "$0" server --config "$1" --set doyen.token-file=/dev/fd/7 \
           7< <(cat {:?}) 8< <(printf '[users]\nbob = pw, jobs\n')"#,
        tokens.path()
    );
    let _running = started(&site, &script).await;
    // An unknown token has the token file read at once, and shiro.ini is due after a second.
    assert_eq!(status(&site.bearer("doyen_unknown")).await, 401);
    tokio::time::sleep(Duration::from_millis(1_200)).await;
    assert_eq!(status(&site.bearer(&token)).await, 200);
    assert_eq!(status(&site.basic("bob", "pw")).await, 200);
    wait_for_status(&site.stranger(), 401).await;
}

#[needs(Root)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn job_does_not_inherit_descriptor() {
    let site = site("doyen.engine-user = nobody\n".to_owned());
    fs::set_permissions(site.path(), Permissions::from_mode(0o755)).unwrap();
    let _running = started(&site, r#"exec "$0" server --config /dev/fd/8 8<"$1""#).await;
    let api = site.stranger();
    let counter = "#!/bin/sh\nwc -c <&8 >&3\n";
    api.upload_executable("count", counter).await.unwrap();
    api.create_process_context("c").await.unwrap();
    let bytes = api.run_job("c", "count", "main", &json!({})).await.unwrap();
    assert_eq!(bytes, 0);
    api.delete_context("c").await.unwrap();
}

#[tokio::test]
async fn unusable_pipes_stop_the_start() {
    for (script, words) in [
        (
            r#"exec "$0" config check --config <(false)"#,
            "gave nothing",
        ),
        (
            r#"exec "$0" config check --config /dev/stdin"#,
            "gave nothing",
        ),
        (
            r#"exec "$0" server --config "$1" --set doyen.token-file=/dev/fd/7 7< <(false)"#,
            "gave nothing",
        ),
        (
            r#"exec "$0" server --config "$1" --set doyen.http-client.ca-file=/dev/fd/7 7< <(echo)"#,
            "drivers read this file too",
        ),
    ] {
        let site = site(String::new());
        let mut running = shell(&site, script);
        let code = running.wait(SOON).await.unwrap().code();
        let said = running.stdout() + &running.stderr();
        let said = said.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(code == Some(2) && said.contains(words), "{script}: {said}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_reads_piped_configuration() {
    let site = start_server("").await;
    let script =
        r#""$0" backup --config <(cat "$1") "$1.backup" && "$0" backup --verify "$1.backup""#;
    let mut bash = Command::new("bash");
    bash.args(["-c", script]).arg(find_doyen());
    run(bash.arg(&site.server(0).config)).unwrap();
}
