//! Golden files of every version of the format stay readable and are written back unchanged. Their
//! traces change only with the version of the rules.

use doyen_sim::backend::direct::Direct;
use doyen_sim::run::trial::recorded;
use doyen_sim::schedule::format::{read, write};
use doyen_sim::schedule::model::RULES;
use doyen_sim::trace::trail::Tracker;
use std::fs;

#[test]
fn files_round_trip() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden");
    let mut count = 0;
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let text = fs::read_to_string(&path).unwrap();
        let schedule = read(&path.display().to_string(), &text).unwrap();
        assert_eq!(write(&schedule).unwrap(), text, "{}", path.display());
        count += 1;
    }
    assert!(count >= 3, "golden files are missing in {folder}");
}

/// A replay warns if its schedule was recorded under other rules. So their version must rise with
/// every change of core or the environment that changes a trace: that of the golden schedule, or of
/// one about a weakness of spark-jobserver.
#[test]
fn changed_trace_needs_new_rules() {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
    let mut files: Vec<_> = fs::read_dir(format!("{root}/tests/corpus"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.to_string_lossy().contains("/lifecycle-"))
        .collect();
    files.push(format!("{root}/sim/tests/golden/format-1-everything.toml").into());
    files.sort();
    let mut tracker = Tracker::default();
    for file in &files {
        let text = fs::read_to_string(file).unwrap();
        recorded(&Direct, &read("golden", &text).unwrap(), &mut tracker).unwrap();
    }
    let goes = format!("{:016x}", tracker.trail().hash());
    assert_eq!(
        (RULES, files.len(), goes.as_str()),
        (41, 33, "d2874532bb05760d"),
        "core or the simulated world does something else now: raise `RULES` of \
         core/src/recording/mod.rs, and note its number and the new trace here"
    );
}
