//! What `doyen dev` prints while its server runs: how to use it, and its problems.

use super::folder::DevFolder;
use super::ports;
use crate::client::http::Client;
use crate::client::message::Request;
use doyen_config::Configuration;
use doyen_engine::spark::Installation;
use doyen_jobs::description::shell_word;
use doyen_support::exit::Failure;
use doyen_support::health::Cause;
use doyen_support::text;
use serde_json::Value;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const START_INTERVAL: Duration = Duration::from_millis(50);
const SLOW_START_AFTER: Duration = Duration::from_secs(20);
const PROBLEMS_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Reporter {
    pub(super) client: Client,
    greeting: String,
    slow_start: String,
}

impl Reporter {
    pub(super) fn new(
        program: &Path,
        folder: &DevFolder,
        config: &Configuration,
        spark: &Installation,
    ) -> Result<Self, Failure> {
        let url = url(config.api.http.port);
        let log = folder.log();
        let mut lines = vec![
            format!(
                "Doyen is ready, with Spark {}. Ctrl-C stops it.",
                spark.version
            ),
            format!("  Console  {url}/"),
        ];
        if let Some(connect) = &config.api.connect {
            let context = match config.contexts.personal {
                Some(_) => "",
                None => "/;context=NAME  (after doyen contexts create NAME)",
            };
            lines.push(format!(
                "  Connect  sc://127.0.0.1:{}{context}",
                connect.port
            ));
        }
        lines.push(format!("  Log      {}", log.display()));
        lines.push("Run a script in another terminal:".to_owned());
        let named = std::env::var("DOYEN_URL").ok().filter(|it| !it.is_empty());
        if config.api.http.port != ports::HTTP || named.is_some_and(|named| named != url) {
            lines.push(format!("  export DOYEN_URL={url}"));
        }
        lines.push(format!("  {} run SCRIPT.py", command_of(program)));
        let client = Client::anonymous(&url);
        Ok(Self {
            client: client.map_err(Failure::failed)?,
            greeting: lines.join("\n"),
            slow_start: format!("the server is not ready yet; its log is {}", log.display()),
        })
    }

    /// Greets when the server is ready, and then shows each problem once for as long as it lasts.
    pub(super) async fn follow(&self) -> Infallible {
        let mut slow_at = Some(Instant::now() + SLOW_START_AFTER);
        while self.get("readyz").await["status"] != "ready" {
            if slow_at.take_if(|at| Instant::now() >= *at).is_some() {
                warn(&self.slow_start);
            }
            sleep(START_INTERVAL).await;
        }
        text::line(&self.greeting);
        let mut shown = BTreeMap::new();
        loop {
            sleep(PROBLEMS_INTERVAL).await;
            let problems = self.problems().await;
            for (cause, problem) in &problems {
                if !shown.contains_key(cause) {
                    warn(problem);
                }
            }
            shown = problems;
        }
    }

    /// Those of `/readyz` with their remedies, by cause.
    async fn problems(&self) -> BTreeMap<String, String> {
        let mut found = BTreeMap::new();
        let readiness = self.get("readyz").await;
        for problem in readiness["problems"].as_array().into_iter().flatten() {
            let field = |name: &str| problem[name].as_str().unwrap_or_default();
            let evidence = field("evidence").trim_end_matches('.');
            let mut text = format!("{}: {evidence}. {}", field("title"), field("remedy"));
            // `/readyz` does not say why.
            if field("cause") == Cause::PoolFailing.name() {
                let pools = self.get("spares").await;
                let mut pools = pools.as_array().into_iter().flatten();
                if let Some(why) = pools.find_map(|pool| pool["error"]["message"].as_str()) {
                    text = format!("runs start cold until a JVM is warm again: {why}");
                }
            }
            found.insert(field("cause").to_owned(), text);
        }
        found
    }

    /// `Null` without an answer.
    async fn get(&self, path: &str) -> Value {
        let response = self.client.send(&Request::get(&[path])).await;
        response.and_then(|it| it.json()).unwrap_or_default()
    }
}

pub(super) fn warn(warning: &str) {
    text::error(&format!("doyen: warning: {warning}"));
}

pub(super) fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}

/// How another terminal calls this program: by its name only if `PATH` leads to it there too, where no
/// Python environment is activated.
fn command_of(program: &Path) -> String {
    let activated = ["VIRTUAL_ENV", "CONDA_PREFIX"].map(std::env::var_os);
    let activated = activated.iter().flatten().filter(|it| !it.is_empty());
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path)
        .filter(|folder| !activated.clone().any(|it| folder.starts_with(it)))
        .find_map(|folder| folder.join("doyen").canonicalize().ok());
    match found.is_some_and(|found| found == program) {
        true => "doyen".to_owned(),
        false => shell_word(&program.to_string_lossy()),
    }
}
