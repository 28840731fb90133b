//! `doyen dev`, as a user with a new home folder runs it. Spark is a mock, except for the README's example.

use crate::connect::mock;
use doyen_tests::cli::{self, Run};
use doyen_tests::fixtures::SOON;
use doyen_tests::hosts::Network;
use doyen_tests::needs::Need;
use doyen_tests::program::{find_doyen, root};
use doyen_tests::running::{self, ChildProcess, Fault};
use doyen_tests::{jvm, leftovers, ports, procfs, wait};
use rustix::process::{Pid, Signal, kill_process};
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, fs};
use tempfile::TempDir;

const DATA: &str = ".local/share/doyen/dev";
const STOPPING: &str = "doyen: stopping the server and its contexts\n";
const LEFT_RUNNING: &str = "doyen: stopping what an earlier `doyen dev` has left running\n";
const PRINT_POOLS: &str = "import sys, urllib.request as web\n\
                           print(web.urlopen(sys.argv[1] + '/spares').read().decode())";

struct User {
    home: TempDir,
    port: u16,
}

impl User {
    fn new() -> Self {
        let user = Self {
            home: tempfile::tempdir().unwrap(),
            port: ports::free(1).unwrap()[0],
        };
        mock::install(&user.path("spark"), include_str!("spares/mock_submit.py"));
        // It runs on the machine's Python, of which Spark 3.5 may warn.
        user.change_spark("2.12-3.5.6", "2.13-4.3.0");
        fs::write(user.path("spark/jars/hadoop-client-api-3.3.4.jar"), "").unwrap();
        fs::write(user.path("hello.py"), "print('hello')").unwrap();
        user
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// Gives the mock other versions of Scala and Spark.
    fn change_spark(&self, from: &str, to: &str) {
        let jar = |versions| self.path(&format!("spark/jars/spark-core_{versions}.jar"));
        fs::rename(jar(from), jar(to)).unwrap();
    }

    fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Gives a command this user's environment, in which these programs come first.
    fn log_in(&self, command: &mut Command, programs: &[&Path]) {
        let first = programs.iter().map(|it| it.parent().unwrap().to_owned());
        let inherited = env::var_os("PATH").unwrap();
        let path = env::join_paths(first.chain(env::split_paths(&inherited))).unwrap();
        command.env_clear().env("PATH", path);
        command.env("HOME", self.home.path());
        command.env("VIRTUAL_ENV", find_doyen().parent().unwrap());
        command.current_dir(self.home.path());
    }

    fn with_mock(&self, mut command: Command) -> Command {
        self.log_in(&mut command, &[find_doyen()]);
        command.envs(["SPARK_HOME", "JAVA_HOME"].map(|name| (name, self.path("spark"))));
        command
    }

    fn dev(&self, options: &str) -> Command {
        // With this folder, the server downloads no libraries.
        let jvm = "--set spark.context-settings.doyen.jvm-dir=spark";
        self.with_mock(cli::doyen(&format!(
            "dev --port {} {jvm} {options}",
            self.port
        )))
    }

    fn client(&self, line: &str) -> Command {
        self.with_mock(cli::doyen(&format!("{line} --url {}", self.url())))
    }

    async fn start(&self, command: Command) -> ChildProcess {
        let output = tempfile::tempdir_in(self.home.path()).unwrap().keep();
        let mut dev = ChildProcess::start(command, &output, "dev").unwrap();
        let greets = async || {
            assert!(dev.ended().unwrap().is_none(), "{}", dev.stderr());
            dev.stdout()
                .contains("SCRIPT.py\n")
                .then_some(())
                .ok_or(dev.stderr())
        };
        wait::until("it greets", SOON, greets).await.unwrap();
        dev
    }

    async fn until_warm(&self) {
        until_warm(&self.url(), || Command::new("python3"), SOON).await;
    }

    async fn stop(&self, mut dev: ChildProcess, signal: Signal) -> String {
        kill_process(Pid::from_raw(dev.pid().cast_signed()).unwrap(), signal).unwrap();
        assert!(dev.wait(SOON).await.unwrap().success(), "{}", dev.stderr());
        assert_eq!(leftovers::of_folder(self.home.path()), []);
        dev.stderr()
    }

    fn pids(&self, verb: &str) -> Vec<u32> {
        let found = leftovers::with_verb(self.home.path(), verb);
        found.iter().map(|it| it.pid).collect()
    }
}

impl Drop for User {
    fn drop(&mut self) {
        leftovers::sweep(self.home.path(), SOON);
    }
}

async fn until_warm(url: &str, python: impl Fn() -> Command, limit: Duration) {
    let is_warm = async || {
        tokio::time::sleep(Duration::from_millis(300)).await;
        let pools = python().args(["-c", PRINT_POOLS, url]).run().text();
        pools.contains("READY").then_some(()).ok_or(pools)
    };
    wait::until("a JVM is warm", limit, is_warm).await.unwrap();
}

/// The arguments of the README's command with this verb, and the output that it shows.
fn readme(verb: &str, user: &User) -> (Vec<String>, String) {
    let readme = fs::read_to_string(root().join("README.md")).unwrap();
    let start = readme.find(&format!("$ doyen {verb}")).unwrap();
    let (block, _) = readme[start..].split_once("```").unwrap();
    let (command, output) = block.split_once('\n').unwrap();
    (
        command.split(' ').skip(2).map(str::to_owned).collect(),
        output
            .replace("/home/ann/.local", user.path(".local").to_str().unwrap())
            .replace(
                "/home/ann/doyen-venv/bin/doyen",
                find_doyen().to_str().unwrap(),
            ),
    )
}

#[needs(Heavy, Spark, Hosts)]
#[tokio::test]
async fn the_readme_shows_all_that_its_commands_print() {
    let python = Need::Spark.python();
    jvm::install(find_doyen(), &python).unwrap();
    let network = Network::create(1).unwrap();
    let user = User::new();
    fs::create_dir_all(user.path(DATA)).unwrap();
    symlink(jvm::folder(), user.path(DATA).join("jvm")).unwrap();
    let command = |program: &Path, arguments: &[String]| {
        let mut command = network.host(0).command(program);
        user.log_in(command.args(arguments), &[find_doyen(), &python]);
        command.envs(env::var_os("JAVA_HOME").map(|java| ("JAVA_HOME", java)));
        command
    };

    let (arguments, shown) = readme("dev", &user);
    let dev = user.start(command(find_doyen(), &arguments)).await;
    until_warm("http://127.0.0.1:8090", || command(&python, &[]), SOON * 10).await;
    let (arguments, result) = readme("run", &user);
    let run = command(find_doyen(), &arguments).current_dir(root()).run();
    run.ok();
    let id = |text: &str| text.split_whitespace().nth(3).unwrap().to_owned();
    let result = result.replace(&id(&result), &id(&run.stderr));
    assert_eq!(run.stderr + &run.stdout, result);
    let shown = shown.replace("Spark 4.3.0", "Spark 3.5.6");
    assert_eq!(dev.stdout() + &dev.stderr(), shown);
    assert_eq!(user.stop(dev, Signal::INT).await, STOPPING);
}

#[tokio::test]
async fn the_printed_commands_run_a_script() {
    let user = User::new();
    let dev = user.start(user.dev("")).await;
    let greeting = dev.stdout();
    let (_, shown) = readme("dev", &user);
    let export = format!("terminal:\n  export DOYEN_URL={}\n", user.url());
    let shown = shown.replace("http://127.0.0.1:8090", &user.url());
    let (_, connect) = greeting.split_once("sc://").unwrap();
    let (connect, _) = connect.split_once('\n').unwrap();
    let shown = shown.replace("127.0.0.1:15002", connect);
    assert_eq!(greeting, shown.replace("terminal:\n", &export));

    user.until_warm().await;
    let (_, commands) = greeting.split_once("terminal:\n").unwrap();
    let mut shell = user.with_mock(Command::new("sh"));
    let run = shell
        .env("PATH", "/usr/bin:/bin")
        .arg("-c")
        .arg(commands.replace("SCRIPT", "hello"))
        .run();
    run.assert(0, &["hello\n", "started in a warm JVM"]);
    let running = format!("already running at {}", user.url());
    user.dev("").run().fails(1, &running);
    assert_eq!(user.stop(dev, Signal::INT).await, STOPPING);

    // In another folder, with another Spark, and while Connect's port is in use.
    let _taken = TcpListener::bind(connect).unwrap();
    user.change_spark("2.13-4.3.0", "2.13-4.3.1");
    let mut again = user.dev("");
    again.current_dir(user.path("spark"));
    let dev = user.start(again).await;
    assert!(dev.stdout().contains("Spark 4.3.1") && !dev.stdout().contains(connect));
    user.client("jobs")
        .run()
        .assert(0, &["hello.py", "FINISHED"]);
    user.until_warm().await;
    assert_eq!(user.stop(dev, Signal::HUP).await, STOPPING);
}

#[tokio::test]
async fn a_waiting_client_learns_of_the_stop() {
    let user = User::new();
    let script = "import time\nprint('began', flush=True)\ntime.sleep(600)";
    fs::write(user.path("slow.py"), script).unwrap();
    let dev = user.start(user.dev("")).await;
    user.until_warm().await;
    let elsewhere = tempfile::tempdir().unwrap();
    let run = user.client("run slow.py");
    let mut run = ChildProcess::start(run, elsewhere.path(), "run").unwrap();
    let has_begun = async || {
        run.stdout()
            .contains("began")
            .then_some(())
            .ok_or(run.stderr())
    };
    wait::until("it runs", SOON, has_begun).await.unwrap();
    user.stop(dev, Signal::INT).await;
    assert!(!run.wait(SOON).await.unwrap().success());
    assert!(run.stderr().contains("killed"), "{}", run.stderr());
}

#[tokio::test]
async fn settings_of_spark_are_heeded() {
    let user = User::new();
    fs::create_dir(user.path("spark/conf")).unwrap();
    let own = "spark.driver.defaultJavaOptions -Dmine=yes";
    fs::write(user.path("spark/conf/spark-defaults.conf"), own).unwrap();
    let mut dev = user.dev("");
    dev.env("PYSPARK_DRIVER_PYTHON", "absent-jupyter");
    let dev = user.start(dev).await;
    let written = fs::read_to_string(user.path(DATA).join("dev.conf")).unwrap();
    assert!(
        written.contains("log4j2.properties\\\" -Dmine=yes"),
        "{written}"
    );
    let printed = user.stop(dev, Signal::INT).await;
    assert!(printed.contains("unset PYSPARK_DRIVER_PYTHON"), "{printed}");
}

#[tokio::test]
async fn the_next_start_stops_what_a_kill_has_left() {
    let user = User::new();
    let mut dev = user.start(user.dev("")).await;
    for kills_server in [false, true] {
        user.client("contexts create etl --engine process")
            .run()
            .ok();
        user.until_warm().await;
        let server = user.pids("server");
        let left = [server.clone(), user.pids("driver"), user.pids("keeper")].concat();
        assert_eq!(left.len(), 5);
        drop(dev);
        if kills_server {
            running::send(server[0], Fault::Kill).unwrap();
        }
        dev = user.start(user.dev("")).await;
        assert_eq!(dev.stderr(), LEFT_RUNNING);
        assert!(!left.into_iter().any(procfs::is_alive));
        let is_gone = async || {
            let contexts = user.client("contexts").run().text();
            (!contexts.contains("etl")).then_some(()).ok_or(contexts)
        };
        wait::until("the name is free", SOON, is_gone)
            .await
            .unwrap();
    }
    user.stop(dev, Signal::TERM).await;
}

#[tokio::test]
async fn a_failing_jvm_and_a_dead_server_are_reported() {
    let user = User::new();
    fs::write(user.path("spark/unfit"), "").unwrap();
    let mut dev = user.start(user.dev("")).await;
    let warns = async || {
        dev.stderr()
            .contains("the mock refuses")
            .then_some(())
            .ok_or(dev.stderr())
    };
    wait::until("it warns", SOON, warns).await.unwrap();
    user.client("contexts create etl --engine process")
        .run()
        .ok();
    running::send(user.pids("server")[0], Fault::Kill).unwrap();
    assert_eq!(dev.wait(SOON).await.unwrap().code(), Some(1));
    assert!(
        dev.stderr().contains("the server has ended (signal: 9"),
        "{}",
        dev.stderr()
    );
    assert_eq!(leftovers::of_folder(user.home.path()), []);
}

#[test]
fn each_refusal_has_a_remedy() {
    let user = User::new();
    fs::create_dir_all(user.path("site/store")).unwrap();
    fs::write(user.path("own.conf"), "\ndoyen.data-dir = elsewhere").unwrap();
    for (options, code, reason) in [
        ("--data-dir site", 2, "has the data of a `doyen server`"),
        (
            "--data-dir hello.py",
            1,
            "name another folder with --data-dir",
        ),
        (
            "--config absent.conf",
            2,
            "--config absent.conf: No such file",
        ),
        (
            "--config own.conf",
            2,
            "own.conf:2:18: `doyen dev` chooses doyen.data-dir itself; use --data-dir",
        ),
        (
            "--set spark.jobserver.bind-address=127.0.0.2",
            2,
            "use `doyen server` for that",
        ),
        (
            "--set doyen.spares.warm.wait=soon",
            2,
            "set wait to on or off",
        ),
    ] {
        user.dev(options).run().fails(code, reason);
    }
    let without = |name| user.dev("").env(name, user.path("absent")).run();
    without("JAVA_HOME").fails(1, "Install Java 17");
    without("SPARK_HOME").fails(1, "set SPARK_HOME to an installation");
    user.change_spark("2.13-4.3.0", "2.12-3.5.6");
    fs::write(user.path("spark/release"), "JAVA_VERSION=\"25\"\n").unwrap();
    user.dev("")
        .run()
        .fails(1, "is Java 25, with which Spark 3.5.6 does not start");
    let _taken = TcpListener::bind(("127.0.0.1", user.port)).unwrap();
    user.dev("")
        .run()
        .fails(1, "is in use; choose another, as in `doyen dev --port ");
}
