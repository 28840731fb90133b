//! Upgrades with Livy's sessions, stored rows, grants, quotas and warm spares in use.

mod grants;
mod quotas;
mod rows;
mod sessions;
mod site;
mod spares;

use super::history::read;
use super::operator;
use doyen_tests::api::Api;
use doyen_tests::fixtures::{SOON, create_spark_context, example_wheel, stop_clean};
use doyen_tests::http::Call;
use doyen_tests::livy::Session;
use doyen_tests::program::{Release, find_doyen};
use grants::Objects;
use rows::Rows;
use serde_json::json;
use sessions::Notebook;
use site::{FeatureUpgrade, Step, expect};
use spares::Spare;

/// Alice's Spark context with a driver of the release.
const OLD: &str = "old";
/// Alice's Spark context with a driver of this program.
const NEW: &str = "new";
const FEATURES: [&str; 3] = [grants::SETTINGS, quotas::SETTINGS, spares::SETTINGS];

/// What the users have made so far.
struct Workload {
    objects: Objects,
    /// What counts for Quinn's quota.
    held_bytes: usize,
    /// The contexts that run queries and attached sessions.
    contexts: Vec<&'static str>,
    notebooks: Vec<Notebook>,
    rows: Rows,
}

impl Workload {
    /// Makes what every release has.
    async fn begin(site: &FeatureUpgrade, held_bytes: usize) -> Self {
        quotas::hold(site).await;
        create_context(&site.user("alice")[0], OLD).await;
        Self {
            objects: Objects::create(site).await,
            held_bytes,
            contexts: Vec::new(),
            notebooks: Vec::new(),
            rows: Rows::default(),
        }
    }

    /// Uses every feature through both servers, and reads all that was stored before.
    async fn work(&mut self, site: &FeatureUpgrade) {
        let alice = site.user("alice");
        for notebook in &mut self.notebooks {
            notebook.work(&alice).await;
        }
        for context in &self.contexts {
            sessions::pass_between_servers(&alice, context).await;
            for api in &alice {
                self.rows.add(api, context).await;
            }
        }
        self.rows.verify(&alice).await;
        self.objects.work(site).await;
        quotas::work(site, self.held_bytes).await;
    }

    async fn close_notebooks(&mut self, site: &FeatureUpgrade) {
        let [alice, _] = site.user("alice");
        for notebook in self.notebooks.drain(..) {
            Session::numbered(&alice, notebook.id)
                .delete()
                .await
                .unwrap();
        }
    }

    async fn finish(mut self, site: FeatureUpgrade) {
        self.close_notebooks(&site).await;
        stop_clean(site.cluster, &[OLD, NEW, "team", "held"]).await;
    }
}

/// With an application name of its own, it takes no spare.
async fn create_context(api: &Api, name: &str) {
    create_spark_context(api, name, &[("spark.app.name", name)], SOON)
        .await
        .unwrap();
}

async fn count_words(site: &FeatureUpgrade, context: &str) {
    let class = "example_jobs.word_count.WordCountSparkSessionJob";
    let config = json!({"input": {"strings": ["a", "b", "a"]}});
    for api in site.user("alice") {
        let job = api
            .start_job(context, "examples", class, &config)
            .await
            .unwrap();
        let job = api.wait_job(&job, "FINISHED", SOON).await.unwrap();
        assert_eq!(job["result"]["a"], 2, "{job}");
    }
}

