//! `doyen-sim --config site.conf`.

use super::Machine;
use doyen::config::Settings;
use doyen_core::config::Config;
use doyen_sim::schedule::model::{Schedule, StoreProfile};
use doyen_sim::schedule::{format, settings};
use serde_json::{Value, json};

const PASSWORD: &str = "correct-horse";

/// Three servers, and nothing that this machine has: no keystore, keytab, login file or account.
const SITE: &str = r#"
spark.jobserver.ha.masters = ["a.invalid:2552", "b.invalid:2552", "c.invalid:2552"]
spark.jobserver.binarydao.dir = "hdfs://nameservice/doyen"
akka.http.server { ssl-encryption = on, keystore = /nowhere/site.p12, keystorePW = correct-horse }
custom-downing.stable-after = 9s
doyen {
  store = zookeeper
  zookeeper.login-file = /nowhere/login
  binary-store = hdfs
  hdfs { kerberos-principal = "doyen@EXAMPLE.ORG", kerberos-keytab = /nowhere/keytab }
  token-file = /nowhere/tokens
}
"#;

fn generated(machine: &Machine, options: &str) -> Schedule {
    let line = format!("doyen-sim replay 5 --config site.conf --print {options}");
    format::read("seed", &machine.shell(&line).expect(0, &[]).stdout).unwrap()
}

#[test]
fn needs_no_files_leaks_no_secret() {
    let machine = Machine::with_config(SITE);
    let check = machine.shell("\"$DOYEN_BIN\" config check --config site.conf");
    assert_eq!(check.code, 2, "the host checks must fail here");
    let taken = ["3 servers, store zookeeper", "stable-after = \"9s\""];
    let line = "doyen-sim run --config site.conf --seeds 0..1 --report out";
    let run = machine.shell(line).expect(0, &taken);
    assert_eq!(
        machine.summary("out")["run"]["config"],
        json!({"servers": 3, "store": "zookeeper", "stable-after": "9s", "unreachable-after": "3.6s"})
    );
    let report = machine.shell("cat out/*.*").stdout;
    for text in [PASSWORD, "nowhere", "invalid"] {
        assert!(!format!("{report}{run:?}").contains(text), "{text}");
    }
    let schedule = generated(&machine, "");
    assert_eq!(schedule.servers.len(), 3);
    assert_eq!(schedule.store, StoreProfile::Zookeeper);
}

#[test]
fn times_and_strategy_reach_core() {
    let machine = Machine::with_config("");
    let check = machine.shell("\"$DOYEN_BIN\" config check --json").stdout;
    let check: Value = serde_json::from_str(&check).unwrap();
    // Every default time of the cluster is changed by another amount, so that no two can be swapped.
    let mut text = "akka.cluster.split-brain-resolver {\n  active-strategy = static-quorum\n  \
        static-quorum.quorum-size = 2\n}\n\
        spark.jobserver.ha.masters = [\"127.0.0.1:2552\", \"127.0.0.1:2553\", \"127.0.0.1:2554\"]\n\
        custom-downing.oldest-auto-downing.down-if-alone = off\n\
        spark.jobserver.max-jobs-per-context = 3\ndoyen.max-queued-jobs-per-context = 2\n\
        doyen.access.stored-tokens = on\n"
        .to_owned();
    for (index, row) in (1..).zip(check["understood"].as_array().unwrap()) {
        let key = row["key"].as_str().unwrap();
        let value = row["value"].as_str().unwrap();
        let time = doyen::config::duration(value);
        if let Some(time) = time.filter(|_| value.ends_with('s') || value.ends_with(" h")) {
            let change = 1 + index % 47;
            // The cleanup's periods have their defaults as maximum.
            let millis = match key.strip_prefix("doyen.times.cleanup-") {
                Some("interval" | "grace") => time.as_millis() - change,
                _ => time.as_millis() + change,
            };
            text.push_str(&format!("{key} = {millis}ms\n"));
        }
    }
    machine.write("site.conf", &text);
    let (server, _) = Settings::load(Some(&machine.0.path().join("site.conf"))).unwrap();
    let schedule = generated(&machine, "");
    assert!(schedule.settings.len() >= 34, "{:?}", schedule.settings);
    let simulated = settings::config_of(&schedule, None).unwrap();
    assert_eq!(
        simulated.strategy().to_string(),
        "static-quorum (quorum-size 2)"
    );
    let expected = Config {
        seeds: simulated.get().seeds.clone(),
        version: String::new(),
        ..server.core.get().clone()
    };
    assert_eq!(*simulated.get(), expected);
}

#[test]
fn file_overrides_the_suite() {
    let machine = Machine::with_config("spark.jobserver.dao-cleanup-after = 30d\n");
    let suite = "[profile]\nservers = { min = 3, max = 3 }\nseed-list = [\"s3\"]\n\
        settings = { stable-after = \"30s\", held-max = 2 }\n";
    machine.write("suite.toml", suite);
    let schedule = generated(&machine, "--suite suite.toml");
    assert_eq!(schedule.servers.len(), 1);
    assert_eq!(
        json!(schedule.settings),
        json!({"held-max": 2, "cleanup-after": "360000s"})
    );
    let expected = [
        "replaces the suite's setting stable-after",
        "is simulated as",
    ];
    let line = "doyen-sim replay 5 --config site.conf --suite suite.toml --print";
    machine.shell(line).expect(0, &expected);
}

