//! The flight recorder: real servers record a failover, and each file replays to the same decisions.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use doyen_core::cluster::Founding;
use doyen_core::identity::ClusterId;
use doyen_core::input::Input;
use doyen_core::output::{ClusterEvent, Output};
use doyen_core::recording::{Encoder, Ending, Replay, ReplayError, Step};
use doyen_core::records::cluster::Secret;
use doyen_core::store::transaction::{CommitOutcome, ReadOutcome};
use doyen_tests::api::{self, Api};
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{CONTEXT, Fixture, SOON, cluster_with, drivers, stop_clean};
use doyen_tests::http::Call;
use doyen_tests::running::{self, Fault};
use doyen_tests::{program, wait};
use flate2::read::GzDecoder;
use serde_json::json;
use sha2::{Digest, Sha256};
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// In every secret and payload of the test.
const MARKER: &str = "Zq7sEcReTm4rKeR";
/// Returns its configuration; with the argument `fail…` it fails and prints it.
const ECHO: &str = "#!/bin/sh\ncase $1 in fail*) cat >&2; exit 1;; esac\ncat >&3\n";

fn open(file: &Path) -> Replay<GzDecoder<File>> {
    Replay::open(GzDecoder::new(File::open(file).unwrap())).unwrap()
}

fn replayed(file: &Path) -> (Vec<Step>, Option<Ending>) {
    let mut replay = open(file);
    let steps = std::iter::from_fn(|| replay.next_step().transpose());
    let steps = steps.collect::<Result<_, _>>();
    let steps = steps.unwrap_or_else(|error| panic!("{}: {error:?}", file.display()));
    (steps, replay.ending())
}

fn events(steps: &[Step]) -> impl Iterator<Item = &ClusterEvent> {
    let outputs = steps.iter().flat_map(|step| &step.outputs);
    outputs.filter_map(|output| match output {
        Output::Event(event) => Some(event),
        _ => None,
    })
}

/// The recordings of a server, the oldest first.
fn files_of(cluster: &Cluster, index: usize) -> Vec<PathBuf> {
    let entries = fs::read_dir(cluster.data_dir().join("recordings")).unwrap();
    let port = format!("-{}-", cluster.server(index).member);
    let paths = entries.map(|entry| entry.unwrap().path());
    let is_own = |path: &PathBuf| path.file_name().unwrap().to_string_lossy().contains(&port);
    let mut files: Vec<_> = paths.filter(is_own).collect();
    files.sort_by_key(|file| open(file).wall());
    files
}

/// Runs jobs with the marker in their class, input, result, error, callback and idempotency key.
async fn run_marked_jobs(api: &Api, round: &str) {
    let config = json!({ MARKER: format!("{MARKER} \"ü\"\n") });
    let result = api.run_job(CONTEXT, "echo", MARKER, &config).await.unwrap();
    assert!(result.to_string().contains(MARKER));
    let large = json!({ "input": MARKER.repeat(2_000) });
    api.run_job(CONTEXT, "echo", "large", &large).await.unwrap();
    let failing = api.start_job(CONTEXT, "echo", "fail", &config).await;
    let failed = api.wait_job(&failing.unwrap(), "ERROR", SOON).await;
    assert!(failed.unwrap().to_string().contains(MARKER));

    // The server itself receives the callback, and refuses it.
    let callback = api.client().url(&format!("/{MARKER}?token={MARKER}"));
    let query = [
        ("cp", "echo"),
        ("mainClass", "keyed"),
        ("context", CONTEXT),
        ("callbackUrl", &callback),
    ];
    for (input, status) in [(MARKER, 202), (MARKER, 202), ("other", 422)] {
        let call = Call::post(api::path("/jobs", &query), format!("input = {input}"));
        let call = call.header("idempotency-key", format!("{MARKER}-{round}"));
        let reply = api.call(call).await.unwrap();
        reply.expect(&[status]).unwrap();
    }
}

