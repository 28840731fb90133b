//! Every way in which PostgreSQL goes back ends as a repair does.

use crate::health::assert_named;
use doyen_support::health::Cause;
use doyen_tests::fixtures::{CONTEXT, Fixture, SOON, drivers, stop_clean};
use doyen_tests::lost_commits::LossySite;
use doyen_tests::running::{Fault, send};
use std::time::{Duration, Instant};

/// With a job that runs until `finish` is called.
async fn with_running_job(servers: usize) -> (LossySite, String, Vec<String>) {
    let builder = Fixture::servers(servers);
    let mut site = LossySite::start(builder.into_options()).await.unwrap();
    let api = site.cluster.api(0);
    site.client.hold_jobs(true).unwrap();
    let job = site.client.submit(&api, "0").await.unwrap();
    api.wait_job(&job, "RUNNING", SOON).await.unwrap();
    let former = Vec::from_iter(site.cluster_id().unwrap());
    (site, job, former)
}

async fn finish(site: &mut LossySite) {
    let api = site.cluster.api(0);
    site.client.hold_jobs(false).unwrap();
    site.client.until_all_ended(&api).await.unwrap();
    site.client.create_batch(&api).await.unwrap();
}

/// The site serves at once, and its context starts after the old lease.
async fn assert_ran_once(mut site: LossySite, job: &str) {
    let api = site.cluster.api(0);
    let served = Instant::now();
    let report = api.job(job).await.unwrap();
    assert_eq!(report["result"]["errorClass"], "doyen.Restored");
    site.client.create_batch(&api).await.unwrap();
    api.wait_context(CONTEXT, &["RUNNING"], SOON).await.unwrap();
    assert!(served.elapsed() > Duration::from_secs(10));
    let next = site.client.submit(&api, "0").await.unwrap();
    api.wait_job(&next, "FINISHED", SOON).await.unwrap();
    assert_eq!(site.client.runs(job), 1);
    assert_eq!(site.client.violations(), [""; 0]);
    stop_clean(site.cluster, &[CONTEXT]).await;
}

/// As when their hosts are lost.
async fn kill_all(site: &mut LossySite) {
    let drivers = drivers(&site.cluster);
    site.cluster.kill(0).await.unwrap();
    for driver in drivers {
        // That of a batch may have ended.
        let _ = send(driver, Fault::Kill);
    }
}

#[needs(Heavy, Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lagging_standby_is_promoted() {
    let (mut site, job, former) = with_running_job(2).await;
    let standby = site.standby().await.unwrap();
    standby.lag();
    finish(&mut site).await;
    site.promote(standby).unwrap();
    site.until_repaired(&former).await.unwrap();
    assert_ran_once(site, &job).await;
}

#[needs(Heavy, Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_restored_twice_while_running() {
    let (mut site, job, mut former) = with_running_job(2).await;
    let backup = site.back_up().unwrap();
    finish(&mut site).await;
    for _ in 0..2 {
        let api = site.cluster.api(1);
        site.client.create_batch(&api).await.unwrap();
        site.restore(&backup).await.unwrap();
        former.push(site.until_repaired(&former).await.unwrap());
    }
    assert_ran_once(site, &job).await;
}

#[needs(Heavy, Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_restored_on_new_hosts() {
    let (mut site, job, former) = with_running_job(1).await;
    let backup = site.back_up().unwrap();
    finish(&mut site).await;
    kill_all(&mut site).await;
    std::fs::remove_file(site.cluster.data_dir().join("watermark.json")).unwrap();
    site.restore(&backup).await.unwrap();
    site.cluster.start_server(0).unwrap();
    site.until_repaired(&former).await.unwrap();
    assert_ran_once(site, &job).await;
}

#[needs(Heavy, Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unseen_failover_is_reported() {
    let (mut site, _, former) = with_running_job(1).await;
    finish(&mut site).await;
    kill_all(&mut site).await;
    let standby = site.standby().await.unwrap();
    site.promote(standby).unwrap();
    site.cluster.start_server(0).unwrap();
    site.cluster.wait_up(&[0]).await.unwrap();
    assert_named(&site.cluster, 0, Cause::CommitsInDoubt, "timeline 2").await;
    assert_eq!(Vec::from_iter(site.cluster_id().unwrap()), former);
    let api = site.cluster.api(0);
    api.wait_attempt(CONTEXT, "RUNNING", 2, SOON).await.unwrap();
    stop_clean(site.cluster, &[CONTEXT]).await;
}
