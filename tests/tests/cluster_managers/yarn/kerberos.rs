//! YARN and HDFS with Kerberos, and delegation tokens that live for minutes instead of a week.

use super::OnYarn;
use crate::cluster_managers::{SPARK_SOON, assert_refused, wait_for_report};
use doyen_tests::api::Query;
use doyen_tests::program::root;
use doyen_tests::services::hdfs::{self, Hdfs, Identity};
use doyen_tests::services::kerberos::Kerberos;
use doyen_tests::services::yarn;
use doyen_tests::{applications, wait, wheel};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::time::{Instant, sleep_until};

/// The maximum lifetime. A proxy user's context must start and run a job within it.
const TOKENS: Duration = Duration::from_secs(180);
/// A connection outlives its token until it has been idle for 10 s.
const IDLE: Duration = Duration::from_secs(15);
const HOUR: Duration = Duration::from_secs(3600);
const AS_ANNA: (&str, &str) = ("spark.proxy.user", "anna");
const CLIENT_MODE: (&str, &str) = ("spark.submit.deployMode", "client");

/// Executors write a file and read it. Returns its owner, and the keytabs that the job can find.
const ROUND_TRIP: &str = "import os, uuid
from sparkjobserver.api import SparkJob
class RoundTrip(SparkJob):
    def validate(self, spark, runtime, config):
        return None
    def run_job(self, spark, runtime, data):
        folder = f'hdfs:///user/data-{uuid.uuid4()}'
        spark.range(0, 2, 1, 1).write.csv(folder)
        assert [row[0] for row in spark.read.text(folder).collect()] == ['0', '1']
        jvm = spark._jvm
        path = jvm.org.apache.hadoop.fs.Path(folder + '/part-*')
        [file] = path.getFileSystem(spark._jsc.hadoopConfiguration()).globStatus(path)
        seen = str([os.environ, jvm.System.getenv().toString(), spark.sparkContext.getConf().getAll(),
                    os.listdir(jvm.System.getProperty('user.dir'))])
        return [file.getOwner(), [n for n in ['doyen', 'jobs', 'submitter'] if n + '.keytab' in seen]]
";

struct KerberizedYarn {
    site: OnYarn,
    /// The folder of `doyen.keytab`, `jobs.keytab` and `submitter.keytab`.
    keytabs: PathBuf,
    _hdfs: Hdfs,
    kerberos: Kerberos,
}

/// The blocks of configuration on the manual's page: the servers' login, the jobs', and proxy users.
fn manual() -> Vec<String> {
    let page = fs::read_to_string(root().join("docs/src/operations/tls.md")).unwrap();
    let (_, section) = page.split_once("\n## Kerberos\n").unwrap();
    let blocks = section.split("```hocon\n").skip(1);
    let text = |block: &str| block.split_once("```").unwrap().0.to_owned();
    blocks.map(text).collect()
}

fn owned(properties: &[(&str, &str)]) -> Vec<(String, String)> {
    let pairs = properties.iter();
    pairs.map(|&(k, v)| (k.to_owned(), v.to_owned())).collect()
}

impl KerberizedYarn {
    async fn start(blocks: &[String]) -> Self {
        let kerberos = Kerberos::start(&mut |_| ()).await.unwrap();
        let [keytab, ..] = ["hadoop/localhost", "doyen", "jobs", "submitter"]
            .map(|name| kerberos.keytab(name, HOUR).unwrap());
        let keytabs = keytab.parent().unwrap().to_owned();
        let identity = Identity {
            principal: kerberos.principal("hadoop/localhost"),
            keytab,
            config: kerberos.config(),
            superuser: "doyen".to_owned(),
        };
        let [lifetime, interval] = [TOKENS, TOKENS / 2].map(|time| time.as_millis().to_string());
        let common = owned(&[
            ("dfs.namenode.delegation.token.max-lifetime", &lifetime),
            ("dfs.namenode.delegation.token.renew-interval", &interval),
            ("hadoop.proxyuser.submitter.hosts", "*"),
            ("hadoop.proxyuser.submitter.users", "anna"),
        ]);
        let options = hdfs::Options {
            kerberos: Some(identity.clone()),
            properties: common.clone(),
            ..Default::default()
        };
        let hdfs = Hdfs::start(options, &mut |_| ()).await.unwrap();
        let for_all = ["-Dfs.permissions.umask-mode=000", "-mkdir", "/user"];
        hdfs.files(&for_all).await.unwrap();
        let mut cluster = secured_yarn(&identity, &hdfs);
        cluster.properties.extend(common);
        let site = OnYarn::start_adapted(&cluster, |builder| {
            let settings = blocks
                .concat()
                .replace("@EXAMPLE.ORG", &kerberos.principal(""))
                .replace("/etc/doyen", keytabs.to_str().unwrap());
            let staging = "spark.context-settings.spark.yarn.stagingDir = \"hdfs:///user\"";
            // It is missing until a test logs in.
            let cache = keytabs.join("submitter.ticket");
            builder
                .hdfs(&hdfs)
                .settings(settings)
                .settings(staging)
                .env("KRB5_CONFIG", kerberos.config())
                .env("KRB5CCNAME", cache)
        });
        let site = site.await;
        let jobs = job_wheel(&site.folder.path().join("source"));
        site.api.upload_wheel("jobs", jobs).await.unwrap();
        Self {
            site,
            keytabs,
            _hdfs: hdfs,
            kerberos,
        }
    }

