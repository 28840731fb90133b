//! The JSON of every message, as the Scala and Python sources read it.

use super::*;
use serde_json::{Value, json};

#[track_caller]
fn check(message: &impl Serialize, expected: &Value) {
    assert_eq!(line(message), format!("{expected}\n"));
}

fn attempt() -> Attempt {
    Attempt {
        job: JobId::new("j"),
        attempt: "2".to_owned(),
    }
}

fn code(name: &str) -> CodeFile {
    CodeFile {
        name: name.to_owned(),
        path: Path::new("/copies").join(name),
    }
}

#[test]
fn short_commands() {
    let job = &JobId::new("j");
    let drop = &BTreeSet::from(["a".to_owned()]);
    let package = Path::new("/p.zip");
    let connect = ConnectSetup {
        jar: None,
        python: "py".to_owned(),
        remedy: "r".to_owned(),
    };
    for (command, expected) in [
        (Command::Kill { job }, r#"{"command":"kill","job":"j"}"#),
        (Command::Cancel { job }, r#"{"command":"cancel","job":"j"}"#),
        (Command::Piece { job }, r#"{"command":"piece","job":"j"}"#),
        (
            Command::EndStatement { job },
            r#"{"command":"end-statement","job":"j"}"#,
        ),
        (
            Command::CloseSession { session: 1 },
            r#"{"command":"close-session","session":1}"#,
        ),
        (
            Command::Open {
                process: 1,
                log: "/log".as_ref(),
            },
            r#"{"command":"open","process":1,"log":"/log"}"#,
        ),
        (
            Command::Close { process: 1 },
            r#"{"command":"close","process":1}"#,
        ),
        (
            Command::Retire { package },
            r#"{"command":"retire","package":"/p.zip"}"#,
        ),
        (
            Command::Adopt {
                context_config: "{}",
                warehouse: None,
            },
            r#"{"command":"adopt","context_config":"{}"}"#,
        ),
        (
            Command::Inspect { drop },
            r#"{"command":"inspect","drop":["a"]}"#,
        ),
        (
            Command::Connect(&connect),
            r#"{"command":"connect","jar":null,"python":"py","remedy":"r"}"#,
        ),
        (Command::Stop, r#"{"command":"stop"}"#),
    ] {
        check(&command, &serde_json::from_str(expected).unwrap());
    }
}

#[test]
fn a_job() {
    let task = JobTask {
        attempt: attempt(),
        main_class: "a.B",
        jars: vec![code("a")],
        packages: Vec::new(),
        config: Path::new("/config"),
        result: Path::new("/result"),
        result_bytes_max: 9,
        context_config: None,
    };
    let expected = json!({
        "command": "run", "job": "j", "attempt": "2", "main_class": "a.B",
        "jars": [{"name": "a", "path": "/copies/a"}], "packages": [],
        "config": "/config", "result": "/result", "result_bytes_max": 9, "context_config": null,
    });
    check(&Command::RunJob(task), &expected);
}

#[test]
fn a_query() {
    let task = QueryTask {
        attempt: attempt(),
        main_class: "doyen:sql",
        config: Path::new("/config"),
        result: Path::new("/result"),
        piece: Path::new("/rows"),
        piece_bytes_max: 8,
        bytes_max: 9,
        too_large: "large".to_owned(),
        user: "ann",
    };
    let expected = json!({
        "command": "run", "job": "j", "attempt": "2", "main_class": "doyen:sql",
        "config": "/config", "result": "/result", "piece": "/rows",
        "piece_bytes_max": 8, "bytes_max": 9, "too_large": "large", "user": "ann",
    });
    check(&Command::RunQuery(task), &expected);
}

#[test]
fn application_in_shared_context() {
    let task = SharedTask {
        application: true,
        attempt: attempt(),
        main_class: "a.py".to_owned(),
        class: None,
        script: Some(code("a.py")),
        args: vec!["x".to_owned()],
        env: [("DAY".to_owned(), "2".to_owned())].into(),
        grace_ms: 8,
        supervised: true,
        conf: [("k".to_owned(), "v".to_owned())].into(),
        jars: Vec::new(),
        packages: Vec::new(),
        files: vec![DataFile {
            name: "f".to_owned(),
            source: DataSource::Path("/f".into()),
            alias: None,
        }],
        archives: vec![DataFile {
            name: "z".to_owned(),
            source: DataSource::Uri("hdfs:/z".to_owned()),
            alias: Some("y".to_owned()),
        }],
        project: None,
        work: "/work".into(),
        result: "/result".into(),
        result_bytes_max: 9,
    };
    let expected = json!({
        "command": "run", "application": true, "job": "j", "attempt": "2", "main_class": "a.py",
        "class": null, "script": {"name": "a.py", "path": "/copies/a.py"},
        "env": {"DAY": "2"}, "grace_ms": 8, "supervised": true,
        "args": ["x"], "conf": {"k": "v"}, "jars": [], "packages": [],
        "files": [{"name": "f", "path": "/f", "alias": null}],
        "archives": [{"name": "z", "uri": "hdfs:/z", "alias": "y"}],
        "work": "/work", "result": "/result", "result_bytes_max": 9,
    });
    check(&Command::RunShared(Box::new(task)), &expected);
}

#[test]
fn an_application_in_a_placed_jvm() {
    let task = PlacedTask {
        login: None,
        job: &JobId::new("j"),
        located: &ApplicationFiles::default(),
        class: Some("a.B"),
        args: &[],
        env: &Properties::new(),
        grace_ms: 8,
        supervised: true,
        is_python: false,
        python: "py",
        python_is_chosen: true,
        pyspark: "/lib".into(),
        fetch: &[],
        project_names: &[],
        warnings: &[],
        report: Path::new("/report"),
        result: Path::new("/result"),
    };
    let expected = json!({
        "command": "run", "job": "j", "class": "a.B", "args": [], "env": {}, "grace_ms": 8,
        "file": "", "jars": [], "py_files": [], "files": [], "archives": [], "links": [],
        "is_python": false, "python": "py", "python_is_chosen": true, "pyspark": "/lib",
        "warnings": [], "report": "/report", "result": "/result", "supervised": true,
    });
    check(&Command::RunPlaced(task), &expected);
}

#[test]
fn a_statement() {
    for (action, name) in [(CodeAction::Run, "run"), (CodeAction::Complete, "complete")] {
        let task = StatementTask {
            job: &JobId::new("j"),
            session: 1,
            attached: true,
            action,
            kind: Kind::PySpark,
            code: "1",
            rows_max: 7,
            exact: false,
            printed_max: 8,
            project: None,
            result: Path::new("/result"),
            result_bytes_max: 9,
        };
        let expected = json!({
            "command": "statement", "job": "j", "session": 1, "attached": true, "action": name,
            "kind": "pyspark", "code": "1", "rows_max": 7, "exact": false, "printed_max": 8,
            "result": "/result", "result_bytes_max": 9,
        });
        check(&Command::Statement(task), &expected);
    }
}

#[test]
fn the_start_of_a_jvm() {
    let expected = json!({
        "name": "", "application": false, "spare": false, "tag": null, "settings": "",
        "context_config": "", "explicit": [], "late_conf": {}, "defaults": {},
        "default_master": null, "class_path": [], "files": {}, "factory": null,
        "factory_is_default": false, "job_api_missing": null, "hive": null, "keeps_caches": false,
        "hive_is_default": false, "has_logins": false,
        "restarts": false, "adjustments": [], "temporary": "",
        "packages": "", "work": "", "link_folder": null, "program": null, "data_files": null,
        "warehouse": null, "named_timeout_ms": 0, "result_bytes_max": 0,
    });
    check(&Start::default(), &expected);
    let agent = AgentSetup {
        login: None,
        is_python: true,
        grace_ms: 8,
        supervised: true,
        terminated: Path::new("/terminated"),
        archives: &[],
        fetch: &[],
        env: &Properties::new(),
        proxies_ui: false,
        report: Path::new("/report"),
        warnings: &[],
        settings: &Properties::new(),
        python_site: Some(Path::new("/site.zip")),
    };
    check(
        &agent,
        &json!({
            "report": "/report", "warnings": [], "settings": {}, "env": {},
            "python_site": "/site.zip", "supervised": true,
            "is_python": true, "grace_ms": 8, "terminated": "/terminated", "archives": [],
        }),
    );
}

#[test]
fn messages_to_the_fork_server() {
    let setup = ForkServerSetup {
        spark_home: Path::new("/spark"),
        spark_version: "4",
        lock_fd: 5,
    };
    check(
        &setup,
        &json!({"spark_home": "/spark", "spark_version": "4", "lock_fd": 5}),
    );
    let fork = Fork {
        process: 1,
        port: 2,
        secret: "s",
        input: "/i".into(),
        output: "/o".into(),
        events: "/e".into(),
        environment: [("K", "v".to_owned())].into(),
        context_config: "{}",
        warning: None,
    };
    let expected = json!({
        "process": 1, "port": 2, "secret": "s", "input": "/i", "output": "/o", "events": "/e",
        "environment": {"K": "v"}, "context_config": "{}", "warning": null,
    });
    check(&fork, &expected);
}
