//! The chapters from "A secured site" on, on hosts with their own network, accounts and `/etc`.
//! Only `ssh`, `scp` and `systemctl` are stand-ins.

use super::{LIMIT, pages};
use doyen_tests::hosts::Network;
use doyen_tests::needs::Need;
use doyen_tests::program::{find_doyen, root};
use doyen_tests::running::{ChildProcess, tail};
use doyen_tests::services::{debian, postgres};
use doyen_tests::{jvm, wait};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

const HOSTS: [&str; 6] = ["admin", "db", "a", "b", "c", "d"];

/// The fields are dropped in this order.
struct Lab {
    network: Network,
    hosts: Vec<ChildProcess>,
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
            let mut running =
                ChildProcess::start(lab.with_variables(command), folder, &name).unwrap();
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
        let promtool = debian::tool("prometheus", "promtool", &mut |_| ()).unwrap();
        command
            .env_clear()
            .envs(std::env::var_os("JAVA_HOME").map(|home| ("JAVA_HOME", home)))
            .envs(initdb.environment())
            .env("PATH", "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
            .env("HOME", self.folder.path())
            .env("LAB", self.folder.path())
            .env("PROGRAM", find_doyen())
            .env("UNIT", root().join("docs/deploy/doyen@.service"))
            .env("PAGE", root().join("docs/src/operations/secured-site.md"))
            .env("PYSPARK", Need::Spark.python().ancestors().nth(2).unwrap())
            .env("RULES", root().join("docs/deploy/prometheus-rules.yml"))
            .env("PROMTOOL", promtool.program())
            .env("JOB_API", jvm::folder())
            .env("POSTGRES", initdb.program().parent().unwrap());
        command
    }
}

#[needs(Heavy, Spark, Hosts, Mounts, Postgres, Curl, OpenSsl, Promtool)]
#[tokio::test]
async fn secure_monitor_and_back_up() {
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
    let script = pages(&["script", "site"]);
    shell.args(["bash", "-c", &script]);
    let mut shell = ChildProcess::start(lab.with_variables(shell), folder, "page").unwrap();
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
    let advised: Vec<_> = advised
        .map(|line| line.trim().trim_end_matches(" || break"))
        .collect();
    assert_eq!(advised.len(), 11, "{printed}");
    assert!(
        advised.iter().all(|line| script.contains(line)),
        "{advised:?}"
    );
}
