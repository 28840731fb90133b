//! The settings that a context really got.

use super::lookup;
use crate::{Error, Service, payload};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_config::context_settings::restart;
use doyen_config::spark_settings::masked;
use doyen_core::identity::ContextId;
use doyen_core::records::job::Payload;
use doyen_core::records::orphans::settings_object;
use doyen_core::records::server_state::{ServerState, hide_spare_notes};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
const DAMAGED_REPORT: &str =
    "the driver's report is damaged, so Spark's settings and the driver's warnings are not shown";

/// Secrets are masked.
pub struct Config {
    pub id: ContextId,
    pub name: String,
    /// The request's settings, merged with the server's.
    pub settings: Value,
    pub reported: SparkReport,
}

/// What the driver has reported of its Spark; empty until it has.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SparkReport {
    pub spark_version: Option<String>,
    pub scala_version: Option<String>,
    pub spark_conf: Option<BTreeMap<String, Value>>,
    pub tokens_expire_at: Option<String>,
    /// The server's warnings come first.
    pub warnings: Vec<String>,
    /// Those of `warnings` that say how tables can be lost.
    table_warnings: Vec<String>,
}

pub async fn get(service: &Service, caller: &Caller, name: &str) -> Result<Config, Error> {
    caller.require(Permission::ContextsRead)?;
    let (context, _) = lookup::by_name_or_id(service, caller, name).await?;
    let mut reported = reported(service, &context.id).await?;
    let mut settings: Value = serde_json::from_str(&context.settings)
        .map_err(|error| Error::Internal(format!("a context's settings are damaged: {error}")))?;
    let mut own = Vec::new();
    if let Some(settings) = settings.as_object_mut() {
        own = ServerState::of(settings).warnings;
        hide_spare_notes(settings);
    }
    own.extend(restart::damage(&context.settings));
    // The lease may come from the server's file, or be the default of an earlier release.
    let lease = context.restart_policy().map(|policy| policy.lease());
    let short = lease.and_then(restart::short_lease);
    own.extend(short.filter(|warning| !own.contains(warning)));
    reported.warnings.splice(..0, own);
    Ok(Config {
        id: context.id,
        name: context.name,
        settings: masked("", &settings),
        reported,
    })
}

/// For the creator of a context, which runs even if the binary store is unavailable. Its statements
/// repeat these warnings.
pub(super) async fn table_warnings(service: &Service, id: &ContextId) -> Vec<String> {
    match tokio::time::timeout(REPORT_TIMEOUT, reported(service, id)).await {
        Ok(Ok(reported)) => reported.table_warnings,
        Ok(Err(_)) | Err(_) => Vec::new(),
    }
}

async fn reported(service: &Service, id: &ContextId) -> Result<SparkReport, Error> {
    let text = payload::load(service, &Payload::Object(settings_object(id))).await?;
    let Some(text) = text else {
        return Ok(SparkReport::default());
    };
    // The error may quote a secret.
    Ok(serde_json::from_str(&text).unwrap_or_else(|_| SparkReport {
        warnings: vec![DAMAGED_REPORT.to_owned()],
        ..SparkReport::default()
    }))
}
