//! Tokens in the store, and `doyen offboard`.

use super::support::{assert_nowhere, start_server, status, wait_for_status};
use doyen_tests::api::Api;
use doyen_tests::cli::{Outcome, Run};
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{Builder, Fixture, SOON, TokenFile, executable};
use doyen_tests::http::Call;
use doyen_tests::running::Fault;
use doyen_tests::services::postgres::Postgres;
use doyen_tests::{cli, wait};
use serde_json::{Value, json};
use std::fs;
use std::time::{Duration, Instant};

const STORED: &str = "doyen.access.stored-tokens = on\n";
const MEMORY: &str = "revoked-tokens.json";

/// Servers whose store gets `admin` as its first token.
struct TokenStoreServers {
    cluster: Fixture,
    admin: String,
    _first: TokenFile,
}

impl TokenStoreServers {
    async fn start(count: usize, settings: &str) -> Self {
        Self::start_with(servers(count, settings)).await
    }

    async fn start_with(builder: Builder) -> Self {
        let first = TokenFile::new();
        let admin = first.add("admin", &["*"]);
        let settings = format!(
            "{STORED}doyen.access.first-token-file = {:?}\n",
            first.path()
        );
        let builder = builder.settings(settings).bearer(&admin);
        Self {
            cluster: builder.start().await,
            admin,
            _first: first,
        }
    }

    fn api(&self, server: usize, token: &str) -> Api {
        self.cluster.bearer_at(server, token)
    }

    /// The output of a command of the administrator's.
    #[track_caller]
    fn ok(&self, server: usize, command: &str) -> String {
        ok(&run(&self.cluster, server, &self.admin, command))
    }
}

fn servers(count: usize, settings: &str) -> Builder {
    let builder = Fixture::servers(count).settings("doyen.engine = process");
    builder.settings(settings)
}

fn run(cluster: &Cluster, server: usize, token: &str, command: &str) -> Outcome {
    let mut doyen = cli::doyen(command);
    doyen.current_dir(cluster.path()).env("DOYEN_TOKEN", token);
    doyen.env("DOYEN_URL", cluster.url(server)).run()
}

#[track_caller]
fn ok(ended: &Outcome) -> String {
    ended.ok().trim().to_owned()
}

#[track_caller]
fn assert_fails(ended: &Outcome, expected: &str) {
    assert!(
        !ended.is_ok() && ended.stderr.contains(expected),
        "{ended:?}"
    );
}

/// The values of these fields in each element.
fn rows(list: &Value, fields: &[&str]) -> Vec<String> {
    let row = |item: &Value| {
        let cells = fields.iter().map(|field| item[field].as_str().unwrap());
        cells.collect::<Vec<_>>().join(" ")
    };
    list.as_array().unwrap().iter().map(row).collect()
}

