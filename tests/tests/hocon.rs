//! Differential tests: a text means to Doyen what it means to `com.typesafe:config` 1.4.1, which
//! spark-jobserver uses, or Doyen refuses it with place and cause.
//!
//! `DOYEN_HOCON_SEEDS=A..B` chooses other documents.

mod generate;

use doyen::config::{parse_file, parse_untrusted};
use doyen_tests::program::root;
use doyen_tests::services::jars::{self, Jar};
use doyen_tests::services::java_program;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const LIBRARY: Jar = Jar {
    path: "com/typesafe/config/1.4.1/config-1.4.1.jar",
    sha256: "4c0aa7e223c75c8840c41fc183d4cd3118140a1ee503e3e08ce66ed2794c948f",
};

/// What Doyen refuses on purpose, although the library reads it.
const STRICTER: [&str; 5] = [
    // The library drops the `x` of `[1] x`, and takes `{0 = a}` for a list.
    "cannot be joined",
    // The library drops an optional substitution that is part of a cycle.
    "is part of a cycle",
    "`include` is not allowed here",
    "carriage return alone",
    "half of a surrogate pair",
];

type Answer = Result<Value, String>;

/// The library's answer for each input.
fn library(mode: &str, files: &[PathBuf]) -> Vec<Answer> {
    let jars = jars::fetch(&[LIBRARY], &mut |_| ()).unwrap();
    let output = Command::new(java_program())
        .args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"])
        .args([&jars[0], &root().join("tests/tests/hocon/Reference.java")])
        .arg(mode)
        .args(files)
        .output()
        .unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    let answer = |line: &str| match line.strip_prefix('!') {
        Some(error) => Err(error.to_owned()),
        None => Ok(serde_json::from_str(line).unwrap()),
    };
    let lines = String::from_utf8(output.stdout).unwrap();
    lines.lines().map(answer).collect()
}

/// Numbers in the form of `Reference.java`, which is exact.
fn comparable(value: Value) -> Value {
    match value {
        Value::Number(number) if number.is_i64() => format!("#{number}").into(),
        // The library has no integers beyond `long`.
        Value::Number(number) if number.is_u64() => number.to_string().into(),
        Value::Number(number) => match number.as_f64().unwrap() {
            whole if whole.fract() == 0.0 && whole.abs() < 2_f64.powi(63) => {
                format!("#{:.0}", whole + 0.0).into()
            }
            double => format!("#bits{:x}", double.to_bits()).into(),
        },
        Value::Array(items) => items.into_iter().map(comparable).collect(),
        Value::Object(fields) => {
            let field = |(key, value)| (key, comparable(value));
            Value::Object(fields.into_iter().map(field).collect())
        }
        other => other,
    }
}

/// How two answers relate, or `None` if they must not differ like this.
fn verdict(ours: &Answer, theirs: &Answer, has_substitutions: bool) -> Option<&'static str> {
    let has = |error: &str, parts: &[&str]| parts.iter().any(|part| error.contains(part));
    let has_place = |error: &str| error.starts_with(|c: char| c.is_ascii_digit());
    match (ours, theirs) {
        (Ok(ours), Ok(theirs)) if ours == theirs => Some("same value"),
        // Doyen keeps the text of a number that is too large for a double.
        (Ok(_), Ok(theirs)) => has(
            &theirs.to_string(),
            &["7ff0000000000000", "fff0000000000000"],
        )
        .then_some("infinite"),
        (Err(error), _) if !has_place(error) => None,
        (Err(_), Err(_)) => Some("both refuse"),
        (Err(error), Ok(_)) => has(error, &STRICTER).then_some("only Doyen refuses"),
        (Ok(_), Err(error)) if has(error, &["$Parse", "$BadPath"]) => None,
        // Doyen does not evaluate a value that a later one hides, and sees fewer cycles.
        (Ok(_), Err(error)) => (has_substitutions || error.contains("$WrongType"))
            .then_some("only the library refuses"),
    }
}

