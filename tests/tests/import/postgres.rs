//! A site with metadata and binaries in PostgreSQL.

use super::{
    DONE, ago, assert_problems, counts, get, hex, id, import, iso, job_ids, old_config, shown,
    storage_id,
};
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{CONTEXT, Fixture, stop_clean};
use doyen_tests::services::postgres::Postgres;
use serde_json::{Value, json};
use tokio_postgres::NoTls;

/// The columns of spark-jobserver 0.11, and a function that digests their content.
const SCHEMA: &str = r#"
    CREATE TABLE "BINARIES" ("BIN_ID" serial PRIMARY KEY, "APP_NAME" varchar(255) NOT NULL,
        "BINARY_TYPE" varchar(255) NOT NULL, "UPLOAD_TIME" timestamp NOT NULL, "BIN_HASH" bytea NOT NULL);
    CREATE TABLE "JOBS" ("JOB_ID" varchar(255) PRIMARY KEY, "CONTEXT_ID" varchar(255) NOT NULL,
        "CONTEXT_NAME" varchar(255) NOT NULL, "CLASSPATH" varchar(255) NOT NULL,
        "STATE" varchar(255) NOT NULL, "START_TIME" timestamp, "END_TIME" timestamp,
        "BIN_IDS" text NOT NULL, "URIS" text NOT NULL, "ERROR" text, "ERROR_CLASS" varchar(255),
        "ERROR_STACK_TRACE" text, "CALLBACK_URL" varchar(255));
    CREATE TABLE "CONFIGS" ("JOB_ID" varchar(255) PRIMARY KEY, "JOB_CONFIG" text NOT NULL);
    CREATE TABLE "CONTEXTS" ("ID" varchar(255) PRIMARY KEY, "NAME" varchar(255) NOT NULL,
        "CONFIG" text NOT NULL, "ACTOR_ADDRESS" varchar(255), "START_TIME" timestamp NOT NULL,
        "END_TIME" timestamp, "STATE" varchar(255) NOT NULL, "ERROR" text);
    CREATE TABLE "BLOBS" ("BIN_ID" varchar(255) PRIMARY KEY, "BINARY" oid NOT NULL);
    CREATE TABLE "JOB_RESULTS" ("JOB_ID" varchar(255) PRIMARY KEY, "RESULT" oid NOT NULL);
    CREATE FUNCTION old_data() RETURNS text LANGUAGE sql AS $$ SELECT md5(concat(
        (SELECT array_agg(t) FROM "BINARIES" t), (SELECT array_agg(t) FROM "JOBS" t),
        (SELECT array_agg(t) FROM "CONFIGS" t), (SELECT array_agg(t) FROM "CONTEXTS" t),
        (SELECT array_agg(t) FROM "BLOBS" t), (SELECT array_agg(t) FROM "JOB_RESULTS" t),
        (SELECT array_agg(md5(data)) FROM pg_largeobject))) $$"#;

/// A job of more than one chunk, whose hash begins with a zero byte.
fn script() -> Vec<u8> {
    use sha2::{Digest, Sha256};
    let start = format!("#!/bin/sh\necho 42 >&3\nexit\n{}", "#".repeat(1_500_000));
    let begun = Sha256::new_with_prefix(&start);
    let has_zero = |end: &String| begun.clone().chain_update(end).finalize()[0] == 0;
    let end = (0_u32..).map(|n| n.to_string()).find(has_zero).unwrap();
    (start + &end).into_bytes()
}

/// Times are written as JDBC writes them: in the JVM's zone, which the column drops.
async fn fill(client: &tokio_postgres::Client) {
    let script = script();
    let time = |hours| iso(ago(hours));
    let name = storage_id(&script);
    let hash = format!("{}{name}", "0".repeat(name.len() % 2));
    let [one, two, three, four] = [1, 2, 3, 4].map(id);
    let long_ago = time(900);
    let before = time(5);
    let started = time(3);
    let ended = time(2);
    let rows = format!(
        r#"{SCHEMA};
        INSERT INTO "BINARIES" VALUES (1, 'it''s', 'Egg', '{long_ago}', '\xab'),
            (2, 'it''s', 'Jar', '{before}', '\x{hash}'), (3, 'unlinked', 'Wheel', '{before}', '\xcd');
        INSERT INTO "BLOBS" VALUES ('{unlinked:0>32}', 1);
        INSERT INTO "JOBS" VALUES
            ('{one}', 'c', 'etl', 'Main', 'FINISHED', '{started}', '{ended}', '2,77', '', NULL, NULL, NULL),
            ('{two}', 'c', 'etl', 'Main', 'ERROR', '{before}', NULL, '', 'file:/a.jar', NULL, 'Npe', 'at x'),
            ('{three}', 'c', 'etl', 'Main', 'ERROR', NULL, NULL, '2', '', NULL, NULL, NULL),
            ('{four}', 'c', 'etl', 'Main', 'PAUSED', '{before}', NULL, '2', '', NULL, NULL, NULL),
            ('../up', 'c', 'etl', 'Main', 'FINISHED', '{before}', NULL, '2', '', NULL, NULL, NULL);
        INSERT INTO "CONFIGS" VALUES ('{one}', '{{"city":"東京"}}'), ('{two}', '{{"half');
        INSERT INTO "CONTEXTS" VALUES ('c', 'etl', '{{}}', NULL, '{before}', NULL, 'RUNNING', NULL);
        INSERT INTO "JOB_RESULTS" VALUES ('{one}', lo_from_bytea(0, '\x{done}'))"#,
        unlinked = "cd",
        done = hex(DONE),
    );
    client.batch_execute(&rows).await.unwrap();
    let blob = r#"INSERT INTO "BLOBS" VALUES ($1, lo_from_bytea(0, $2))"#;
    client.execute(blob, &[&name, &script]).await.unwrap();
}

