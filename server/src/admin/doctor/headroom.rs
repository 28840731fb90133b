//! Reports how full the stores are.

use crate::admin::finding::Finding;
use crate::admin::space;
use crate::admin::stores::backend;
use doyen_config::Settings;
use doyen_core::jobs::budget::{Budget, Usage};
use doyen_service::headroom::{Space, mib};
use doyen_support::time::now;
use std::time::Duration;
use tokio::time::timeout;

const CHECK: &str = "headroom";
/// Other checks say why a store does not respond.
const TIMEOUT: Duration = Duration::from_secs(8);

pub(super) async fn check(settings: &Settings, budget: Option<Budget>) -> Vec<Finding> {
    let found = tokio::join!(
        finding(
            "the budget of the metadata store",
            of_budget(settings, budget)
        ),
        finding("the metadata store", space::of_metadata(settings)),
        finding("the binary store", space::of_binaries(settings)),
    );
    <[_; 3]>::from(found).into_iter().flatten().collect()
}

async fn of_budget(settings: &Settings, budget: Option<Budget>) -> anyhow::Result<Space> {
    let Some(budget) = budget else {
        return Ok(Space::default());
    };
    let key = Usage::key();
    let record = backend(&settings.store).read_once(settings, &key).await?;
    let usage = record.and_then(|(record, modified)| Usage::if_current(&record, modified, now()));
    Ok(usage.map_or_else(Space::default, |usage| Space::of_budget(budget, usage)))
}

async fn finding(
    store: &str,
    space: impl Future<Output = anyhow::Result<Space>>,
) -> Option<Finding> {
    let space = match timeout(TIMEOUT, space)
        .await
        .unwrap_or_else(|late| Err(late.into()))
    {
        Ok(space) => space,
        Err(error) => {
            let evidence = format!("{store} cannot be measured: {error}");
            return Some(Finding::skipped(
                CHECK,
                evidence,
                "see the checks `store` and `binaries`",
            ));
        }
    };
    if let Some(warning) = space.warning {
        return Some(match space.free_bytes {
            Some(0) => Finding::failed(CHECK, warning.problem, warning.remedy),
            _ => Finding::warning(CHECK, warning.problem, warning.remedy),
        });
    }
    let used = space.used_bytes.map(|bytes| format!("uses {}", mib(bytes)));
    let free = space
        .free_bytes
        .map(|bytes| format!("has {} free", mib(bytes)));
    let facts = Vec::from_iter(used.into_iter().chain(free)).join(" and ");
    (!facts.is_empty()).then(|| Finding::ok(CHECK, format!("{store} {facts}")))
}
