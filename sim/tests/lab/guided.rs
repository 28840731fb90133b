//! `doyen-sim search`, as its users call it.

use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

/// Short runs of a small cluster.
const SUITE: &str = "[profile]\nservers = { min = 1, max = 1 }\ncontexts = { min = 1, max = 1 }\n\
    requests = { min = 1, max = 3 }\nheal = \"10s\"\n";

/// Runs the program in a folder: exit code, JSON summary, standard error.
fn call(folder: &Path, line: &str) -> (i32, Value, String) {
    let mut program = Command::new(env!("CARGO_BIN_EXE_doyen-sim"));
    let output = program
        .args(line.split(' '))
        .current_dir(folder)
        .output()
        .unwrap();
    let summary = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let said = String::from_utf8(output.stderr).unwrap();
    (output.status.code().unwrap(), summary, said)
}

fn files(folder: &Path) -> BTreeMap<String, String> {
    let entries = fs::read_dir(folder).unwrap().map(Result::unwrap);
    let file = |entry: fs::DirEntry| {
        let name = entry.file_name().into_string().unwrap();
        (name, fs::read_to_string(entry.path()).unwrap())
    };
    entries.map(file).collect()
}

#[test]
fn a_search_is_the_same_on_any_number_of_threads_and_resumes_from_its_corpus() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    fs::write(folder.join("small.toml"), SUITE).unwrap();
    let search = |arguments: &str| {
        let (code, summary, said) = call(folder, &format!("search --suite small.toml {arguments}"));
        assert_eq!(code, 0, "{said}");
        (summary, said)
    };
    let (first, _) = search("--seeds 0..88 --jobs 1 --corpus one");
    let (second, _) = search("--seeds 0..88 --jobs 3 --corpus three");
    assert_eq!(first["seeds"], 88);
    assert_eq!(first["events"], second["events"]);
    let corpus = files(&folder.join("one"));
    assert_eq!(corpus, files(&folder.join("three")));

    let mutant = corpus.keys().find(|name| name.starts_with("mutant-"));
    let (code, _, said) = call(folder, &format!("replay one/{}", mutant.unwrap()));
    assert_eq!(code, 0, "{said}");

    // The corpus alone has every feature, and the next seed is one that it has not used.
    let seed = |name: &String| {
        name.split(['-', '.'])
            .nth(1)
            .unwrap()
            .parse::<u64>()
            .unwrap()
    };
    let next = corpus.keys().map(seed).max().unwrap() + 1;
    let (_, said) = search("--corpus one --for 0s");
    assert!(
        said.contains(&format!("starting at seed {next} ")),
        "{said}"
    );
    let (resumed, _) = search("--corpus one --seeds 1000..1001");
    assert_eq!(resumed["seeds"], corpus.len() + 1);
    assert!(resumed["features"].as_u64() >= first["features"].as_u64());
}

#[test]
fn a_failure_is_reported_and_saved() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let schedule = "format = 1\nrules = 12\nseed = 1\nservers = [{ name = \"s1\" }]\n\
        expect.violation = \"no_panic\"\n";
    fs::write(folder.join("wrong.toml"), schedule).unwrap();
    fs::write(
        folder.join("suite.toml"),
        format!("corpus = [\"wrong.toml\"]\n{SUITE}"),
    )
    .unwrap();
    let (code, summary, said) = call(
        folder,
        "search --suite suite.toml --seeds 0..1 --report out",
    );
    assert_eq!((code, &summary["violations"]), (1, &1.into()), "{said}");
    assert_eq!(call(folder, "replay out/failures/wrong.toml").0, 1);
}

#[test]
fn bad_input_is_refused_with_its_place() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    fs::create_dir(folder.join("broken")).unwrap();
    fs::write(folder.join("broken/cut.toml"), "format = ").unwrap();
    fs::write(folder.join("madsim.toml"), "backend = \"madsim\"").unwrap();
    for (line, words) in [
        ("search --corpus broken", "cut.toml"),
        ("search --corpus madsim.toml", "expected a folder"),
        ("search --suite madsim.toml", "needs `backend = \"direct\"`"),
    ] {
        let (code, _, said) = call(folder, line);
        assert_eq!(code, 3, "{line}: {said}");
        assert!(said.contains(words), "{line}: {said}");
    }
}
