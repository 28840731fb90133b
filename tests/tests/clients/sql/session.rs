//! The variables and settings of a query, and the signals of `doyen sql`.

use super::{SOON, SqlServers, refused};
use doyen_tests::cli::Background;
use doyen_tests::needs::Need;
use doyen_tests::program::find_doyen;
use doyen_tests::wait;
use serde_json::json;

pub(super) const LOCKS: &str = r#"doyen.locks.default.fixed { "spark.shop.stage" = test }"#;

pub(super) async fn variables(site: &SqlServers) {
    let line = "sql --context sql --json --hivevar a=0 --hivevar a=1 --define b.c=x=${a} -d b=3 \
                --conf spark.sql.session.timeZone=Asia/Tokyo --conf spark.driver.memory=512m \
                --hiveconf h=4 --env DAY --env DB_PASSWORD=ü$1";
    let sql = "select '${a} ${hivevar:b.c} ${b} ${hiveconf:h} ${env:DAY} ${env:DB_PASSWORD}', \
               current_timezone()";
    let mut command = site.user.doyen(line, &[sql]);
    command.env("DAY", "2");
    let ended = Background::new(command).end().await;
    assert_eq!(
        ended.json()["rows"],
        json!([["1 x=1 3 4 2 ü$1", "Asia/Tokyo"]])
    );
    assert_eq!(ended.stderr, "");

    // None has outlived its query.
    let unset =
        "${a} ${hivevar:a} ${hiveconf:h} ${spark:a} ${sparkconf:a} ${env:DAY} ${system:a} ${x:a}";
    let sql = format!("set c=1; select '{unset} ${{c}} ${{password}}'");
    let line = "sql --context sql --json --hivevar password=sesame";
    let ended = site.user.run_with(line, &[&sql]).await;
    let of_spark = "     ${env:DAY} ${system:a} ${x:a} 1 *********(redacted)";
    assert_eq!(ended.json()["rows"], json!([[of_spark]]));
    let named: Vec<_> = ended
        .stderr
        .split(' ')
        .filter(|it| it.starts_with('$'))
        .collect();
    assert_eq!(named.join(" "), format!("{unset} ${{password}}"));
    site.fails("select 1 + ${n}", &["${n} is not set"]).await;
    let ended = site
        .user
        .run("sql --context sql --env DOYEN_ABSENT x")
        .await;
    ended.fails(2, "is not set");
}

pub(super) async fn refusals(site: &SqlServers) {
    for (name, value, words) in [
        ("spark.shop.stage", json!("prod"), "breaks the rule"),
        ("spark.executor.memory", json!("9g"), "cannot change"),
        ("spark.sql.warehouse.dir", json!("w"), "cannot change"),
        ("spark.hadoop.a", json!("b"), "cannot change"),
        ("a", json!(null), "must be a string"),
        ("a ", json!(1), "white space"),
    ] {
        for field in ["conf", "variables"] {
            let body = json!({"sql": "select 1", field: {name: value}});
            refused(&site.post(body).await, 400, words);
        }
    }
    let invalid = json!({"sql": "select 1", "conf": {"spark.sql.ansi.enabled": 7}});
    site.fails(invalid, &["spark.sql.ansi.enabled is invalid"])
        .await;
}

pub(super) async fn interrupts(site: &SqlServers) {
    // A child inherits an ignored SIGINT, which `doyen sql` respects and `sh` cannot undo.
    let launcher = "import os, signal, sys\n\
        signal.signal(signal.SIGINT, signal.SIG_DFL)\n\
        os.dup2(os.open(sys.argv[1], os.O_RDONLY), 0)\n\
        os.execv(sys.argv[2], sys.argv[2:])";
    let sql = "select reflect('java.lang.Thread', 'sleep', 50L) from range(100000); \
               create global temp view later as select 1";
    for (input, status) in [
        ("/dev/ptmx", "has ended as KILLED"),
        ("/dev/null", "goes on"),
    ] {
        let mut command = site.user.command(&Need::Clients.python());
        command.args(["-c", launcher, input]);
        command
            .arg(find_doyen())
            .args(["sql", "--context", "sql", sql]);
        let started = Background::new(command);
        let id = wait::until("the query runs", SOON, async || {
            let jobs = site.api.get("/jobs?status=RUNNING").await.unwrap().json();
            jobs[0]["jobId"]
                .as_str()
                .map(str::to_owned)
                .ok_or_else(|| jobs.to_string())
        });
        let id = id.await.unwrap();
        started.interrupt();
        started
            .end()
            .await
            .fails(130, &format!("job {id} {status}"));
        if input == "/dev/null" {
            assert_eq!(site.api.job(&id).await.unwrap()["status"], "RUNNING");
            site.user.run(&format!("kill {id}")).await.ok();
        }
    }
    site.fails("table global_temp.later", &["TABLE_OR_VIEW_NOT_FOUND"])
        .await;
}
