//! The same site with Spark in cluster mode: hosts and servers fail while Scala jobs flow.

use super::{BookDeployment, SPARK_SOON, hocon_after, start_monit};
use doyen_tests::api::{Api, path};
use doyen_tests::fixtures::SOON;
use doyen_tests::hosts::Network;
use doyen_tests::http::{Call, Client};
use doyen_tests::jvm::{self, JobApi};
use doyen_tests::load::{ORDERS, ORDERS_SOURCE, Orders, Sample, Stream, sum_up};
use doyen_tests::needs::Need;
use doyen_tests::program::find_doyen;
use doyen_tests::running::{Fault, send};
use doyen_tests::site::SparkCluster;
use doyen_tests::{procfs, wait};
use serde_json::{Value, json};
use std::fs;
use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// An order, a context operation and a read, each so often.
const EVERY: Duration = Duration::from_secs(1);
const MASTER: usize = 5;
const WORKERS: Range<usize> = 7..9;
/// Orders wait in their slots while the context restarts.
const SLOTS: &str = "spark.jobserver.max-jobs-per-context = 500";
/// The store stays available here, so the restart need not wait for the default lease.
const LEASE: &str = "spark.context-settings.doyen.restart.lease = 30s";
/// The lease, the master's timeout for a worker, and two JVMs on a busy machine.
const RESTARTED_WITHIN: Duration = Duration::from_secs(360);

/// The site and its customer.
struct Scene {
    orders: Orders,
    stream: Stream,
    proxy: Api,
    site: BookDeployment,
    spark: SparkCluster,
}

/// Jobs of the class `orders.Gated`, which run until the gate is opened.
struct Gate {
    gate: PathBuf,
    trace: PathBuf,
}

impl Gate {
    fn new(site: &BookDeployment, name: &str) -> Self {
        let gate = site.folder.path().join(name);
        let trace = gate.with_extension("trace");
        Self { gate, trace }
    }

    fn config(&self) -> Value {
        json!({"gate": self.gate, "trace": self.trace})
    }

    fn open(&self) {
        fs::write(&self.gate, "").unwrap();
    }

    fn count(&self, word: &str) -> usize {
        let trace = fs::read_to_string(&self.trace).unwrap_or_default();
        trace.lines().filter(|line| *line == word).count()
    }

    async fn wait_for(&self, word: &str, jobs: usize) {
        let traced = wait::until(word, SPARK_SOON, async || match self.count(word) {
            count if count >= jobs => Ok(()),
            count => Err(format!("{count} of {jobs} jobs")),
        });
        traced.await.unwrap();
    }
}

impl Scene {
    async fn start() -> Self {
        let python = Need::Spark.python();
        let network = Network::create(9).unwrap();
        let job_api = JobApi::install(find_doyen(), &python).unwrap();
        let jar = job_api.jar(ORDERS_SOURCE).unwrap();
        let spark = SparkCluster::start(&python, network.host(MASTER), &network.hosts()[WORKERS]);
        let spark = spark.await.unwrap();
        let extra = format!(
            "{}{}{SLOTS}\n{LEASE}\nspark.context-settings.doyen.jvm-dir = \"{}\"\n",
            hocon_after("### In cluster mode"),
            spark.settings(),
            jvm::folder().display()
        );
        let site = BookDeployment::start(network, &python, Some(spark.address()), &extra).await;
        site.all_up().await;
        let address = site.proxy.address();
        let folder = site.folder.path();
        let proxy = Api::new(Client::new(address));
        let known = wait::until("the proxy knows a server", SOON, async || {
            proxy.ready().await
        });
        known.await.unwrap();
        let orders = Orders::start_on_spark(address, folder, EVERY, jar).await;
        let orders = orders.unwrap();
        let stream = Stream::start(&proxy, folder).await.unwrap();
        stream.next_batch(SPARK_SOON).await.unwrap();
        Self {
            orders,
            stream,
            proxy,
            site,
            spark,
        }
    }

    async fn context(&self) -> Value {
        let reply = self.proxy.get(format!("/contexts/{ORDERS}")).await;
        reply.unwrap().expect(&[200]).unwrap().json()
    }

    /// The context and its stream are still in their first attempt, and the stream goes on.
    async fn assert_undisturbed(&self) {
        self.stream.next_batch(SPARK_SOON).await.unwrap();
        assert_eq!(self.stream.drivers().len(), 1);
        let context = self.context().await;
        let job = self.proxy.job(&self.stream.job).await;
        for (report, field) in [(context, "state"), (job.unwrap(), "status")] {
            assert_eq!(report[field], "RUNNING", "{report:#}");
            assert_eq!(report["attempt"], 1, "{report:#}");
        }
    }

