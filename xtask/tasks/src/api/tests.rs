//! A small crate is released and then changed. The real rustdoc describes both.

use super::*;
use doyen_tests::running::run;
use std::process::Command;
use std::sync::LazyLock;
use tempfile::TempDir;

const RELEASED: &str = "
pub mod jobs {
    #[derive(Clone, Debug)]
    pub struct Job { pub id: u64, }
    pub struct Queue { pub limit: usize, jobs: Vec<Job> }
    impl Queue { pub fn take(&mut self, count: usize) -> Vec<Job> { todo!() } }
    pub enum State { Running { since: u64 }, Done, }
    pub trait Store { fn put(&self, job: Job); }
    pub fn start(job: &Job) {}
    #[doc(hidden)] pub mod quota { pub struct Account; pub struct Role; }
    pub fn charge(to: quota::Account) {}
}";

fn documented(source: &str) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("small.rs");
    fs::write(&file, source).unwrap();
    let mut rustdoc = Command::new(program::root().join(".ci/rustdoc-json"));
    rustdoc.args(["--edition=2024", "--test"]).arg(file);
    rustdoc.env("CARGO_PKG_NAME", "small");
    run(rustdoc.env("DOYEN_RUSTDOC_JSON", folder.path())).unwrap();
    folder
}

/// What the check reports when `RELEASED` has become `source`.
fn report(source: &str) -> String {
    assert_ne!(source, RELEASED);
    static SNAPSHOT: LazyLock<String> =
        LazyLock::new(|| snapshot(documented(RELEASED).path(), &["small"]).unwrap());
    let crates = Crates::read(documented(source).path(), &["small"], HiddenItems::Include);
    broken(&crates.unwrap(), &SNAPSHOT).join("\n")
}

#[test]
fn breaking_change_is_reported() {
    for (old, new, reported) in [
        ("pub fn start", "fn start", "start fn(&small::jobs::Job)"),
        ("count: usize", "count: u32", "take fn(&mut self, u32)"),
        ("-> Vec<Job>", "-> Option<Job>", "Queue::take fn"),
        ("id: u64,", "id: u64, pub user: u8", "{ id: u64, user: u8 }"),
        ("id: u64,", "id: u64, user: u8", "Job struct { .. }"),
        ("since: u64", "since: u64, host: u8", "State::Running"),
        ("quota::Account", "quota::Role", "charge fn(small::Account)"),
        ("Done,", "", "State::Done variant"),
        ("pub limit", "limit", "Queue field limit: usize"),
        ("Clone, Debug", "Debug", "Job impl Clone"),
        ("jobs: Vec", "jobs: std::rc::Rc", "Queue impl Send"),
        ("job: Job);", "job: Job); fn get(&self);", "{get, put}"),
    ] {
        let report = report(&RELEASED.replace(old, new));
        assert!(report.contains(reported), "{old} to {new}: {report}");
    }
}

#[test]
fn compatible_changes_are_accepted() {
    let moved = RELEASED.replace("mod jobs", "mod work");
    let renamed = RELEASED.replace("Job", "Task");
    for source in [
        RELEASED.replace("jobs: Vec", "more: u8, jobs: Vec"),
        RELEASED.replace("Done,", "Done, Lost"),
        RELEASED.replace("Clone, Debug", "Clone, Debug, Default"),
        RELEASED.replace("job: Job);", "other: Job); fn get(&self) {}"),
        format!("{moved} #[doc(hidden)] pub use work as jobs;"),
        format!(
            "{moved} mod compat {{ pub mod jobs {{ pub use crate::work::*; }} }} \
             #[doc(hidden)] pub use compat::*;"
        ),
        renamed.replace("pub enum", "#[doc(hidden)] pub type Job = Task; pub enum"),
    ] {
        assert_eq!(report(&source), "", "{source}");
    }
    assert!(report(&moved).contains("small::jobs::Job struct"));
}

#[test]
fn only_documented_items_are_recorded() {
    let source = "
        pub mod service {
            pub use crate::jobs::Shared;
            pub fn start(_: crate::jobs::Argument) {}
            #[doc(hidden)] pub fn internal() {}
        }
        #[doc(hidden)] pub mod jobs { pub struct Shared; pub struct Argument; pub fn helper() {} }
        #[doc(hidden)] pub use service as former;";
    let json = documented(source);
    let snapshot = snapshot(json.path(), &["small"]).unwrap();
    for line in ["service::start fn", "service::Shared struct"] {
        assert!(snapshot.contains(line), "{snapshot}");
    }
    for name in ["internal", "jobs", "helper", "former"] {
        assert!(!snapshot.contains(name), "{snapshot}");
    }
    let crates = Crates::read(json.path(), &["small"], HiddenItems::Include).unwrap();
    assert_eq!(broken(&crates, &snapshot).join("\n"), "");
    // An older snapshot still binds hidden modules.
    let older = "small::jobs::helper fn()\nsmall::jobs::gone fn()";
    assert_eq!(broken(&crates, older), ["2: small::jobs::gone fn()"]);
}

#[test]
fn no_snapshot_is_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("0.1.0.txt");
    record(&file, "old").unwrap();
    assert!(record(&file, "new").is_err());
    assert_eq!(fs::read_to_string(file).unwrap(), "old");
}