#[needs(Jdk)]
#[test]
fn generated_documents_agree() {
    let seeds = std::env::var("DOYEN_HOCON_SEEDS").unwrap_or_else(|_| "0..6000".to_owned());
    let (first, end) = seeds.split_once("..").unwrap();
    let seeds = first.parse::<u64>().unwrap()..end.parse().unwrap();
    let texts: Vec<String> = seeds.clone().map(generate::document).collect();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, texts.join("\0")).unwrap();
    let answers = library("texts", &[file.path().to_owned()]);
    assert_eq!(answers.len(), texts.len());
    let mut counts = BTreeMap::new();
    let mut differences = Vec::new();
    for ((seed, text), theirs) in seeds.zip(&texts).zip(answers) {
        let ours = parse_untrusted(text).map(comparable);
        let ours = ours.map_err(|error| error.to_string());
        match verdict(&ours, &theirs, text.contains("${") || text.contains("+=")) {
            Some(verdict) => *counts.entry(verdict).or_insert(0) += 1,
            None => {
                let [ours, theirs] =
                    [ours, theirs].map(|it| it.map_or_else(|e| e, |v| v.to_string()));
                differences.push(format!(
                    "seed {seed}: {text:?}\n  Doyen:   {ours}\n  library: {theirs}"
                ));
            }
        }
    }
    eprintln!("{counts:?}");
    differences.sort_by_key(String::len);
    let count = differences.len();
    let shortest = &differences[..differences.len().min(12)];
    assert!(count == 0, "{count} differ:\n{}", shortest.join("\n"));
    let percent = |verdict| counts.get(verdict).unwrap_or(&0) * 100 / texts.len();
    assert!(percent("same value") >= 50 && percent("both refuse") >= 15);
    assert!(percent("only Doyen refuses") + percent("only the library refuses") <= 5);
}

/// Where the library loses data, Doyen follows the specification.
#[test]
fn inherited_appends_are_kept() {
    let ours = parse_untrusted("b {}\na = ${b}\na.list += 1\na.list += 2").unwrap();
    assert_eq!(ours["a"]["list"], serde_json::json!([1, 2]));
}

fn includes(folder: &Path) -> Vec<String> {
    fs::create_dir(folder.join("sub")).unwrap();
    for (name, text) in [
        ("more.conf", "a = conf\nb.conf = 1"),
        (
            "more.json",
            r#"{"a": "json", "j": "json", "b": {"json": 2}}"#,
        ),
        (
            "more.properties",
            "a=p\nj=p\np: x y\nb.p=3\n# comment\nq=\\u00fc",
        ),
        ("v1.2.conf", "dotted = yes"),
        ("refers.conf", "x = 1\ny = ${x}\nz = ${outer}\nlist += 2"),
        (
            "sub/first.conf",
            "include \"second\"\ninclude \"../more.json\"",
        ),
        ("sub/second.conf", "second = true"),
        ("broken.conf", "a = 1 }"),
    ] {
        fs::write(folder.join(name), text).unwrap();
    }
    let here = folder.display();
    vec![
        "include \"more\"".to_owned(),
        "a = first\ninclude \"more.conf\"\nb.conf = last".to_owned(),
        "include \"v1.2\"".to_owned(),
        "include \"sub/first\"".to_owned(),
        "include \"none\"\na = 1".to_owned(),
        "include required(\"none\")".to_owned(),
        "include required( \"more\" )".to_owned(),
        "include\n  \"more\"".to_owned(),
        "include \"broken\"".to_owned(),
        "include more".to_owned(),
        "include \"more\" a = 1".to_owned(),
        "include classpath(\"application.conf\")\na = 1".to_owned(),
        "l = [{ include \"more\" }]".to_owned(),
        "outer = 5\nx = 9\nin { list = [1], include \"refers\" }".to_owned(),
        format!("include \"{here}/more\""),
        format!("include \"{here}/more.conf\""),
        format!("include file(\"{here}/more\")"),
        format!("include required(file(\"{here}/more.json\"))"),
        format!("include required(file(\"{here}/none\"))"),
        format!("include required(file(\"{here}/more\")"),
        format!("include url(\"file://{here}/more.conf\")"),
        format!("include \"file:{here}/more.json\""),
    ]
}

#[needs(Jdk)]
#[test]
fn includes_find_the_same_files() {
    let folder = tempfile::tempdir().unwrap();
    let texts = includes(folder.path());
    let write = |(index, text)| {
        let file = folder.path().join(format!("main{index}.conf"));
        fs::write(&file, text).unwrap();
        file
    };
    let files: Vec<PathBuf> = texts.iter().enumerate().map(write).collect();
    let answers = library("files", &files);
    assert!(answers.iter().filter(|answer| answer.is_ok()).count() >= 16);
    for ((text, file), theirs) in texts.iter().zip(&files).zip(answers) {
        let ours = parse_file(Some(file), &[], &BTreeMap::new());
        let value = ours.as_ref().map(|ours| comparable(ours.root.to_json()));
        assert_eq!(
            value.as_ref().ok(),
            theirs.as_ref().ok(),
            "{text}: {value:?} {theirs:?}"
        );
    }
}
