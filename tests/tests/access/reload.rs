//! What changes while a server runs: its configuration on SIGHUP, and the state of its credentials.

use doyen_tests::fixtures::{Fixture, SOON, drivers, stop_clean};
use doyen_tests::http::Call;
use doyen_tests::wait;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use std::fs;
use std::process::Command;
use tempfile::NamedTempFile;

/// `ann:pw`.
const ANN: &str = "Basic YW5uOnB3";

struct ReloadingServers {
    cluster: Fixture,
    _shiro: NamedTempFile,
    text_at_start: String,
}

impl ReloadingServers {
    /// Ann logs in with a password, and has the role `etl`.
    async fn start(settings: &str) -> Self {
        let shiro = NamedTempFile::new().unwrap();
        fs::write(&shiro, "[users]\nann = pw, etl\n").unwrap();
        let lines = format!(
            "access-control.provider = spark.jobserver.auth.ShiroAccessControl\n\
             access-control.shiro.config.path = {}\n\
             doyen.access.roles.etl = [data, jobs, contexts, \"events:read\"]\n\
             doyen.engine = process\n{settings}",
            json!(shiro.path())
        );
        let cluster = Fixture::servers(2)
            .login("admin")
            .settings(lines)
            .start()
            .await;
        let text_at_start = fs::read_to_string(&cluster.server(0).config).unwrap() + "\n";
        Self {
            cluster,
            _shiro: shiro,
            text_at_start,
        }
    }

    /// Reloads the first server with these further settings, and waits for one more such event.
    async fn reload(&self, settings: &str, event: &str) {
        let count = || self.cluster.logs(10_000).matches(event).count();
        let before = count();
        let server = self.cluster.server(0);
        fs::write(&server.config, self.text_at_start.clone() + settings).unwrap();
        let pid = Pid::from_raw(server.pid().unwrap().cast_signed()).unwrap();
        kill_process(pid, Signal::HUP).unwrap();
        let logged = wait::until(event, SOON, async || {
            (count() > before)
                .then_some(())
                .ok_or_else(|| self.cluster.logs(20))
        });
        logged.await.unwrap();
    }

    async fn upload(&self, server: usize, login: &str, name: &str, status: u16) {
        let client = self.cluster.authorized(server, login);
        let call = Call::post(format!("/data/{name}"), name.repeat(100));
        client.call(call).await.unwrap().expect(&[status]).unwrap();
    }

    async fn shows(&self, path: &str, part: &str) -> String {
        let found = wait::until(part, SOON, async || {
            let text = self.cluster.api(0).get(path).await.unwrap().text();
            if text.contains(part) {
                Ok(text)
            } else {
                Err(text)
            }
        });
        found.await.unwrap()
    }
}

/// Every server counts what one of them admitted meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn use_counts_while_quota_is_off() {
    let site = ReloadingServers::start("doyen.quotas.default.bytes = 250B").await;
    site.upload(0, ANN, "a", 200).await;
    site.reload("doyen.quotas.default.bytes = unlimited", "quotas-applied")
        .await;
    // The other server stores a limit of 120, which the next upload bypasses.
    let other = site.cluster.api(1).client().clone().authorized(ANN);
    let small = other.call(Call::post("/data/s", "s".repeat(20))).await;
    small.unwrap().expect(&[200]).unwrap();
    site.upload(0, ANN, "b", 200).await;
    site.reload("", "quotas-applied").await;
    for server in [1, 0] {
        site.upload(server, ANN, "c", 409).await;
    }
    site.reload("doyen.quotas.default.bytes = 320B", "quotas-applied")
        .await;
    site.upload(0, ANN, "c", 200).await;
    stop_clean(site.cluster, &[]).await;
}

