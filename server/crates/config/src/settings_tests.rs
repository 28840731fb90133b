//! Good and bad configurations, as tables.

use super::*;
use doyen_core::identity::Address;
use doyen_metadata::zookeeper::ZooKeeperOptions;
use doyen_stores::binaries::hdfs::HdfsOptions;
use std::fs;
use std::time::Duration;

#[path = "stores_tests.rs"]
mod stores;

/// Loads a text as the file `site.conf`; places in messages are shown from there.
fn inspected(text: &str) -> (Option<Settings>, Report) {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("site.conf");
    fs::write(&file, text).unwrap();
    let (settings, mut report) = inspect(Some(&file), &[]);
    let prefix = format!("{}/", folder.path().display());
    for error in &mut report.errors {
        error.place = error.place.take().map(|place| place.replace(&prefix, ""));
        error.message = error.message.replace(&prefix, "");
    }
    for note in &mut report.notes {
        *note = note.replace(&prefix, "");
    }
    (settings, report)
}

fn good(text: &str) -> (Settings, Report) {
    let (settings, report) = inspected(text);
    assert_eq!(report.errors, [], "{text}");
    (settings.expect("settings"), report)
}

#[track_caller]
fn bad(text: &str, expected: &[&str]) {
    let errors: Vec<String> = inspected(text)
        .1
        .errors
        .iter()
        .map(ToString::to_string)
        .collect();
    assert_eq!(errors, expected, "{text}");
}

#[test]
fn file_limit_follows_older_key() {
    let own = "doyen.max-application-file-size";
    let older = "akka.http.server.parsing.max-content-length";
    let limits = |text: &str| {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("site.conf");
        fs::write(&file, text).unwrap();
        let input = Input::File(Some(&file));
        let (read, _) = Configuration::inspect(input, &[], [].into(), Scope::Nothing);
        read.unwrap().api.file_limits
    };
    assert_eq!(limits(""), Default::default());
    for (text, expected) in [
        (String::new(), (2 << 30, own, 2 << 30)),
        (format!("{older} = 30m"), (30 << 20, older, 2 << 30)),
        (
            "spray.can.server.parsing.max-content-length = 1m".to_owned(),
            (1 << 20, older, 2 << 30),
        ),
        (format!("{older} = 1m\n{own} = 5g"), (5 << 30, own, 5 << 30)),
    ] {
        let found = limits(&text);
        assert_eq!(
            (found.uploaded, found.uploaded_key, found.local),
            expected,
            "{text}"
        );
    }
    let (_, report) = inspected(&format!("{own} = 0"));
    assert!(report.errors[0].message.contains("such as 2g"));
}

#[test]
fn default_is_one_loopback_server() {
    let (settings, report) = Settings::load(None).unwrap();
    let own = Address::new("127.0.0.1", 2552);
    assert_eq!(settings.http.bind, "127.0.0.1");
    assert_eq!(settings.http.port, 8090);
    assert_eq!(settings.http.request_timeout, Duration::from_secs(40));
    assert_eq!(settings.http.idle_timeout, Duration::from_secs(60));
    assert_eq!(settings.http.max_content_length, 30 * 1024 * 1024);
    assert_eq!(settings.cluster.seeds, std::slice::from_ref(&own));
    assert_eq!(settings.cluster.address, own);
    assert_eq!(settings.store, StoreKind::Embedded);
    assert!(settings.data_dir.is_absolute() && !settings.data_dir.starts_with("/tmp"));
    assert_eq!(settings.cache_dir, settings.data_dir.join("cache"));
    assert_eq!(settings.context_defaults["python"]["executable"], "python3");
    assert!(report.warnings().is_empty(), "{:?}", report.warnings());
}

#[test]
fn defaults_equal_those_of_core() {
    let (settings, _) = Settings::load(None).unwrap();
    assert_eq!(*settings.core.times(), doyen_core::config::Times::default());
    assert_eq!(
        *settings.core.limits(),
        doyen_core::config::Limits::default()
    );
}

