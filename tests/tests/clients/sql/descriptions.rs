//! What the command line shows of jobs that have run on Spark.

use super::SqlServers;
use doyen_tests::cli::Background;
use doyen_tests::http::Call;
use doyen_tests::needs::Need;
use doyen_tests::program::find_doyen;

const STORED_FORMS: [&str; 5] = [
    "upload:",
    "sparkSubmit",
    "exitCode",
    "rowCount",
    "127.0.0.1",
];

/// Runs a command at a terminal.
async fn shows(site: &SqlServers, line: &str, texts: &[&str]) {
    let mut command = site.user.command(&Need::Clients.python());
    command.args(["-c", "import pty, sys; pty.spawn(sys.argv[1:])"]);
    command.arg(find_doyen()).args(line.split(' '));
    command.env("COLUMNS", "300");
    let ended = Background::new(command).end().await;
    let has = |text: &&str| ended.ok().contains(text);
    assert!(
        texts.iter().all(has) && !STORED_FORMS.iter().any(has),
        "{line}: {ended:?}"
    );
}

pub(super) async fn of_a_query(site: &SqlServers) {
    // Like a statement, it has no configuration to read.
    let synchronous = Call::post("/contexts/sql/sql?sync=true&timeout=30", "select 5");
    let job = site.api.call(synchronous).await.unwrap().json();
    let line = format!("jobs {}", job["jobId"].as_str().unwrap());
    shows(site, &line, &["\nSQL ", "select 5"]).await;
    let id = site.run("select 6 * 7").await;
    let command = "doyen sql --context sql 'select 6 * 7'";
    shows(site, &format!("jobs {id}"), &[command, "1 row"]).await;
    shows(site, &format!("wait {id}"), &["1 row"]).await;
    assert_eq!(
        site.user.run(&format!("wait {id}")).await.json()["rowCount"],
        1
    );
}

pub(super) async fn of_a_mixed_up_application(site: &SqlServers) {
    let user = &site.user;
    user.write("load.py", "class Load:\n  def run_job(self): pass\n");
    let line = "run load.py --context sql --name nightly -- in";
    let ran = user.run(line).await;
    ran.fails(0, "doyen upload load.py && doyen submit load load.Load");
    let id = &ran.stderr.split_once("submitted job ").unwrap().1[..36];
    shows(site, &format!("jobs {id}"), &[line, "exited with code 0"]).await;
    shows(site, &format!("wait {id}"), &["exited with code 0"]).await;
    shows(site, "jobs -n 2", &["load.py", "nightly", "select 6 * 7"]).await;

    user.write("script.py", "def main(): pass\n");
    user.run("upload script.py").await.ok();
    for (words, code) in [
        ("script script", 1),
        ("script script.main", 1),
        ("script.py main", 1),
        ("script.py", 2),
    ] {
        let refused = user.run(&format!("submit {words} --context sql")).await;
        refused.fails(code, "use `doyen run FILE`");
    }
    let refused = user.run("run script.py --date 1").await;
    refused.fails(2, "put -- before its arguments");
}