fn parsed(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

/// The status of the first response of a server that is starting.
async fn first_status(api: &Api) -> u16 {
    let response = wait::until("a response", SOON, async || api.get("/jobs").await);
    response.await.unwrap().status
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revocation_reaches_a_stopped_server() {
    let mut site = TokenStoreServers::start(2, "").await;
    let ann = site.ok(0, "token create ann -p jobs,contexts");
    assert_eq!(status(&site.api(1, &ann)).await, 200, "it works at once");

    site.cluster.stop(1).await.unwrap();
    assert!(
        site.ok(0, &format!("token revoke {ann}"))
            .ends_with("of ann.")
    );
    assert_eq!(status(&site.api(0, &ann)).await, 401);
    let root = site.ok(0, "token create root -p *");
    site.ok(0, "token revoke --user admin");
    // The servers share a data directory, and this one is to learn from the store.
    let memory = site.cluster.data_dir().join(MEMORY);
    let saved = wait::until("both are saved", SOON, async || {
        let text = fs::read_to_string(&memory).unwrap_or_default();
        text.contains("admin").then_some(()).ok_or(text)
    });
    saved.await.unwrap();
    fs::remove_file(memory).unwrap();
    site.cluster.start_server(1).unwrap();
    assert_eq!(first_status(&site.api(1, &ann)).await, 401);
    assert_eq!(status(&site.api(1, &site.admin)).await, 401);
    for path in ["/jobs", "/sessions", "/console/jobs"] {
        for (token, expected) in [(&ann, 401), (&root, 200)] {
            let reply = site.api(1, token).get(path).await.unwrap();
            assert_eq!(reply.status, expected, "{path}");
        }
    }

    let server = site.cluster;
    assert_nowhere(&server, &[&ann[6..], &root[6..]]);
    let audit = server.audit();
    let line = |method: &str| audit.iter().find(|line| line["method"] == method).unwrap();
    assert_eq!(line("PUT")["grantee"], "user ann");
    assert_eq!(line("PUT")["permissions"], json!(["jobs", "contexts"]));
    assert_eq!(line("DELETE")["tokens"].as_array().unwrap().len(), 1);
}

#[needs(Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_changes_are_kept() {
    let site = TokenStoreServers::start(2, "").await;
    let work = |server: usize| {
        let kept = (0..10).map(|round| {
            let leaver = format!("leaver-{server}-{round}");
            let revoked = site.ok(server, &format!("token create {leaver} -p jobs"));
            let kept = site.ok(server, "token create stays -p jobs");
            site.ok(server, &format!("token revoke --user {leaver}"));
            (kept, revoked)
        });
        kept.collect::<Vec<_>>()
    };
    let tokens = std::thread::scope(|scope| {
        let threads = [0, 1].map(|server| scope.spawn(move || work(server)));
        threads.map(|thread| thread.join().unwrap()).concat()
    });
    for server in [0, 1] {
        let listed = parsed(&site.ok(server, "token list --json"));
        assert_eq!(listed.as_array().unwrap().len(), 21, "{listed}");
        for (kept, revoked) in &tokens {
            assert_eq!(status(&site.api(server, kept)).await, 200);
            assert_eq!(status(&site.api(server, revoked)).await, 401);
        }
    }
}

#[needs(Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revocation_reaches_a_paused_server() {
    let mut site = TokenStoreServers::start(2, "doyen.times.downing-delay = 30s").await;
    let holder = site.cluster.holder().await.unwrap();
    let other = 1 - holder;
    let ann = site.ok(holder, "token create ann -p jobs,events");
    let request = reqwest::Client::new().get(site.api(other, &ann).client().url("/events"));
    let mut stream = request
        .bearer_auth(&ann)
        .timeout(SOON)
        .send()
        .await
        .unwrap();
    assert_eq!(stream.status(), 200);

    site.cluster.fault(other, Fault::Stop).unwrap();
    site.ok(holder, "token revoke --user ann");
    // The promise: a revocation holds everywhere after this time.
    tokio::time::sleep(Duration::from_secs(3)).await;
    site.cluster.fault(other, Fault::Continue).unwrap();
    assert_eq!(status(&site.api(other, &ann)).await, 401);
    let error = loop {
        match stream.chunk().await {
            Ok(chunk) => assert!(chunk.is_some(), "the stream must not look complete"),
            Err(error) => break error,
        }
    };
    assert!(!error.is_timeout());
}

#[needs(Heavy, Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn max_age_during_store_outage() {
    let mut postgres = Postgres::start().await.unwrap();
    let file = TokenFile::new();
    let settings = file.settings() + "doyen.access.stored-tokens-max-age = 10s";
    let builder = servers(1, &settings).postgres(&postgres.url(postgres.port));
    let mut site = TokenStoreServers::start_with(builder).await;
    let in_file = format!(
        "token create monitor -p cluster --file {}",
        file.path().display()
    );
    let monitor = site.api(0, &site.ok(0, &in_file));
    let revoked = site.api(0, &site.ok(0, "token create ann -p cluster"));
    site.ok(0, "token revoke --user ann");
    let admin = site.api(0, &site.admin);
    let status = async |api: &Api| api.get("/cluster").await.unwrap().status;

    postgres.kill();
    let began = Instant::now();
    let mut last_admitted = Duration::ZERO;
    loop {
        let asked = began.elapsed();
        match status(&admin).await {
            200 => last_admitted = asked,
            other => break assert_eq!(other, 503),
        }
        assert!(asked < Duration::from_secs(10), "it must fail closed");
        assert_ne!(status(&revoked).await, 200);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert!(last_admitted > Duration::from_secs(5), "{last_admitted:?}");
    assert_eq!(status(&monitor).await, 200);

    site.cluster.kill(0).await.unwrap();
    site.cluster.start_server(0).unwrap();
    assert_eq!(first_status(&monitor).await, 503, "it has checked nothing");
    postgres.restart().await.unwrap();
    wait_for_status(&admin, 200).await;
    assert_eq!((status(&monitor).await, status(&revoked).await), (200, 401));
}

