//! The launcher of a server: launch, proof of death, kill.

use super::harness::{PATIENCE, started, until};
use doyen::engine::environment::{ATTEMPT, mark};
use doyen::engine::launcher::{ServerLauncher, Surroundings};
use doyen::engine::lock::DriverLock;
use doyen::engine::paths::DriverFolder;
use doyen::engine::process_table::{boot_id, host_id, marked, process_id_of_self, start_time_of};
use doyen_core::identity::{Address, ClusterId, ContextId, Incarnation};
use doyen_core::input::{EffectReport, Verdict};
use doyen_core::output::Effect;
use doyen_core::records::context::{IntentNumber, Owner, ProcessId};
use doyen_runtime::launcher::Launcher;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Child, Command};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Instant;
use tokio::sync::{mpsc, watch};

/// Marks are seen by all tests: each has a context of its own.
static HOSTS: AtomicU32 = AtomicU32::new(0);

struct Host {
    data: tempfile::TempDir,
    launcher: ServerLauncher,
    context: ContextId,
    folder: DriverFolder,
}

impl Host {
    /// A server's launcher whose program is this script.
    fn with(program: &str) -> Self {
        let data = tempfile::tempdir().unwrap();
        let path = data.path().join("program");
        let source = path.with_extension("sh");
        std::fs::write(&source, program).unwrap();
        // A file that this process has written may still be open in another test's child, and not run.
        let installed = Command::new("install").args([&source, &path]).status();
        assert!(installed.unwrap().success());
        let surroundings = Surroundings {
            cluster: Some(ClusterId::new("cluster")),
            servers: vec![Address::new("127.0.0.1", 2552)],
        };
        let (_, surroundings) = watch::channel(surroundings);
        let context = ContextId::new(format!(
            "c{}-{}",
            std::process::id(),
            HOSTS.fetch_add(1, Ordering::Relaxed)
        ));
        Self {
            launcher: ServerLauncher::new(&path, None, data.path(), surroundings).unwrap(),
            folder: DriverFolder::new(data.path(), &context).unwrap(),
            data,
            context,
        }
    }

    async fn report_of(&self, effect: Effect) -> EffectReport {
        let (sender, mut reports) = mpsc::channel(1);
        self.launcher.begin(effect, sender).await;
        let report = tokio::time::timeout(PATIENCE, reports.recv()).await;
        report.unwrap().unwrap()
    }

    async fn verify(&self, owner: Option<Owner>) -> (Verdict, String) {
        let context = self.context.clone();
        match self.report_of(Effect::Verify { context, owner }).await {
            EffectReport::Verified {
                verdict,
                last_output,
                ..
            } => (verdict, last_output),
            other => panic!("{other:?}"),
        }
    }

    /// Another test's fork may hold this program's open files for an instant.
    async fn expect_dead(&self, owner: &Owner) {
        let deadline = Instant::now() + PATIENCE;
        while self.verify(Some(owner.clone())).await.0 != Verdict::Dead {
            assert!(Instant::now() < deadline, "it is never known to be dead");
        }
    }

    /// Leaves the free lock of a driver of this release.
    fn release_lock(&self, driver: Incarnation) {
        let signature = serde_json::json!({"driver": driver, "ends_with_server": false});
        std::fs::write(self.folder.lock(), format!("{signature}\n")).unwrap();
    }

    fn owner(&self, pid: u32) -> Owner {
        Owner {
            driver: Incarnation(u64::from(pid)),
            process: ProcessId {
                pid,
                start_time: start_time_of(pid).unwrap_or(1),
                ..process_id_of_self().unwrap()
            },
        }
    }
}

/// A process under the mark of a driver incarnation of its choice.
fn sleeper(context: &ContextId, driver: u64, body: &str) -> Child {
    Command::new("sh")
        .stdout(std::process::Stdio::null())
        .stderr(std::process::Stdio::null())
        .args(["-c", body])
        .env(ATTEMPT, mark(context, Incarnation(driver)))
        .spawn()
        .unwrap()
}

