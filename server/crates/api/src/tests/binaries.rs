//! `/binaries`.

use super::support::{World, context, job};
use axum::body::Body;
use doyen_core::records::context::ContextState;
use doyen_core::records::job::{BINARY_VERSIONS_MAX, BinaryRecord, JobState};
use sha2::{Digest, Sha256};
use std::sync::atomic::Ordering;
use std::time::Duration;

const ZIP: &[u8] = b"PK\x03\x04 and more";
const JAR: &str = "application/java-archive";
const WHEEL: &str = "application/python-wheel";
const CREATED: &str = r#"{"status":"SUCCESS"}"#;
const WRONG: &str = r#"{"status":"ERROR","result":"Binary is not of the right format"}"#;

/// Row, content type, body (`zip` is a good one), what is stored or the content type refused.
const UPLOADS: &str = "
    jar               | application/java-archive                | zip          | 201 | Jar
    case and charset  | Application/Java-Archive; charset=utf-8 | zip          | 201 | Jar
    egg               | application/python-egg                  | zip          | 201 | Egg
    wheel             | application/python-wheel                | zip          | 201 | Wheel
    alias             | application/python-archive              | zip          | 201 | Egg
    executable        | application/x-executable                | #!/bin/sh    | 201 | Executable
    empty executable  | application/x-executable                |              | 400 | -
    other parameter   | application/java-archive;a=b            | zip          | 415 | \
        application/java-archive; a=b
    other type        | text/plain                              | zip          | 415 | text/plain
    type, then format | text/plain                              |              | 415 | text/plain
    empty             | application/java-archive                |              | 400 | -
    four bytes        | application/python-wheel                | PK\x03\x04   | 400 | -
    no signature      | application/java-archive                | PK\x05\x06 x | 400 | -
    short and wrong   | application/python-egg                  | PQ           | 400 | -";