/// A server repeats a revocation that the store has lost.
#[needs(Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_and_repair_keep_tokens() {
    let site = TokenStoreServers::start(1, "").await;
    let [stays, before, after] = ["stays", "before", "after"]
        .map(|user| site.ok(0, &format!("token create {user} -p jobs")));
    site.ok(0, "token revoke --user before");
    let backup = site.cluster.path().join("site.backup");
    let config = |cluster: &Cluster| format!("--config {}", cluster.server(0).config.display());
    site.ok(
        0,
        &format!("backup {} {}", config(&site.cluster), backup.display()),
    );
    site.ok(0, "token revoke --user after");

    let builder = servers(1, STORED).bearer(&site.admin);
    let mut copy = builder.prepare();
    let statuses = async |copy: &mut Fixture| {
        copy.start_server(0).unwrap();
        copy.wait_up(&[0]).await.unwrap();
        let mut statuses = Vec::new();
        for token in [&stays, &before, &after] {
            statuses.push(status(&copy.bearer(token)).await);
        }
        copy.stop(0).await.unwrap();
        statuses
    };
    site.ok(
        0,
        &format!("restore {} {}", config(&copy), backup.display()),
    );
    assert_eq!(statuses(&mut copy).await, [200, 401, 200]);

    // As if the original's store had gone back to the backup.
    let memory = copy.data_dir().join(MEMORY);
    fs::copy(site.cluster.data_dir().join(MEMORY), &memory).unwrap();
    assert_eq!(statuses(&mut copy).await, [200, 401, 401]);
    assert!(copy.logs(1_000).contains("the store has lost revocations"));

    fs::remove_file(memory).unwrap();
    site.ok(0, &format!("repair {} --force", config(&copy)));
    assert_eq!(statuses(&mut copy).await, [200, 401, 401]);
}

#[needs(Heavy)]
#[tokio::test]
async fn old_file_revives_no_token() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("tokens");
    let file = path.to_str().unwrap();
    let [admin, ann, bob, _] = ["admin", "ann", "bob", "monitor"].map(|user| {
        let arguments = [user, "-p", "*", "--roles", "a b", "--file", file];
        ok(&cli::doyen("token create").args(arguments).run())
    });
    let old_copy = fs::read(file).unwrap();
    let server = start_server(&format!("{STORED}doyen.token-file = {file:?}")).await;
    let doyen = |command: &str| run(&server, 0, &admin, command);

    // A record that expires early would be deleted, and the file would admit its token again.
    let line = String::from_utf8_lossy(&old_copy).into_owned();
    let mut words = line.split(|sign: char| !sign.is_ascii_hexdigit());
    let hash = words.find(|word| word.len() == 64).unwrap();
    let twin = format!("{hash:.12}{:052}", 0);
    for (hash, refusal) in [(hash, "another expiry"), (&twin, "has this id")] {
        let query = "user=admin&permission=jobs&expires=2000-01-01T00:00:00Z";
        let put =
            doyen_tests::http::Call::new(reqwest::Method::PUT, format!("/tokens/{hash}?{query}"));
        let reply = server.bearer(&admin).call(put).await.unwrap();
        assert!(reply.text().contains(refusal), "{}", reply.brief());
    }

    ok(&doyen("token revoke --user ann"));
    assert_eq!(status(&server.bearer(&ann)).await, 401);
    let misspelt = doyen(&format!("token import {file} --except Monitor"));
    assert_fails(&misspelt, "has no token of Monitor");
    let said = ok(&doyen(&format!("token import {file} --except monitor")));
    assert!(said.contains("of ann was revoked, and stays so"), "{said}");
    assert_eq!(fs::read_to_string(file).unwrap().lines().count(), 1);
    let listed = parsed(&ok(&doyen("token list --json")));
    assert_eq!(
        rows(&listed, &["user", "source"]),
        ["admin store", "bob store", "monitor file"]
    );
    assert_eq!(listed[1]["roles"], json!(["a b"]));
    assert_eq!(status(&server.basic("", &bob)).await, 200);

    let id = listed[1]["id"].as_str().unwrap();
    ok(&doyen(&format!("token revoke {id}")));
    fs::write(file, old_copy).unwrap();
    ok(&doyen(&format!("token import {file} --except bob")));
    for token in [ann, bob] {
        assert_eq!(status(&server.bearer(&token)).await, 401);
    }
}

