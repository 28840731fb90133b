//! The program as its users meet it: verbs, exit codes, what is printed where.

use serde_json::Value;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

fn doyen(words: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_doyen"))
        .args(words)
        .env("COLUMNS", "80")
        .env_remove("DOYEN_LOG")
        .output()
        .expect("the program starts")
}

fn out(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn err(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn testdata(name: &str) -> String {
    let folder: PathBuf = [env!("CARGO_MANIFEST_DIR"), "crates/config/src/testdata"]
        .iter()
        .collect();
    folder.join(name).display().to_string()
}

fn written(folder: &Path, text: &str) -> String {
    let file = folder.join("site.conf");
    std::fs::write(&file, text).expect("a temporary file");
    file.display().to_string()
}

#[test]
fn exit_codes_of_usage_and_help() {
    for words in [&["serve"][..], &["server", "--port", "1"], &["config"], &[]] {
        let output = doyen(words);
        assert_eq!(output.status.code(), Some(2), "{words:?}: {}", err(&output));
    }
    for verb in [
        "",
        "server",
        "driver",
        "store",
        "members",
        "leave",
        "drain",
        "config",
        "config check",
        "config keys",
        "version",
    ] {
        let mut words: Vec<&str> = verb.split_whitespace().collect();
        words.push("--help");
        let output = doyen(&words);
        assert_eq!(output.status.code(), Some(0), "{words:?}");
        assert!(out(&output).contains("Examples:"), "{words:?}");
        // clap wraps everything but the line of usage.
        let wrapped = out(&output);
        let wrapped = wrapped.lines().filter(|line| !line.starts_with("Usage:"));
        let wide = wrapped.map(|line| line.chars().count()).max();
        assert!(wide <= Some(100), "{words:?} is {wide:?} columns wide");
    }
    assert!(!out(&doyen(&["--help"])).contains("keeper"));
}

#[test]
fn the_version_is_text_or_json() {
    let text = out(&doyen(&["version"]));
    assert_eq!(text.trim(), format!("doyen {}", env!("CARGO_PKG_VERSION")));
    let json: Value = serde_json::from_str(&out(&doyen(&["version", "--json"]))).expect("JSON");
    assert_eq!(json["version"], env!("CARGO_PKG_VERSION"));
}

#[test]
fn ha_snippets_are_printed_in_full() {
    let file = testdata("ha-snippets.conf");
    let output = doyen(&["config", "check", "--config", &file]);
    let text = out(&output);
    assert_eq!(output.status.code(), Some(0), "{text}");
    let words: Vec<Vec<&str>> = text
        .lines()
        .map(|l| l.split_whitespace().collect())
        .collect();
    for (key, place) in [
        ("akka.cluster.auto-down-unreachable-after", "16:35"),
        ("akka.remote.netty.tcp.hostname", "26:36"),
        ("spark.jobserver.daorootdir", "4:18"),
        ("spark.jobserver.ha.masters", "22:5"),
    ] {
        let row = words.iter().find(|row| row.first() == Some(&key));
        assert_eq!(
            row.and_then(|row| row.last()),
            Some(&place),
            "{key} in\n{text}"
        );
    }
    assert!(text.contains("HDFS is unreachable now"), "{text}");
}

#[test]
fn unsupported_feature_exits_with_2() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let class = "spark.jobserver.binarydao.class = com.example.OwnBinaryDAO";
    let file = written(folder.path(), class);
    let output = doyen(&["server", "--config", &file]);
    assert_eq!(output.status.code(), Some(2));
    let said = err(&output);
    for part in ["binarydao.class", "OwnBinaryDAO", ":1:35:"] {
        assert!(said.contains(part), "{part} in\n{said}");
    }
}

#[test]
fn json_check_is_one_line() {
    let file = testdata("ha-complete.conf");
    // Only root may create the folder that the file names.
    let folder = tempfile::tempdir().expect("a temporary folder");
    let own = format!("--set=spark.jobserver.daorootdir={:?}", folder.path());
    let output = doyen(&["config", "check", "--config", &file, &own, "--json"]);
    assert_eq!(output.status.code(), Some(0));
    assert_eq!(out(&output).lines().count(), 1);
    let json: Value = serde_json::from_str(&out(&output)).expect("JSON");
    assert_eq!(json["ok"], true);
    assert_eq!(json["errors"].as_array().map(Vec::len), Some(0));
    let port = json["understood"]
        .as_array()
        .and_then(|rows| rows.iter().find(|row| row["key"] == "spark.jobserver.port"));
    assert_eq!(
        port.map(|row| &row["source"]["from"]),
        Some(&"default".into())
    );
}

#[test]
fn a_good_configuration_exits_with_0() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = written(
        folder.path(),
        "spark.jobserver.port = 9000\nspark.jobserver.prot = 1",
    );
    let output = doyen(&["config", "check", "--config", &file]);
    assert_eq!(output.status.code(), Some(0), "{}", out(&output));
    assert!(
        out(&output).contains("spark.jobserver.port?"),
        "{}",
        out(&output)
    );
    assert!(out(&output).contains("A server starts with this configuration."));
}

#[test]
fn pathological_file_does_not_crash() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    for text in [
        "[".repeat(100_000),
        "a = ${b}\na = ${b}\nb = ${a}\nb = ${a}".to_owned(),
    ] {
        let file = written(folder.path(), &text);
        for words in [
            &["config", "check", "--config", &file][..],
            &["server", "--config", &file],
        ] {
            assert_eq!(doyen(words).status.code(), Some(2));
        }
    }
}

#[test]
fn every_key_can_be_listed() {
    let json: Value =
        serde_json::from_str(&out(&doyen(&["config", "keys", "--json"]))).expect("JSON");
    let rows = json.as_array().expect("a list");
    assert!(
        rows.iter()
            .any(|row| row["key"] == "spark.jobserver.port" && row["default"] == "8090")
    );
    let text = out(&doyen(&["config", "keys"]));
    for row in rows {
        assert!(text.contains(row["key"].as_str().expect("a key")), "{row}");
    }
}

#[test]
fn invalid_filter_exits_with_2() {
    let output = Command::new(env!("CARGO_BIN_EXE_doyen"))
        .args(["version"])
        .env("DOYEN_LOG", "doyen=loudly")
        .output()
        .expect("the program starts");
    assert_eq!(output.status.code(), Some(2));
    assert!(
        err(&output).contains("DOYEN_LOG: found `doyen=loudly`"),
        "{}",
        err(&output)
    );
}

#[test]
fn driver_rotates_its_full_log() {
    const FULL: u64 = 4 * 1024 * 1024;
    let folder = tempfile::tempdir().expect("a temporary folder");
    let log = folder.path().join("driver.log");
    let file = File::options().create(true).append(true).open(&log);
    let file = file.expect("a log");
    file.set_len(FULL).expect("a full log");
    let line = "driver --set spark.jobserver.prot=1 --data-dir /no/folder --context no/id --intent 1 \
                --cluster k --incarnation 00000000000000ff --server a:1";
    let status = Command::new(env!("CARGO_BIN_EXE_doyen"))
        .args(line.split(' ').filter(|word| !word.is_empty()))
        .stdin(Stdio::null())
        .stderr(file)
        .status();
    assert_eq!(status.expect("the program starts").code(), Some(1));
    let old = std::fs::metadata(folder.path().join("driver.log.1"));
    assert!(old.expect("what was set aside").len() >= FULL);
    let new = std::fs::read_to_string(&log).expect("a new log");
    assert!(new.contains("unknown key"), "{new}");
}
