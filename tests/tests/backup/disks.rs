//! A disk that is full: a small tmpfs, in a mount namespace of the test's own.

use super::support::{
    assert_answers, doyen, empty_site, golden, populate, run, submission, until_status,
};
use doyen_tests::api::Api;
use doyen_tests::fixtures::{CONTEXT, SOON, stop_clean};
use doyen_tests::http::Call;
use doyen_tests::{running, wait};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const INSIDE: &str = "DOYEN_TEST_OWN_MOUNTS";

/// Whether this process has its own mounts. If not, it has run the test in one that has.
pub(crate) fn has_own_mounts() -> bool {
    if std::env::var_os(INSIDE).is_some() {
        return true;
    }
    let mut again = Command::new("unshare");
    again.arg("--mount").arg(std::env::current_exe().unwrap());
    again
        .args([
            "--ignored",
            "--exact",
            std::thread::current().name().unwrap(),
        ])
        .env(INSIDE, "1");
    let output = String::from_utf8(again.output().unwrap().stdout).unwrap();
    assert!(output.contains("ok. 1 passed"), "{output}");
    false
}

pub(crate) struct Disk(PathBuf);

impl Disk {
    fn mount(at: &Path) -> Self {
        Self::of_size(at, 16)
    }

    pub(crate) fn of_size(at: &Path, mib: u32) -> Self {
        fs::create_dir(at).unwrap();
        let options = [
            "-t",
            "tmpfs",
            "-o",
            &format!("size={mib}m,mode=0700"),
            "tmpfs",
        ];
        running::run(Command::new("mount").args(options).arg(at)).unwrap();
        Self(at.to_owned())
    }

    /// Leaves so many bytes free.
    pub(crate) fn fill(&self, room: u64) {
        let mut ballast = File::create(self.0.join("ballast")).unwrap();
        let error = io::copy(&mut io::repeat(0), &mut ballast).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        ballast
            .set_len(ballast.metadata().unwrap().len() - room)
            .unwrap();
    }

    pub(crate) fn make_room(&self) {
        fs::remove_file(self.0.join("ballast")).unwrap();
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

/// Neither loses anything, and both can be repeated.
#[needs(Mounts)]
#[tokio::test]
async fn restore_and_backup_fill_disk() {
    if !has_own_mounts() {
        return; // Not a skip: it has run in a child process.
    }
    let mut site = empty_site(1, "");
    let disk = Disk::mount(&site.data_dir());
    disk.fill(256 * 1024);
    let failed = doyen(&site, "restore", &golden(), &[]).await;
    failed.assert(1, &["No space left", "half restored"]);
    disk.make_room();
    let file = site.path().join("out/a.backup");
    let out = Disk::mount(file.parent().unwrap());
    run(site.doyen("server"))
        .await
        .assert(1, &["half-restored site"]);
    doyen(&site, "backup", &file, &[])
        .await
        .assert(1, &["half-restored site"]);
    doyen(&site, "restore", &golden(), &[]).await.assert(0, &[]);
    site.start_all().await;

    let first = doyen(&site, "backup", &file, &["--json"]).await.json();
    assert_eq!(first["ended_jobs"], 4);
    out.fill(0);
    let failed = doyen(&site, "backup", &file, &["--force"]).await;
    failed.assert(1, &["No space left", "No backup was saved"]);
    out.make_room();
    assert_eq!(fs::read_dir(&out.0).unwrap().count(), 1);
    assert_eq!(
        doyen(&site, "backup", &file, &["--verify", "--json"])
            .await
            .json(),
        first
    );
}

#[needs(Mounts)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_recovers_from_full_disk() {
    if !has_own_mounts() {
        return; // Not a skip: it has run in a child process.
    }
    let mut site = empty_site(1, "");
    let disk = Disk::mount(&site.data_dir());
    site.start_all().await;
    let api = site.api(0);
    upload_printer(&api).await;
    let answers = populate(&api).await;
    let printers = start_printers(&api, site.path()).await;
    let keyed = submission(CONTEXT, "echo", &[]).header("idempotency-key", "early");
    let accepted = until_status(&api, &keyed, 202).await;
    disk.fill(0);
    let repeated = api.call(keyed).await.unwrap();
    assert_eq!(repeated.json()["jobId"], accepted["jobId"]);
    let upload = Call::post("/binaries/job", "#!/bin/sh\n# later\n");
    let upload = upload.header("content-type", "application/x-executable");
    for call in [upload.clone(), Call::post("/data/late", "content")] {
        let reply = api.call(call).await.unwrap();
        assert!(
            reply.status >= 500 && reply.text().contains("No space left"),
            "{}",
            reply.brief()
        );
    }
    let job = submission(CONTEXT, "echo", &[]);
    for call in [
        job.clone(),
        Call::post("/contexts/late?doyen.engine=process", ""),
    ] {
        assert_refused(&api, call).await;
    }
    for name in ["ends", "resumes"] {
        fs::write(site.path().join(name), "").unwrap();
        let printed = site.path().join(format!("{name}.printed"));
        let exists = async || printed.exists().then_some(()).ok_or_else(String::new);
        wait::until("the job has printed", SOON, exists)
            .await
            .unwrap();
    }
    // The store takes writes until the space that its log already has is used up.
    let rejects = async || {
        let logs = site.logs(1_000);
        logs.contains("rejects writes").then_some(()).ok_or(logs)
    };
    wait::until("the store is full", SOON, rejects)
        .await
        .unwrap();
    assert_refused(&api, Call::delete("/binaries/unused")).await;
    assert_answers(&api, &answers).await;

    disk.make_room();
    until_status(&api, &upload, 201).await;
    let late = until_status(&api, &job, 202).await;
    api.wait_job(late["jobId"].as_str().unwrap(), "FINISHED", SOON)
        .await
        .unwrap();
    fs::write(site.path().join("resumes.again"), "").unwrap();
    for (id, note) in printers
        .iter()
        .zip(["the last output was lost", "bytes of output were lost"])
    {
        api.wait_job(id, "FINISHED", SOON).await.unwrap();
        let is_noted = async || {
            let log = api.get(format!("/jobs/{id}/log")).await.unwrap().text();
            log.contains(note).then_some(()).ok_or(log)
        };
        wait::until(note, SOON, is_noted).await.unwrap();
    }
    stop_clean(site, &[CONTEXT]).await;
}

/// A job that prints more than a pipe holds once its file exists, and can print again later.
async fn upload_printer(api: &Api) {
    let script = r#"#!/bin/sh
await() { while [ ! -e "$1" ]; do sleep 0.1; done; }
await "$1"; seq 100000; touch "$1.printed"
case "$1" in *resumes) await "$1.again"; echo again;; esac
"#;
    for name in ["printer", "unused"] {
        api.upload_executable(name, script).await.unwrap();
    }
}

async fn start_printers(api: &Api, folder: &Path) -> Vec<String> {
    let mut jobs = Vec::new();
    for name in ["ends", "resumes"] {
        let file = folder.join(name).display().to_string();
        jobs.push(
            api.start_job(CONTEXT, "printer", &file, &().into())
                .await
                .unwrap(),
        );
    }
    jobs
}

/// Sooner than the shortest wait for a store that is unavailable.
async fn assert_refused(api: &Api, call: Call) {
    let reply = api
        .client()
        .call_within(call, Duration::from_secs(9))
        .await
        .unwrap();
    assert!(
        reply.status == 503 && reply.text().contains("disk is full"),
        "{}",
        reply.brief()
    );
}
