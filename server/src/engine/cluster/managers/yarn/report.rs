//! What the ResourceManager's report of an application says about its driver.

use crate::engine::cluster::manager::{State, Tag};
use serde::Deserialize;
use serde_json::Value;

/// Exit statuses that the ResourceManager makes up without hearing from the node: aborted (as on a
/// lost node), preempted, and killed by the ResourceManager.
const ASSUMED_EXITS: [i32; 3] = [-100, -102, -106];
/// Diagnostics may hold whole logs.
const DIAGNOSTICS_MAX: usize = 1500;

/// The fields of the REST API's `app` that are used.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Report {
    pub(super) id: String,
    pub(super) finished_time: u64,
    state: String,
    queue: String,
    application_tags: String,
    diagnostics: String,
    launch_time: u64,
    /// `<node's URL>/node/containerlogs/<container>/<user>`, once the driver has a container.
    am_container_logs: Option<String>,
}

/// The driver's state, or where to learn it.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Known(State),
    /// The application has ended. This URL of its NodeManager says whether the JVM has.
    AskNode(String),
}

/// The reports in an answer to `GET /ws/v1/cluster/apps`.
pub(super) fn list(mut answer: Value) -> Result<Vec<Report>, String> {
    let apps = answer.get_mut("apps").ok_or("the answer has no `apps`")?;
    match apps.get_mut("app") {
        Some(reports) => serde_json::from_value(reports.take()).map_err(|error| error.to_string()),
        None => Ok(Vec::new()),
    }
}

impl Report {
    pub(super) fn tag(&self) -> Option<Tag> {
        let mut tags = self.application_tags.split(',');
        tags.find_map(|tag| tag.trim().parse().ok())
    }

    pub(super) fn verdict(&self) -> Verdict {
        let was_placed = self.launch_time > 0 || self.am_container_logs.is_some();
        Verdict::Known(match self.state.as_str() {
            "FINISHED" | "FAILED" | "KILLED" => match self.exit_status() {
                _ if !was_placed && self.state != "FINISHED" => State::Exited,
                Some(status) if ASSUMED_EXITS.contains(&status) => State::Lost,
                Some(_) => State::Exited,
                None => match self.container_url() {
                    Some(url) => return Verdict::AskNode(url),
                    None => State::Lost,
                },
            },
            "NEW" | "NEW_SAVING" | "SUBMITTED" | "ACCEPTED" if !was_placed => State::Waiting,
            _ => State::Running,
        })
    }

    pub(super) fn detail(&self, state: State) -> String {
        let words: Vec<&str> = self.diagnostics.split_whitespace().collect();
        let diagnostics: String = words.join(" ").chars().take(DIAGNOSTICS_MAX).collect();
        let mut detail = match state {
            State::Waiting => format!("a container in YARN's queue {}", self.queue),
            State::Running | State::Exited | State::Lost => self.state.clone(),
        };
        if !diagnostics.is_empty() {
            detail = format!("{detail}: {diagnostics}");
        }
        match &self.am_container_logs {
            Some(url) => format!("{detail} (logs: {url})"),
            None => detail,
        }
    }

    /// From `AM Container for <attempt> exited with  exitCode: <status>`.
    fn exit_status(&self) -> Option<i32> {
        let (_, rest) = self.diagnostics.split_once("AM Container for ")?;
        let (_, rest) = rest.split_once("exitCode: ")?;
        let mut numbers = rest.split(|c: char| c != '-' && !c.is_ascii_digit());
        numbers.next()?.parse().ok()
    }

    fn container_url(&self) -> Option<String> {
        let logs = self.am_container_logs.as_deref()?;
        let (node, rest) = logs.split_once("/node/containerlogs/")?;
        let container = rest.split('/').next()?;
        Some(format!("{node}/ws/v1/node/containers/{container}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn verdict(state: &str, is_placed: bool, diagnostics: &str) -> Verdict {
        let logs = is_placed.then_some("http://n:1/node/containerlogs/c_1/anna");
        let app = json!({"state": state, "amContainerLogs": logs, "diagnostics": diagnostics});
        list(json!({"apps": {"app": [app]}})).unwrap()[0].verdict()
    }

    #[test]
    fn only_the_node_proves_an_exit() {
        let exited = |code| format!("AM Container for a_1 exited with  exitCode: {code}\nFailing");
        for (state, is_placed, diagnostics, expected) in [
            ("ACCEPTED", false, "", State::Waiting),
            ("ACCEPTED", true, "", State::Running),
            ("KILLED", false, "", State::Exited),
            ("FAILED", true, &exited(137), State::Exited),
            ("FAILED", true, &exited(-100), State::Lost),
        ] {
            let found = verdict(state, is_placed, diagnostics);
            assert_eq!(found, Verdict::Known(expected), "{state} {diagnostics}");
        }
        for state in ["KILLED", "FINISHED", "FAILED"] {
            let url = "http://n:1/ws/v1/node/containers/c_1".to_owned();
            assert_eq!(verdict(state, true, ""), Verdict::AskNode(url));
        }
    }

    #[test]
    fn an_empty_list_differs_from_an_unreadable_one() {
        assert!(list(json!({"apps": null})).unwrap().is_empty());
        assert!(list(json!({"apps": {}})).unwrap().is_empty());
        assert!(list(json!({})).is_err());
    }
}