#[test]
fn values_are_read_with_their_places() {
    let (settings, _) = good(
        "spark.master = yarn\nspark.jobserver { port = 9000, bind-address = localhost }\n\
         akka.http.server { request-timeout = 20 s, parsing.max-content-length = 10 MB }\n\
         custom-downing.stable-after = 15000\nspark.context-settings.python.executable = py\n\
         spark.context-settings { spark.x = 1, passthrough.a.b = c }\n\
         doyen { data-dir = /srv/doyen, engine = process, allowed-origins = \"http://H:80\", host-names = Jobs.example }\n",
    );
    assert_eq!(settings.spark_master, "yarn");
    assert_eq!(settings.http.port, 9000);
    assert_eq!(settings.http.request_timeout, Duration::from_secs(20));
    assert_eq!(
        settings.core.times().operation_timeout(),
        Duration::from_secs(15)
    );
    assert_eq!(settings.http.max_content_length, 10_000_000);
    assert_eq!(settings.http.allowed_origins, ["http://h"]);
    assert_eq!(settings.http.host_names, ["jobs.example"]);
    assert_eq!(settings.core.times().stable_after, Duration::from_secs(15));
    assert_eq!(settings.context_defaults["passthrough"]["a"]["b"], "c");
    assert_eq!(settings.python, "py");
    assert_eq!(settings.engine, "process");
    assert_eq!(settings.data_dir, Path::new("/srv/doyen"));
    let place = settings.sources["spark.jobserver.port"].place().unwrap();
    assert!(place.ends_with("site.conf:2:26"), "{place}");
}

#[test]
fn command_line_overrides_file() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("site.conf");
    fs::write(&file, "spark.jobserver.port = 9000").unwrap();
    let overrides = ["spark.jobserver.port=9001".to_owned()];
    let (settings, _) = Settings::load_with(Some(&file), &overrides).unwrap();
    assert_eq!(settings.http.port, 9001);
    assert_eq!(
        settings.sources["spark.jobserver.port"].to_string(),
        "command line"
    );
}

#[test]
fn drivers_read_the_same_values() {
    let (settings, _) = good(
        "doyen { data-dir = data, binaries-dir = data }\nspark.master = ${?PATH}\n\
         spark.context-settings.python { executable = venv/python, paths = [lib] }",
    );
    assert_eq!(settings.environment.keys().collect::<Vec<_>>(), ["PATH"]);
    let here = std::env::current_dir().unwrap();
    let python =
        serde_json::json!({"executable": here.join("venv/python"), "paths": [here.join("lib")]});
    assert_eq!(settings.context_defaults["python"], python);
    let overrides = settings.overrides_of_drivers();
    let data = here.join("data");
    assert!(overrides.contains(&format!("doyen.binaries-dir={data:?}")));
    let (theirs, _) = Settings::load_with(None, &overrides).unwrap();
    assert_eq!(theirs.python, settings.python);
}

#[test]
fn all_bad_values_are_reported() {
    bad(
        "spark.jobserver {\n  port = eighty\n  max-jobs-per-context = 0\n}\n\
         custom-downing.stable-after = soon\nakka.http.server.parsing.max-content-length = 30 KB\n\
         doyen.engine = flink\nspark.context-settings = 5\nspark.jobserver.short-timeout = 0\n\
         doyen.allowed-origins = jobs.example.org\n",
        &[
            "site.conf:2:10: spark.jobserver.port: found `eighty`, expected a port, 0 to 65535",
            "site.conf:3:26: spark.jobserver.max-jobs-per-context: found `0`, expected a whole \
             number from 1 to 10000",
            "site.conf:9:33: spark.jobserver.short-timeout: found `0`, expected a duration above 0, \
             e.g. 20s, 500 ms, 1 minute; no unit: milliseconds",
            "site.conf:8:26: spark.context-settings: found `5`, expected an object",
            "site.conf:6:47: akka.http.server.parsing.max-content-length: found `30 KB`, expected \
             a size, e.g. 30m, 512k, 10 MB; no unit: bytes",
            "site.conf:5:31: custom-downing.stable-after: found `soon`, expected a duration above 0, \
             e.g. 20s, 500 ms, 1 minute; no unit: milliseconds",
            "site.conf:7:16: doyen.engine: found `flink`, expected one of spark, process",
            "site.conf:10:25: doyen.allowed-origins: found `jobs.example.org`, expected a list of \
             origins, e.g. [\"https://jobs.example.org\"]; `jobs.example.org` is not valid",
        ],
    );
}

#[test]
fn syntax_error_has_its_place() {
    bad(
        "spark {\n  master = \"x\n}",
        &["site.conf:2:12: unterminated string"],
    );
    bad(
        "a = ${b}\na = ${b}\nb = ${a}\nb = ${a}",
        &["site.conf:2:5: the substitution ${b} is part of a cycle"],
    );
    bad(
        "doyen.data-dir = ${NO_SUCH_VARIABLE_OF_DOYEN}",
        &[
            "site.conf:1:18: cannot resolve ${NO_SUCH_VARIABLE_OF_DOYEN}: no such key, default or \
             environment variable",
        ],
    );
    let error = Settings::load(Some(Path::new("/nonexistent/site.conf"))).unwrap_err();
    assert_eq!(
        error.to_string(),
        "/nonexistent/site.conf: cannot read /nonexistent/site.conf: No such file or directory \
         (os error 2)"
    );
}

