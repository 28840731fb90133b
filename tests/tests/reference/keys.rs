//! Configuration keys, from `doyen config keys`.

use super::defaults::{changes, default_of};
use super::{check, code, table, text};
use doyen_tests::cli;
use doyen_tests::running::run;
use serde_json::Value;

const PAGE: &str = "reference/configuration.md";

/// The subjects of the used keys, each with the beginnings of its keys.
const SUBJECTS: [(&str, &str); 13] = [
    (
        "Server and HTTP",
        "spark.jobserver.port spark.jobserver.bind-address spark.jobserver.short-timeout \
         akka.http.server.request-timeout akka.http.server.idle-timeout \
         akka.http.server.parsing doyen.data-dir doyen.defaults doyen.allowed-origins doyen.host-names \
         doyen.request-memory doyen.stop-drivers doyen.http-client doyen.max-application-file-size",
    ),
    (
        "Contexts and jobs",
        "spark.master spark.home spark.context spark.jobserver.max-jobs \
         spark.jobserver.context- spark.jobserver.dao-cleanup spark.jobserver.named-object \
         doyen.driver-access doyen.engine doyen.max-contexts doyen.max-queued \
         doyen.python-packages doyen.max-fetch-size doyen.personal-contexts \
         doyen.job- doyen.runs doyen.spares doyen.allowed-masters doyen.trust-job-authors",
    ),
    (
        "Cluster mode",
        "spark.submit spark.driver doyen.cluster-mode",
    ),
    (
        "The cluster of servers",
        "spark.jobserver.ha akka.remote akka.cluster custom-downing doyen.arbitration \
         doyen.cluster-name",
    ),
    ("Timeouts and intervals", "doyen.times"),
    (
        "Metadata store",
        "doyen.store doyen.postgres doyen.zookeeper spark.jobserver.metadatadao \
         spark.jobserver.zookeeperdao spark.jobserver.sqldao",
    ),
    (
        "Binary store",
        "doyen.binar doyen.hdfs doyen.s3 spark.jobserver.daorootdir spark.jobserver.binarydao",
    ),
    (
        "Logins and permissions",
        "doyen.token-file doyen.access access-control",
    ),
    ("Quotas and locked settings", "doyen.quotas doyen.locks"),
    (
        "TLS",
        "doyen.tls doyen.cluster-tls akka.http.server.ssl akka.http.server.keystore \
         akka.http.server.truststore",
    ),
    (
        "Livy, Spark Connect and callbacks",
        "doyen.livy doyen.connect doyen.callbacks",
    ),
    (
        "The console and Spark's UI",
        "doyen.console-url doyen.spark-ui",
    ),
    (
        "Logs and recordings",
        "doyen.max-log-size doyen.max-followers doyen.recorder",
    ),
];

fn by_subject(mut rows: Vec<[String; 3]>) -> String {
    let mut tables = String::new();
    for (subject, prefixes) in SUBJECTS {
        let own = rows.extract_if(.., |[key, ..]| {
            let key = key.trim_matches('`');
            prefixes.split(' ').any(|prefix| key.starts_with(prefix))
        });
        tables += &format!("### {subject}\n\n");
        tables += &table(["key", "default", "meaning"], own);
    }
    assert!(rows.is_empty(), "add these keys to SUBJECTS: {rows:?}");
    tables
}

#[test]
fn used_older_and_ignored() {
    let keys = run(&mut cli::doyen("config keys --json")).unwrap();
    let changes = changes();
    let mut used = Vec::new();
    let mut older = Vec::new();
    let mut ignored = Vec::new();
    for key in serde_json::from_str::<Vec<Value>>(&keys).unwrap() {
        let name = code(text(&key["key"]));
        let meaning = text(&key["meaning"]).to_owned();
        let reason = text(&key["reason"]);
        let changed = changes.iter().rfind(|change| change["key"] == key["key"]);
        let newest = |it: &Value| {
            format!(
                "{} ([since {}](defaults.md))",
                default_of(it),
                text(&it["since"])
            )
        };
        match (text(&key["effect"]), text(&key["default"])) {
            _ if key["alias_of"].is_string() => older.push([name, code(text(&key["alias_of"]))]),
            ("used", _) if changed.is_some() => {
                used.extend(changed.map(|it| [name, newest(it), meaning]));
            }
            ("used", "") => used.push([name, "–".to_owned(), meaning]),
            ("used", default) => used.push([name, code(default), meaning]),
            ("not-yet", _) => ignored.push([name, format!("not supported yet: {reason}")]),
            _ => ignored.push([name, reason.to_owned()]),
        }
    }
    check(PAGE, "keys", &by_subject(used));
    let older = table(["older name", "current name"], older);
    check(PAGE, "older names", &older);
    let ignored = table(["key", "why it is ignored"], ignored);
    check(PAGE, "ignored keys", &ignored);
}
