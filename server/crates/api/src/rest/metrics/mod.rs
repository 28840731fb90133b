//! This server's metrics: `GET /metricz` in spark-jobserver's format, and `prometheus`.
//!
//! `/metricz` works without the store, and its counts begin when the server starts. The manual shows
//! this table.
//!
//! | group | metrics | type |
//! | --- | --- | --- |
//! | `doyen.requests` | one for each route, such as `submit-job` and `get-job` | `timer`: `rate` per second, and `duration` in milliseconds until the response begins. Quantiles cover the last 1,024 requests. |
//! | `doyen.responses` | `2xx` to `5xx`, of those routes | `counter` |
//! | `doyen.cluster` | `ready`, `singleton-holder` (0 or 1), `epoch`, `servers`, `unreachable-servers`, `drivers`, `store-age-ms` | `gauge` |
//! | `doyen.callbacks` | `pending`, in the whole cluster | `gauge` |
//! | `doyen.callbacks` | `delivered`, `failed-attempts`, `given-up`, by this server | `counter` |
//! | `doyen.process` | `uptime-seconds`, `resident-bytes` | `gauge` |

mod configuration;
mod exposition;
mod failing_commits;
mod histogram;
mod meters;
pub(super) mod prometheus;
mod spares;
mod store;
mod timer;

pub use meters::Meters;

use crate::App;
use crate::description::{Description, TEXT, string};
use crate::http::reply;
use crate::http::route::Route;
use axum::http::StatusCode;
use axum::response::Response;
use meters::Reading;
use serde_json::{Value, json};
use std::time::Duration;
use timer::Timer;

pub(crate) fn get(app: &App, routes: &[Route]) -> Response {
    let uptime = app.extras.meters.started.elapsed();
    let mut groups = json!({});
    for metric in meters::read(app, routes) {
        groups[format!("doyen.{}", metric.group)][metric.name] = match metric.value {
            Reading::Counter(count) => json!({"type": "counter", "count": count}),
            Reading::Gauge(value) => json!({"type": "gauge", "value": value}),
            Reading::Timer(timer) => show_timer(&timer, uptime),
        };
    }
    reply::text(StatusCode::OK, &format!("{groups:#}"))
}

fn show_timer(timer: &Timer, uptime: Duration) -> Value {
    let millis = |duration: Duration| duration.as_micros() as f64 / 1_000.0;
    let [median, p75, p95, p98, p99, p999] =
        timer.quantiles([500, 750, 950, 980, 990, 999]).map(millis);
    let [m1, m5, m15] = timer.rates();
    let count = timer.count();
    json!({
        "type": "timer",
        "rate": {
            "units": "seconds",
            "count": count,
            "mean": count as f64 / uptime.as_secs_f64(),
            "m1": m1, "m5": m5, "m15": m15,
        },
        "duration": {
            "units": "milliseconds",
            "mean": millis(timer.total()) / count.max(1) as f64,
            "median": median, "p75": p75, "p95": p95, "p98": p98, "p99": p99, "p999": p999,
        },
    })
}

pub(super) fn describe_prometheus() -> Description {
    let text = "Prometheus' text format.";
    Description::new("monitoring", "Get the metrics for Prometheus").content(
        200,
        TEXT,
        &string(),
        text,
    )
}

pub(super) fn describe_metrics() -> Description {
    let text = "JSON by class and metric, labelled as text, as in spark-jobserver.";
    Description::new("monitoring", "Get the server's metrics").content(200, TEXT, &string(), text)
}
