//! A server that fails in the middle of a command goes unnoticed, and nothing happens twice.

use super::support::User;
use doyen_tests::api::Api;
use doyen_tests::cli::{Background, Outcome};
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{Fixture, SOON, cluster, stop_clean};
use doyen_tests::needs::Need;
use doyen_tests::services::proxy::{Proxy, Way};
use doyen_tests::wait;
use std::process::Command;

/// Three servers, and a user who tries the singleton holder first.
async fn holder_first() -> (Fixture, usize, User) {
    let cluster = cluster(3).await;
    let holder = cluster.holder().await.unwrap();
    let order = [vec![holder], cluster.others(holder)].concat();
    let urls: Vec<String> = order.iter().map(|&index| cluster.url(index)).collect();
    let user = User::new(&urls);
    user.prepare().await;
    (cluster, holder, user)
}

fn runs(user: &User) -> String {
    std::fs::read_to_string(user.path("gate.runs")).unwrap()
}

#[needs(Clients)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_and_following_survive_kill_9() {
    let (mut cluster, holder, user) = holder_first().await;
    let gate = user.path("gate");
    let submit = user.start(&format!("submit gated {gate} --context work --wait"));
    let said = submit.until_it_says("\n").await;
    let job = said.split_whitespace().last().unwrap();
    let follow = user.start(&format!("logs -f {job}"));
    follow.until_it_says("before").await;
    let python = Need::Clients.python();
    user.install_client(&python).await;
    let mut command = user.script(&python, "doyen_client_follow.py");
    command.arg(job);
    let script = Background::new(command);
    script.until_it_says("before").await;
    let other = user.path("other");
    let submit_and_follow = user.start(&format!("submit gated {other} --context work --follow"));
    submit_and_follow.until_it_says("before").await;

    cluster.kill(holder).await.unwrap();
    let create = user.start("contexts create later --engine process");
    user.write("gate", "");
    user.write("other", "");

    let submitted = submit.end().await;
    assert_eq!(submitted.ok(), "\"passed\"");
    let followed = follow.end().await;
    assert_eq!(followed.ok(), "before\nafter");
    assert_eq!(followed.stderr, "");
    assert_eq!(script.end().await.ok(), "before\nafter\npassed");
    let both = submit_and_follow.end().await;
    assert_eq!(both.ok(), "\"passed\"");
    assert_eq!(both.stderr.split_once('\n').unwrap().1, "before\nafter\n");
    create.end().await.ok();
    assert_eq!(runs(&user), "run\n");
    user.run("contexts delete work").await.ok();
    user.run("contexts delete later").await.ok();
    assert!(cluster.stop_all().await.unwrap().is_empty());
}

/// A server, and a user whose first URL leads there through a proxy that loses every response.
struct Lossy {
    api: Api,
    proxy: Proxy,
    user: User,
}

impl Lossy {
    async fn new(cluster: &Cluster) -> Self {
        User::new(&[cluster.url(0)]).prepare().await;
        let proxy = Proxy::start(cluster.server(0).http_address())
            .await
            .unwrap();
        let user = User::new(&[format!("http://{}", proxy.address()), cluster.url(0)]);
        let api = cluster.api(0);
        Self { api, proxy, user }
    }

    /// Runs a client, and cuts its connection once the response to `path` has this text.
    async fn cut_after(&self, command: Command, path: &str, text: &str) -> Outcome {
        self.proxy.set(Way::LosesAnswers);
        let started = Background::new(command);
        self.until(path, text).await;
        self.proxy.set(Way::Cut);
        started.end().await
    }

    async fn until(&self, path: &str, text: &str) {
        let shown = wait::until(text, SOON, async || {
            let body = self
                .api
                .get(path)
                .await
                .map_err(|error| format!("{error:#}"))?
                .text();
            if body.contains(text) {
                Ok(())
            } else {
                Err(body)
            }
        });
        shown.await.unwrap();
    }

    async fn jobs(&self) -> Vec<String> {
        let jobs = self.api.get("/jobs").await.unwrap().json();
        let jobs = jobs.as_array().unwrap().iter();
        jobs.map(|job| job["jobId"].as_str().unwrap().to_owned())
            .collect()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_response_to_a_command() {
    let cluster = cluster(1).await;
    let lossy = Lossy::new(&cluster).await;
    let user = &lossy.user;
    // Nothing closes this connection: the client has to notice the silence.
    lossy.proxy.set(Way::LosesAnswers);
    let submit = format!("submit gated {} --context work", user.path("gate"));
    let job = user.run(&submit).await.ok().to_owned();
    assert!(lossy.proxy.sent() > 0);
    assert_eq!(lossy.jobs().await, [job.as_str()]);

    let kill = format!("kill {job}");
    let rerun = format!("rerun {job}");
    let stored = User::new(&[cluster.url(0)])
        .run("data upload echo.sh")
        .await;
    let delete_data = format!("data delete {}", stored.ok());
    for (line, path, effect) in [
        (kill.as_str(), "/jobs", "KILLED"),
        ("contexts create two --engine process", "/contexts", "two"),
        ("contexts delete two", "/contexts/two", "FINISHED"),
        ("upload echo.sh --name copy", "/binaries", "copy"),
        ("binaries delete copy", "/binaries/copy", "Can't find"),
        (rerun.as_str(), "/jobs?status=running", "RUNNING"),
        (delete_data.as_str(), "/data", "[]"),
    ] {
        let ended = lossy.cut_after(user.doyen(line, &[]), path, effect).await;
        ended.ok();
        assert_eq!(ended.stderr, "", "{line}");
    }
    assert_eq!(lossy.jobs().await.len(), 2);
    stop_clean(cluster, &["work"]).await;
}

#[needs(Clients)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_response_to_python() {
    let python = Need::Clients.python();
    let cluster = cluster(1).await;
    let lossy = Lossy::new(&cluster).await;
    lossy.user.install_client(&python).await;
    for (call, path, effect) in [
        (
            "submit('echo', 'main', context='work')",
            "/jobs",
            "FINISHED",
        ),
        (
            "create_context('two', {'doyen.engine': 'process'})",
            "/contexts",
            "two",
        ),
        ("delete_context('two')", "/contexts/two", "FINISHED"),
    ] {
        let mut command = lossy.user.command(&python);
        command.env("PYTHONPATH", "site").arg("-c");
        command.arg(format!("import doyen_client; doyen_client.Client().{call}"));
        lossy.cut_after(command, path, effect).await.ok();
    }
    assert_eq!(lossy.jobs().await.len(), 1);
    stop_clean(cluster, &["work"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn command_waits_for_server_restart() {
    let mut cluster = cluster(1).await;
    let user = User::new(&[cluster.url(0)]);
    cluster.kill(0).await.unwrap();
    let upload = user.start("upload echo.sh --retry-for 2m");
    upload.until_it_says("retrying").await;
    cluster.start_server(0).unwrap();
    assert!(upload.end().await.ok().starts_with("Uploaded echo"));
    stop_clean(cluster, &[]).await;
}
