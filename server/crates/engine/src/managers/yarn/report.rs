//! What the ResourceManager's report of an application says about its driver.

use crate::managers::manager::{State, Tag};
use anyhow::Context;
use serde::Deserialize;
use serde_json::Value;

/// Exit statuses without a process behind them. The ResourceManager makes up aborted (as on a lost
/// node), preempted and killed; a restarted NodeManager says 154 of a container that it cannot
/// find; -1000 stands for none.
const ASSUMED_EXITS: [i32; 5] = [-100, -102, -106, 154, -1000];
/// Diagnostics may hold whole logs.
const DIAGNOSTICS_MAX: usize = 1500;

/// The fields of the REST API's `app` that are used. Times and container are missing also for a
/// caller who may not view the application, so their absence proves nothing.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Report {
    pub(super) id: String,
    pub(super) finished_time: u64,
    state: String,
    queue: String,
    application_tags: String,
    diagnostics: String,
    started_time: u64,
    launch_time: u64,
    /// `<node's URL>/node/containerlogs/<container>/<user>`, once the driver has a container.
    am_container_logs: Option<String>,
}

/// The driver's state, or the node to ask for it.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Known(State),
    /// The application has ended. The NodeManager knows whether the JVM has.
    AskNode(Container),
}

/// The driver's container.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Container {
    /// The web address of its NodeManager.
    pub(super) node_url: String,
    pub(super) id: String,
}

/// Whether an application in this state has ended.
pub(super) fn is_terminal(state: &str) -> bool {
    matches!(state, "FINISHED" | "FAILED" | "KILLED")
}

/// Whether a text has the form `application_<cluster>_<number>`.
pub(super) fn is_id(text: &str) -> bool {
    let numbers = text.strip_prefix("application_").unwrap_or_default();
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    matches!(numbers.split_once('_'), Some((a, b)) if is_number(a) && is_number(b))
}

/// The reports in an answer to `GET /ws/v1/cluster/apps`.
pub(super) fn list(mut answer: Value) -> anyhow::Result<Vec<Report>> {
    let apps = answer.get_mut("apps").context("the answer has no `apps`")?;
    match apps.get_mut("app") {
        Some(reports) => Ok(serde_json::from_value(reports.take())?),
        None => Ok(Vec::new()),
    }
}

impl Report {
    pub(super) fn tag(&self) -> Option<Tag> {
        let mut tags = self.application_tags.split(',');
        tags.find_map(|tag| tag.trim().parse().ok())
    }

    /// When its container was launched, or earlier: Hadoop 2 reports only the submission.
    pub(super) fn launched(&self) -> u64 {
        self.launch_time.max(self.started_time)
    }

    pub(super) fn verdict(&self) -> Verdict {
        let was_placed = self.launch_time > 0 || self.am_container_logs.is_some();
        Verdict::Known(match self.state.as_str() {
            state if is_terminal(state) => match (self.exit_status(), self.container()) {
                (Some(status), _) if !ASSUMED_EXITS.contains(&status) => State::Exited,
                (None, Some(container)) => return Verdict::AskNode(container),
                _ => State::Lost,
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
            _ => self.state.clone(),
        };
        if let Some(signal) = self.exit_status().and_then(crate::signals::of_code) {
            detail = format!("{detail} ({signal})");
        }
        if !diagnostics.is_empty() {
            detail = format!("{detail}: {diagnostics}");
        }
        match &self.am_container_logs {
            Some(url) => format!("{detail} (logs: {url})"),
            None => detail,
        }
    }

    /// The exit status of the first attempt, as the ResourceManager reports it. The diagnostics of
    /// other ends come from the driver or from whoever killed it, and may quote another
    /// application.
    fn exit_status(&self) -> Option<i32> {
        let number = self.id.strip_prefix("application_")?;
        let words = format!("due to AM Container for appattempt_{number}_000001 exited with ");
        let (_, rest) = self.diagnostics.split_once(&words)?;
        let rest = rest.trim_start().strip_prefix("exitCode: ")?;
        let mut numbers = rest.split(|c: char| c != '-' && !c.is_ascii_digit());
        let status = numbers.next()?.parse().ok();
        status.filter(|_| self.state == "FAILED")
    }

    /// The container of the first attempt. Only that one gets the launch's package, and starts a
    /// driver.
    fn container(&self) -> Option<Container> {
        let logs = self.am_container_logs.as_deref()?;
        let (node_url, rest) = logs.split_once("/node/containerlogs/")?;
        // `container_[<epoch>_]<cluster>_<application>_<attempt>_<number>`
        let id = rest.split('/').next()?;
        (id.rsplit('_').nth(1)? == "01").then(|| Container {
            node_url: node_url.to_owned(),
            id: id.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const FIRST: Option<&str> = Some("container_e3_7_0001_01_000001");
    const SECOND: Option<&str> = Some("container_e3_7_0001_02_000001");

    fn verdict(state: &str, container: Option<&str>, diagnostics: &str) -> Verdict {
        let logs = container.map(|id| format!("http://n:1/node/containerlogs/{id}/anna"));
        let app = json!({"id": "application_7_0001", "state": state, "amContainerLogs": logs,
            "diagnostics": diagnostics});
        list(json!({"apps": {"app": [app]}})).unwrap()[0].verdict()
    }

    fn exit_of(attempt: &str, code: i32) -> String {
        format!("due to AM Container for appattempt_{attempt} exited with  exitCode: {code}\nFail")
    }

    #[test]
    fn only_the_node_proves_an_exit() {
        let exit = |code| exit_of("7_0001_000001", code);
        for (state, container, diagnostics, expected) in [
            ("ACCEPTED", None, "", State::Waiting),
            ("ACCEPTED", FIRST, "", State::Running),
            ("FAILED", FIRST, &exit(137), State::Exited),
            ("FAILED", FIRST, &exit(-100), State::Lost),
            ("FAILED", FIRST, &exit(154), State::Lost),
            ("FAILED", SECOND, &exit_of("7_0001_000002", 1), State::Lost),
            // An ACL hides the container.
            ("KILLED", None, "", State::Lost),
            ("FAILED", None, &exit(-100), State::Lost),
            ("FAILED", None, &exit(137), State::Exited),
        ] {
            let found = verdict(state, container, diagnostics);
            assert_eq!(found, Verdict::Known(expected), "{state} {diagnostics}");
        }
        for (state, diagnostics) in [
            ("KILLED", ""),
            ("FINISHED", ""),
            ("FAILED", ""),
            ("FAILED", &exit_of("7_0002_000001", 1)),
            ("FINISHED", &exit(1)),
        ] {
            let node_url = "http://n:1".to_owned();
            let id = FIRST.unwrap().to_owned();
            let expected = Verdict::AskNode(Container { node_url, id });
            assert_eq!(verdict(state, FIRST, diagnostics), expected);
        }
    }

    #[test]
    fn empty_list_differs_from_unreadable() {
        assert!(list(json!({"apps": null})).unwrap().is_empty());
        assert!(list(json!({"apps": {}})).unwrap().is_empty());
        assert!(list(json!({})).is_err());
    }
}