#[test]
fn masters_are_checked() {
    let own = "akka.remote.netty.tcp { hostname = h1, port = 2552 }\n";
    bad(
        &format!("{own}spark.jobserver.ha.masters = [\"h1:2552\", \"h1:2552\"]"),
        &[
            "site.conf:2:1: spark.jobserver.ha.masters: h1:2552 is listed twice: every server needs \
           its own address",
        ],
    );
    bad(
        &format!("{own}spark.jobserver.ha.masters = [\"h1:2553\"]"),
        &[
            "site.conf:2:1: spark.jobserver.ha.masters: this server's own address h1:2552 is not \
           among h1:2553: set akka.remote.netty.tcp.hostname and akka.remote.netty.tcp.port to \
           one of them, spelled the same way, or add it",
        ],
    );
    bad(
        &format!("{own}spark.jobserver.ha.masters = [\"h1:2552\", \"h2:2552\"]"),
        &[
            "site.conf:2:1: spark.jobserver.ha.masters: the servers are on several hosts (h1, h2), \
             but records are in the embedded store and binaries are in local files, for one host \
             only: set `doyen.store = zookeeper` and `doyen.binaries-dir` to a folder that all of \
             them mount, or `doyen.binary-store` to hdfs, s3 or postgres, or run all servers on one \
             host",
        ],
    );
    bad(
        &format!(
            "{own}spark.jobserver.ha.masters = [\"h1:2552\", \"h2:2552\"]\ndoyen.store = zookeeper"
        ),
        &[
            "site.conf:2:1: spark.jobserver.ha.masters: the servers are on several hosts (h1, h2), \
             but binaries are in local files, for one host only: set `doyen.binaries-dir` to a \
             folder that all of them mount, or `doyen.binary-store` to hdfs, s3 or postgres, or run \
             all servers on one host",
        ],
    );
    let shared = "doyen { store = zookeeper, binaries-dir = /mnt/doyen }";
    let (settings, _) = good(&format!(
        "{own}spark.jobserver.ha.masters = [\"h1:2552\", \"h2:2552\"]\n{shared}"
    ));
    assert_eq!(settings.binaries_dir, Path::new("/mnt/doyen"));
    bad(
        "spark.jobserver.ha.masters = [\"h1:99999\"]",
        &[
            "site.conf:1:1: spark.jobserver.ha.masters: found `[\"h1:99999\"]`, expected a list of \
           HOST:PORT, e.g. [\"10.0.0.11:2552\"]; `h1:99999` is not valid",
        ],
    );
    bad(
        "akka.remote.netty.tcp.port = 0\nspark.jobserver.ha.masters = [\"127.0.0.1:2552\"]",
        &[
            "site.conf:1:30: akka.remote.netty.tcp.port: found `0`, expected the port of this \
           server in spark.jobserver.ha.masters",
        ],
    );
    let (settings, _) = good("spark.jobserver.ha.masters = \"127.0.0.1:2552, localhost:2553\"");
    assert_eq!(settings.cluster.seeds.len(), 2);
}

#[test]
fn conflicting_times_name_both_keys() {
    bad(
        "custom-downing.stable-after = 4s",
        &[
            "site.conf:1:31: 2 × doyen.times.unreachable-after (4000 ms) must be less than \
           custom-downing.stable-after (4000 ms)",
        ],
    );
    bad(
        "doyen.times { gateway-hold = 50 s }",
        &[
            "site.conf:1:30: doyen.times.operation-timeout (50000 ms) must be less than \
           akka.http.server.request-timeout (40000 ms)",
        ],
    );
    bad(
        "akka.http.server.idle-timeout = 30s",
        &[
            "site.conf:1:33: akka.http.server.idle-timeout: 30 s must exceed \
           akka.http.server.request-timeout, which is 40 s",
        ],
    );
    good("akka.http.server { idle-timeout = infinite, request-timeout = infinite }");
}

