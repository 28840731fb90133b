//! What a pod's status says about the driver or executor in it.

use crate::managers::manager::{BOOTSTRAP_CLASS, State};
use crate::signals;
use doyen_core::jobs::application::executors::ExecutorState;
use serde_json::Value;

/// The driver's state, and the detail for messages.
pub(super) fn state(pod: &Value) -> (State, String) {
    let status = &pod["status"];
    let container = driver_status(pod).map_or(&Value::Null, |found| &found["state"]);
    let node = pod["spec"]["nodeName"].as_str();
    if let Some(ended) = seen_exit(container) {
        let exit = format!("its container exited with status {}", ended["exitCode"]);
        let code = ended["exitCode"].as_i64().and_then(|it| it.try_into().ok());
        // The kubelet's own reason is better than a guess.
        let signal = code.filter(|_| ended["reason"] != "OOMKilled");
        let detail = [
            Some(explained(&exit, ended)),
            signal.and_then(signals::of_code),
        ];
        let detail: Vec<String> = detail.into_iter().flatten().collect();
        return (State::Exited, detail.join(": "));
    }
    match (status["phase"].as_str(), node) {
        (Some("Failed" | "Succeeded"), Some(_)) => {
            (State::Lost, explained("its pod ended", status))
        }
        (Some("Failed" | "Succeeded"), None) => {
            (State::Exited, explained("its pod never ran", status))
        }
        (Some("Pending") | None, None) => {
            let scheduled = items(&status["conditions"]).find(|c| c["type"] == "PodScheduled");
            let scheduled = scheduled.unwrap_or(&Value::Null);
            (State::Waiting, explained("a node for its pod", scheduled))
        }
        (Some("Pending"), Some(node)) if container.get("running").is_none() => {
            let start = format!("the start of its container on {node}");
            (State::Waiting, explained(&start, &container["waiting"]))
        }
        _ => (State::Running, format!("on {}", node.unwrap_or("a node"))),
    }
}

/// An executor's state, and the detail for messages. A pod that is being deleted with a longer grace
/// period than `grace` is deleted again.
pub(super) fn executor_state(pod: &Value, grace: u64) -> (ExecutorState, String) {
    let node = pod["spec"]["nodeName"].as_str();
    let place = format!("on {}", node.unwrap_or("no node"));
    let containers: Vec<&Value> = items(&pod["status"]["containerStatuses"]).collect();
    let has_exited = |status: &&Value| seen_exit(&status["state"]).is_some();
    let deleted_with = pod["metadata"]["deletionGracePeriodSeconds"].as_u64();
    let never_ran = has_ended(pod) && node.is_none();
    if never_ran || (!containers.is_empty() && containers.iter().all(has_exited)) {
        (ExecutorState::Gone, place)
    } else if has_ended(pod) {
        (
            ExecutorState::Lost,
            format!("its pod ended {place} without its kubelet's report"),
        )
    } else if deleted_with.is_some_and(|seconds| seconds <= grace) {
        (ExecutorState::Ending, format!("still terminating {place}"))
    } else {
        (ExecutorState::Running, place)
    }
}

/// Whether the pod keeps its requests, and nobody has deleted it.
pub(super) fn holds_resources(pod: &Value) -> bool {
    !has_ended(pod) && pod["metadata"]["deletionTimestamp"].is_null()
}

fn has_ended(pod: &Value) -> bool {
    matches!(
        pod["status"]["phase"].as_str(),
        Some("Failed" | "Succeeded")
    )
}

/// Only the kubelet writes `terminated`. With these reasons it, or the container runtime, has lost
/// track of the container and has not seen it exit.
fn seen_exit(container: &Value) -> Option<&Value> {
    let ended = container.get("terminated")?;
    let reason = ended["reason"].as_str();
    (!matches!(reason, Some("ContainerStatusUnknown" | "Unknown"))).then_some(ended)
}

/// A pod template may rename the driver's container and add others, which can outlive it. An
/// injected container may have a copy of its variables.
fn driver_status(pod: &Value) -> Option<&Value> {
    let is_driver =
        |container: &&Value| items(&container["args"]).any(|argument| argument == BOOTSTRAP_CLASS);
    let driver = items(&pod["spec"]["containers"]).find(is_driver)?;
    items(&pod["status"]["containerStatuses"]).find(|status| status["name"] == driver["name"])
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// The text with the `reason` and `message` of an object, if it has them.
fn explained(text: &str, object: &Value) -> String {
    let parts = ["reason", "message"].map(|field| object[field].as_str());
    let parts: Vec<&str> = parts.into_iter().flatten().collect();
    if parts.is_empty() {
        return text.to_owned();
    }
    format!("{text} ({})", parts.join(": "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn of(phase: &str, driver: &Value) -> (State, String) {
        let env = [json!({"name": "SPARK_DRIVER_BIND_ADDRESS"})];
        let containers = json!([
            {"name": "sidecar", "env": env},
            {"name": "main", "env": env, "args": ["driver", "--class", BOOTSTRAP_CLASS]},
        ]);
        let statuses = json!([
            {"name": "sidecar", "state": {"terminated": {"exitCode": 0}}},
            {"name": "main", "state": driver},
        ]);
        state(&json!({
            "spec": {"nodeName": "n", "containers": containers},
            "status": {"phase": phase, "containerStatuses": statuses},
        }))
    }

    #[test]
    fn driver_exit_needs_kubelet_report() {
        let running = json!({"running": {}});
        let ended = |reason| json!({"terminated": {"exitCode": 137, "reason": reason}});
        for (phase, driver, expected) in [
            ("Running", &running, State::Running),
            ("Unknown", &running, State::Running),
            ("Failed", &running, State::Lost),
            ("Failed", &ended("ContainerStatusUnknown"), State::Lost),
            ("Failed", &ended("Unknown"), State::Lost),
            ("Running", &ended("OOMKilled"), State::Exited),
        ] {
            assert_eq!(of(phase, driver).0, expected, "{phase} {driver}");
        }
    }

    #[test]
    fn executor_exit_needs_kubelet_report() {
        let running = json!({"running": {}});
        let ended = |reason| json!({"terminated": {"reason": reason}});
        for (phase, container, grace, expected) in [
            ("Running", &running, None, ExecutorState::Running),
            ("Running", &running, Some(30), ExecutorState::Running),
            ("Running", &running, Some(2), ExecutorState::Ending),
            ("Failed", &running, None, ExecutorState::Lost),
            (
                "Failed",
                &ended("ContainerStatusUnknown"),
                None,
                ExecutorState::Lost,
            ),
            ("Failed", &ended("Error"), Some(2), ExecutorState::Gone),
        ] {
            let pod = json!({
                "metadata": {"deletionGracePeriodSeconds": grace},
                "spec": {"nodeName": "n"},
                "status": {"phase": phase, "containerStatuses": [{"state": container}]},
            });
            assert_eq!(executor_state(&pod, 2).0, expected, "{pod}");
        }
    }

    #[test]
    fn pending_pod_has_a_reason() {
        let waiting = json!({"waiting": {"reason": "ErrImagePull", "message": "not found"}});
        let detail = "the start of its container on n (ErrImagePull: not found)";
        assert_eq!(of("Pending", &waiting), (State::Waiting, detail.to_owned()));
    }
}