/// Kills the holder and a driver among jobs. Returns the index of the holder and of its successor.
async fn fail_over(cluster: &mut Cluster) -> (usize, usize) {
    let holder = cluster.holder().await.unwrap();
    let api = cluster.api(cluster.others(holder)[0]);
    api.upload_executable("echo", ECHO).await.unwrap();
    let settings = [
        ("doyen.engine", "process"),
        ("doyen.restart.policy", "on-failure"),
        ("spark.hadoop.password", MARKER),
        (MARKER, "1"),
    ];
    let created = api.create_context(CONTEXT, &settings).await.unwrap();
    created.expect(&[200]).unwrap();
    run_marked_jobs(&api, "before").await;

    cluster.kill(holder).await.unwrap();
    let successor = wait::until("another server holds the singleton", SOON, async || {
        let now = cluster.holder().await.ok();
        now.filter(|now| *now != holder).ok_or("not yet".to_owned())
    });
    let successor = successor.await.unwrap();
    running::send(drivers(cluster)[0], Fault::Kill).unwrap();
    let restarted = wait::until("the context has restarted", SOON, async || {
        let events = cluster.events(successor, 0.0);
        let ended = events.iter().any(|event| event.name == "attempt-ended");
        ended.then_some(()).ok_or("not yet".to_owned())
    });
    restarted.await.unwrap();
    api.wait_context(CONTEXT, &["RUNNING"], SOON).await.unwrap();
    run_marked_jobs(&api, "after").await;

    cluster.start_server(holder).unwrap();
    cluster.wait_up(&[0, 1, 2]).await.unwrap();
    api.delete_context(CONTEXT).await.unwrap();
    let ended = api.wait_context(CONTEXT, &["FINISHED"], SOON).await;
    ended.unwrap();
    assert!(cluster.stop_all().await.unwrap().is_empty());
    (holder, successor)
}

/// Neither the marker nor the cluster's secret is in the file.
fn assert_no_secrets(file: &Path, steps: &[Step]) {
    let mut bytes = Vec::new();
    // The file of a killed server ends early.
    let _ = GzDecoder::new(File::open(file).unwrap()).read_to_end(&mut bytes);
    let text = String::from_utf8_lossy(&bytes);
    let hex = |bytes: &[u8]| -> String { bytes.iter().map(|b| format!("{b:02x}")).collect() };
    let mut forms = vec![MARKER.to_owned(), hex(MARKER.as_bytes())];
    forms.push(hex(&Sha256::digest(MARKER)));
    forms.extend((0..3).map(|skip| STANDARD.encode(&MARKER[skip..skip + 12])));
    for form in forms {
        assert!(!text.contains(&form), "{form} is in {}", file.display());
    }
    let reads = steps.iter().filter_map(|step| match &step.input {
        Some(Input::Read {
            outcome: ReadOutcome::Snapshot(snapshot),
            ..
        }) => Some(snapshot.records.values()),
        _ => None,
    });
    let records = reads.flatten().map(|stored| stored.value.as_str());
    let clusters: Vec<_> = records.filter(|text| text.contains("\"secret\"")).collect();
    let placeholder = format!("\"secret\":\"{}\"", "*".repeat(64));
    assert!(!clusters.is_empty() && clusters.iter().all(|text| text.contains(&placeholder)));
}

