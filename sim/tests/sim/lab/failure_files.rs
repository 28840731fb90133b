//! Failure files name their run, and `replay` compares its own with it.

use super::compare::call;
use super::merge::PROFILE;
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

const SMALL: &str =
    "format = 1\nrules = 1\nseed = 1\nphases.heal = \"2s\"\nservers = [{ name = \"s1\" }]\n";
const FAILS: &str = "never = [\"founded\"]";
const RUN: &str = "run --suite suite.toml --seeds 0..1 --report out";

/// Every command, and a call of each that saves failures, with the folder that they go to.
const COMMANDS: [(&str, Option<(&str, &str)>); 13] = [
    ("run", Some((RUN, "out/failures"))),
    ("replay", None),
    (
        "shrink",
        Some(("shrink a.toml --runs 2 -o small/a.toml", "small")),
    ),
    ("explain", Some(("explain a.toml -o pages/a.html", "pages"))),
    (
        "compare",
        Some((
            "compare short.toml --variant doyen --report c",
            "c/schedules",
        )),
    ),
    (
        "explore",
        Some((
            "explore --servers 2 --hold 1s --variant classic --report e",
            "e/schedules",
        )),
    ),
    ("history", None),
    ("merge", Some(("merge out --report all", "all/failures"))),
    ("completions", None),
    ("man-pages", None),
    ("corpus", None),
    ("selfcheck", None),
    ("help", None),
];

/// A folder with `a.toml`, which has these keys too, and a suite of it.
fn folder(keys: &str) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("a.toml"), format!("{SMALL}{keys}\n")).unwrap();
    let suite = format!("corpus = [\"a.toml\"]\n{PROFILE}");
    fs::write(folder.path().join("suite.toml"), suite).unwrap();
    folder
}

/// The failure file that `run` writes for a schedule with these keys.
fn saved(keys: &str) -> String {
    let folder = folder(keys);
    let run = call(folder.path(), RUN);
    fs::read_to_string(folder.path().join("out/failures/a.toml")).expect(&run.err)
}

struct Replay {
    code: i32,
    text: String,
    reproduction: Value,
}

fn replay(content: impl AsRef<[u8]>) -> Replay {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("a.toml"), content).unwrap();
    let called = call(folder.path(), "replay a.toml --json");
    let mut line: Value = serde_json::from_str(&called.out).unwrap_or_default();
    Replay {
        code: called.code,
        text: called.err,
        reproduction: line["reproduction"].take(),
    }
}

impl Replay {
    #[track_caller]
    fn assert(&self, outcome: &str, words: &str) {
        let text = &self.text;
        assert_eq!(
            self.reproduction["outcome"],
            outcome.replace(' ', "-"),
            "{text}"
        );
        assert!(text.lines().any(|line| line == outcome), "{text}");
        assert!(text.contains(words), "{text}");
    }
}

/// The file with these keys in its header, as another build would have written it.
fn with_header(file: &str, keys: &str) -> String {
    let (header, body) = file.split_once("\n\n").unwrap();
    let (title, fields) = header.split_once('\n').unwrap();
    let mut fields: toml::Table = fields.replace("#|", "").parse().unwrap();
    fields.extend(keys.parse::<toml::Table>().unwrap());
    format!(
        "{title}\n#| {}\n\n{body}",
        fields.to_string().replace('\n', "\n#| ")
    )
}

fn files_in(path: &Path) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries
            .flat_map(|entry| files_in(&entry.unwrap().path()))
            .collect(),
        Err(_) => vec![path.to_owned()],
    }
}

/// The content of a schedule file, or the schedule on a page.
fn schedule_in(file: &Path) -> String {
    let text = fs::read_to_string(file).unwrap();
    let Some((_, data)) = text.split_once("id=\"picture\">") else {
        return text;
    };
    let picture: Value = serde_json::from_str(data.split("</script>").next().unwrap()).unwrap();
    picture["schedule"].as_str().unwrap().to_owned()
}

#[test]
fn every_command_saves_the_run() {
    let folder = folder(FAILS);
    let folder = folder.path();
    let help = call(folder, "-h").out;
    let section = help
        .split("\n\n")
        .find(|part| part.starts_with("Commands:"))
        .unwrap();
    let names = section
        .lines()
        .filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let names: Vec<_> = names.filter(|name| !name.is_empty()).collect();
    assert_eq!(names, COMMANDS.map(|(name, _)| name));

    let short = SMALL.replace("\"2s\"", "\"1ms\"\nphases.end = \"2ms\"");
    fs::write(folder.join("short.toml"), short).unwrap();
    for (line, output) in COMMANDS.into_iter().filter_map(|(_, call)| call) {
        fs::create_dir_all(folder.join(output)).unwrap();
        let called = call(folder, line);
        let files = files_in(&folder.join(output));
        assert!(!files.is_empty(), "{line}: {}", called.err);
        for file in files {
            let replay = replay(schedule_in(&file));
            replay.assert("same run", "saved by: ");
            assert_eq!(replay.code, called.code, "{line}");
            assert_eq!(replay.reproduction["same_build"], true, "{line}");
            assert_eq!(replay.reproduction["edited"], false, "{line}");
        }
    }
}

