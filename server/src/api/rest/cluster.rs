//! The operations about the server and its cluster: events, probes, metrics and members.

use super::description::{Description, TEXT, schema, string};
use serde_json::json;

const TAG: &str = "monitoring";

pub(super) fn events() -> Description {
    let kind = json!({"type": "string", "enum": ["job", "context"]});
    Description::new(TAG, "Follow the state changes of jobs and contexts")
        .details(
            "Server-sent events, each with JSON data. `ready` comes first: read the current state \
             after it, since there is no replay. `job` and `context` carry the changed object. After \
             `missed`, read the current state again.",
        )
        .query("type", &kind, "Only events of this type.")
        .query("context", &string(), "Only this context and its jobs.")
        .query("job", &string(), "Only this job.")
        .query("user", &string(), "Only this user's objects.")
        .query("status", &string(), "Only these states, separated by commas.")
        .content(200, "text/event-stream", &string(), "A stream without end.")
}

pub(super) fn live() -> Description {
    Description::new(TAG, "Check that the server runs").success(200, "It does.")
}

pub(super) fn ready() -> Description {
    Description::new(TAG, "Check that the server should get requests")
        .json(
            200,
            &schema("Readiness"),
            "It is ready, or no server has the store.",
        )
        .json(503, &schema("Readiness"), "It is not ready.")
}

pub(super) fn prometheus() -> Description {
    let text = "Prometheus' text format.";
    Description::new(TAG, "Get the metrics for Prometheus").content(200, TEXT, &string(), text)
}

pub(super) fn metrics() -> Description {
    let text = "JSON by class and metric, labelled as text, as in spark-jobserver.";
    Description::new(TAG, "Get the server's metrics").content(200, TEXT, &string(), text)
}

pub(super) fn openapi() -> Description {
    let document = json!({"type": "object"});
    Description::new(TAG, "Get this document").json(200, &document, "OpenAPI 3.1.")
}

pub(super) fn cluster() -> Description {
    let text = "This server's view.";
    Description::new("cluster", "Get the members of the cluster").json(
        200,
        &schema("Cluster"),
        text,
    )
}

pub(super) fn leave() -> Description {
    Description::new("cluster", "Make this server leave the cluster and exit")
        .success(202, "It is leaving. Contexts and jobs keep running.")
        .error(
            403,
            "The request did not come over loopback from the server's user or root.",
        )
}