async fn assert_history_arrived(cluster: &Cluster) {
    assert_eq!(job_ids(cluster).await, [1, 2].map(id));
    let job = get(cluster, &format!("/jobs/{}", id(1))).await;
    assert_eq!(
        (&job["startTime"], &job["result"]),
        (&json!(shown(ago(3))), &json!("done"))
    );
    let config = get(cluster, &format!("/jobs/{}/config", id(1))).await;
    assert_eq!(config, json!({"city": "東京"}));
    let failed = get(cluster, &format!("/jobs/{}", id(2))).await;
    assert_eq!(failed["result"]["errorClass"], "Npe");
}

/// One file configures both sites, so Doyen's tables lie beside spark-jobserver's.
fn log_application_names(server: &Postgres) {
    for statement in [
        "ALTER SYSTEM SET log_line_prefix = '<%a> '",
        "ALTER SYSTEM SET log_statement = 'all'",
        "SELECT pg_reload_conf()",
    ] {
        server.sql(statement).unwrap();
    }
}

#[needs(Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn move_within_one_database() {
    let server = Postgres::start().await.unwrap();
    let (client, connection) = tokio_postgres::connect(&server.url(server.port), NoTls)
        .await
        .unwrap();
    tokio::spawn(connection);
    fill(&client).await;
    log_application_names(&server);
    let old_data = async || {
        client
            .query_one("SELECT old_data()", &[])
            .await
            .unwrap()
            .get::<_, String>(0)
    };
    let before = old_data().await;
    let stores = format!(
        "metadatadao.class = spark.jobserver.io.MetaDataSqlDAO\n\
         binarydao.class = spark.jobserver.io.SqlBinaryObjectsDAO\n\
         sqldao {{ slick-driver = slick.jdbc.PostgresProfile, jdbc-driver = org.postgresql.Driver\n\
         jdbc {{ url = \"jdbc:postgresql://127.0.0.1:{}/postgres\", user = doyen, password = \"\" }} }}",
        server.port
    );
    let mut cluster = Fixture::servers(1)
        .settings(format!("spark.jobserver {{ {stores} }}"))
        .prepare();
    let old = old_config(&cluster, &stores);
    let in_zone = |zone| ["--from", &old, "--json", "--from-time-zone", zone];

    let early = import(&cluster, &in_zone("UTC")).await;
    early.fails(1, "start a server");
    cluster.start_server(0).unwrap();
    cluster.wait_up(&[0]).await.unwrap();
    let offset = import(&cluster, &in_zone("+02:00")).await;
    offset.fails(1, "no time zone");
    // Under the servers' name, they would end its session after a short pause.
    assert!(server.log().contains("<doyen-import> "));

    let report = import(&cluster, &in_zone("Africa/Johannesburg"))
        .await
        .report(3);
    assert_eq!(counts(&report, "binaries"), "failed=1 imported=1");
    assert_eq!(counts(&report, "jobs"), "failed=3 imported=1 partial=1");
    assert_problems(
        &report,
        &[
            ("unlinked", "does not exist"),
            (&id(2), "without its configuration: it is not JSON"),
            (&id(3), "no start time"),
            (&id(4), "unknown state"),
            ("../up", "not a job id"),
        ],
    );
    assert_eq!(report["running_contexts"], json!(["etl"]));
    assert_history_arrived(&cluster).await;

    let api = cluster.api(0);
    let run = || api.run_job(CONTEXT, "it's", "x", &Value::Null);
    api.create_process_context(CONTEXT).await.unwrap();
    assert_eq!(run().await.unwrap(), 42);

    // What was uploaded to Doyen since stays the newest.
    api.upload_executable("it's", "#!/bin/sh\necho 43 >&3\n")
        .await
        .unwrap();
    let report = import(&cluster, &in_zone("Africa/Johannesburg"))
        .await
        .report(3);
    assert_eq!(counts(&report, "binaries"), "failed=1 present=1");
    assert_eq!(run().await.unwrap(), 43);
    assert_eq!(old_data().await, before);
    stop_clean(cluster, &[CONTEXT]).await;
}
