//! Runs every command of the page "A secured site", unchanged, on hosts with their own network, accounts
//! and `/etc`. Only `ssh`, `scp` and `systemctl` are stand-ins.

use doyen_tests::hosts::Network;
use doyen_tests::needs::Need;
use doyen_tests::program::{find_doyen, root};
use doyen_tests::running::{Running, tail};
use doyen_tests::services::postgres;
use doyen_tests::{jvm, wait};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

const HOSTS: [&str; 6] = ["admin", "db", "a", "b", "c", "d"];
const LIMIT: Duration = Duration::from_secs(600);

/// What must hold after the commands of each section.
const CHECKS: [(&str, &str); 6] = [
    (
        "Start the servers",
        r#"up() { until [ "$(doyen members | grep -c ':2552 .* Up')" = $1 ]; do sleep 1; done; }
        status() { curl -s -o /dev/null -w '%{http_code}' --cacert site/common/ca.crt "$@"; }
        up 3
        for host in $HOSTS; do
          [ "$(status https://$host:8090/jobs)" = 401 ]
          [ "$(status https://$host:8090/metrics)" = 401 ]
          [ "$(status http://$host:8090/jobs)" = 400 ]
          curl -sf --cacert site/common/ca.crt https://$host:8090/readyz >ready
          cat ready; [ "$(grep -ciE 'administrator|TLS|authentication' ready)" = 0 ]
        done
        ssh root@a.example.org doyen doctor --config /etc/doyen/site/site.conf --ca-file /etc/doyen/site/ca.crt >report
        [ "$(grep -c '^ok .*accepts connections with TLS' report)" = 2 ]"#,
    ),
    (
        "Run Spark",
        r#"grep -q 4950 page.out
        for host in $HOSTS; do
          link=https://$host:8090/console/spark/${UI##*/}
          [ "$(status $link)" = 401 ]
          curl -sfL --cacert site/common/ca.crt -u admin:$(cat site/admin.token) $link >ui
          grep -q 'Spark Jobs' ui
        done
        printf '#!/bin/sh\necho \\"$(id -un; cat /etc/doyen/site/postgres-password 2>&1)\\" >&3\n' >who.sh
        doyen upload who.sh
        doyen contexts create plain --engine process
        [ "$(doyen submit who main --context plain --wait)" = \
          '"doyen-jobs cat: /etc/doyen/site/postgres-password: Permission denied"' ]"#,
    ),
    (
        "Add users",
        r#"until doyen contexts --token-file ann.token --json >seen; do sleep 1; done
        [ "$(cat seen)" = '[]' ]"#,
    ),
    ("Add a host", "up 4"),
    (
        "Renew the certificates",
        r#"presented() { openssl s_client -connect $1:8090 </dev/null 2>/dev/null | openssl x509; }
        for host in $HOSTS; do
          until [ "$(presented $host)" = "$(cat site/hosts/$host/host.crt)" ]; do sleep 1; done
        done"#,
    ),
    (
        "Next steps",
        "ssh root@a.example.org systemctl stop doyen@site
        doyen sql --context first 'select 6 * 7' >rows
        grep -q 42 rows
        doyen contexts delete first
        doyen contexts delete plain",
    ),
];

/// The page's commands with the checks between them.
fn script() -> String {
    let page = fs::read_to_string(root().join("docs/src/operations/secured-site.md")).unwrap();
    let mut checks = CHECKS.iter().peekable();
    let mut script = "set -eux -o pipefail; cd \"$LAB\"\n".to_owned();
    for section in page.split("\n## ") {
        let blocks = section.split("```sh\n").skip(1);
        script.extend(blocks.map(|block| block.split_once("```").unwrap().0));
        if let Some((_, check)) = checks.next_if(|(title, _)| section.starts_with(title)) {
            script.extend([*check, "\n"]);
        }
    }
    assert_eq!(checks.next(), None, "the page lacks this section");
    script
}

