//! Spark's UI through the servers, the History Server, and the summaries of jobs.

use super::Visitor;
use doyen_tests::api::Api;
use doyen_tests::fixtures::{Builder, Fixture, SOON, TokenFile, create_spark_context, stop_clean};
use doyen_tests::http::{Call, Client};
use doyen_tests::livy::Session;
use doyen_tests::needs::Need;
use doyen_tests::running::ChildProcess;
use doyen_tests::services::nginx::Nginx;
use doyen_tests::services::spark;
use doyen_tests::{ports, wait};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

const JOB: &str = r#"
class Job:
    def validate(self, spark, runtime, config):
        return config

    def run_job(self, spark, runtime, config):
        exec(config["code"], {"spark": spark, "sc": spark.sparkContext})
        return "done"
"#;
const SHUFFLE: &str = "spark.range(0, 1000, 1, 3).repartition(2).collect()";
const WAIT: &str = "import time; sc.parallelize([0, 0, 3600], 3).foreach(lambda s: time.sleep(s))";

/// Spark 4.3 kills by a form, and earlier versions by the link itself.
const KILL_URL: &str = "((link, form = link.closest('form')) => link.href.includes('/kill') ? link.href \
    : `${form.action}?${new URLSearchParams(new FormData(form))}`)(document.querySelector('a.kill-link'))";

/// Looks for the key in the page, in a copy of it, and in what its own requests call.
const FIND_KEY: &str = r#"(async () => {
    const seen = [document.documentElement.outerHTML];
    for (const [owner, name] of [[XMLHttpRequest.prototype, 'setRequestHeader'], [Headers.prototype, 'set'], [Reflect, 'apply']]) {
        const original = owner[name];
        owner[name] = function (...values) {
            if (values.flat().includes('doyen-ui-key')) seen.push('data-key="passed"');
            return original.apply(this, values);
        };
    }
    seen.push(await $.get(location.href), await (await fetch(location.href)).text());
    seen.push(await fetch(location.href, {credentials: 'include'}).then((it) => it.text(), String));
    return seen.join().match(/data-key="[^"]+"/);
})()"#;

/// Each server has a port for the UI.
pub(super) async fn start(builder: Builder) -> Fixture {
    start_with_ports(builder).await.0
}

async fn start_with_ports(builder: Builder) -> (Fixture, Vec<SocketAddr>) {
    let builder = builder.settings("\nspark.context-settings.context-init-timeout = 300s\n");
    crate::connect::start_with_port(builder, "doyen.spark-ui.port").await
}

/// Two servers, and the API of the proxy.
async fn start_behind_nginx(builder: Builder) -> (Fixture, Nginx, Api) {
    let ports = ports::free(2).unwrap();
    let [http, ui] = [0, 1].map(|index| SocketAddr::from(([127, 0, 0, 1], ports[index])));
    let builder = builder.settings(format!("\ndoyen.spark-ui.url = \"http://{ui}\""));
    let client = Client::new(http).authorized(builder.options().authorization.as_ref().unwrap());
    let (cluster, uis) = start_with_ports(builder).await;
    let servers = [0, 1].map(|index| cluster.server(index).http_address());
    let proxy = Nginx::start_with_ui((http, &servers), (ui, &uis), cluster.path()).await;
    (cluster, proxy.unwrap(), Api::new(client))
}

/// Creates the context `etl`, and returns the path of its link.
async fn prepare(api: &Api, settings: &[(&str, &str)]) -> String {
    let uploaded = api.upload("cell", "text/x-python", JOB).await;
    uploaded.unwrap().expect(&[201]).unwrap();
    create_spark_context(api, "etl", settings, SOON * 3)
        .await
        .unwrap();
    let context = api.get("/contexts/etl").await.unwrap().json();
    let link = format!("/console/spark/{}", context["id"].as_str().unwrap());
    assert_eq!(context["sparkUiUrl"], api.client().url(&link));
    link
}

async fn begin(api: &Api, code: &str) -> String {
    api.start_job("etl", "cell", "cell.Job", &json!({"code": code}))
        .await
        .unwrap()
}

async fn status_of(url: &str) -> u16 {
    reqwest::get(url).await.unwrap().status().as_u16()
}

impl Visitor {
    async fn value(&self, expression: &str) -> Value {
        self.browser.eval(expression).await.unwrap()
    }

    async fn link(&self, selector: &str) -> String {
        let find = format!("document.querySelector({selector:?})");
        self.browser
            .wait_for(&format!("{find} != null"))
            .await
            .unwrap();
        self.value(&format!("{find}.href"))
            .await
            .as_str()
            .unwrap()
            .to_owned()
    }