    /// Returns the context's configuration.
    async fn create(&self, name: &str, settings: Query<'_>) -> Value {
        let api = &self.site.api;
        let reply = api.create_context(name, settings).await.unwrap();
        assert!(
            reply.status == 200 || reply.text().contains("in progress"),
            "{}",
            reply.text()
        );
        let ended = api.wait_context(name, &["RUNNING", "ERROR"], SPARK_SOON);
        ended.await.unwrap();
        let in_yarn = self.site.yarn.applications().await.unwrap();
        assert_eq!(
            api.context_state(name).await.unwrap(),
            "RUNNING",
            "{in_yarn:?}"
        );
        self.config(name, |config| config["sparkConf"].is_object())
            .await
    }

    /// A driver may store it after the context's start.
    async fn config(&self, name: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
        let stored = wait::until("Spark's configuration", SPARK_SOON, async || {
            let reply = self.site.api.get(format!("/contexts/{name}/config")).await;
            let config = reply.unwrap().json();
            is_wanted(&config)
                .then(|| config.clone())
                .ok_or(config.to_string())
        });
        stored.await.unwrap()
    }

    async fn round_trip(&self, context: &str, state: &str) -> Value {
        let api = &self.site.api;
        let input = json!({});
        let job = api
            .start_job(context, "jobs", "jobs.RoundTrip", &input)
            .await;
        let report = api.wait_job(&job.unwrap(), state, SPARK_SOON).await;
        report.unwrap()["result"].take()
    }

    /// The keytab has the key of `submitter` behind that of the named principal.
    async fn assert_impersonator_is_refused(&self, mode: &str) {
        let read = |name| fs::read(self.keytabs.join(name)).unwrap();
        let merged = self.keytabs.join("merged");
        fs::write(
            &merged,
            [&read("jobs.keytab")[..], &read("submitter.keytab")[2..]].concat(),
        )
        .unwrap();
        let settings = [
            ("spark.submit.deployMode", mode),
            ("spark.kerberos.principal", "jobs"),
            ("spark.kerberos.keytab", merged.to_str().unwrap()),
        ];
        let name = format!("merged-{mode}");
        assert_refused(
            &self.site.api,
            &name,
            &settings,
            "`submitter` may impersonate",
        )
        .await;
    }
}

fn secured_yarn(identity: &Identity, hdfs: &Hdfs) -> yarn::Options {
    let principal = &identity.principal;
    let keytab = identity.keytab.to_str().unwrap();
    let config = identity.config.display();
    let realm = format!("-Djava.security.krb5.conf={config}");
    // In place of the nodes' `/etc/krb5.conf`.
    let of_containers = format!("KRB5_CONFIG={config},JAVA_TOOL_OPTIONS={realm}");
    yarn::Options {
        properties: owned(&[
            ("fs.defaultFS", &hdfs.url()),
            ("hadoop.security.authentication", "kerberos"),
            ("hadoop.rpc.protection", "privacy"),
            ("dfs.data.transfer.protection", "privacy"),
            ("dfs.namenode.kerberos.principal", principal),
            ("yarn.acl.enable", "true"),
            ("yarn.admin.acl", yarn::OPERATOR),
            (
                "yarn.scheduler.capacity.root.acl_administer_queue",
                yarn::OPERATOR,
            ),
            ("yarn.resourcemanager.principal", principal),
            ("yarn.resourcemanager.keytab", keytab),
            ("yarn.nodemanager.principal", principal),
            ("yarn.nodemanager.keytab", keytab),
            ("yarn.nodemanager.admin-env", &of_containers),
        ]),
        java_options: vec![realm],
        is_without_node: false,
    }
}

fn job_wheel(source: &Path) -> Vec<u8> {
    fs::create_dir_all(source.join("jobs")).unwrap();
    fs::write(source.join("jobs/__init__.py"), ROUND_TRIP).unwrap();
    wheel::build(source, "jobs", "1.0").unwrap()
}

fn expiry(config: &Value) -> Option<OffsetDateTime> {
    Some(OffsetDateTime::parse(config["tokensExpireAt"].as_str()?, &Rfc3339).unwrap())
}

