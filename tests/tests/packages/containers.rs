//! Real servers in place of containers: the same configuration and variables, with a loopback
//! address for each container's name.

use super::output;
use doyen_tests::api::Api;
use doyen_tests::fixtures::{CONTEXT, SOON, prepare_process_context};
use doyen_tests::running::{ChildProcess, Fault};
use doyen_tests::{cli, leftovers, ports, wait};
use serde_json::{Value, json};
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use tempfile::TempDir;

/// Three servers, on 127.0.0.1 to 127.0.0.3.
pub(super) struct Containers {
    servers: Vec<ChildProcess>,
    pub(super) http: Vec<SocketAddr>,
    cluster_port: u16,
    folder: TempDir,
}

impl Containers {
    pub(super) fn prepare() -> Self {
        let ports = ports::free(2).unwrap();
        let address = |last| (Ipv4Addr::new(127, 0, 0, last), ports[0]).into();
        Self {
            servers: Vec::new(),
            http: [1, 2, 3].map(address).into(),
            cluster_port: ports[1],
            folder: tempfile::tempdir().unwrap(),
        }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Starts a server for each name, which it reads from `variable`. `places` are further
    /// replacements. Each configuration must pass `doyen config check` without an unknown key.
    pub(super) fn start(
        &mut self,
        config: &str,
        variable: &str,
        names: [&str; 3],
        places: &[(String, String)],
    ) {
        let mut config = config
            .replace(":2552\"", &format!(":{}\"", self.cluster_port))
            .replace("= 2552 ", &format!("= {} ", self.cluster_port))
            .replace("= 8090\n", &format!("= {}\n", self.http[0].port()));
        for (theirs, here) in places {
            assert!(config.contains(theirs), "no `{theirs}` in {config}");
            config = config.replace(theirs, here);
        }
        for (name, http) in names.iter().zip(&self.http) {
            config = config.replace(&format!("\"{name}:"), &format!("\"{}:", http.ip()));
        }
        // A volume is there before its container starts.
        fs::create_dir_all(self.path("binaries")).unwrap();
        for (name, http) in names.into_iter().zip(&self.http) {
            let host = http.ip().to_string();
            let text = config
                .replace("\"0.0.0.0\"", &format!("\"{host}\""))
                .replace("/var/lib/doyen-binaries", &self.text_of("binaries"))
                .replace("/var/lib/doyen", &self.text_of(name))
                .replace("/etc/doyen/secrets", &self.text_of("secrets"));
            let file = self.path(&format!("{name}.conf"));
            fs::write(&file, text).unwrap();
            let doyen = |line| {
                let mut command = cli::doyen(line);
                command.arg("--config").arg(&file).env(variable, &host);
                command
            };
            assert_all_known(&output(&mut doyen("config check --json")));
            let server = ChildProcess::start(doyen("server"), self.folder.path(), name);
            self.servers.push(server.unwrap());
        }
    }

    fn text_of(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }

    /// Through `api`: the servers form one cluster, and jobs run before and after the first one is
    /// stopped as a container engine would stop it.
    pub(super) async fn assert_highly_available(&mut self, api: &Api) {
        let member = |http: &SocketAddr| format!("{}:{}", http.ip(), self.cluster_port);
        let members: Vec<String> = self.http.iter().map(member).collect();
        let formed = wait::until("all servers are Up", SOON, async || {
            api.cluster().await?.all_up(&members)
        });
        if let Err(error) = formed.await {
            let logs: Vec<String> = self.servers.iter().map(ChildProcess::stderr).collect();
            panic!("{error:#}\n{}", logs.concat());
        }
        prepare_process_context(api).await.unwrap();
        self.servers[0].send(Fault::Terminate).unwrap();
        assert!(self.servers[0].wait(SOON).await.unwrap().success());
        // Its driver is on another server, which has the binary only through the shared store.
        api.create_process_context("second").await.unwrap();
        for context in [CONTEXT, "second"] {
            let result = api.run_job(context, "quick", "quick", &Value::Null).await;
            assert_eq!(result.unwrap(), json!({"ok": true}));
        }
    }
}

impl Drop for Containers {
    fn drop(&mut self) {
        self.servers.clear();
        leftovers::sweep(self.folder.path(), SOON);
    }
}

/// A misspelt key is only a warning for `doyen config check --json`.
#[track_caller]
pub(super) fn assert_all_known(report: &str) {
    let report: Value = serde_json::from_str(report).unwrap();
    for list in ["errors", "unknown", "without_effect"] {
        assert_eq!(report[list], json!([]), "{list}");
    }
}