#[tokio::test]
async fn upload_type_and_format_checks() {
    let world = World::new();
    let unsupported = |kind: &str| {
        let result = format!(
            "Unsupported binary type {kind}: set Content-Type to application/java-archive, \
             application/python-wheel, application/python-egg, application/zip, text/x-python or \
             application/x-executable"
        );
        format!(r#"{{"status":"ERROR","result":"{result}"}}"#)
    };
    for (index, line) in UPLOADS.trim().lines().enumerate() {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let [row, kind, body, status, last] = cells[..] else {
            panic!("not five cells: {line}");
        };
        let body = if body == "zip" { ZIP } else { body.as_bytes() };
        let name = format!("b{index}");
        let reply = world.upload(&name, kind, body).await;
        let answer = match status {
            "201" => CREATED.to_owned(),
            "400" => WRONG.to_owned(),
            _ => unsupported(last),
        };
        reply.is(row, status.parse().unwrap(), &answer);
        let shown = world.get(&format!("/binaries/{name}")).await;
        match status {
            "201" => assert_eq!(shown.json()["binary-type"], last, "{row}"),
            _ => assert_eq!(shown.status, 404, "{row}"),
        }
    }
    let reply = world.send("POST /binaries/x", &[], ZIP.to_vec()).await;
    let missing = unsupported("application/octet-stream");
    reply.is("missing type", 415, &missing);
}

#[tokio::test]
async fn newest_version_is_shown() {
    let world = World::new();
    world.get("/binaries").await.is("empty", 200, "{}");
    world.get("/binaries/wordcount").await.is(
        "unknown",
        404,
        r#"{"status":"ERROR","result":"Can't find binary with name wordcount"}"#,
    );
    assert_eq!(world.upload("wordcount", JAR, ZIP).await.status, 201);
    let first = world.get("/binaries/wordcount").await.json();
    assert_eq!(first["app-name"], "wordcount");
    assert_eq!(first["upload-time"], "2024-03-05T09:10:11.120Z");
    assert_eq!(world.upload("wordcount", WHEEL, ZIP).await.status, 201);
    let second = world.get("/binaries/wordcount").await.json();
    assert_eq!(second["binary-type"], "Wheel");
    assert!(second["upload-time"].as_str() > first["upload-time"].as_str());
    let all = world.get("/binaries/").await.json();
    assert_eq!(all["wordcount"]["binary-type"], "Wheel");
    assert_eq!(all.as_object().unwrap().len(), 1);
    let objects = world.objects.objects.lock().unwrap();
    let hash = doyen_support::hex::hex(&Sha256::digest(ZIP));
    assert_eq!(
        objects.keys().collect::<Vec<_>>(),
        [&hash],
        "one object for equal bytes"
    );
    assert_eq!(objects[&hash], ZIP);
}

#[tokio::test]
async fn odd_names_are_accepted() {
    let world = World::new();
    for (path, name) in [
        ("a%2Fb", "a/b"),
        ("%C3%BC", "ü"),
        ("..", ".."),
        ("%2e", "."),
        ("1", "1"),
    ] {
        assert_eq!(world.upload(path, JAR, ZIP).await.status, 201, "{name}");
        let shown = world.get(&format!("/binaries/{path}")).await.json();
        assert_eq!(shown["app-name"], name);
    }
    assert_eq!(
        world
            .get("/binaries")
            .await
            .json()
            .as_object()
            .unwrap()
            .len(),
        5
    );
    let long = "x".repeat(256);
    assert_eq!(world.upload(&long, JAR, ZIP).await.status, 400);
}

/// Versions are limited in number, and survive refused commits and lost responses.
#[tokio::test]
async fn version_limit_and_commit_failures() {
    let world = World::new();
    for round in 0..BINARY_VERSIONS_MAX + 2 {
        world
            .store
            .refuse
            .store(u32::from(round == 1) * 3, Ordering::SeqCst);
        world
            .store
            .lose
            .store(u32::from(round == 2), Ordering::SeqCst);
        assert_eq!(world.upload("b", JAR, ZIP).await.status, 201);
        if round == 2 {
            assert_eq!(
                versions(&world),
                3,
                "a lost answer is not committed twice (W4)"
            );
        }
    }
    assert_eq!(versions(&world), BINARY_VERSIONS_MAX);
}

fn versions(world: &World) -> usize {
    let model = world.store.model.lock().unwrap();
    let (_, stored) = model.records().next().unwrap();
    let record: BinaryRecord = serde_json::from_str(&stored.value).unwrap();
    record.versions.len()
}

/// A failing store is a storage failure, and a full spool names its folder.
#[tokio::test]
async fn store_and_spool_failures() {
    let world = World::new();
    *world.objects.failure.lock().unwrap() = Some(String::from("no space left"));
    let reply = world.upload("b", JAR, ZIP).await;
    assert_eq!(
        (reply.status.as_u16(), &reply.json()["status"]),
        (500, &"Storage Failure".into())
    );
    assert_eq!(reply.json()["result"]["message"], "no space left");
    *world.objects.failure.lock().unwrap() = None;
    world.store.is_unavailable.store(true, Ordering::SeqCst);
    let reply = world.upload("b", JAR, ZIP).await;
    assert_eq!(
        (reply.status.as_u16(), &reply.json()["status"]),
        (500, &"Storage Failure".into())
    );

    let world = World::with(|settings| settings.spool_dir = "/nonexistent/spool".into());
    let reply = world.upload("b", JAR, ZIP).await;
    assert_eq!(reply.status, 500);
    let message = reply.json()["result"]["message"].to_string();
    assert!(message.contains("/nonexistent/spool"), "{message}");
}

#[tokio::test]
async fn responses_to_deleting_a_binary() {
    let world = World::new();
    let missing = r#"{"status":"ERROR","result":"can't find binary with name wordcount"}"#;
    let delete = async |world: &World| {
        world
            .send("DELETE /binaries/wordcount", &[], Body::empty())
            .await
    };
    delete(&world).await.is("unknown", 404, missing);
    world.upload("wordcount", JAR, ZIP).await;
    let etl = context("etl", ContextState::Running);
    world.put_context(&etl);
    let first = job(&etl, JobState::Running);
    let second = job(&etl, JobState::Submitted);
    for record in [&first, &second, &job(&etl, JobState::Finished)] {
        world.put_job(record);
    }
    let used = format!(
        r#"{{"status":"ERROR","result":"Binary is in use by job(s): {}, {}"}}"#,
        first.id, second.id
    );
    delete(&world).await.is("in use", 403, &used);

    let world = World::new();
    world.upload("wordcount", JAR, ZIP).await;
    world.store.lose.store(1, Ordering::SeqCst);
    delete(&world).await.is("lost answer", 200, CREATED);
    world.get("/binaries").await.is("gone", 200, "{}");
    delete(&world).await.is("again", 404, missing);
}

#[tokio::test(start_paused = true)]
async fn only_stalled_store_times_out() {
    let world = World::new();
    for (seconds_per_piece, status) in [(30, 201), (50, 500)] {
        *world.objects.pause.lock().unwrap() = Some(Duration::from_secs(seconds_per_piece));
        let reply = world.send("POST /applications/files/a.zip", &[], vec![0; 1 << 20]);
        assert_eq!(reply.await.status, status, "{seconds_per_piece}");
    }
}

#[tokio::test]
async fn a_413_has_size_and_remedy() {
    let world = World::new();
    let akka = "The request content was malformed:\n";
    for (path, preface, subject, limit, remedy) in [
        (
            "data/a.csv",
            akka,
            "the file a.csv",
            30_u64 << 20,
            "raise that key",
        ),
        ("jobs", akka, "the body", 30 << 20, "raise that key"),
        (
            "applications/files/a.csv",
            "",
            "the file a.csv",
            2 << 30,
            "max-application-file-size",
        ),
        (
            "applications",
            "",
            "the body",
            3 << 20,
            "pass data in a file",
        ),
        ("contexts/c/sql", "", "the body", 1 << 20, "from a file"),
    ] {
        let line = format!("POST /{path}");
        let length = limit + 1;
        let reply = world
            .send(&line, &[&format!("content-length: {length}")], "x")
            .await;
        let start = format!("{preface}{subject} exceeds the size limit of {limit} bytes (");
        let text = &reply.body;
        assert!(reply.status == 413 && text.starts_with(&start), "{text}");
        assert!(
            text.contains(&format!("it has {length} bytes")) && text.ends_with(remedy),
            "{text}"
        );
    }
}

/// Whether or not its length was announced.
#[tokio::test]
async fn oversized_body_is_413() {
    let world = World::with(|settings| settings.max_content_length = 100);
    let large = vec![b'x'; 101];
    let announced = world
        .send(
            "POST /binaries/b",
            &[
                "content-type: application/java-archive",
                "content-length: 101",
            ],
            large.clone(),
        )
        .await;
    assert_eq!(announced.status, 413);
    assert!(
        announced
            .body
            .starts_with("The request content was malformed:")
    );
    let pieces = futures_util::stream::iter(
        [ZIP.to_vec(), vec![b'x'; 90], vec![b'x'; 90]].map(Ok::<_, std::io::Error>),
    );
    let reply = world.upload("b", JAR, Body::from_stream(pieces)).await;
    assert_eq!(reply.status, 413);
    for path in ["/contexts/c", "/jobs"] {
        let reply = world
            .send(&format!("POST {path}"), &[], large.clone())
            .await;
        assert_eq!(reply.status, 413, "{path}");
    }
    assert!(world.objects.objects.lock().unwrap().is_empty());
}
