//! The book's page shows the code of this folder, and what it really prints.

use super::oracle::CountsByOne;
use super::{buggy, counter};
use crate::book::{blocks, page};
use doyen_sim::service::Simulation;
use std::fs;
use std::path::Path;
use std::process::Command;

const PAGE: &str = "own-service.md";

/// The source with the page's fix.
fn fixed(source: &str) -> String {
    let diff = blocks(&page(PAGE), "diff").remove(0);
    let line = |sign| {
        diff.lines()
            .find_map(|line| line.strip_prefix(sign))
            .unwrap()
    };
    source.replace(line('-'), line('+'))
}

#[test]
fn shows_this_code() {
    let page = page(PAGE);
    let code = blocks(&page, "rust,ignore");
    assert_eq!(code[0], include_str!("buggy.rs"));
    assert_eq!(code[1], include_str!("oracle.rs"));
    assert_eq!(fixed(&code[0]), include_str!("counter.rs"));
    assert!(code[2].contains(".run(0..100)"));
}

fn buggy(folder: &Path) -> Simulation<buggy::Counter> {
    Simulation::new("counter", buggy::Counter::default)
        .oracle("counts_by_one", CountsByOne::default)
        .folder(folder)
}

#[test]
#[ignore = "needs Heavy"]
fn shows_this_output() {
    let folder = tempfile::tempdir().unwrap();
    let failure = buggy(folder.path()).run(0..100).unwrap_err();
    let printed = format!("Error: {failure:?}\n");
    let printed = printed.replace(folder.path().to_str().unwrap(), "target/doyen-sim/counter");
    assert!(
        page(PAGE).contains(&printed),
        "{PAGE} must show:\n{printed}"
    );
}

/// The page's steps with one member, whose runs are short.
#[test]
fn finds_shrinks_and_fixes() {
    let folder = tempfile::tempdir().unwrap();
    let mut profile = doyen_sim::service::profile();
    profile.servers.most = 1;
    let buggy = buggy(folder.path()).profile(profile);
    let failure = buggy.run(0..100).unwrap_err();
    assert_eq!(failure.oracle(), Some("counts_by_one"), "{failure}");
    assert!(failure.to_string().contains("→ 1, servers"), "{failure}");

    let file = failure.file().unwrap();
    let drawn = fs::read_to_string(file.with_extension("html")).unwrap();
    assert!(drawn.contains("the counter went from") && drawn.contains("counter/value"));
    let again = buggy.replay(file).unwrap_err().to_string();
    assert!(again.contains("same run"), "{again}");
    let fixed = Simulation::new("counter", counter::Counter::default)
        .oracle("counts_by_one", CountsByOne::default);
    fixed.replay(file).unwrap();

    plain_simulator_refuses(file);
    if !cfg!(madsim) {
        let text = fs::read_to_string(file).unwrap();
        fs::write(file, text.replace("\"direct\"", "\"madsim\"")).unwrap();
        let refusal = fixed.replay(file).unwrap_err().to_string();
        assert!(refusal.contains("--cfg madsim"), "{refusal}");
    }
}

fn plain_simulator_refuses(file: &Path) {
    for verb in ["replay", "shrink", "explain"] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_doyen-sim"));
        let output = command.arg(verb).arg(file).output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(3), "{errors}");
        assert!(errors.contains("`Simulation::replay`"), "{errors}");
        assert!(!errors.contains("check its spelling"), "{errors}");
        assert!(!errors.contains("to get the saved run"), "{errors}");
    }
}

#[test]
#[ignore = "needs Heavy"]
fn outside_crate() {
    follow_page("direct", "");
}

#[test]
#[ignore = "needs Heavy"]
fn outside_crate_on_madsim() {
    follow_page("madsim", "--cfg madsim");
}

/// Builds the page's crate in a temporary folder, and tests it before and after the fix.
fn follow_page(backend: &str, flags: &str) {
    let page = page(PAGE);
    let code = blocks(&page, "rust,ignore");
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
    fs::create_dir(folder.path().join("src")).unwrap();
    for name in ["Cargo.lock", "rust-toolchain.toml"] {
        fs::copy(root.join(name), folder.path().join(name)).unwrap();
    }
    let manifest = blocks(&page, "toml").remove(0);
    write(
        "Cargo.toml",
        &manifest.replace("../doyen", root.to_str().unwrap()),
    );
    write("src/counter.rs", &code[0]);
    write("src/oracle.rs", &code[1]);
    write("src/lib.rs", &code[2]);
    let test = || {
        let output = Command::new(env!("CARGO"))
            .args(["test", "--lib", "--", "--nocapture"])
            .current_dir(folder.path())
            .env(
                "CARGO_TARGET_DIR",
                Path::new(env!("CARGO_TARGET_TMPDIR")).join(backend),
            )
            .env("CARGO_PROFILE_DEV_DEBUG", "false")
            .env("CARGO_INCREMENTAL", "0")
            .env("RUSTFLAGS", flags)
            .env_remove("CARGO_ENCODED_RUSTFLAGS")
            .env_remove("RUSTC_WORKSPACE_WRAPPER")
            .output()
            .unwrap();
        String::from_utf8([output.stderr, output.stdout].concat()).unwrap()
    };
    let before = test();
    assert!(before.contains("counts_by_one is violated"), "{before}");
    write("src/counter.rs", &fixed(&code[0]));
    write("src/lib.rs", &format!("{}{}", code[2], code[3]));
    let after = test();
    assert!(after.contains("test result: ok. 2 passed"), "{after}");
    assert!(
        after.contains(&format!("schedules on the {backend} backend")),
        "{after}"
    );
}