/// A context outlives its first tokens. One of a proxy user reports their end.
#[needs(Heavy, Spark, Kerberos)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expiry_of_delegation_tokens() {
    let secured = KerberizedYarn::start(&manual()).await;
    assert_eq!(expiry(&secured.create("own", &[]).await), None);
    // A worker on another host does not have the server's file.
    let [keytab, hidden] = ["jobs.keytab", "hidden"].map(|name| secured.keytabs.join(name));
    fs::rename(&keytab, &hidden).unwrap();
    let before = OffsetDateTime::now_utc();
    let config = secured.create("proxied", &[AS_ANNA]).await;
    let issued = expiry(&config).unwrap() - TOKENS;
    assert!(
        before <= issued && issued <= OffsetDateTime::now_utc(),
        "{issued}"
    );
    assert!(
        config["warnings"].to_string().contains("for a proxy user"),
        "{config}"
    );
    assert_eq!(
        secured.round_trip("proxied", "FINISHED").await,
        json!(["anna", []])
    );

    let left = issued + TOKENS + IDLE - OffsetDateTime::now_utc();
    tokio::time::sleep(left.try_into().unwrap_or_default()).await;
    assert_eq!(
        secured.round_trip("own", "FINISHED").await,
        json!(["jobs", ["jobs"]])
    );
    let error = secured.round_trip("proxied", "ERROR").await.to_string();
    assert!(error.contains("InvalidToken"), "{error}");

    fs::rename(hidden, keytab).unwrap();
    // These two fill the node, so the third waits, and can only be killed.
    let how = super::acls::queue_and_kill(&secured.site, "queued", &[AS_ANNA]).await;
    assert!(how.contains("killed by user anna"), "{how}");
}

#[needs(Heavy, Spark, Kerberos)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restart_renews_proxy_user_tokens() {
    let secured = KerberizedYarn::start(&manual()).await;
    let settings = [AS_ANNA, ("doyen.restart.policy", "on-failure")];
    let first = expiry(&secured.create("proxied", &settings).await).unwrap();
    wait_for_report(
        &secured.site.api,
        "proxied",
        &["RUNNING", "delegation tokens expire"],
    )
    .await;
    secured
        .config("proxied", |config| {
            expiry(config) > Some(first + TOKENS / 2)
        })
        .await;
    let left = first - OffsetDateTime::now_utc();
    tokio::time::sleep(left.try_into().unwrap_or_default()).await;
    assert_eq!(
        secured.round_trip("proxied", "FINISHED").await,
        json!(["anna", []])
    );
}

/// The keytab serves both deploy modes, but no proxy user.
#[needs(Heavy, Spark, Kerberos)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_keytab_with_direct_access() {
    let secured = KerberizedYarn::start(&manual()[..1]).await;
    for mode in ["client", "cluster"] {
        let config = secured.create(mode, &[(CLIENT_MODE.0, mode)]).await;
        assert_eq!(expiry(&config), None);
    }
    let expired = Instant::now() + TOKENS;
    let proxied = [CLIENT_MODE, AS_ANNA];
    assert_refused(
        &secured.site.api,
        "proxied",
        &proxied,
        "a proxy user gets no keytab",
    )
    .await;
    for mode in ["client", "cluster"] {
        secured.assert_impersonator_is_refused(mode).await;
    }
    sleep_until(expired).await;
    for mode in ["client", "cluster"] {
        assert_eq!(
            secured.round_trip(mode, "FINISHED").await,
            json!(["doyen", ["doyen"]])
        );
    }
}

#[needs(Heavy, Spark, Kerberos)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_mode_proxy_user_warns() {
    let secured = KerberizedYarn::start(&manual()[..2]).await;
    let api = &secured.site.api;
    let keytab = secured.keytabs.join("submitter.keytab");
    secured.kerberos.ticket("submitter", &keytab).unwrap();
    let config = secured.create("proxied", &[CLIENT_MODE, AS_ANNA]).await;
    assert!(expiry(&config).is_some(), "{config}");
    let warnings = config["warnings"].to_string();
    assert!(warnings.contains("the ticket of submitter"), "{warnings}");
    assert_eq!(
        secured.round_trip("proxied", "FINISHED").await,
        json!(["anna", []])
    );

    let script =
        "from pyspark.sql import SparkSession\nSparkSession.builder.getOrCreate().range(1).count()";
    let file = applications::upload(api, "count.py", script).await.unwrap();
    let conf = json!({CLIENT_MODE.0: CLIENT_MODE.1});
    let application = json!({"file": file, "proxyUser": "anna", "conf": conf});
    let ended = applications::run(api, &application).await.unwrap();
    ended.has(0, &["delegation tokens expire at"]);
}