/// The fields are dropped in this order.
struct Lab {
    network: Network,
    hosts: Vec<Running>,
    folder: TempDir,
}

impl Lab {
    async fn start() -> Self {
        let mut lab = Self {
            network: Network::create(HOSTS.len().try_into().unwrap()).unwrap(),
            hosts: Vec::new(),
            folder: tempfile::tempdir().unwrap(),
        };
        let folder = lab.folder.path();
        fs::set_permissions(folder, Permissions::from_mode(0o755)).unwrap();
        let hosts = || lab.network.hosts().iter().zip(HOSTS);
        let names = hosts().map(|(host, name)| format!("{} {name}.example.org\n", host.address()));
        fs::write(
            folder.join("hosts"),
            String::from_iter(names) + "127.0.0.1 localhost\n",
        )
        .unwrap();
        fs::write(folder.join("stand-ins.sh"), include_str!("stand-ins.sh")).unwrap();
        for (host, name) in hosts() {
            let name = format!("{name}.example.org");
            let mut command = host.command(Path::new("unshare"));
            command.args(["--mount", "sh", "-c", include_str!("host.sh"), "sh", &name]);
            let mut running = Running::start(lab.with_variables(command), folder, &name).unwrap();
            let is_up = async || {
                assert!(running.ended().unwrap().is_none(), "{}", running.stderr());
                folder.join(format!("{name}.pid")).metadata()
            };
            wait::until("the host is up", LIMIT, is_up).await.unwrap();
            lab.hosts.push(running);
        }
        lab
    }

    fn with_variables(&self, mut command: Command) -> Command {
        let initdb = postgres::initdb(&mut |_| ()).unwrap();
        command
            .env_clear()
            .envs(std::env::var_os("JAVA_HOME").map(|home| ("JAVA_HOME", home)))
            .envs(initdb.environment())
            .env("PATH", "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
            .env("HOME", self.folder.path())
            .env("LAB", self.folder.path())
            .env("PROGRAM", find_doyen())
            .env("UNIT", root().join("docs/deploy/doyen@.service"))
            .env("PYSPARK", Need::Spark.python().ancestors().nth(2).unwrap())
            .env("JOB_API", jvm::folder())
            .env("POSTGRES", initdb.program().parent().unwrap());
        command
    }
}

#[needs(Heavy, Spark, Hosts, Mounts, Postgres, Curl, OpenSsl)]
#[tokio::test]
async fn three_secured_servers_come_up_from_the_page() {
    jvm::JobApi::without_archive(find_doyen(), &Need::Spark.python()).unwrap();
    let lab = Lab::start().await;
    let folder = lab.folder.path();
    let mut shell = Command::new("nsenter");
    shell.args([
        "--target",
        &lab.hosts[0].pid().to_string(),
        "--mount",
        "--net",
        "--uts",
    ]);
    let script = script();
    shell.args(["bash", "-c", &script]);
    let mut shell = Running::start(lab.with_variables(shell), folder, "page").unwrap();
    let ended = shell.wait(LIMIT).await;
    let logs = HOSTS.map(|name| {
        let log = fs::read_to_string(folder.join(format!("{name}.example.org.log")));
        tail(&log.unwrap_or_default(), 15)
    });
    let printed = shell.stdout();
    assert!(
        ended.is_ok_and(|status| status.success()),
        "{}\n{printed}\n{}",
        logs.join("\n\n"),
        tail(&shell.stderr(), 40)
    );
    // So the commands that `doyen init` prints have run too.
    let advised = printed
        .lines()
        .filter(|line| line.starts_with("    s") && line.contains("root@"));
    let advised: Vec<_> = advised.map(str::trim).collect();
    assert_eq!(advised.len(), 8, "{printed}");
    assert!(
        advised.iter().all(|line| script.contains(line)),
        "{advised:?}"
    );
}
