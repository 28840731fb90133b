//! The demo's Spark script and query, run by the commands that users type.

use anyhow::{Result, bail};
use doyen_tests::cluster::Cluster;
use doyen_tests::program;
use doyen_tests::running::run;
use doyen_tests::task::say::{self, Step};
use std::process::Command;

const SCRIPT: &str = "server/drivers/examples/script/count_words.py";
const QUERY: &str = "select word from global_temp.counts where count >= :min order by word";

/// Runs a script through one server, and queries the view that it leaves through another.
pub(super) fn script_and_query(cluster: &Cluster, context: &str) -> Result<()> {
    let doyen = |index: usize, verb: &str| {
        let server = cluster.server(index);
        let mut command = Command::new(&server.program);
        command.current_dir(program::root());
        command.args([verb, "--context", context, "--url"]);
        command.arg(format!("http://127.0.0.1:{}", server.http));
        command
    };
    let mut script = doyen(0, "run");
    script.arg(SCRIPT).args("to be or not to be".split(' '));
    show(
        "run a plain PySpark script (`doyen run`)",
        script,
        "{'be': 2, 'not': 1, 'or': 1, 'to': 2}",
    )?;
    let mut query = doyen(2, "sql");
    query.args([QUERY, "--param", "min:int=2", "--format", "csv"]);
    say::line(QUERY);
    show("query its view (`doyen sql`)", query, "word\nbe\nto")
}

/// Runs a command, whose output must have these lines, and prints them.
fn show(title: &str, mut command: Command, expected: &str) -> Result<()> {
    let step = Step::begin(title);
    let output = run(&mut command)?.replace('\r', "");
    if !output.contains(expected) {
        step.failed();
        bail!("expected {expected:?} in {output:?}");
    }
    step.done("");
    expected.lines().for_each(say::line);
    Ok(())
}