#[tokio::test]
async fn nobody_grants_beyond_own_permissions() {
    let site = TokenStoreServers::start(1, "").await;
    let ann = site.ok(0, "token create ann -p tokens,jobs:read --roles analysts");
    let doyen = |command: &str| run(&site.cluster, 0, &ann, command);
    let admins = parsed(&site.ok(0, "token list --json"))[0]["id"].clone();
    let revoke_admins = format!("token revoke {}", admins.as_str().unwrap());
    for (command, expected) in [
        ("token create ann -p jobs", "you cannot give a token `jobs`"),
        ("token create bob -p jobs:read", "all-users"),
        ("token create ann -p jobs:read --roles owners", "all-users"),
        ("token revoke --user admin", "all-users"),
        (revoke_admins.as_str(), "no such token"),
        ("offboard admin --dry-run", "all-users"),
    ] {
        assert_fails(&doyen(command), expected);
    }
    let objects = site.api(0, &ann).get("/users/admin/objects").await;
    assert_eq!(objects.unwrap().status, 403);
    ok(&doyen("token create ann -p jobs:read --roles analysts"));
    let listed = parsed(&ok(&doyen("token list --json")));
    assert_eq!(rows(&listed, &["user"]), ["ann", "ann"]);
}

#[tokio::test]
async fn offboard_revokes_and_lists_objects() {
    let site = TokenStoreServers::start(1, "").await;
    let token = site.ok(0, "token create ann -p binaries,contexts,jobs,data");
    let ann = site.api(0, &token);
    let admin = site.api(0, &site.admin);
    let long = executable("long_job").unwrap();
    ann.upload_executable("long", long).await.unwrap();
    for (api, name) in [(&ann, "etl"), (&ann, "given"), (&admin, "team")] {
        api.create_process_context(name).await.unwrap();
    }
    let config = json!({"seconds": 3_600});
    let job = ann.start_job("etl", "long", "long", &config).await.unwrap();
    let file = ann
        .call(Call::post("/data/notes", "x"))
        .await
        .unwrap()
        .json();
    site.ok(0, "share context team use --with-user ann");
    site.ok(0, "hand-over context given --to-user admin");

    let shown = site.ok(0, "offboard ann --dry-run");
    assert!(shown.contains("valid") && shown.contains(&job), "{shown}");
    assert_eq!(status(&ann).await, 200);
    let report = parsed(&site.ok(0, "offboard ann --json"));
    assert!(report["tokens"][0]["revoked"].is_string(), "{report}");
    assert_eq!(status(&ann).await, 401);
    let mut objects = rows(&report["objects"], &["kind", "name", "right"]);
    objects.sort();
    let expected = [
        "binary long own",
        "context etl own",
        "context given created",
        "context team use",
        &format!("data {} own", file["result"]["filename"].as_str().unwrap()),
        &format!("job {job} own"),
    ];
    assert_eq!(objects, expected);
    assert!(site.ok(0, "offboard Ann").contains("owns nothing"));
}

#[needs(Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn differing_token_files_are_reported() {
    // Without stored tokens, no server can revoke hers.
    check_differing_files("", 1, "not all tokens were revoked").await;
}

#[needs(Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offboard_fails_while_files_differ() {
    check_differing_files(STORED, 0, "make the files equal").await;
}

/// `offboard` is sent to `server`; the second has her token.
async fn check_differing_files(settings: &str, server: usize, refusal: &str) {
    let files = [TokenFile::new(), TokenFile::new()];
    let admin = files.each_ref().map(|file| file.add("admin", &["*"]));
    files[1].add("ann", &["jobs"]);
    let builder = servers(2, settings).bearer(&admin[0]);
    let mut cluster = builder.prepare();
    for (server, file) in files.iter().enumerate() {
        cluster.configure(server, &file.settings());
        cluster.start_server(server).unwrap();
    }
    cluster.wait_up(&[0, 1]).await.unwrap();
    // Before any server has compared the files by itself.
    assert_fails(&run(&cluster, server, &admin[0], "offboard ann"), refusal);
    let until_reported = async |is_expected: bool| {
        for server in [0, 1] {
            let reported = wait::until("the report", SOON, async || {
                let text = cluster.api(server).get("/readyz").await.unwrap().text();
                let is_reported = text.contains("token-files-differ");
                (is_reported == is_expected).then_some(()).ok_or(text)
            });
            reported.await.unwrap();
        }
    };
    until_reported(true).await;
    let doctor = format!("doctor --config {}", cluster.server(0).config.display());
    let said = run(&cluster, 0, &admin[0], &doctor).stdout;
    assert!(said.contains("token files differ"));
    assert_fails(&run(&cluster, server, &admin[0], "offboard ann"), refusal);
    if settings == STORED {
        let with_token = run(&cluster, 1, &admin[0], "offboard ann");
        assert_fails(&with_token, "revoked 1 tokens");
        assert_eq!(with_token.stdout, "");
    }

    fs::copy(files[0].path(), files[1].path()).unwrap();
    until_reported(false).await;
}