#[needs(Heavy, Release1b809747, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn from_1b809747_features_stay_usable() {
    let released = Release::Commit1b809747.program().unwrap();
    // A spare fits the servers of one version number. Under another, it is replaced.
    let versions_differ = operator::version_of(&released) != operator::version_of(find_doyen());
    let mut site = FeatureUpgrade::start(&released, &FEATURES.concat()).await;
    let mut workload = Workload::begin(&site, quotas::DATA_BYTES + quotas::BINARY.len()).await;
    workload.contexts.push(OLD);
    workload.objects.share(&site.user("alice")[0], "bob").await;
    let named = Spare::ready(&site)
        .await
        .take(&site, 0, &json!({"name": "first"}))
        .await;
    let named_id = named.id;
    workload.notebooks.push(named);
    workload.work(&site).await;
    let mut spare = Spare::ready(&site).await;

    operator::prepare(&site.cluster);
    for step in Step::ALL {
        site.take(step, find_doyen()).await;
        let alice = site.user("alice");
        if step == Step::RestartFirst {
            create_context(&alice[0], NEW).await;
            workload.contexts.push(NEW);
            spares::ask_both_releases(&site, versions_differ).await;
            grants::transfer_beside_old_server(&site).await;
            grants::revoke_beside_old_server(&site, OLD).await;
            sessions::assert_long_statement_fails(&alice[0], OLD).await;
        }
        workload.work(&site).await;
        sessions::assert_named(&alice, "first", named_id).await;
    }
    if versions_differ {
        spare.wait_for_end(&site).await;
        spare = Spare::ready(&site).await;
    }
    workload
        .notebooks
        .push(spare.take(&site, 1, &json!({"name": "second"})).await);
    site.configure(&(FEATURES.concat() + rows::BUDGET)).await;
    workload.rows.force_move(&site).await;
    workload.work(&site).await;
    spare = Spare::ready(&site).await;

    site.configure(&FEATURES.concat()).await;
    for step in Step::ALL {
        site.take(step, &released).await;
        if step == Step::RestartFirst {
            spares::ask_both_releases(&site, versions_differ).await;
        }
        workload.work(&site).await;
    }
    sessions::assert_named(&site.user("alice"), "first", named_id).await;
    // With private uploads, this program stores a name under its owner.
    expect(&site.user("alice")[0], "GET /sessions/second", 404).await;
    if versions_differ {
        spare.wait_for_end(&site).await;
        spare = Spare::ready(&site).await;
    }
    workload
        .notebooks
        .push(spare.take(&site, 1, &json!({})).await);
    spare = Spare::ready(&site).await;
    site.configure("").await;
    spare.wait_for_end(&site).await;
    workload.finish(site).await;
}

/// New features cover old objects, and leave a way back.
#[needs(Heavy, Release0_3_0, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn from_0_3_0_and_back() {
    let released = Release::V0_3_0.program().unwrap();
    let mut site = FeatureUpgrade::start(&released, "").await;
    // 0.3.0 records no uploader of a binary.
    let mut workload = Workload::begin(&site, quotas::DATA_BYTES).await;
    let [alice, _] = site.user("alice");
    alice
        .upload_wheel("examples", example_wheel().unwrap())
        .await
        .unwrap();

    operator::prepare(&site.cluster);
    for step in Step::ALL {
        site.take(step, find_doyen()).await;
        if step == Step::RestartFirst {
            share_beside_0_3_0(&site, &workload.objects).await;
        }
        count_words(&site, OLD).await;
    }
    site.configure(&FEATURES.concat()).await;
    let [alice, _] = site.user("alice");
    let query = Call::post(
        format!("/contexts/{OLD}/sql?sync=true&timeout=35"),
        "select 1",
    );
    let refusal = alice.call(query).await.unwrap();
    assert_eq!(
        refusal.json()["status"],
        "JOB LOADING FAILED",
        "{}",
        refusal.brief()
    );
    create_context(&alice, NEW).await;
    workload.contexts.push(NEW);
    workload
        .notebooks
        .push(Spare::ready(&site).await.take(&site, 0, &json!({})).await);
    workload.work(&site).await;

    workload.close_notebooks(&site).await;
    let spare = Spare::ready(&site).await;
    site.configure("").await;
    spare.wait_for_end(&site).await;
    for step in Step::ALL {
        site.take(step, &released).await;
        count_words(&site, OLD).await;
        count_words(&site, NEW).await;
    }
    let [alice, _] = site.user("alice");
    let listed = read(&alice, "/jobs?limit=1000").await.to_string();
    for job in &workload.rows.jobs {
        assert!(listed.contains(job), "{job} is not in {listed}");
        assert_eq!(alice.job(job).await.unwrap()["status"], "FINISHED");
        expect(&alice, &format!("GET /jobs/{job}/rows"), 404).await;
    }

    // Rows and grants are still there for a second upgrade.
    for step in Step::ALL {
        site.take(step, find_doyen()).await;
    }
    site.configure(&[grants::SETTINGS, quotas::SETTINGS].concat())
        .await;
    workload.work(&site).await;
    workload.finish(site).await;
}

/// Server 0 is new. 0.3.0 honours no grant and lets anybody replace a binary, but keeps its owner.
async fn share_beside_0_3_0(site: &FeatureUpgrade, objects: &Objects) {
    let [alice, _] = site.user("alice");
    // The binary has no owner until it is uploaded again.
    expect(&alice, "POST /binaries/echo/grants?user=bob&right=use", 400).await;
    alice.upload_executable("echo", grants::ECHO).await.unwrap();
    objects.share(&alice, "bob").await;
    let [new, old] = site.user("bob");
    expect(&new, "GET /contexts/team", 200).await;
    expect(&old, "GET /contexts/team", 404).await;
    old.upload_executable("echo", format!("{}\n", grants::ECHO))
        .await
        .unwrap();
    assert_eq!(
        expect(&new, "GET /binaries/echo/grants", 200).await["owner"],
        "alice"
    );
}
