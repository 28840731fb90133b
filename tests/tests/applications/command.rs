//! `doyen run` while servers, drivers and the command itself are killed.

use super::SparkServers;
use doyen_tests::applications::SOON;
use doyen_tests::cli::Run;
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::drivers;
use doyen_tests::needs::Need;
use doyen_tests::running::{ChildProcess, Fault, send};
use doyen_tests::{cli, leftovers, procfs, wait, wheel};
use std::path::PathBuf;
use tempfile::TempDir;

/// Counts its runs in its argument's `.runs`, prints its pid, and waits until that file exists.
const GATED: &str = "import os, sys, time
open(sys.argv[1] + '.runs', 'a').write('run\\n')
print('pid', os.getpid(), 'waits')
while not os.path.exists(sys.argv[1]): time.sleep(0.1)
for line in range(20000): print('line', line)
sys.exit(42)
";

/// A user with a working folder.
pub(super) struct User {
    urls: String,
    folder: TempDir,
}

impl User {
    pub(super) fn of(cluster: &Cluster, servers: &[usize]) -> Self {
        let url = |index: &usize| cluster.url(*index);
        Self {
            urls: servers.iter().map(url).collect::<Vec<_>>().join(","),
            folder: tempfile::tempdir().unwrap(),
        }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        std::fs::write(self.folder.path().join(name), text).unwrap();
    }

    pub(super) fn start(&self, arguments: &[&str]) -> ChildProcess {
        let mut command = cli::doyen("run");
        command.env_clear().env("DOYEN_URL", &self.urls);
        command.current_dir(self.folder.path()).args(arguments);
        let output = tempfile::tempdir_in(self.folder.path()).unwrap().keep();
        ChildProcess::start(command, &output, "run").unwrap()
    }

    /// Its exit code, and all that it has written.
    pub(super) async fn run(&self, arguments: &[&str]) -> (i32, String) {
        end(self.start(arguments)).await
    }

    /// Returns once the script waits for the file `gate`, with the script's pid.
    async fn start_gated(&self, gate: &str) -> (ChildProcess, u32) {
        self.write("gated.py", GATED);
        let gate = self.folder.path().join(gate).display().to_string();
        let running = self.start(&["gated.py", &gate]);
        let pid = number_before(&running, " waits\n").await;
        (running, pid)
    }

    fn runs(&self, gate: &str) -> String {
        std::fs::read_to_string(self.folder.path().join(format!("{gate}.runs"))).unwrap()
    }
}

async fn number_before(running: &ChildProcess, text: &str) -> u32 {
    let number = wait::until(text, SOON, async || {
        let said = running.stdout();
        let before = said.split_once(text).map(|(before, _)| before);
        let number = before.and_then(|before| before.rsplit([' ', ':']).next()?.parse().ok());
        number.ok_or_else(|| said + &running.stderr())
    });
    number.await.unwrap()
}