/// In the successor's recording, makes the store refuse its take-over.
fn assert_tampering_diverges(file: &Path) {
    let replay = open(file);
    let (mut steps, _) = replayed(file);
    let takes_over = |step: &Step| {
        events(std::slice::from_ref(step)).any(|event| event.name() == "office-taken")
    };
    let at = steps.iter().position(takes_over).unwrap();
    match &mut steps[at].input {
        Some(Input::Committed { outcome, .. }) => {
            *outcome = CommitOutcome::Refused { operation: 0 };
        }
        // On a busy machine the answer may come late, and a read shows the outcome.
        Some(Input::Read { outcome, .. }) => {
            let reason = String::new();
            *outcome = ReadOutcome::Failed { reason };
        }
        other => panic!("{other:?}"),
    }
    let founding = Founding {
        cluster: ClusterId::new("it joins"),
        secret: Secret(String::new()),
    };
    let clock = steps[0].clock;
    let wall = steps[0].wall;
    let mut encoder = Encoder::new(replay.config(), replay.identity(), &founding, clock, wall);
    steps[..=at].iter().for_each(|step| encoder.step(step));
    let bytes = encoder.take();
    let mut tampered = Replay::open(bytes.as_slice()).unwrap();
    for _ in 0..at {
        tampered.next_step().unwrap();
    }
    let Err(ReplayError::Diverged { difference, .. }) = tampered.next_step() else {
        panic!("the replay did not notice");
    };
    assert!(difference.contains("event office-taken"), "{difference}");
}

/// Replaces the recordings that the simulator's tests replay.
fn update_golden(cluster: &Cluster, holder: usize, successor: usize) {
    let golden = program::root().join("sim/tests/lab/recordings");
    for entry in fs::read_dir(&golden).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "gz") {
            fs::remove_file(path).unwrap();
        }
    }
    let third = 3 - holder - successor;
    for (index, role) in [
        (holder, "holder"),
        (successor, "successor"),
        (third, "third"),
    ] {
        let copy = |file: &Path, name: &str| {
            fs::copy(file, golden.join(format!("{name}.recording.gz"))).unwrap();
        };
        let mut files = files_of(cluster, index);
        copy(&files.pop().unwrap(), role);
        for (number, file) in files.iter().enumerate() {
            copy(file, &format!("{role}-earlier-{number}"));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failover_replays_without_secrets() {
    let mut cluster = cluster_with(3, "doyen.recorder.enabled = true").await;
    let (holder, successor) = fail_over(&mut cluster).await;
    for index in 0..3 {
        let mut endings = Vec::new();
        let mut names = Vec::new();
        for file in files_of(&cluster, index) {
            let mode = fs::metadata(&file).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600);
            let (steps, ending) = replayed(&file);
            assert_no_secrets(&file, &steps);
            names.extend(events(&steps).map(ClusterEvent::name));
            // The log of a killed server may go on where its recording is cut.
            if ending.is_none() {
                names.clear();
            }
            endings.push(ending);
        }
        let cut = endings.iter().filter(|ending| ending.is_none()).count();
        assert_eq!(cut, usize::from(index == holder), "{endings:?}");
        assert_eq!(endings.last(), Some(&Some(Ending::Closed)));

        let others = ["warning", "recording-started", "callback-failed"];
        names.retain(|name| !others.contains(name));
        let logged = cluster.events(index, 0.0);
        let logged = logged.iter().map(|event| event.name.as_str());
        let logged: Vec<_> = logged.filter(|name| !others.contains(name)).collect();
        let is_same = logged == names || (index == holder && logged.ends_with(&names));
        assert!(is_same && !names.is_empty(), "{logged:?} and {names:?}");
    }
    assert_tampering_diverges(&files_of(&cluster, successor).pop().unwrap());
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        update_golden(&cluster, holder, successor);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unwritable_recording_is_harmless() {
    let cluster = Fixture::servers(1)
        .settings("doyen.recorder { enabled = true, dir = /dev/null/recordings }")
        .start()
        .await;
    let why = wait::until("the end is logged", SOON, async || {
        let mut events = cluster.events(0, 0.0).into_iter();
        let ended = events.find(|event| event.name == "recording-ended");
        let why = ended.and_then(|event| event.field("why").cloned());
        why.ok_or("not yet".to_owned())
    });
    let why = why.await.unwrap().to_string();
    assert!(why.contains("doyen.recorder.dir"), "{why}");
    cluster.api(0).ready().await.unwrap();
    assert!(!cluster.data_dir().join("recordings").exists());
    stop_clean(cluster, &[]).await;
}
