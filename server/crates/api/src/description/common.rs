//! What several operations share: logins, general errors and recurring parameters.

use super::{Description, JSON, TEXT, boolean, string};
use crate::http::route::{Charge, Content, Route};
use axum::http::Method;
use doyen_service::NAME_BYTES_MAX;
use serde_json::{Value, json};

pub(crate) fn security_schemes() -> Value {
    json!({
        "bearer": {
            "type": "http", "scheme": "bearer",
            "description": "A token from `doyen token create`, or an OIDC access token.",
        },
        "basic": {
            "type": "http", "scheme": "basic",
            "description": "A user's name with a password or a token.",
        },
        "certificate": {"type": "mutualTLS", "description": "A client certificate."},
    })
}

/// Any one of the schemes, or none at a server without authentication.
pub(crate) fn security() -> Value {
    json!([{"bearer": []}, {"basic": []}, {"certificate": []}, {}])
}

/// Adds the id, and the responses that do not come from the operation's own handler.
pub(crate) fn complete(own: Description, route: &Route) -> Description {
    let mut id = route.id.name.to_owned();
    id[..1].make_ascii_lowercase();
    let seconds = json!({"type": "integer", "minimum": 0});
    let mut all = own
        .field("operationId", id)
        .error(400, "A parameter is malformed.")
        .error(403, "The `Host` or `Origin` is not allowed.");
    if route.content == Content::Json {
        all = all.content(406, TEXT, &string(), "`Accept` excludes JSON.");
    }
    let Some(permission) = route.permission else {
        return all.field("security", json!([]));
    };
    let forbidden = format!("The user lacks the permission `{}`.", permission.name());
    if route.needs_cluster() {
        all = all
            .error(500, "The request has timed out, or the server has failed.")
            .error(
                503,
                "The server cannot take the request now: try again, at any server.",
            );
    }
    if route.charge != Charge::Free {
        all = all.error(409, "A quota of the user, or of a role, has no room.");
    }
    if route.charge == Charge::ChargedWithoutKey {
        all = all.error(409, "With `outcome-unknown`, it may have been carried out.");
    }
    let may_be_stale = route.needs_cluster() && !route.is_of_livy();
    if may_be_stale && route.content == Content::Json && route.method == Method::GET {
        let text = "Present if the store is unavailable: the age of this response in seconds.";
        all = all.header(200, "Doyen-Stale", &seconds, text);
    }
    all.error(401, "The login is missing or wrong.")
        .header(401, "WWW-Authenticate", &string(), "The accepted schemes.")
        .error(403, &forbidden)
        .error(429, "There were too many wrong logins.")
        .header(429, "Retry-After", &seconds, "Seconds to wait.")
        .error(503, "The login cannot be verified now.")
        .header(503, "Retry-After", &seconds, "Seconds to wait.")
}

/// A name or id in a path. The limit is in bytes, so it is lower for text that is not ASCII.
pub(crate) fn name() -> Value {
    json!({"type": "string", "minLength": 1, "maxLength": NAME_BYTES_MAX})
}

impl Description {
    /// The parameters of a request that starts a job and may wait for its end.
    pub(crate) fn waits_for_result(self) -> Self {
        let seconds = json!({"type": "integer", "format": "int32"});
        self.query("sync", &boolean(false), "Wait for the result.")
            .query(
                "timeout",
                &seconds,
                "Seconds to wait for the result (10) or for acceptance (30).",
            )
    }

    pub(crate) fn idempotency_key(self) -> Self {
        self.parameter(json!({
            "name": "Idempotency-Key", "in": "header",
            "schema": {"type": "string", "pattern": "^[ -~]+$", "minLength": 1, "maxLength": 255},
            "description": "A repeat with the same key, at any server, returns the same object.",
        }))
        .error(422, "The `Idempotency-Key` was used with another request.")
    }

    /// The parameter for fields that spark-jobserver's clients could not read.
    pub(crate) fn with_details(self) -> Self {
        self.query(
            "details",
            &boolean(false),
            "Return objects with all their fields.",
        )
    }

    /// An optional body of JSON or HOCON.
    pub(crate) fn configuration(self, object: Value, text: &str) -> Self {
        let hocon = json!({"type": "string", "description": "HOCON"});
        self.body(&[(JSON, object), (TEXT, hocon)], false, text)
    }

    /// The parameters of spark-jobserver's two resets.
    pub(crate) fn reset(self) -> Self {
        self.parameter(json!({
            "name": "reset", "in": "query", "required": true,
            "schema": {"type": "string", "enum": ["reboot"]},
        }))
        .query("sync", &boolean(true), "Wait until it is done.")
        .success(200, "Done; with `sync=false`, begun.")
        .error(404, "`reset` is missing.")
    }

    /// The parameters and the response of a log.
    pub(crate) fn log(self) -> Self {
        let offset = json!({"type": "integer", "format": "int64"});
        let count = json!({"type": "integer", "minimum": 0, "maximum": u64::MAX});
        let state = json!({"type": "string", "enum": ["open", "complete", "truncated"]});
        self.details(
            "Offsets are the same at every server. To resume, set `from` to `Doyen-Log-Offset` \
             plus the bytes received. Without `from`, the server adds notes about missing parts. \
             Stop when `Doyen-Log-State` is not `open` and `from` has reached `Doyen-Log-End`. \
             `request-timeout` does not apply to `follow`. The response is aborted if the server \
             shuts down, has no store for 30 s, or the client falls behind what is kept; and a \
             proxy may close a silent one. A damaged log gets 500.",
        )
        .query(
            "from",
            &offset,
            "The first byte; if negative, counted from the end.",
        )
        .query("size", &count, "The most bytes to return.")
        .query(
            "follow",
            &boolean(false),
            "Keep sending until the log is complete.",
        )
        .content(200, TEXT, &string(), "The log.")
        .header(
            200,
            "Doyen-Log-Offset",
            &count,
            "The offset of the body's first byte. It is greater than `from` if that part was \
             dropped.",
        )
        .header(
            200,
            "Doyen-Log-End",
            &count,
            "The log's length when the response began, with what was dropped.",
        )
        .header(
            200,
            "Doyen-Log-State",
            &state,
            "`truncated`: it has ended, and its end may be lost.",
        )
    }
}
