//! What a pod's status says about the driver in it.

use crate::engine::cluster::manager::State;
use serde_json::Value;

/// The driver's state, and the detail for messages.
pub(super) fn state(pod: &Value) -> (State, String) {
    let status = &pod["status"];
    let container = driver_status(pod).map_or(&Value::Null, |found| &found["state"]);
    let node = pod["spec"]["nodeName"].as_str();
    // Only the kubelet writes this. With that reason it has not seen the exit.
    if let Some(ended) = container.get("terminated")
        && ended["reason"] != "ContainerStatusUnknown"
    {
        let exit = format!("its container exited with status {}", ended["exitCode"]);
        return (State::Exited, explained(&exit, ended));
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

/// A pod template may rename the driver's container and add others, which can outlive it.
fn driver_status(pod: &Value) -> Option<&Value> {
    let is_driver = |container: &&Value| {
        items(&container["env"]).any(|variable| variable["name"] == "SPARK_DRIVER_BIND_ADDRESS")
    };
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
        let containers = json!([{"name": "sidecar"}, {"name": "main", "env": env}]);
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
    fn only_the_kubelets_report_of_the_drivers_container_proves_an_exit() {
        let running = json!({"running": {}});
        let ended = |reason| json!({"terminated": {"exitCode": 137, "reason": reason}});
        for (phase, driver, expected) in [
            ("Running", &running, State::Running),
            ("Unknown", &running, State::Running),
            ("Failed", &running, State::Lost),
            ("Failed", &ended("ContainerStatusUnknown"), State::Lost),
            ("Running", &ended("OOMKilled"), State::Exited),
        ] {
            assert_eq!(of(phase, driver).0, expected, "{phase} {driver}");
        }
    }

    #[test]
    fn a_pending_pod_says_what_it_waits_for() {
        let waiting = json!({"waiting": {"reason": "ErrImagePull", "message": "not found"}});
        let detail = "the start of its container on n (ErrImagePull: not found)";
        assert_eq!(of("Pending", &waiting), (State::Waiting, detail.to_owned()));
    }
}