/// The valid file ends a stream.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_valid_file_takes_effect() {
    let site = ReloadingServers::start("").await;
    let ann = site.cluster.authorized(0, ANN);
    let fewer = "doyen.access.roles.etl = [contexts]\n";
    site.reload(
        &format!("{fewer}doyen.quotas.default.jobs = many"),
        "config-reload-failed",
    )
    .await;
    let lost = format!("{fewer}include \"locks.conf\"");
    site.reload(&lost, "locks.conf does not exist: restore it")
        .await;
    let line = site.text_at_start.lines().count() + 2;
    site.shows("/readyz", &format!(".conf:{line}:")).await;
    site.shows("/metrics", "\ndoyen_config_last_reload_successful 0")
        .await;
    site.upload(0, ANN, "a", 200).await;
    let created = site.cluster.api(0).create_context("c", &[]).await;
    created.unwrap().expect(&[200]).unwrap();

    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let request = client.get(ann.client().url("/events"));
    let events = request.header("authorization", ANN).send().await.unwrap();
    assert_eq!(events.status(), 200);
    let key = "spark.context-settings.spark.hadoop.password";
    site.reload(&format!("{fewer}{key} = hunter2"), "config-reloaded")
        .await;
    site.upload(0, ANN, "b", 403).await;
    let ready = site
        .shows("/readyz", &format!("need a restart: {key}\""))
        .await;
    assert!(!ready.contains("changed nothing"), "{ready}");
    assert!(!(ready + &site.cluster.logs(10_000)).contains("hunter2"));
    let body = tokio::time::timeout(SOON, events.bytes()).await.unwrap();
    assert!(body.is_err());
    stop_clean(site.cluster, &["c"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locks_and_pools_change() {
    let site = ReloadingServers::start("").await;
    let settings = "doyen.spares.p { size = 1, settings { doyen.engine = process } }\n\
        doyen.locks.default.max.num-cpu-cores = 64";
    site.reload(settings, "config-reloaded").await;
    let ann = site.cluster.authorized(0, ANN);
    let refused = ann.create_context("c", &[("num-cpu-cores", "65")]).await;
    let refused = refused.unwrap().text();
    assert!(refused.contains("doyen.locks.default.max"), "{refused}");
    site.shows("/metrics", "doyen_spares{pool=\"p\",state=\"READY\"} 1")
        .await;
    site.reload("", "config-reloaded").await;
    let ended = wait::until("the spare ends", SOON, async || {
        let left = drivers(&site.cluster);
        left.is_empty().then_some(()).ok_or(format!("{left:?}"))
    });
    ended.await.unwrap();
    stop_clean(site.cluster, &[]).await;
}

/// Expired tokens charge no role, and a bad line frees none.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_tokens_and_bad_lines() {
    let site = ReloadingServers::start(
        "doyen.quotas.roles.etl.bytes = 250B, doyen.access.protect-metrics = off",
    )
    .await;
    let bob = format!("Bearer {}", site.cluster.tokens().add("bob", &["data"]));
    let eve = format!("Bearer {}", site.cluster.tokens().add("eve", &["data"]));
    site.upload(0, &bob, "b", 200).await;
    site.upload(0, &eve, "e", 200).await;
    let line = |user: &str, when: &str| {
        let date = Command::new("date")
            .args(["-u", "-d", when, "+%FT%TZ"])
            .output();
        let date = String::from_utf8(date.unwrap().stdout).unwrap();
        let hash = user[..1].repeat(64);
        json!({"user": user, "permissions": [], "roles": ["etl"], "sha256": hash, "expires": date.trim()})
    };
    let file = site.cluster.tokens().path();
    let text = fs::read_to_string(file).unwrap();
    let text = format!(
        "{text}{}\n{}\n",
        line("bob", "yesterday"),
        line("eve", "tomorrow")
    );
    fs::write(file, &text).unwrap();
    site.shows("/readyz", "`doyen token list`) expires at")
        .await;

    fs::write(file, format!("{text}oops\n")).unwrap();
    site.shows("/readyz", "doyen.token-file is invalid").await;
    site.shows("/metrics", "valid{key=\"doyen.token-file\"} 0")
        .await;
    site.upload(0, &eve, "f", 503).await;
    // Eve's bytes count, and Bob's do not.
    site.upload(0, ANN, "a", 200).await;
    site.upload(0, ANN, "c", 409).await;
    fs::write(file, text).unwrap();
    site.shows("/metrics", "valid{key=\"doyen.token-file\"} 1")
        .await;
    stop_clean(site.cluster, &[]).await;
}
