//! Without faults both backends reach the same final state.

use doyen_core::records::cluster::ClusterRecord;
use doyen_core::records::context::ContextRecord;
use doyen_core::records::job::JobRecord;
use doyen_core::records::layout::cluster_key;
use doyen_core::store::content::Record;
use doyen_core::store::decode;
use doyen_core::store::key::Key;
use doyen_core::store::model::StoreModel;
use doyen_core::time::Time;
use doyen_sim::backend::Backend;
use doyen_sim::backend::direct::Direct;
use doyen_sim::backend::madsim::Madsim;
use doyen_sim::judge::{Judge, Verdict};
use doyen_sim::schedule::generate::generate;
use doyen_sim::schedule::generate::profile::Profile;
use doyen_sim::schedule::model::Schedule;
use doyen_sim::schedule::settings::config_of;
use doyen_sim::trace::observation::{Observation, Sink};

/// The run goes on to its last second.
struct NullSink;

impl Sink for NullSink {
    fn seen(&mut self, _: Time, _: &Observation<'_>) {}

    fn is_settled(&self) -> bool {
        false
    }
}

fn end_of(backend: impl Backend + Send + 'static, schedule: &Schedule) -> StoreModel {
    let schedule = schedule.clone();
    let run = move || backend.run(&schedule, &mut NullSink).unwrap().store;
    std::thread::spawn(run).join().unwrap()
}

/// The store as soon as the run has converged.
fn rest_of(backend: impl Backend + Send + 'static, schedule: &Schedule) -> StoreModel {
    let schedule = schedule.clone();
    let run = move || {
        let config = config_of(&schedule, schedule.servers.first()).unwrap();
        let mut judge = Judge::new(&schedule, config.get());
        let ran = backend.run(&schedule, &mut judge).unwrap();
        assert_eq!(judge.judge(&ran).verdict, Verdict::Pass);
        ran.store
    };
    std::thread::spawn(run).join().unwrap()
}

fn record<T: Record>(store: &StoreModel, key: &Key) -> T {
    let stored = store.get(key).unwrap_or_else(|| panic!("no {key}"));
    decode(key, "a record", stored).unwrap().value
}

/// The members' addresses, sorted: the order of age depends on timing.
fn members(store: &StoreModel) -> Vec<String> {
    let cluster: ClusterRecord = record(store, &cluster_key());
    let roster = cluster.roster.listed.iter();
    let mut members: Vec<_> = roster.map(|member| member.address.to_string()).collect();
    members.sort_unstable();
    members
}

/// Every context and job, with its state.
fn work(store: &StoreModel) -> Vec<String> {
    let mut work: Vec<_> = store
        .records()
        .filter_map(|(key, _)| match key.as_str().split('/').nth(2)? {
            "context" | "ended" => {
                let context: ContextRecord = record(store, key);
                Some(format!("context {}: {:?}", context.name, context.state))
            }
            "job" | "done" => {
                let job: JobRecord = record(store, key);
                let class = job.main_class;
                let context = job.context_name;
                Some(format!("job {class} in {context}: {:?}", job.state))
            }
            _ => None,
        })
        .collect();
    work.sort_unstable();
    work
}

#[test]
fn same_final_state_without_faults() {
    let text = r#"
        format = 1
        rules = 1
        seed = 1
        phases = { heal = "20s", end = "60s" }
        servers = [
          { name = "s1" },
          { name = "s2", start = "2s" },
          { name = "s3", start = "12s" },
        ]
        workload = [
          { at = "8s", of = "s1", ask = "create-context", context = "etl" },
          { at = "8s", of = "s2", ask = "create-context", context = "ml" },
          { at = "10s", of = "s2", ask = "submit", context = "etl", job = "quick", lasts = "500ms" },
          { at = "10s", of = "s1", ask = "submit", context = "etl", job = "long", lasts = "50s" },
          { at = "11s", of = "s1", ask = "submit", context = "ml", job = "bad", lasts = "1s", fails = true },
          { at = "16s", of = "s3", ask = "submit", context = "ml", job = "late", lasts = "2s", sync = true },
          { at = "18s", of = "s3", ask = "kill", job = "long" },
          { at = "25s", of = "s2", ask = "delete-context", context = "ml" },
          { at = "26s", of = "s3", ask = "submit", context = "etl", job = "last", lasts = "3s" },
        ]
    "#;
    for store in ["local", "zookeeper"] {
        let schedule: Schedule = toml::from_str(&format!("store = \"{store}\"\n{text}")).unwrap();
        let direct = end_of(Direct, &schedule);
        let madsim = end_of(Madsim, &schedule);
        assert_eq!(members(&direct).len(), 3);
        assert_eq!(members(&direct), members(&madsim), "{store}");
        assert_eq!(work(&direct).len(), 7, "{:#?}", work(&direct));
        assert_eq!(work(&direct), work(&madsim), "{store}");
    }
}

#[test]
fn generated_schedules_same_members() {
    let profile = Profile::default().validate().unwrap();
    for seed in 0..8 {
        let mut schedule = generate(seed, &profile);
        schedule.faults.clear();
        let direct = rest_of(Direct, &schedule);
        let madsim = rest_of(Madsim, &schedule);
        assert_eq!(members(&direct), members(&madsim), "seed {seed}");
    }
}