#[test]
fn only_corpus_has_no_header() {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut writers = files_in(&sources);
    writers.retain(|file| file.extension().is_some_and(|end| end == "rs"));
    writers.retain(|file| {
        fs::read_to_string(file)
            .unwrap()
            .contains("write_schedule(")
    });
    writers.sort();
    let known = ["cli/corpus.rs", "run/suite.rs"].map(|file| sources.join(file));
    assert_eq!(writers, known, "save a failure with `failure_file::write`");
}

#[test]
fn every_kind_of_failure_is_named() {
    for (keys, violation) in [
        (FAILS, "never/founded"),
        ("happens = [\"left-out\"]", "happens/left-out"),
        ("expect.violation = \"no_panic\"", "expect/no_panic"),
        ("measures.downed = 1", "measures/downed too low"),
    ] {
        let replay = replay(saved(keys));
        replay.assert("same run", violation);
        assert_eq!(replay.reproduction["saved"]["violation"], violation);
        assert_eq!(replay.reproduction["advice"], json!([]));
        assert_eq!(replay.code, 1);
    }
}

#[test]
fn replay_advises_on_reproduction() {
    let file = saved(FAILS);
    let clean = "build = { version = '9', commit = 'abc', modified = false, sources = '1' }";
    let modified = clean.replace("false", "true");
    for (keys, advice, checkout) in [
        (clean, "after `git checkout abc`\n", Some("abc")),
        (
            modified.as_str(),
            "abc`, with the uncommitted changes",
            None,
        ),
        ("build.version = '9'", "it names no commit", None),
        ("backend = 'madsim'", "with `--backend madsim`", None),
        ("bug = 'canary'", "with `--bug canary`", None),
        ("later-key = 1", "the same Cargo profile", None),
    ] {
        let replay = replay(with_header(&file, &format!("trace = '0'\n{keys}")));
        replay.assert("same violation", advice);
        assert_eq!(replay.reproduction["checkout"].as_str(), checkout);
        assert_eq!(replay.reproduction["advice"].as_array().unwrap().len(), 1);
        assert_eq!(replay.code, 1);
    }
    let other = with_header(&file, clean);
    replay(&other).assert("same run", "replayed by: ");
    replay(with_header(&other, "violation = 'a/b'")).assert("not reproduced", "git checkout abc");
    let newer = replay(other.replace("format = 1", "format = 99"));
    assert!(
        newer.code == 3 && newer.text.contains("saved by 9, commit abc"),
        "{}",
        newer.text
    );
}

#[test]
fn shrink_advises_on_reproduction() {
    let folder = tempfile::tempdir().unwrap();
    let file = with_header(&saved(FAILS), "bug = 'canary'").replace(FAILS, "");
    fs::write(folder.path().join("a.toml"), file).unwrap();
    let called = call(folder.path(), "shrink a.toml");
    for words in ["nothing to shrink", "not reproduced", "`--bug canary`"] {
        assert!(called.err.contains(words), "{}", called.err);
    }
    assert_eq!(called.code, 0);
}

#[test]
fn only_changed_values_are_edits() {
    let file = saved(FAILS);
    let windows = format!("\u{feff}{}", file.replace('\n', "\r\n"));
    for content in [
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.into_bytes(),
        format!("# Mine.\nstory = 'Mine.'\n{file}")
            .replace('\n', " \n  ")
            .into_bytes(),
    ] {
        let replay = replay(content);
        replay.assert("same run", "never/founded");
        assert_eq!(replay.reproduction["edited"], false);
    }
    replay(file.replace("seed = 1", "seed = 2")).assert("same violation", "undo the edits");
    let fixed = replay(file.replace(FAILS, ""));
    fixed.assert("not reproduced", "undo the edits");
    assert_eq!(fixed.code, 0);
}

#[test]
fn missing_or_damaged_header() {
    let old = replay(format!("{SMALL}{FAILS}\n"));
    assert!(!old.text.contains("header"), "{}", old.text);
    let damaged = replay(saved(FAILS).replace("#| result =", "#| result"));
    let warning = "a.toml: the header in line 1 is damaged";
    assert!(damaged.text.contains(warning), "{}", damaged.text);
    let untitled = replay(saved(FAILS).split_once('\n').unwrap().1);
    let warning = "a.toml: the header in line 1 lacks its first line";
    assert!(untitled.text.contains(warning), "{}", untitled.text);
    for replay in [old, damaged, untitled] {
        assert_eq!((replay.code, replay.reproduction), (1, Value::Null));
    }
}

#[test]
fn only_merge_copies_a_header() {
    let folder = folder(FAILS);
    let folder = folder.path();
    let read = |file: &str| fs::read_to_string(folder.join(file)).unwrap();
    call(folder, RUN);
    let file = "out/failures/a.toml";
    fs::write(
        folder.join(file),
        with_header(&read(file), "build.version = 'other'"),
    )
    .unwrap();
    call(folder, "merge out --report all");
    assert_eq!(read("all/failures/a.toml"), read(file));
    call(folder, &format!("shrink {file} --runs 2 -o small.toml"));
    assert_eq!(replay(read("small.toml")).reproduction["same_build"], true);
    call(
        folder,
        &format!("corpus add {file} --name b --story B. --folder ."),
    );
    assert!(read("b.toml").starts_with("format = 1"));
}
