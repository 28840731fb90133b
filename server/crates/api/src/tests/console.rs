//! What the console shows of queries, applications and statements, and to whom.

use super::access::with_logins;
use super::support::{World, context, job};
use axum::body::Body;
use doyen_core::records::context::{ContextRecord, ContextState};
use doyen_core::records::job::{BinaryType, JobRecord, JobState, Payload};
use doyen_core::store::encode;
use serde_json::{Value, json};
use std::sync::atomic::Ordering;

const GREEN: [&str; 2] = [r#"good">FINISHED"#, r#"<li class="good""#];

fn running(world: &World) -> ContextRecord {
    let etl = context("etl", ContextState::Running);
    world.put_context(&etl);
    etl
}

fn finished(etl: &ContextRecord, class: &str, config: &Value, result: &str) -> JobRecord {
    JobRecord {
        main_class: class.to_owned(),
        config: Payload::Inline(config.to_string()),
        result: Some(Payload::Inline(result.to_owned())),
        ..job(etl, JobState::Finished)
    }
}

fn query(etl: &ContextRecord, sql: &str) -> JobRecord {
    let result = r#"{"rowCount": 2, "inline": "QVJST1c"}"#;
    finished(etl, "doyen:sql", &json!({"doyen": {"sql": sql}}), result)
}

fn statement(etl: &ContextRecord, result: &str) -> JobRecord {
    let config = json!({"session": "s", "action": "run", "kind": "pyspark", "code": "prices[7]"});
    JobRecord {
        sync: true,
        ..finished(etl, "doyen:statement", &config, result)
    }
}

fn move_to_binary_store(world: &World, payload: &mut Payload) {
    let mut objects = world.objects.objects.lock().unwrap();
    let name = format!("object-{}", objects.len());
    if let Payload::Inline(text) = std::mem::replace(payload, Payload::Object(name.clone())) {
        objects.insert(name, text.into());
    }
}

#[track_caller]
fn check(page: &str, present: &[&str], absent: &[&str]) {
    let main = page.split_once("<main").unwrap().1;
    let main = main.split_once("</main>").unwrap().0;
    for text in present {
        assert!(main.contains(text), "{text} is not in {main}");
    }
    for text in absent {
        assert!(!main.contains(text), "{text} is in {main}");
    }
}

/// No kind of job is shown in its stored form.
#[tokio::test]
async fn titles_and_search_by_kind() {
    let world = World::new();
    let etl = running(&world);
    let config = json!({"sparkSubmit": {
        "file": {"from": "upload:load.py", "name": "load.py"}, "jars": [],
        "conf": {"spark.app.name": "Nightly", "spark.db.password": "hunter2"},
    }});
    let mut application = finished(&etl, "main:load.py", &config, r#"{"exitCode": 0}"#);
    application.class_path[0].name = "upload:load.py".to_owned();
    application.class_path[0].binary_type = BinaryType::Uri;
    let mut moved = query(&etl, "select 'moved'");
    move_to_binary_store(&world, &mut moved.config);
    let mut live = query(&etl, "select 'live'");
    (live.state, live.result) = (JobState::Running, None);
    let long = query(
        &etl,
        &format!("select '<b>',\n{}1 from\n  Sales", "1, ".repeat(99)),
    );
    let cell = statement(&etl, r#"{"status": "ok", "data": {"text/plain": "seven"}}"#);
    let command = "doyen run load.py --context etl --name Nightly";
    let cases = [
        (application, "night", "Nightly", command),
        (moved, "moved", "select 'moved'", "2 rows"),
        (live, "live", "select 'live'", "doyen sql --context etl"),
        (long, "from+sales", "select '&lt;b&gt;', 1", "from\n  Sales"),
        (cell, "prices", "prices[7]", ">seven<"),
    ];
    cases.iter().for_each(|(job, ..)| world.put_job(job));
    let stored = [
        "upload:",
        "sparkSubmit",
        "exitCode",
        "QVJST1c",
        "text/plain",
        "hunter2",
        "<b>",
    ];
    for (job, search, title, detail) in cases {
        let list = world
            .get(&format!("/console/jobs?name={search}"))
            .await
            .body;
        check(&list, &[&format!("<span>{title}")], &["search-older"]);
        assert_eq!(list.matches(r#"<a class="job""#).count(), 1, "{search}");
        let page = world.get(&format!("/console/jobs/{}", job.id)).await.body;
        check(&page, &[&format!("<h1>{title}"), detail], &stored);
    }
}

#[tokio::test]
async fn statement_colour_follows_output() {
    let raised = |bytes| {
        let message = "x".repeat(bytes);
        format!(r#"{{"status": "error", "ename": "IndexError", "evalue": "{message}"}}"#)
    };
    let large = format!(r#"{{"status":"ok","data":"{}"}}"#, "x".repeat(200_000));
    for (result, present, absent) in [
        (raised(1), [r#"bad">RAISED"#, "IndexError"], GREEN),
        (raised(20_000), [r#"bad">RAISED"#, "IndexError"], GREEN),
        (raised(200_000), [r#"bad">RAISED"#, "too large"], GREEN),
        ("damaged".to_owned(), [">ENDED<"; 2], GREEN),
        (large, [GREEN[0]; 2], ["RAISED", "ENDED"]),
    ] {
        let world = World::new();
        let mut job = statement(&running(&world), &result);
        if result.len() > 16_384 {
            move_to_binary_store(&world, job.result.as_mut().unwrap());
        }
        world.put_job(&job);
        for page in [
            "/console/jobs?kind=cell",
            &format!("/console/jobs/{}", job.id),
        ] {
            check(&world.get(page).await.body, &present, &absent);
        }
        assert_eq!(world.get("/jobs").await.json()[0]["status"], "FINISHED");
        let list = world.get("/jobs?describe=true").await.json();
        let expected = (result != "damaged").then(|| result.contains("IndexError"));
        assert_eq!(list[0]["description"]["raised"].as_bool(), expected);
    }
}

#[tokio::test]
async fn search_is_limited_and_resumable() {
    for (newer, are_objects) in [(1_000, false), (100, true)] {
        let world = World::with(|settings| settings.read_deadline *= 100);
        let etl = running(&world);
        let wanted = query(&etl, "select acme");
        let class = job(&etl, JobState::Finished);
        world.put_job(&wanted);
        world.put_job(&class);
        for _ in 0..newer {
            let mut other = query(&etl, "select 1");
            if are_objects {
                move_to_binary_store(&world, &mut other.config);
            }
            world.put_job(&other);
        }
        let mut page = world.get("/console/jobs?name=acme").await.body;
        check(&page, &[class.id.as_str()], &[wanted.id.as_str()]);
        assert!(world.store.reads.load(Ordering::SeqCst) < 100);
        while !page.contains(wanted.id.as_str()) {
            let link = page.split_once(r#"id="search-older" href=""#).unwrap().1;
            let link = link.split_once('"').unwrap().0.replace("&amp;", "&");
            page = world.get(&link).await.body;
        }
        let full = world.get("/console/jobs?name=select").await.body;
        check(&full, &[r#"id="older""#], &["search-older"]);
    }
}

/// A text that the reader may not see is in no title, search or stage.
#[tokio::test]
async fn hidden_text_never_shown() {
    let folder = tempfile::tempdir().unwrap();
    let (world, [alice, _]) = with_logins(folder.path());
    let etl = running(&world);
    // Every user sees the jobs that were submitted without a login.
    for (user, sync, sql, is_shown) in [
        ("anonymous", false, "select first_text", true),
        ("anonymous", true, "select second_text", false),
        ("anonymous", false, "set password = third_text", false),
        ("alice", true, "select fourth_text", true),
        ("bob", false, "select fifth_text", false),
    ] {
        let mut job = query(&etl, sql);
        (job.user, job.sync) = (user.to_owned(), sync);
        world.put_job(&job);
        let none = json!({"count": 0, "ids": []});
        let summary = json!({"attempt": 1, "summary": {
            "application": "a", "spark_jobs": none, "queries": none, "stage_count": 1, "millis": 1,
            "total": {}, "stages": [{
                "id": 0, "name": "sql at SqlQuery.scala:88", "description": sql, "state": "done",
                "start": 0, "millis": 1, "planned": 1, "median": 1, "slowest": 1, "work": {},
            }],
        }});
        world.put(world.layout.summary(job.id.as_str()), encode(&summary));
        let id = job.id.as_str();
        let word = sql.rsplit(' ').next().unwrap();
        for (path, text) in [
            (String::new(), word),
            (format!("?name={word}"), id),
            (format!("/{id}"), word),
            (format!("/{id}"), &format!("#0 {sql}")),
        ] {
            let line = format!("GET /console/jobs{path}");
            let page = world.send(&line, &[&alice], Body::empty()).await.body;
            assert_eq!(page.contains(text), is_shown, "{sql}: {line}");
            check(&page, &[], &["SqlQuery.scala"]);
        }
    }
}

#[tokio::test]
async fn list_filters_by_kind() {
    let world = World::new();
    let etl = running(&world);
    let jobs = [
        finished(&etl, "main:load.py", &json!({}), "{}"),
        query(&etl, "select 1"),
        statement(&etl, "{}"),
        job(&etl, JobState::Running),
    ];
    jobs.iter().for_each(|job| world.put_job(job));
    for (filter, expected) in [
        ("", "++-+"),
        ("kind=&status=FINISHED", "++--"),
        ("context=etl", "++++"),
        ("context=etl&kind=no-cell", "++-+"),
        ("kind=any", "++++"),
        ("kind=application", "+---"),
        ("kind=query&name=select", "-+--"),
        ("kind=query&name=prices", "----"),
        ("kind=cell", "--+-"),
        ("kind=job", "---+"),
    ] {
        let page = world.get(&format!("/console/jobs?{filter}")).await.body;
        let is_shown = jobs.iter().map(|job| page.contains(job.id.as_str()));
        let shown: String = is_shown.map(|it| if it { '+' } else { '-' }).collect();
        assert_eq!(shown, expected, "{filter}");
    }
    let refused = world.get("/console/jobs?kind=cells").await.body;
    check(&refused, &["bad-filter", "expected one of any, "], &[]);
}

/// Whoever shares a context with the caller would read their query.
#[tokio::test]
async fn sql_page_preselects_own_spark() {
    let folder = tempfile::tempdir().unwrap();
    let (world, [alice, bob]) = with_logins(folder.path());
    for (name, engine) in [("a", "process"), ("b", "application"), ("team", "spark")] {
        let record = ContextRecord {
            user: "alice".to_owned(),
            settings: json!({"doyen": {"engine": engine}}).to_string(),
            ..context(name, ContextState::Running)
        };
        world.put_context(&record);
        world.put(world.layout.life(&record.id), "{}".into());
        let shared =
            json!({"context": record.id, "owner": "alice", "grants": {"users": {"bob": "use"}}});
        world.put(world.layout.context_grants(&record.id), encode(&shared));
    }
    let send = async |line: &str, login: &str| world.send(line, &[login], Body::empty()).await.body;
    let offered = r#"<option value="team">"#;
    let page = send("GET /console/sql", &alice).await;
    let unsuitable = [r#"value="a""#, r#"value="b""#];
    check(&page, &[r#"required value="team""#, offered], &unsuitable);
    let page = send("GET /console/sql", &bob).await;
    check(&page, &[offered], &["required value="]);
}