#[test]
fn unsupported_features_are_refused() {
    bad(
        "akka.http.server.ssl-encryption = on\naccess-control.provider = \
         org.example.Own\ndoyen.arbitration = gossip\n\
         akka.cluster.downing-provider-class = org.example.AutoDowning\n\
         doyen.store = postgres",
        &[
            "doyen.postgres.url: expected postgres://USER@HOST/DATABASE",
            "site.conf:3:21: doyen.arbitration: arbitration by gossip is not supported yet: set store",
            "site.conf:4:39: akka.cluster.downing-provider-class: \
             `org.example.AutoDowning` is not known: expected akka.downing.KeepOldestDowningProvider, \
             akka.cluster.sbr.SplitBrainResolverProvider, or nothing",
            "site.conf:2:27: access-control.provider: `org.example.Own` is not supported: expected \
             spark.jobserver.auth.ShiroAccessControl or spark.jobserver.auth.KeycloakAccessControl",
            "site.conf:1:35: akka.http.server.ssl-encryption: TLS needs both doyen.tls.certificate-file and \
             doyen.tls.key-file, or akka.http.server.keystore",
        ],
    );
    bad(
        "doyen.data-dir = \"~/x\"",
        &["site.conf:1:18: doyen.data-dir: found `~/x`: write ${HOME} instead of ~"],
    );
}

#[test]
fn unknown_keys_are_not_fatal() {
    let (_, report) = good(
        "spark.jobserver.prot = 1\nmy.own.thing = 2\ncustom-downing.down-removal-margin = 1s\n\
         akka.actor.provider = x\nakka.cluster.auto-down-unreachable-after = 20s\n\
         spark.jobserver.bind-address = 0.0.0.0\nspark.jobserver.job-bin-paths = /x\n",
    );
    let unknown: Vec<_> = report
        .unknown
        .iter()
        .map(|entry| (entry.key.as_str(), entry.hint.as_deref()))
        .collect();
    assert_eq!(
        unknown,
        [
            ("my.own.thing", None),
            ("spark.jobserver.prot", Some("spark.jobserver.port"))
        ]
    );
    let ignored: Vec<_> = report
        .without_effect
        .iter()
        .map(|entry| entry.key.as_str())
        .collect();
    assert_eq!(
        ignored,
        ["akka.actor.provider", "custom-downing.down-removal-margin"]
    );
    assert_eq!(report.not_built[0].key, "spark.jobserver.job-bin-paths");
    assert_eq!(report.notes.len(), 2);
    assert!(report.notes[1].starts_with("site.conf:6:32: spark.jobserver.bind-address: 0.0.0.0"));
    assert!(report.notes[0].contains("auto-down-unreachable-after: ignored"));
}

#[test]
fn ha_document_is_accepted() {
    let text = include_str!("testdata/ha-snippets.conf");
    let (settings, report) = good(text);
    let zookeeper = ZooKeeperOptions::new("localhost:2181", "jobserver/db");
    assert_eq!(settings.store, StoreKind::ZooKeeper(zookeeper));
    let said = "spark.jobserver.zookeeperdao.connection-string: not set: localhost:2181 is used";
    assert!(report.notes.iter().any(|note| note == said), "{report:?}");
    assert_eq!(settings.cache_dir, Path::new("/tmp/spark-jobserver"));
    assert_eq!(settings.cluster.seeds.len(), 2);
    let hdfs = HdfsOptions::new("hdfs://10.0.0.5:9000/spark-jobserver/binaries");
    assert_eq!(settings.binaries, BinaryKind::Hdfs(hdfs));
    assert!(report.unknown.is_empty() && report.without_effect.is_empty());
}

#[test]
fn ha_document_placeholders_are_named() {
    let (_, report) = inspected(include_str!("testdata/ha-snippets-placeholders.conf"));
    let messages: Vec<_> = report
        .errors
        .iter()
        .map(|entry| entry.message.as_str())
        .collect();
    assert_eq!(
        messages,
        [
            "found `[\"<jobserver1-ip>:<jobserver1-akka-port>\",\"<jobserver2-ip>:…`, expected \
             HOST:PORT; `<jobserver1-ip>:<jobserver1-akka-port>` is a placeholder of the \
             documentation: write the real one",
            "`hdfs://<hadoop-ip>:<hadoop-port>/spark-jobserver/binaries` is not an HDFS folder (it \
             has a placeholder of the documentation): write e.g. hdfs://namenode:8020/doyen",
        ]
    );
}

#[test]
fn the_complete_example_is_understood() {
    let (_, report) = inspected(include_str!("testdata/ha-complete.conf"));
    let keys: Vec<_> = report
        .errors
        .iter()
        .filter_map(|entry| entry.key.as_deref())
        .collect();
    assert_eq!(keys, [""; 0], "cluster mode is accepted");
    assert!(report.unknown.is_empty(), "{:?}", report.unknown);
}