    async fn power_off_the_oldest_server(&mut self) {
        let oldest = self.site.all_up().await;
        for pid in self.site.network.processes(oldest).unwrap() {
            let command = procfs::command_line(pid);
            let is_own = command.contains("monit") || command.contains("doyen server");
            assert!(is_own, "the server's host also runs {command}");
        }
        // The proxy alternates, so some of these requests are waiting on the host that fails.
        let gate = Gate::new(&self.site, "power");
        let mut requests = JoinSet::new();
        for number in 0..6 {
            let query = [
                ("cp", ORDERS),
                ("mainClass", "orders.Gated"),
                ("context", ORDERS),
                ("sync", "true"),
                ("timeout", "35"),
            ];
            let call = Call::post(path("/jobs", &query), gate.config().to_string());
            let call = call.header("idempotency-key", format!("gated-{number}"));
            let proxy = self.proxy.clone();
            requests.spawn(async move { proxy.call(call).await });
        }
        gate.wait_for("waiting", requests.len()).await;

        self.site.network.power_off(oldest).unwrap();
        gate.open();
        for reply in requests.join_all().await {
            let reply = reply.unwrap().expect(&[200]).unwrap();
            assert_eq!(reply.json()["result"], 55, "{}", reply.brief());
        }
        assert_eq!(gate.count("waiting"), 6, "a retry started a second job");
        let survivor = self.site.api(1 - oldest);
        let alone = [format!(
            "{}:2552",
            self.site.network.host(1 - oldest).address()
        )];
        let removed = wait::until("the lost server is removed", SOON, async || {
            survivor.cluster().await?.all_up(&alone)
        });
        removed.await.unwrap();
        self.assert_undisturbed().await;

        self.site.network.heal().unwrap();
        let folder = self.site.folder.path();
        self.site.monits[oldest] = start_monit(&self.site.network, folder, oldest).await;
        assert_eq!(self.site.all_up().await, 1 - oldest);
    }

    /// Returns the time in which no server could answer.
    async fn kill_both_servers(&self) -> Range<Instant> {
        let gate = Gate::new(&self.site, "outage");
        let config = gate.config();
        let job = self
            .proxy
            .start_job(ORDERS, ORDERS, "orders.Gated", &config);
        let job = job.await.unwrap();
        gate.wait_for("waiting", 1).await;
        // A paused monit restarts nothing before the job has finished.
        let monits = self.site.monits.iter().map(|monit| monit.pid().unwrap());
        let monits: Vec<u32> = monits.collect();
        let signal = |pids: &[u32], fault| pids.iter().for_each(|pid| send(*pid, fault).unwrap());
        signal(&monits, Fault::Stop);
        let from = Instant::now();
        signal(
            &[0, 1].map(|index| self.site.pid(index).unwrap()),
            Fault::Kill,
        );

        gate.open();
        gate.wait_for("passed", 1).await;
        self.stream.next_batch(SPARK_SOON).await.unwrap();
        assert!(self.proxy.ready().await.is_err(), "a server runs");

        signal(&monits, Fault::Continue);
        self.site.all_up().await;
        let known = wait::until("the proxy knows a server", SOON, async || {
            self.proxy.ready().await
        });
        known.await.unwrap();
        let outage = from..Instant::now();
        let report = self.proxy.wait_job(&job, "FINISHED", SOON).await.unwrap();
        assert_eq!((&report["result"], gate.count("waiting")), (&json!(55), 1));
        self.assert_undisturbed().await;
        outage
    }

    async fn power_off_the_drivers_worker(&mut self) {
        let id = self.context().await["id"].clone();
        let name = self.stream.next_batch(SPARK_SOON).await.unwrap();
        let network = &mut self.site.network;
        let mut workers = WORKERS;
        let lost = workers.find(|host| network.host(*host).name() == name);
        let lost = lost.unwrap_or_else(|| panic!("the driver runs on {name}, not on a worker"));
        network.power_off(lost).unwrap();

        let restarting = self.proxy.wait_context(ORDERS, &["RESTARTING"], SPARK_SOON);
        restarting.await.unwrap();
        let other = self.stream.next_batch(RESTARTED_WITHIN).await.unwrap();
        assert_ne!(other, name);
        let context = self.context().await;
        assert_eq!(
            (&context["id"], &context["state"]),
            (&id, &json!("RUNNING"))
        );
        let job = self.proxy.job(&self.stream.job).await.unwrap();
        assert_eq!(job["status"], "RUNNING", "{job:#}");
        assert!(job["attempt"].as_u64() > Some(1), "{job:#}");

        let network = &mut self.site.network;
        network.heal().unwrap();
        self.spark.restart_worker(network.host(lost)).await.unwrap();
        assert_eq!(self.stream.next_batch(SPARK_SOON).await.unwrap(), other);
        assert_eq!(
            self.stream.drivers().len(),
            2,
            "{:?}",
            self.stream.drivers()
        );
    }
}

#[track_caller]
fn assert_none_failed(samples: &[Sample]) {
    let summary = sum_up(samples);
    assert!(summary.calls > 0 && summary.failed == 0, "{summary:#?}");
}

#[needs(Heavy, Spark, Hosts, HaProxy, Monit)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn contexts_outlive_servers_and_hosts() {
    let begun = Instant::now();
    let now = |what: &str| eprintln!("{:5.1} s: {what}", begun.elapsed().as_secs_f64());
    let mut scene = Scene::start().await;
    now("Scala jobs and a stream run in cluster mode");

    scene.power_off_the_oldest_server().await;
    assert_none_failed(&scene.orders.samples());
    now("the oldest server's host was powered off, and is back");

    let outage = scene.kill_both_servers().await;
    now("both servers were killed, and are back");

    let powered_off = Instant::now();
    scene.power_off_the_drivers_worker().await;
    let restart = powered_off..Instant::now();
    now("the driver's host was powered off, and the stream runs on the other worker");

    let account = scene.orders.finish(&scene.site.api(0), SPARK_SOON).await;
    let mut account = account.unwrap();
    account.excuse_outage(&outage);
    account.excuse_restart(&restart);
    assert_none_failed(&account.samples);
    assert_eq!((account.lost, account.doubled), (vec![], vec![]));
}