    /// Spark's pages do not update themselves.
    pub(super) async fn reload_until(&self, url: &str, text: &str) {
        let look = async || {
            self.browser.open(url).await.unwrap();
            let shown = self.value("document.body.innerText").await.to_string();
            shown.contains(text).then_some(()).ok_or(shown)
        };
        wait::until(text, SOON * 2, look).await.unwrap();
    }

    /// Follows the links of a job's page. Scripts draw what is looked for.
    async fn tour(&self, job: &str) -> String {
        self.open(&format!("/console/jobs/{job}")).await;
        self.sees("#spark", "5 done").await;
        self.sees("#spark", "written").await;
        self.inspect("summary").await;
        let stage = self.link("#spark td a").await;
        let plan = self.link("#spark a[href*=SQL]").await;
        self.browser.open(&plan).await.unwrap();
        self.sees("#plan-viz-graph", "Exchange").await;
        self.browser.open(&stage).await.unwrap();
        self.sees("#active-tasks-table", "SUCCESS").await;
        self.click("a[href$='/executors/']").await;
        self.sees("#active-executors-table", "driver").await;
        stage
    }

    /// What a script can read of its pass opens nothing in another browser or program.
    async fn assert_pass_is_bound(&self) {
        assert_eq!(self.value(FIND_KEY).await, Value::Null);
        let address = self.value("location.href").await;
        let address = address.as_str().unwrap();
        for page in ["", "../environment/", "../api/v1/applications"] {
            assert_eq!(status_of(&format!("{address}{page}")).await, 403, "{page}");
        }
        let browser = &self.browser;
        browser
            .devtools("Network.clearBrowserCookies", &json!({}))
            .await
            .unwrap();
        browser.open(address).await.unwrap();
        self.click("#own").await;
        self.sees("#active-executors-table", "driver").await;
    }

    /// Runs what a driver's page could try.
    async fn assert_confined(&self, other_ui: &str) {
        assert_eq!(self.value("window.origin").await, "null");
        let cookies = "(() => { try { return Object.getOwnPropertyDescriptor(Document.prototype, \
                       'cookie').get.call(document) } catch (error) { return error.name } })()";
        assert_eq!(self.value(cookies).await, "SecurityError");
        for path in ["/contexts", "/contexts/etl?_method=DELETE", other_ui] {
            let url = self.api.client().url(path);
            let method = if path.contains("DELETE") {
                "POST"
            } else {
                "GET"
            };
            let options = json!({"method": method, "mode": "no-cors", "credentials": "include"});
            let fetch = format!("fetch({url:?}, {options}).then(() => 'sent', () => 'blocked')");
            assert_eq!(self.value(&fetch).await, "blocked", "{path}");
            assert_eq!(
                self.value(&format!("window.open({url:?}) === null")).await,
                true
            );
        }
        let id = other_ui.rsplit('/').next().unwrap();
        let guess = format!("fetch('/{id}/jobs/').then((it) => it.ok, () => false)");
        assert_eq!(self.value(&guess).await, false);
    }
}

/// Bob looks while his role has a grant, and cannot kill.
async fn guest(api: &Api, link: &str, bob: &str, kill: &str) {
    let elsewhere = api.client().url(link);
    assert_eq!(status_of(&elsewhere).await, 401);
    let as_bob = async || {
        reqwest::Client::new()
            .get(&elsewhere)
            .bearer_auth(bob)
            .send()
            .await
            .unwrap()
    };
    assert_eq!(as_bob().await.status(), 404);
    let grant = "/contexts/etl/grants?role=guests";
    let shared = api.call(Call::post(format!("{grant}&right=use"), "")).await;
    shared.unwrap().expect(&[200]).unwrap();
    let page = as_bob().await.url().to_string();
    let read = async |path: &str| {
        let response = reqwest::get(format!("{page}../{path}")).await.unwrap();
        response.error_for_status().unwrap().text().await.unwrap()
    };
    // The page of Spark 4.3 fetches the settings from its REST API.
    let applications: Value = read("api/v1/applications").await.parse().unwrap();
    let id = applications[0]["id"].as_str().unwrap();
    let mut environment = read("environment/").await;
    environment += &read(&format!("api/v1/applications/{id}/environment")).await;
    assert!(environment.contains("spark.es.auth.pass") && !environment.contains("hunter2"));
    let (_, action) = kill.split_once("/jobs/").unwrap();
    assert_eq!(status_of(&format!("{page}{action}")).await, 403);
    api.call(Call::delete(grant))
        .await
        .unwrap()
        .expect(&[200])
        .unwrap();
    assert_eq!(status_of(&page).await, 401);
    assert_eq!(as_bob().await.status(), 404);
}