pub(super) async fn end(mut running: ChildProcess) -> (i32, String) {
    let status = running.wait(SOON).await.unwrap();
    (status.code().unwrap(), running.stdout() + &running.stderr())
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runs_once_whichever_process_dies() {
    let restarts = "doyen.restart.policy = on-failure";
    let mut site = SparkServers::start(&Need::Spark.python(), 3, restarts).await;
    let holder = site.cluster.holder().await.unwrap();
    let order = [vec![holder], site.cluster.others(holder)].concat();
    let user = User::of(&site.cluster, &order);

    let (running, _) = user.start_gated("driver").await;
    send(drivers(&site.cluster)[0], Fault::Kill).unwrap();
    let (code, output) = end(running).await;
    assert!(code == 3 && output.contains("failed"), "{code} {output}");

    let (mut running, script) = user.start_gated("signal").await;
    running.send(Fault::Terminate).unwrap();
    let (code, output) = end(running).await;
    assert!(
        code == 130 && output.contains("was killed"),
        "{code} {output}"
    );
    assert!(!procfs::is_alive(script));

    let (running, _) = user.start_gated("server").await;
    site.cluster.kill(holder).await.unwrap();
    user.write("server", "");
    let (code, output) = end(running).await;
    let lines: String = (0..20_000).map(|line| format!("line {line}\n")).collect();
    assert!(code == 42 && output.contains(&lines), "{code} {output}");
    assert_eq!(output.matches(" waits\n").count(), 1);

    for gate in ["driver", "signal", "server"] {
        assert_eq!(user.runs(gate), "run\n", "{gate}");
    }
    let gone = wait::until("the drivers end", SOON, async || {
        let left = drivers(&site.cluster);
        left.is_empty().then_some(()).ok_or(format!("{left:?}"))
    });
    gone.await.unwrap();
    assert!(site.cluster.stop_all().await.unwrap().is_empty());
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn packages_and_file_patterns() {
    let site = SparkServers::start(&Need::Spark.python(), 1, "").await;
    let user = User::of(&site.cluster, &[0]);
    let folder = user.folder.path().display();
    // Spark puts the jars of packages on Python's path.
    let jar = wheel::zip(&[("packaged.py".to_owned(), b"N = 1".to_vec())]).unwrap();
    std::fs::write(user.folder.path().join("lib-1.0.jar"), jar).unwrap();
    // With these settings Ivy asks no other repository.
    let ivy = format!(
        "<ivysettings><settings defaultResolver='own'/><resolvers><filesystem name='own'>\
         <artifact pattern='{folder}/[artifact]-[revision].[ext]'/></filesystem></resolvers></ivysettings>"
    );
    user.write("ivy.xml", &ivy);
    user.write("m_a.py", "N = 20");
    user.write("m_b.py", "N = 300");
    user.write(
        "main.py",
        "import packaged, m_a, m_b\nprint('sum', packaged.N + m_a.N + m_b.N)",
    );
    let line = format!(
        "main.py --packages org.example:lib:1.0 -c spark.jars.ivySettings={folder}/ivy.xml \
         -c spark.jars.ivy={folder}/cache --py-files m_*.py --name first --name last"
    );
    let (code, output) = user.run(&line.split(' ').collect::<Vec<_>>()).await;
    assert!(code == 0 && output.contains("sum 321"), "{output}");
    site.stop(&[]).await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_arrive_and_secrets_stay_hidden() {
    let site = SparkServers::start(&Need::Spark.python(), 1, "").await;
    let user = User::of(&site.cluster, &[0]);
    let script = "import time\nfrom pyspark.sql import SparkSession\n\
        spark = SparkSession.builder.config('spark.ui.enabled', True).getOrCreate()\n\
        keys = 'app.name a b db.password driver.memory'.split()\n\
        print([spark.conf.get('spark.' + key) for key in keys])\n\
        print(spark.sparkContext.uiWebUrl, 'waits')\ntime.sleep(3600)";
    user.write("ui.py", script);
    user.write(
        "my.conf",
        "\u{feff}# mine\rspark.\\u0061 fi\\\r  le\rspark.b=file\r\nspark.db.password hunter2\\\\ =ü\n",
    );
    let line = "--properties-file my.conf --conf spark.b=x=y ui.py --name=n --driver-memory 600m";
    let mut running = user.start(&line.split(' ').collect::<Vec<_>>());
    let port = number_before(&running, " waits\n").await;
    let settings = r"['n', 'file', 'x=y', 'hunter2\\ =ü', '600m']";
    assert!(running.stdout().contains(settings), "{}", running.stdout());
    let processes = leftovers::of_folder(site.cluster.path());
    assert!(processes.iter().any(|p| p.command.contains("-Xmx600m")));
    assert!(!processes.iter().any(|p| p.command.contains("hunter2")));
    // A socket that listens on every address would take this one too.
    assert!(std::net::TcpListener::bind(format!("127.0.0.2:{port}")).is_ok());

    let said = running.stderr();
    let job = &said.split_once("submitted job ").unwrap().1[..36];
    let shown = wait::until("the UI's address", SOON, async || {
        let report = site
            .api
            .job(job)
            .await
            .map_err(|error| format!("{error:#}"))?;
        let is_shown = report["application"]["url"] == format!("http://127.0.0.1:{port}");
        is_shown.then(|| report.clone()).ok_or(report.to_string())
    });
    let context = shown.await.unwrap()["context"].as_str().unwrap().to_owned();
    let mut describe = cli::doyen("jobs");
    describe.env_clear().args([job, "--url", &user.urls]);
    let described = describe.run().stdout;
    let is_exposed = described.contains("hunter2") || described.contains("127.0.0.1");
    let line = "doyen run ui.py --name n --conf spark.a=file";
    assert!(described.contains(line) && !is_exposed, "{described}");
    let config = site.api.get(format!("/contexts/{context}/config")).await;
    let config = config.unwrap().text();
    assert!(
        config.contains("spark.app.id") && !config.contains("hunter2"),
        "{config}"
    );
    running.send(Fault::Terminate).unwrap();
    assert_eq!(end(running).await.0, 130);
    site.stop(&[]).await;
}
