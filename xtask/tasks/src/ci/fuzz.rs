//! Runs each fuzz target briefly with libFuzzer, starting from its seeds.

use super::Steps;
use super::call::{Call, cargo};
use anyhow::{Context, Result};
use doyen_tests::program;
use serde::Deserialize;
use std::fs;

/// For each target. An input that takes a minute counts as a hang.
const LIMITS: &str = "-max_total_time=20 -timeout=60 -verbosity=0 -print_final_stats=1";

#[derive(Deserialize)]
struct Manifest {
    bin: Vec<Target>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
}

pub(super) fn run(steps: &mut Steps) -> Result<()> {
    let build = cargo("build --locked --package doyen-fuzz --features libfuzzer --bins");
    let wrapper = program::root().join(".ci/rustc-fuzz");
    let build = build.env("RUSTC_WORKSPACE_WRAPPER", wrapper);
    steps.step("build the fuzz targets", || build.run())?;
    let outcomes = targets()?.into_iter();
    let outcomes = outcomes.map(|name| steps.step(&format!("fuzz: {name}"), || fuzz(&name)));
    super::first_failure(outcomes)
}

fn targets() -> Result<Vec<String>> {
    let text = fs::read_to_string(program::root().join("fuzz/Cargo.toml"))?;
    let manifest: Manifest = toml::from_str(&text).context("fuzz/Cargo.toml")?;
    Ok(manifest.bin.into_iter().map(|bin| bin.name).collect())
}

fn fuzz(name: &str) -> Result<()> {
    let findings = program::target().join("ci/fuzz");
    let corpus = findings.join(name);
    fs::create_dir_all(&corpus)?;
    let prefix = format!("{}/{name}-", findings.display());
    // libFuzzer writes new inputs into the first folder.
    Call::new(&program::target().join("debug").join(name), LIMITS)
        .argument(&format!("-artifact_prefix={prefix}"))
        .argument(&corpus.display().to_string())
        .argument(&format!("fuzz/seeds/{name}"))
        .run()
        .with_context(|| format!("the input is in {prefix}*"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_target_runs_with_seeds() {
        let folder = program::root().join("fuzz");
        let targets = targets().unwrap();
        let files = fs::read_dir(folder.join("fuzz_targets")).unwrap();
        assert_eq!(targets.len(), files.count());
        for name in targets {
            assert!(folder.join("seeds").join(&name).is_dir(), "{name}");
        }
    }
}