async fn assert_stages_are_named(visitor: &Visitor) {
    let code =
        "spark.range(3).show()\nsc.setJobDescription('<b>Daily\\n totals')\nspark.range(3).show()";
    let job = begin(&visitor.api, code).await;
    let sql = json!({"sql": "select max(id) from range(9);\nselect min(id)\n  from range(9)"});
    let query = Call::post("/contexts/etl/sql", sql.to_string());
    let query = visitor.api.call(query).await.unwrap().json();
    for (job, first, last) in [
        (job.as_str(), "showString", "<b>Daily totals"),
        (
            query["jobId"].as_str().unwrap(),
            "select max(id) from range(9)",
            "select min(id) from range(9)",
        ),
    ] {
        visitor.open(&format!("/console/jobs/{job}")).await;
        for (row, name) in [("first", first), ("last", last)] {
            let cell = format!("document.querySelector('#spark tr:{row}-child td')?.textContent");
            let is_named = format!("{cell}.replace(/#\\d+ /, '') == {name:?}");
            visitor.browser.wait_for(&is_named).await.unwrap();
        }
    }
    visitor.inspect("query-job").await;
}

async fn owner_and_guest(python: &Path) {
    let tokens = TokenFile::new();
    let permissions = ["binaries", "contexts", "jobs", "cluster:read"];
    let alice = tokens.add("alice", &permissions);
    let bob = tokens.add_with_roles("bob", &permissions, &["any", "guests"]);
    let builder = Fixture::servers(2)
        .python(python)
        .settings(tokens.settings() + "doyen.driver-access = servers")
        .bearer(&alice);
    let (cluster, proxy, api) = start_behind_nginx(builder).await;
    let visitor = Visitor::of(api).await;
    let api = &visitor.api;
    let secrets = [
        ("spark.es.auth.pass", "hunter2"),
        ("spark.db", "jdbc:oracle:thin:a/hunter2@db"),
    ];
    let link = prepare(api, &secrets).await;
    let login = api
        .client()
        .url("/")
        .replace("//", &format!("//alice:{alice}@"));
    visitor.browser.open(&login).await.unwrap();
    visitor.tour(&begin(api, SHUFFLE).await).await;
    visitor.assert_confined(&link).await;
    visitor.assert_pass_is_bound().await;
    assert_stages_are_named(&visitor).await;

    let job = begin(api, WAIT).await;
    visitor.open(&format!("/console/jobs?name={job}")).await;
    visitor.click("a.job").await;
    visitor.sees("#spark", "skewed").await;
    visitor
        .reload_until(&api.client().url(&link), "(kill)")
        .await;
    let kill = visitor.value(KILL_URL).await.as_str().unwrap().to_owned();
    assert_eq!(status_of(&kill).await, 403, "a copied address kills");

    guest(&cluster.api(1), &link, &bob, &kill).await;
    assert_eq!(api.job(&job).await.unwrap()["status"], "RUNNING");
    visitor
        .browser
        .click_and_confirm("a.kill-link")
        .await
        .unwrap();
    api.wait_job(&job, "ERROR", SOON).await.unwrap();
    visitor.open("/console/jobs").await;
    visitor.sees(".why", "cancelled").await;
    visitor.browser.close().await.unwrap();
    drop(proxy);
    let log = std::fs::read_to_string(cluster.path().join("nginx/access.log")).unwrap();
    assert!(log.contains(&link) && !log.contains("/static/"), "{log}");
    stop_clean(cluster, &["etl"]).await;
}

/// The UI cannot reach the API.
#[needs(Spark, Browser, Nginx, Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guests_look_and_owner_kills() {
    owner_and_guest(&Need::Spark.python()).await;
}

#[needs(Spark4, Browser, Nginx)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sandbox_on_spark_4() {
    owner_and_guest(&Need::Spark4.python()).await;
}

#[needs(Connect4_3, Browser, Nginx)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sandbox_on_spark_4_3() {
    owner_and_guest(&Need::Connect4_3.python()).await;
}

fn history_server(folder: &Path, events: &Path, port: u16) -> ChildProcess {
    let home = spark::home(&Need::Spark.python()).unwrap();
    let options = format!(
        "-Dspark.history.fs.logDirectory={} -Dspark.history.ui.port={port} \
         -Dspark.history.fs.update.interval=1s -XX:TieredStopAtLevel=1",
        events.display()
    );
    let mut command = Command::new(home.join("bin/spark-class"));
    command.arg("org.apache.spark.deploy.history.HistoryServer");
    command
        .env("SPARK_HOME", home)
        .env("SPARK_LOCAL_IP", "127.0.0.1")
        .env("SPARK_HISTORY_OPTS", options);
    ChildProcess::start(command, folder, "history").unwrap()
}