#[tokio::test]
async fn launch_passes_arguments_but_no_secret() {
    let mut host = Host::with("#!/bin/sh\necho \"$@\"; env; pwd; cat; touch done\n");
    let variables = BTreeMap::from([("SECRET".to_owned(), "hunter2".to_owned())]);
    host.launcher = host.launcher.with_overrides(Vec::new(), variables);
    let intent = IntentNumber(3);
    let context = Box::new(started(&host.context, "{}"));
    let report = host.report_of(Effect::Launch { context, intent }).await;
    let EffectReport::Launched { error: None, .. } = report else {
        panic!("{report:?}");
    };
    until("the driver has run", || {
        host.folder.path().join("done").exists()
    })
    .await;
    let log = std::fs::read_to_string(host.folder.driver_log()).unwrap();
    assert!(
        log.contains(r#"driver --set doyen.defaults="0.5" --data-dir /"#),
        "{log}"
    );
    assert!(
        log.contains("--intent 3 --cluster cluster --incarnation "),
        "{log}"
    );
    assert!(log.contains("--server 127.0.0.1:2552"), "{log}");
    assert!(
        log.contains(&format!("{ATTEMPT}={}/", host.context)),
        "{log}"
    );
    assert!(!log.contains("SECRET=hunter2"), "jobs can see it: {log}");
    assert!(log.contains("{\"SECRET\":\"hunter2\"}"), "{log}");
    assert!(
        !log.contains("CARGO"),
        "the server's environment leaked: {log}"
    );
}

#[tokio::test]
async fn missing_program_is_reported() {
    let host = Host::with("");
    std::fs::remove_file(host.data.path().join("program")).unwrap();
    let (_, surroundings) = watch::channel(Surroundings::default());
    let unknowing =
        ServerLauncher::new(Path::new("/bin/true"), None, host.data.path(), surroundings).unwrap();
    for (launcher, part) in [
        (&host.launcher, "cannot start"),
        (&unknowing, "knows no cluster"),
    ] {
        let (sender, mut reports) = mpsc::channel(1);
        let effect = Effect::Launch {
            context: Box::new(started(&host.context, "{}")),
            intent: IntentNumber(1),
        };
        launcher.begin(effect, sender).await;
        let Some(EffectReport::Launched {
            error: Some(error), ..
        }) = reports.recv().await
        else {
            panic!("it was launched");
        };
        assert!(error.message.contains(part), "{}", error.message);
    }
}

#[tokio::test]
async fn death_is_only_reported_with_proof() {
    let host = Host::with("");
    host.folder.make().unwrap();
    let owner = host.owner(std::process::id());
    // No lock file, nothing marked: of a driver that took its record it proves nothing.
    assert_eq!(host.verify(Some(owner.clone())).await.0, Verdict::Unknown);
    assert_eq!(host.verify(None).await.0, Verdict::Dead);
    let lock = DriverLock::take(&host.folder.lock()).unwrap();
    assert_eq!(host.verify(Some(owner.clone())).await.0, Verdict::Alive);
    assert_eq!(host.verify(None).await.0, Verdict::Alive);
    drop(lock);
    host.release_lock(owner.driver);
    std::fs::write(host.folder.engine_log(), "the JVM said no\n").unwrap();
    host.expect_dead(&owner).await;
    let (_, last_output) = host.verify(Some(owner.clone())).await;
    let expected = "The last output of the context's engine:\nthe JVM said no";
    assert_eq!(last_output, expected);
    let mut child = sleeper(&host.context, owner.driver.0, "exec sleep 600");
    assert_eq!(host.verify(Some(owner.clone())).await.0, Verdict::Alive);
    assert_eq!(host.verify(None).await.0, Verdict::Alive);
    child.kill().unwrap();
    child.wait().unwrap();
    host.expect_dead(&owner).await;
    // A machine that was given another name is the same one until it boots.
    let mut elsewhere = owner;
    elsewhere.process.host = "another name".into();
    host.expect_dead(&elsewhere).await;
    elsewhere.process.boot = "another boot".into();
    assert_eq!(host.verify(Some(elsewhere)).await.0, Verdict::Unknown);
}

/// It may be of another driver, namespace or machine.
#[tokio::test]
async fn foreign_free_lock_proves_nothing() {
    let host = Host::with("");
    host.folder.make().unwrap();
    let owner = host.owner(u32::MAX >> 1);
    host.release_lock(Incarnation(1));
    assert_eq!(host.verify(Some(owner.clone())).await.0, Verdict::Unknown);
    // A clone of this machine has its id and name, and another boot id.
    let mut on_a_clone = owner.clone();
    on_a_clone.process.boot = "another boot".into();
    assert_eq!(host.verify(Some(on_a_clone)).await.0, Verdict::Unknown);

    host.release_lock(owner.driver);
    host.expect_dead(&owner).await;
    let mut in_a_container = owner.clone();
    in_a_container.process.boot = format!("{}/pid-namespace-7", boot_id());
    let verdict = host.verify(Some(in_a_container.clone())).await.0;
    assert_eq!(verdict, Verdict::Unknown);
    // The host sees that container's processes, but under other pids: this is no orphan.
    let mut job = sleeper(&host.context, owner.driver.0, "exec sleep 600");
    assert_eq!(host.verify(Some(in_a_container)).await.0, Verdict::Alive);
    assert!(job.try_wait().unwrap().is_none());
    job.kill().unwrap();
    job.wait().unwrap();
}

#[tokio::test]
async fn unsigned_lock_counts_on_its_host() {
    let host = Host::with("");
    host.folder.make().unwrap();
    drop(DriverLock::take(&host.folder.lock()).unwrap());
    let mut owner = host.owner(u32::MAX >> 1);
    owner.process.host = host_id();
    host.expect_dead(&owner).await;
    owner.process.host = "/another-container".into();
    assert_eq!(host.verify(Some(owner)).await.0, Verdict::Unknown);
}

#[tokio::test]
async fn unmarked_job_is_found_by_session() {
    let host = Host::with("");
    host.folder.make().unwrap();
    let mut driver = Command::new("setsid")
        .args(["sh", "-c", "exec 3<&0; cat <&3 &"])
        .stdin(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    let owner = host.owner(driver.id());
    let keeps_the_job = driver.stdin.take();
    host.release_lock(owner.driver);
    driver.wait().unwrap();
    assert_eq!(host.verify(Some(owner.clone())).await.0, Verdict::Alive);
    drop(keeps_the_job);
    host.expect_dead(&owner).await;
}

#[tokio::test]
async fn orphans_are_killed_and_death_reported() {
    let host = Host::with("");
    host.folder.make().unwrap();
    let mut driver = Command::new("true").spawn().unwrap();
    let owner = host.owner(driver.id());
    host.release_lock(owner.driver);
    driver.wait().unwrap();
    let mut orphan = sleeper(&host.context, owner.driver.0, "exec sleep 600");
    host.expect_dead(&owner).await;
    assert!(!orphan.wait().unwrap().success());
}

#[tokio::test]
async fn kill_hits_only_the_named_attempt() {
    let host = Host::with("");
    host.folder.make().unwrap();
    host.release_lock(Incarnation(8));
    let mut other = sleeper(&host.context, 999, "exec sleep 600");
    let mut driver = sleeper(
        &host.context,
        7,
        "trap '' TERM; sleep 600 & wait; sleep 600",
    );
    let mut owner = host.owner(driver.id());
    owner.driver = Incarnation(7);
    // The number was given out again: the process of that number is another one.
    let mut reused = owner.clone();
    reused.driver = Incarnation(8);
    reused.process.start_time += 1;
    let kill = |owner: Owner| Effect::Kill {
        context: host.context.clone(),
        intent: IntentNumber(1),
        owner,
    };
    let verdict = |report| match report {
        EffectReport::Verified { verdict, .. } => verdict,
        other => panic!("{other:?}"),
    };
    assert_eq!(verdict(host.report_of(kill(reused)).await), Verdict::Dead);
    assert!(
        driver.try_wait().unwrap().is_none(),
        "another process was hit"
    );
    // A driver has recorded the process of another attempt as its own.
    let mut forged = host.owner(other.id());
    forged.driver = Incarnation(8);
    host.report_of(kill(forged)).await;
    host.release_lock(owner.driver);
    let reaper = std::thread::spawn(move || driver.wait());
    assert_eq!(verdict(host.report_of(kill(owner)).await), Verdict::Dead);
    reaper.join().unwrap().unwrap();
    let its = mark(&host.context, Incarnation(7));
    assert!(marked(|found| found == its).is_empty());
    assert!(
        other.try_wait().unwrap().is_none(),
        "another attempt was hit"
    );
    other.kill().unwrap();
    other.wait().unwrap();
}

#[tokio::test]
async fn only_clean_exit_skips_the_search() {
    let host = Host::with("");
    host.folder.make().unwrap();
    let note_clean_end = |owner: &Owner, driver: Incarnation| {
        host.release_lock(owner.driver);
        let signed = std::fs::read_to_string(host.folder.lock()).unwrap();
        let note = serde_json::json!({"clean_end": driver});
        std::fs::write(host.folder.lock(), format!("{signed}{note}\n")).unwrap();
    };
    let mut owner = host.owner(std::process::id());
    let mut decoy = sleeper(&host.context, owner.driver.0, "exec sleep 600");
    note_clean_end(&owner, Incarnation(0));
    assert_eq!(host.verify(Some(owner.clone())).await.0, Verdict::Alive);
    note_clean_end(&owner, owner.driver);
    owner.process.start_time += 1;
    host.expect_dead(&owner).await;
    assert!(decoy.try_wait().unwrap().is_none(), "a scan has found it");
    decoy.kill().unwrap();
    decoy.wait().unwrap();
}