#[test]
fn stray_brace_hides_nothing() {
    bad(
        "spark { master = x } }\nspark.jobserver.ha.masters = [\"a:1\", \"b:1\"]",
        &["site.conf:1:22: this `}` closes nothing: remove it, or add its opening bracket"],
    );
}

#[test]
fn substitutions_see_defaults_and_system_properties() {
    let (settings, _) = good(
        "spark.jobserver.context-deletion-timeout = ${spark.jobserver.short-timeout}\n\
         spark.jobserver.port = ${spark.jobserver.port}\n\
         doyen.cluster-name = ${akka.cluster.singleton.role}\n\
         doyen.data-dir = ${user.home}${file.separator}doyen\n\
         spark.context-settings.python.paths += /lib\n\
         spark.context-settings.memory-per-node = 512m",
    );
    assert_eq!(
        settings.jobs.context_deletion_timeout,
        Duration::from_secs(3)
    );
    assert_eq!(
        (settings.http.port, &*settings.cluster.name),
        (8090, "supervisor")
    );
    assert_eq!(
        settings.data_dir,
        std::env::home_dir().unwrap().join("doyen")
    );
    assert_eq!(
        settings.context_defaults["python"]["paths"],
        serde_json::json!(["/lib"])
    );
    assert!(
        settings.environment.contains_key("user.home"),
        "drivers get it"
    );
    assert!(settings.is_set("spark.context-settings.memory-per-node"));
    assert!(!settings.is_set("spark.context-settings.num-cpu-cores"));
    assert!(!settings.is_set("spark.jobserver.short-timeout"));
}

#[test]
fn protection_refused_in_every_spelling() {
    for text in [
        "shiro.authentication = on",
        "shiro { authentication = true, config.path = /etc/shiro.ini }",
        "shiro.authentication = ON",
        "shiro.authentification = on",
        "\"shiro.authentication\" = yes",
        "spark { shiro.authentication = on }",
        "authentication.provider = spark.jobserver.auth.ShiroAuthenticator",
        "access-control.provider = org.example.Own",
        "access_control.provider = org.example.Own",
        "access-control.class = spark.jobserver.auth.KeycloakAccessControl",
        "access-control = on",
        "shiro.use-as-proxy-user = on",
        "doyen.tokenfile = /etc/doyen/tokens",
        "doyen.acess.oidc.issuer = x",
        "spark.jobserver.access-control.provider = org.example.Own",
        "spray.can.server.ssl-encryption = on\nakka.http.server.ssl-encryption = off",
        "akka.http.ssl-encryption = on",
        "akka.remote.enabled-transports = [akka.remote.netty.ssl]",
    ] {
        let errors = inspected(text).1.errors;
        assert_eq!(errors.len(), 1, "{text}: {errors:?}");
        assert!(errors[0].message.contains("not supported"), "{text}");
        assert!(
            errors[0]
                .place
                .as_ref()
                .unwrap()
                .starts_with("site.conf:1:")
        );
    }
    let (_, report) = good(
        "shiro { authentication = off, authentication-timeout = 10 s, use-as-proxy-user = off }\n\
         spray.can.server.ssl-encryption = off\n\
         access-control { provider = spark.jobserver.auth.AllowAllAccessControl, auth-timeout = 1s }\n\
         spark.context-settings.hadoop.authentication.provider = own",
    );
    assert_eq!(report.unknown, []);
}

#[test]
fn spray_keys_are_fallbacks() {
    let (settings, report) = good(
        "spray.can.server { parsing.max-content-length = 90m, idle-timeout = 210 s, \
         request-timeout = 200 s }\nakka.http.server.request-timeout = 100 s",
    );
    assert_eq!(settings.http.max_content_length, 90 << 20);
    assert_eq!(settings.http.idle_timeout, Duration::from_secs(210));
    assert_eq!(settings.http.request_timeout, Duration::from_secs(100));
    let ignored: Vec<_> = report.without_effect.iter().map(|row| &row.key).collect();
    assert_eq!(ignored, ["spray.can.server.request-timeout"]);
    assert_eq!((report.unknown.len(), report.notes.len()), (0, 2));
}

#[test]
fn quoted_dotted_key_is_unknown() {
    let (settings, report) = good(r#"{"spark.jobserver.port": 9000}"#);
    assert_eq!(settings.http.port, 8090);
    assert_eq!(report.unknown[0].key, "\"spark.jobserver.port\"");
    assert_eq!(
        report.unknown[0].hint.as_deref(),
        Some("spark.jobserver.port")
    );
}
