//! What the demo prints at its end: how to go on without another build.

use super::{MAIN, QUICK};
use anyhow::Result;
use doyen_tests::cluster::Cluster;
use doyen_tests::program::{root, target};
use doyen_tests::task::say;
use doyen_tests::{jvm, leftovers};
use std::fs::{self, DirBuilder};
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::Path;
use xtask::demo::Engine;
use xtask::venv::spark_of_demo;

/// The README runs the same script. The paths are from the root of the repository.
const EXAMPLE: &str = "\
. target/try/env
doyen dev --data-dir target/try/dev &
doyen run server/drivers/examples/script/count_words.py -- to be or not to be
kill $!";

/// Prepares `target/try` with the compiled JVM part and a script that sets `PATH`, and prints an example.
pub(super) fn use_the_program(doyen: &Path, engine: Engine) -> Result<()> {
    let folder = target().join("try");
    let data = folder.join("dev");
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&data)?;
    if engine == Engine::Spark && data.join("jvm").symlink_metadata().is_err() {
        symlink(jvm::folder(), data.join("jvm"))?;
    }
    let programs = quoted(doyen.parent().unwrap_or(doyen));
    let python = quoted(&spark_of_demo().0.programs());
    fs::write(
        folder.join("env"),
        format!("export PATH={programs}:{python}:\"$PATH\"\n"),
    )?;
    let example = match engine {
        Engine::Spark => EXAMPLE,
        Engine::Process => ". target/try/env\ndoyen --help",
    };
    let example = match folder == root().join("target/try") {
        true => example.to_owned(),
        false => example.replace("target/try", &quoted(&folder)),
    };
    say::line(format!(
        "\nThe program is {}. To use it, run in {}:",
        doyen.display(),
        root().display()
    ));
    for line in example.lines() {
        say::line(format!("  {line}"));
    }
    Ok(())
}

/// A path as one word of a shell.
fn quoted(path: &Path) -> String {
    format!("'{}'", path.to_string_lossy().replace('\'', r"'\''"))
}

/// Leaves the servers running, and prints requests for them.
pub(super) fn use_the_servers(cluster: Cluster) {
    let ports: Vec<u16> = (0..cluster.len())
        .map(|index| cluster.server(index).http)
        .collect();
    let urls: Vec<String> = ports
        .iter()
        .map(|port| format!("http://127.0.0.1:{port}"))
        .collect();
    let pids: Vec<String> = (0..cluster.len())
        .filter_map(|index| cluster.server(index).pid())
        .map(|pid| pid.to_string())
        .collect();
    let stores: Vec<String> = leftovers::with_verb(cluster.path(), "store")
        .iter()
        .map(|store| store.pid.to_string())
        .collect();
    let folder = cluster.keep();
    let first = ports[0];
    let second = ports[1];
    // Each indented line runs as printed; a test executes them.
    say::line(format!(
        "\nLeft up. Folder: {}; servers: {}\n\
         \x20 curl -s http://127.0.0.1:{first}/cluster\n\
         \x20 curl -s http://127.0.0.1:{second}/contexts\n\
         \x20 curl -s 'http://127.0.0.1:{second}/jobs?limit=5'\n\
         \x20 curl -s -X POST 'http://127.0.0.1:{first}/contexts/mine?doyen.engine=process'\n\
         \x20 curl -s -X POST 'http://127.0.0.1:{second}/jobs?cp=quick&mainClass=quick&context=mine&sync=true'\n\
         To end it: the contexts, the servers, which take 2 s to drain, and their store.\n\
         \x20 for c in mine {MAIN} {QUICK}; do curl -s -X DELETE http://127.0.0.1:{second}/contexts/$c; done\n\
         \x20 kill {}; sleep 5; kill {}; sleep 1; rm -r {}",
        folder.display(),
        urls.join(", "),
        pids.join(" "),
        stores.join(" "),
        folder.display(),
    ));
}

#[cfg(test)]
mod tests {
    use super::*;

    const DATA_DIR: &str = " --data-dir target/try/dev";

    #[test]
    fn the_readme_has_the_same_example() {
        let readme = fs::read_to_string(root().join("README.md")).unwrap();
        for line in EXAMPLE.lines().filter(|line| line.starts_with("doyen ")) {
            let command = line.trim_end_matches(" &").replace(DATA_DIR, "");
            assert!(readme.contains(&command), "README.md lacks `{command}`");
        }
    }
}
