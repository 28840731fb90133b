//! The description of `/contexts`.

use crate::description::common::name;
use crate::description::{Description, array, boolean, schema, string};
use serde_json::json;

const TAG: &str = "contexts";

fn of_existing(summary: &str) -> Description {
    Description::new(TAG, summary)
        .path("name", &name(), "The context's name.")
        .error(404, "There is no such context.")
}

fn of_any(summary: &str) -> Description {
    Description::new(TAG, summary)
        .path("name", &name(), "The context's name or id.")
        .error(404, "There is no such context.")
}

pub(crate) fn list() -> Description {
    let contexts = array(&json!({"oneOf": [string(), schema("ListedContext")]}));
    let text = "Their names, newest first. With `details` objects, also of those that still start.";
    Description::new(TAG, "List the live contexts")
        .with_details()
        .json(200, &contexts, text)
}

pub(crate) fn reset() -> Description {
    Description::new(
        TAG,
        "Stop all contexts and start those of the server's configuration",
    )
    .reset()
    .error(500, "A context did not stop in time.")
}

pub(crate) fn get() -> Description {
    let text = "The live context of that name, or else the last one.";
    of_any("Get a context").json(200, &schema("Context"), text)
}

pub(crate) fn create() -> Description {
    let mut new_name = name();
    new_name["pattern"] = json!(r"^([A-Za-z]|[^\x00-\x7F])");
    let engine = json!({"type": "string", "enum": ["spark", "process"]});
    let body = json!({
        "type": "object",
        "examples": [{"spark": {"context-settings": {"memory-per-node": "1g"}}}],
    });
    let others = [
        "getContext",
        "getContextConfig",
        "getContextLog",
        "listNamedObjects",
        "deleteContext",
    ];
    Description::new(TAG, "Create a context and wait until it runs")
        .details(
            "Every query parameter is a context setting, also one that is not listed here, such as \
             `spark.executor.cores`. The body wins over the query.",
        )
        .path(
            "name",
            &new_name,
            "The context's name, which starts with a letter.",
        )
        .query(
            "doyen.engine",
            &engine,
            "What runs its jobs; normally `spark`.",
        )
        .query("num-cpu-cores", &string(), "Becomes `spark.cores.max`.")
        .query(
            "memory-per-node",
            &string(),
            "Becomes `spark.executor.memory`.",
        )
        .query(
            "context-factory",
            &string(),
            "The class that creates the Spark context.",
        )
        .query(
            "cp",
            &string(),
            "Binaries and URIs for all its jobs, separated by commas.",
        )
        .idempotency_key()
        .configuration(body, "Settings, in the block `spark.context-settings`.")
        .success(200, "It runs: `Context initialized`.")
        .links(200, &others, "name", "$request.path.name")
        .links(200, &["submitJob"], "context", "$request.path.name")
        .error(
            400,
            "The name is in use or not allowed, or a setting is invalid.",
        )
        .error(404, "A binary of its class path does not exist.")
        .error(500, "It has failed to start: `CONTEXT INIT ERROR`.")
        .error(503, "With `in progress`, it is still starting.")
}

pub(crate) fn delete() -> Description {
    of_existing("Stop a context and its jobs")
        .query(
            "force",
            &boolean(false),
            "Kill its driver instead of asking it to stop.",
        )
        .success(200, "It has stopped: `Context stopped`.")
        .empty(
            202,
            "It is still stopping after `context-deletion-timeout`, or was stopping already.",
        )
        .header(202, "Location", &string(), "Where to ask for its state.")
        .error(500, "It could not be stopped.")
}

pub(crate) fn config() -> Description {
    of_any("Get a context's settings").json(200, &schema("ContextConfig"), "Its settings.")
}

pub(crate) fn log() -> Description {
    of_any("Read or follow a context's log").log()
}

pub(crate) fn list_objects() -> Description {
    let objects = schema("ObjectList");
    of_existing("List a context's named objects").json(
        200,
        &objects,
        "Their names and types, up to about 32,000 characters. It is empty unless the \
             context is `RUNNING`.",
    )
}

pub(crate) fn drop_object() -> Description {
    of_existing("Drop a named object")
        .path("object", &name(), "The object's name.")
        .success(200, "It is dropped.")
        .success(
            202,
            "The request is stored, and the driver has not confirmed it within 10 s.",
        )
        .error(404, "There is no such object.")
}
