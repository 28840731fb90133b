//! Two servers on one host, with logins.

use crate::upgrade::operator;
use doyen_tests::api::Api;
use doyen_tests::fixtures::{Fixture, TokenFile};
use doyen_tests::http::Call;
use doyen_tests::jvm::JobApi;
use doyen_tests::needs::Need;
use doyen_tests::program::find_doyen;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

const USERS: [&str; 4] = ["alice", "bob", "carol", "quinn"];
/// Short-lived JVMs take half the processor time with the first tier of the compiler alone.
const SPARK: &str = r#"spark.context-settings {
  context-init-timeout = 170s
  doyen.class-data-sharing = off
  spark.driver.extraJavaOptions = "-XX:TieredStopAtLevel=1"
}
"#;
/// What follows this line in a configuration file can be replaced.
const FEATURES: &str = "# Features\n";

/// One user's client of each server.
pub(super) type Clients = [Api; 2];

/// The steps of an upgrade, and of the way back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Servers of one release then start drivers of the other.
    Install,
    /// Both releases then serve, and server 1 holds the singleton.
    RestartFirst,
    /// Also restarts the embedded store.
    RestartSecond,
}

impl Step {
    pub(super) const ALL: [Self; 3] = [Self::Install, Self::RestartFirst, Self::RestartSecond];
}

pub(super) struct FeatureUpgrade {
    pub(super) cluster: Fixture,
    tokens: BTreeMap<&'static str, String>,
}

impl FeatureUpgrade {
    pub(super) async fn start(released: &Path, features: &str) -> Self {
        for program in [released, find_doyen()] {
            JobApi::without_archive(program, &Need::Spark.python()).unwrap();
        }
        let file = TokenFile::new();
        let permissions = ["binaries", "contexts", "data", "jobs"];
        let tokens = USERS.map(|user| (user, file.add(user, &permissions)));
        let builder = Fixture::servers_of(released, 2)
            .tokens(file)
            .login("admin")
            .settings([SPARK, FEATURES, features].concat());
        Self {
            cluster: operator::start(released, builder, |_| "bin/doyen".to_owned()).await,
            tokens: tokens.into(),
        }
    }

    pub(super) fn user(&self, name: &str) -> Clients {
        [0, 1].map(|index| self.cluster.bearer_at(index, &self.tokens[name]))
    }

    pub(super) async fn take(&mut self, step: Step, program: &Path) {
        eprintln!("{step:?}: {}", program.display());
        match step {
            Step::Install => operator::install(program, &self.cluster.server(0).program),
            Step::RestartFirst => operator::restart(&mut self.cluster, 0).await,
            Step::RestartSecond => {
                operator::restart(&mut self.cluster, 1).await;
                operator::restart_embedded_store(&self.cluster).await;
            }
        }
    }

    /// Replaces the settings of features, and restarts the servers in turn.
    pub(super) async fn configure(&mut self, features: &str) {
        for index in 0..self.cluster.len() {
            let file = &self.cluster.server(index).config;
            let text = fs::read_to_string(file).unwrap();
            let (base, _) = text.split_once(FEATURES).unwrap();
            fs::write(file, [base, FEATURES, features].concat()).unwrap();
            operator::restart(&mut self.cluster, index).await;
        }
    }
}

/// Sends a request such as `GET /jobs`, and requires this status.
pub(super) async fn expect(api: &Api, request: &str, status: u16) -> Value {
    let (method, path) = request.split_once(' ').unwrap();
    let reply = api
        .call(Call::new(method.parse().unwrap(), path))
        .await
        .unwrap();
    assert_eq!(reply.status, status, "{request}: {}", reply.brief());
    reply.json()
}