#[test]
fn saved_schedule_needs_no_file() {
    let first = Machine::with_config(SITE);
    let trace = |machine: &Machine, what: &str| {
        let replay = machine.shell(&format!("doyen-sim replay {what} --json"));
        serde_json::from_str::<Value>(&replay.expect(0, &[]).stdout).unwrap()["trace"].take()
    };
    let second = Machine::with_config("");
    second.write("saved.toml", format::write(&generated(&first, "")).unwrap());
    assert_eq!(
        trace(&first, "5 --config site.conf"),
        trace(&second, "saved.toml")
    );
    let line = "doyen-sim replay saved.toml --config site.conf";
    second.shell(line).expect(3, &["leave out --config"]);
}

#[test]
fn refusal_matches_the_servers() {
    for text in [
        "custom-downing.stable-after = 1s",
        "custom-downing { stable-after = soon }",
        "custom-downing {",
        "doyen.store = zookeeper\nspark.jobserver.zookeeperdao.connection-string = nohost",
        "spark.jobserver.ha.masters = [\"b:2552\"]\nakka.remote.netty.tcp.hostname = a",
        "akka.http.server.keystorePW = ${SITE_PASSWORD}",
    ] {
        let machine = Machine::with_config(text);
        let errors = Settings::load(Some(&machine.0.path().join("site.conf"))).unwrap_err();
        for verb in ["run", "replay 1", "shrink 1", "explain 1"] {
            let line = format!("doyen-sim {verb} --config site.conf");
            machine.shell(&line).expect(3, &[&errors.0[0].message]);
        }
    }
}

#[test]
fn windows_encoding_and_misspelt_key() {
    let text = "\u{feff}custom-downing.stable-after = 30s\r\ndoyen.times.hung-afer = 9s\r\n";
    let machine = Machine::with_config(text);
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    machine.write("-my site.conf", utf16);
    let expected = [
        "stable-after = \"30s\"",
        "did you mean doyen.times.hung-after?",
    ];
    for file in ["site.conf", "'-my site.conf'", "/dev/stdin < site.conf"] {
        let line = format!("doyen-sim replay 1 --print --config={file}");
        machine.shell(&line).expect(0, &expected);
    }
}

#[test]
fn doyen_is_found_or_explained() {
    let machine = Machine::with_config("");
    let copy =
        "mkdir bin path; cp \"$(command -v doyen-sim)\" bin; ln -s \"$DOYEN_BIN\" path/doyen";
    machine.shell(copy).expect(0, &[]);
    let replay = |variables: &str| {
        let command = "bin/doyen-sim replay 1 --print --config site.conf";
        machine.shell(&format!("DOYEN_BIN= PATH=none {variables} {command}"))
    };
    replay("").expect(3, &["cannot run `doyen`", "DOYEN_BIN"]);
    replay("DOYEN_BIN=/bin/false").expect(3, &["gave no settings", "of this release"]);
    replay("PATH=path").expect(0, &["1 server"]);
    machine.shell("mv path/doyen bin").expect(0, &[]);
    replay("").expect(0, &["1 server"]);
}

#[test]
fn different_configurations_are_not_merged() {
    let machine = Machine::with_config("");
    machine.write("other.conf", "custom-downing.stable-after = 30s");
    for (index, config) in [
        (1, "--config site.conf"),
        (2, "--config other.conf"),
        (3, ""),
    ] {
        let line =
            format!("doyen-sim run --seeds 0..1 --shard {index}/3 --report s{index} {config}");
        machine.shell(&line).expect(0, &[]);
    }
    let differences = [
        "s2 (shard 2/3) has another configuration (stable-after is \"30s\", not the default)",
        "s3 (shard 3/3) has another configuration (only one of them ran with --config)",
    ];
    machine
        .shell("doyen-sim merge s1 s2 s3")
        .expect(3, &differences);
}

#[test]
fn variant_edits_the_first_file() {
    let two = "spark.jobserver.ha.masters = [\"127.0.0.1:2552\", \"127.0.0.1:2553\"]\n";
    let machine = Machine::with_config(&format!("{two}custom-downing.stable-after = 300s"));
    machine.write(
        "fast.conf",
        format!("{two}custom-downing.stable-after = 9s"),
    );
    let line = "doyen-sim compare --config site.conf --config fast.conf \
        --variant stable-after=9s --seeds 81..82 --report out";
    machine.shell(line).expect(0, &[]);
    let variants = &machine.summary("out")["variants"];
    let downed = |index: usize| variants[index]["measures"]["downed"]["total"].as_f64();
    assert_eq!([0, 1, 2].map(downed), [0.0, 1.0, 1.0].map(Some));
    assert_eq!(variants[1]["measures"], variants[2]["measures"]);
    machine.write("one.conf", "");
    let line = "doyen-sim compare --config site.conf --config one.conf";
    machine
        .shell(line)
        .expect(3, &["choose a size with `--servers`"]);
}
