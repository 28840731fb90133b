//! Finds, kills and confirms the executors of applications, through the web UIs of master and workers.
//!
//! The master shows nothing of an application but its id and name, so the name ends with the tag.
//! It frees an application's cores when it *sends* the kills. Only a worker knows of the exit: it
//! lists an executor until it has reaped the process.

use super::{Master, Standalone, Worker, ask, body};
use crate::managers::manager::Tag;
use anyhow::{anyhow, bail};
use doyen_core::jobs::application::executors::{Earlier, ExecutorState, Executors};
use doyen_support::net::request;
use futures_util::future::join_all;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::time::Duration;

const WORKER_ANSWERS_WITHIN: Duration = Duration::from_secs(3);
/// How many of a context's ended applications are checked. The master keeps hundreds, and the older
/// ones were checked before earlier attempts.
const ENDED_MAX: usize = 3;

/// An application in the master's `/json/`.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct App {
    id: String,
    name: String,
    starttime: u64,
}

/// `/json/` of a worker.
#[derive(Deserialize)]
struct WorkerOverview {
    id: String,
    executors: Vec<Executor>,
}

#[derive(Deserialize)]
struct Executor {
    appid: String,
}

impl App {
    fn tag(&self) -> Option<Tag> {
        self.name.rsplit_once(' ')?.1.parse().ok()
    }

    fn is_among(&self, earlier: &Earlier) -> bool {
        // Spark 4 can take an application's name for its id, which is then not unique.
        let has_own_id = self.id.starts_with("app-") && self.id != self.name.to_lowercase();
        (has_own_id || self.tag().is_some()) && earlier.includes(&self.id, self.tag())
    }

    fn listed(&self, state: ExecutorState, detail: String) -> Executors {
        Executors::new(self.id.clone(), self.tag(), state, detail)
    }

    pub(super) fn running(&self) -> Executors {
        self.listed(ExecutorState::Running, "active at the master".to_owned())
    }
}

impl Standalone {
    pub(super) async fn executors_of(&self, earlier: &Earlier) -> anyhow::Result<Vec<Executors>> {
        let (master, mut overview) = self.active().await?;
        let all = overview.activeapps.iter().chain(&overview.completedapps);
        let missing = earlier.missing_from(all.map(|app| app.id.as_str()));
        overview.activeapps.retain(|app| app.is_among(earlier));
        overview.completedapps.retain(|app| app.is_among(earlier));
        overview.completedapps.sort_by_key(|app| app.starttime);
        let mut listed: Vec<Executors> = overview.activeapps.iter().map(App::running).collect();
        listed.extend(missing);
        for app in overview.completedapps.iter().rev().take(ENDED_MAX) {
            listed.extend(self.on_workers(master, &overview.workers, app).await?);
        }
        Ok(listed)
    }

    /// One entry for each worker that may have had an executor of an ended application.
    async fn on_workers(
        &self,
        master: &Master,
        workers: &[Worker],
        app: &App,
    ) -> anyhow::Result<Vec<Executors>> {
        let request = self.client.get(format!("{}/app/", master.ui));
        let page = body(request.query(&[("appId", &app.id)])).await;
        let page = match page.map_err(|why| anyhow!("{}: {why}", master.ui))? {
            (status, page) if status.is_success() => String::from_utf8_lossy(&page).into_owned(),
            (status, _) => bail!("{}/app/: HTTP {status}", master.ui),
        };
        let mut ids = workers_in(&page, workers);
        ids.extend(lost_since(app.starttime, workers));
        let asked = ids.into_iter().map(|id| async move {
            let is_alive = |worker: &&Worker| worker.id == id && worker.state != "DEAD";
            let (state, detail) = match workers.iter().find(is_alive) {
                Some(worker) => self.ask_worker(worker, app).await,
                None => (ExecutorState::Lost, format!("the master has lost {id}")),
            };
            app.listed(state, detail)
        });
        Ok(join_all(asked).await)
    }

    async fn ask_worker(&self, worker: &Worker, app: &App) -> (ExecutorState, String) {
        let id = &worker.id;
        let ui = worker.webuiaddress.trim_end_matches('/');
        let request = self.client.get(format!("{ui}/json/"));
        let detail = match ask::<WorkerOverview>(request.timeout(WORKER_ANSWERS_WITHIN)).await {
            Ok(found) if found.id != *id => format!("{ui} is not the web UI of {id}"),
            Ok(found)
                if found
                    .executors
                    .iter()
                    .any(|executor| executor.appid == app.id) =>
            {
                format!("an executor has not exited on {id}")
            }
            Ok(_) => return (ExecutorState::Gone, String::new()),
            Err(why) => format!("killed, but {ui} does not confirm it: {why}"),
        };
        (ExecutorState::Ending, detail)
    }

    /// The UI's answer is the same whether it has killed or not, so the list is read again.
    pub(super) async fn kill_application(&self, id: &str) -> anyhow::Result<()> {
        let ui = &self.active().await?.0.ui;
        let request = self.client.post(format!("{ui}/app/kill/"));
        let request = request.query(&[("id", id), ("terminate", "true")]);
        let sent = request::send_for_user(request).await;
        sent.map_err(|error| anyhow!("{ui}: {error}"))?;
        let active = self.active().await?.1.activeapps;
        if active.iter().any(|app| app.id == id) {
            bail!("{ui} ignores the kill: check the master's spark.ui.killEnabled and ACLs");
        }
        Ok(())
    }
}

/// A master that took over knows only the executors of workers that have answered it, so any worker
/// that was lost after an application's start may have had one.
fn lost_since(start: u64, workers: &[Worker]) -> impl Iterator<Item = &str> {
    let is_lost = move |worker: &&Worker| worker.state == "DEAD" && worker.lastheartbeat >= start;
    workers.iter().filter(is_lost).map(|lost| lost.id.as_str())
}

/// The ids of the workers that an application's page links to; it has no JSON. A worker that the
/// master has forgotten is known by the usual form of its id.
fn workers_in<'a>(page: &'a str, known: &[Worker]) -> BTreeSet<&'a str> {
    let links = page.split("</a>");
    let texts = links.filter_map(|link| Some(link.rsplit_once('>')?.1.trim()));
    texts
        .filter(|text| text.starts_with("worker-") || known.iter().any(|worker| worker.id == *text))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// A worker that was lost during an application counts although no page names it.
    #[test]
    fn unlisted_lost_worker_counts() {
        let worker = |id, state, at| json!({"id": id, "state": state, "lastheartbeat": at});
        let workers = json!([
            worker("before", "DEAD", 99),
            worker("during", "DEAD", 101),
            worker("alive", "ALIVE", 102),
        ]);
        let workers: Vec<Worker> = serde_json::from_value(workers).unwrap();
        assert_eq!(lost_since(100, &workers).collect::<Vec<_>>(), ["during"]);
    }
}
