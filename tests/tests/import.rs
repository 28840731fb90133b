//! `doyen import`, from real stores that are filled in spark-jobserver's formats.

#[path = "import/postgres.rs"]
mod postgres;
#[path = "import/rest.rs"]
mod rest;
#[path = "import/zookeeper.rs"]
mod zookeeper;

use doyen_tests::cli::{Background, Outcome};
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::SOON;
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::sync::LazyLock;
use time::macros::format_description;
use time::{Duration, OffsetDateTime, UtcOffset};

/// The Java serialization of the string `done`.
const DONE: &[u8] = b"\xAC\xED\x00\x05t\x00\x04done";

/// Runs `doyen import` into this cluster.
async fn import(cluster: &Cluster, arguments: &[&str]) -> Outcome {
    let mut command = cluster.doyen("import");
    command
        .args(arguments)
        .env_remove("HADOOP_CONF_DIR")
        .env_remove("HADOOP_HOME");
    let ended = Background::new(command).end_within(SOON).await;
    assert!(ended.code.is_some(), "{ended:?}");
    ended
}

/// Writes spark-jobserver's configuration file, and returns its path.
fn old_config(cluster: &Cluster, text: &str) -> String {
    let file = cluster.path().join("old.conf");
    std::fs::write(&file, format!("spark.jobserver {{\n{text}\n}}\n")).unwrap();
    file.display().to_string()
}

/// The counts of a report that are not 0, such as `failed=1 imported=2`.
fn counts(report: &Value, kind: &str) -> String {
    let all = report[kind].as_object().unwrap().iter();
    let some = all.filter(|(_, count)| **count != 0);
    let mut shown: Vec<_> = some
        .map(|(name, count)| format!("{name}={count}"))
        .collect();
    shown.sort();
    shown.join(" ")
}

/// The report lists exactly these names, each with a reason that has these words.
#[track_caller]
fn assert_problems(report: &Value, expected: &[(&str, &str)]) {
    let problems = report["problems"].as_array().unwrap();
    assert_eq!(problems.len(), expected.len(), "{problems:#?}");
    for (name, words) in expected {
        let is_it = |problem: &Value| {
            problem["name"] == *name && problem["reason"].to_string().contains(words)
        };
        assert!(
            problems.iter().any(is_it),
            "{name}: {words} in {problems:#?}"
        );
    }
}

async fn get(cluster: &Cluster, path: &str) -> Value {
    let reply = cluster.api(0).get(path).await.unwrap();
    reply.expect(&[200]).unwrap().json()
}

/// The ids of `GET /jobs`, in its order.
async fn job_ids(cluster: &Cluster) -> Vec<String> {
    let jobs = get(cluster, "/jobs").await;
    let id = |job: &Value| job["jobId"].as_str().unwrap().to_owned();
    jobs.as_array().unwrap().iter().map(id).collect()
}

/// A random UUID, as spark-jobserver makes them.
fn id(number: u8) -> String {
    format!("{number:02x}5f7c2a-8f0e-4f0f-9c55-b0a3f3c8a001")
}

/// So many hours before the tests began, in a zone two hours east of UTC.
fn ago(hours: i64) -> OffsetDateTime {
    static START: LazyLock<OffsetDateTime> = LazyLock::new(OffsetDateTime::now_utc);
    let time = START.replace_millisecond(120).unwrap() - Duration::hours(hours);
    time.to_offset(UtcOffset::from_hms(2, 0, 0).unwrap())
}

/// A time as spark-jobserver writes it.
fn iso(time: OffsetDateTime) -> String {
    let format = format_description!(
        "[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]\
         [offset_hour sign:mandatory]:[offset_minute]"
    );
    time.format(format).unwrap()
}

/// A time as Doyen shows it.
fn shown(time: OffsetDateTime) -> String {
    iso(time.to_offset(UtcOffset::UTC)).replace("+00:00", "Z")
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// spark-jobserver's name for this content: its SHA-256 without leading zeros.
fn storage_id(content: &[u8]) -> String {
    hex(&Sha256::digest(content))
        .trim_start_matches('0')
        .to_owned()
}

/// A jar of this size whose SHA-256 begins with a zero byte.
fn jar(bytes: usize) -> Vec<u8> {
    let mut content = b"PK\x03\x04".to_vec();
    content.resize(bytes - 4, 7);
    let begun = Sha256::new_with_prefix(&content);
    let has_zero = |end: &[u8; 4]| begun.clone().chain_update(end).finalize()[0] == 0;
    content.extend((0_u32..).map(u32::to_be_bytes).find(has_zero).unwrap());
    content
}

/// Doyen's binary store has this content, under its full hash.
async fn assert_stored(cluster: &Cluster, content: &[u8]) {
    use doyen_runtime::store::BinaryDao;
    use futures_util::TryStreamExt;
    let store = doyen::storage::binaries::files::FileBinaries::open(&cluster.data_dir()).unwrap();
    let pieces = store.get(&hex(&Sha256::digest(content))).await.unwrap();
    let pieces: Vec<bytes::Bytes> = pieces.try_collect().await.unwrap();
    assert!(pieces.concat() == content);
}