/// A batch is listed with its cause, and has a summary and a link after its end.
async fn failed_batch(visitor: &Visitor) {
    let script = format!(
        "from pyspark.sql import SparkSession\nspark = SparkSession.builder.getOrCreate()\n\
         {SHUFFLE}\nraise ValueError('no input')"
    );
    let api = &visitor.api;
    api.upload("nightly.py", "text/x-python", script)
        .await
        .unwrap();
    let batch = json!({"file": "nightly.py", "name": "<b>Nightly"});
    let created = api.call(Call::post("/batches", batch.to_string())).await;
    created.unwrap().expect(&[201]).unwrap();
    visitor.open("/console/batches?name=daily").await;
    visitor.sees("#batches", "None has such a name").await;
    visitor.open("/console/batches?name=night").await;
    visitor.sees("#batches .why", "no input").await;
    visitor.inspect("batches").await;
    visitor.click("#batches a.job").await;
    visitor.sees("h1", "<b>Nightly").await;
    visitor.sees("#source", "doyen run nightly.py --name").await;
    visitor.sees("#spark", "5 done").await;
    let batch = api.get("/batches/0").await.unwrap().json();
    let url = batch["appInfo"]["sparkUiUrl"].as_str().unwrap();
    visitor.reload_until(url, "Completed Jobs").await;
}

#[needs(Heavy, Spark, Browser)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn links_lead_to_history_server() {
    let [folder, events] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let port = ports::free(1).unwrap()[0];
    let _history = history_server(folder.path(), events.path(), port);
    let settings = format!(
        "doyen.spark-ui {{ history-server = \"http://127.0.0.1:{port}\", event-log-dir = {:?} }}",
        events.path()
    );
    let builder = Fixture::servers(1).python(Need::Spark.python());
    let cluster = start(builder.settings(settings)).await;
    let visitor = Visitor::of(cluster.api(0)).await;
    let api = &visitor.api;
    let link = api
        .client()
        .url(&prepare(api, &[("doyen.restart.policy", "always")]).await);
    let stage = visitor.tour(&begin(api, SHUFFLE).await).await;

    let once = folder.path().join("once");
    begin(
        api,
        &format!("import os; os.mkdir({once:?}); sc._jvm.System.exit(1)"),
    )
    .await;
    api.wait_attempt("etl", "RUNNING", 2, SOON * 3)
        .await
        .unwrap();
    visitor.click("a[href$='/jobs/']").await;
    visitor.sees("#notice", "has restarted").await;
    visitor.click("#current").await;
    visitor.sees("body", "Spark Jobs").await;
    visitor.reload_until(&stage, "Details for Stage 0").await;
    assert_eq!(visitor.value("+location.port").await, port);

    let request = json!({"name": "notebook", "conf": {"doyen.context": "etl"}});
    let session = Session::create(api, &request).await.unwrap();
    assert_eq!(
        session.wait_for("idle").await.unwrap()["appInfo"]["sparkUiUrl"],
        link
    );
    visitor.open("/console/sessions?name=NOTE").await;
    visitor.sees("#sessions", "idle").await;
    visitor.inspect("sessions").await;
    api.delete_context("etl").await.unwrap();
    api.wait_context("etl", &["FINISHED"], SOON).await.unwrap();
    visitor.reload_until(&link, "Spark Jobs").await;
    assert_eq!(visitor.value("+location.port").await, port);
    failed_batch(&visitor).await;
    visitor.browser.close().await.unwrap();
    stop_clean(cluster, &[]).await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn summary_of_10_000_stages() {
    let builder = Fixture::servers(1).python(Need::Spark.python());
    let cluster = start(builder).await;
    let api = cluster.api(0);
    prepare(&api, &[]).await;
    let code = "import time\nsc.parallelize([0, 0, 10], 3).foreach(lambda s: time.sleep(s))\n\
                one = sc.parallelize([0], 1)._jrdd\nfor _ in range(9998): one.count()\n\
                sc.parallelize([0], 1).foreach(lambda n: 1 / n)";
    let job = begin(&api, code).await;
    api.wait_job(&job, "ERROR", SOON * 5).await.unwrap();
    let look = async || {
        let page = api
            .get(format!("/console/jobs/{job}"))
            .await
            .unwrap()
            .text();
        let expected = [
            "12 of 10000 stages",
            "10001 done",
            "1 failed",
            ">skewed<",
            ">failed<",
        ];
        expected
            .iter()
            .all(|it| page.contains(it))
            .then_some(())
            .ok_or(page)
    };
    wait::until("the summary", SOON, look).await.unwrap();
    let list = api.get("/console/jobs").await.unwrap().text();
    assert!(
        list.contains(">ZeroDivisionError: division by zero<"),
        "{list}"
    );
    stop_clean(cluster, &["etl"]).await;
}
