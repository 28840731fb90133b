//! What a caller may have meant by the name of a binary or context that does not exist.
//!
//! Only names that the caller could list are compared, so a suggestion reveals nothing.

use super::grants::SharedContexts;
use super::{Error, Name, Service, binaries, contexts};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::records::context::ContextRecord;
use doyen_support::lock::lock;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

/// A longer list of contexts is reused, so that a client that polls for a missing context does not
/// make the store send all the others each time.
const CONTEXTS_READ_EACH_TIME_MAX: usize = 16;
const REUSED_FOR: Duration = Duration::from_secs(10);
/// For so long the same "not found" of the same user is not checked against the store again.
const MISS_REUSED_FOR: Duration = Duration::from_secs(1);
const MISSES_MAX: usize = 64;

#[derive(Default)]
pub(super) struct RecentContexts {
    /// The live contexts, and when they were read.
    list: Mutex<Option<(Instant, Arc<[ContextRecord]>)>>,
    /// When a context was found to be missing, by user and name.
    misses: Mutex<BTreeMap<(String, String), Instant>>,
}

/// The nearest name that exists. `None` also if the names cannot be listed.
pub async fn suggest(service: &Service, caller: &Caller, missing: &Name) -> Option<String> {
    match missing {
        Name::Binary(name) => {
            let known = binaries::list(service, caller).await.ok()?;
            nearest(name, known.into_keys().filter(|known| known != name))
        }
        Name::Context(name) => nearest_context(service, caller, name).await,
    }
}

async fn nearest_context(service: &Service, caller: &Caller, name: &str) -> Option<String> {
    caller.require(Permission::ContextsRead).ok()?;
    let misses = &service.recent_contexts.misses;
    let miss = (caller.owner().to_owned(), name.to_owned());
    let is_repeat = (lock(misses).get(&miss)).is_some_and(|at| at.elapsed() < MISS_REUSED_FOR);
    let read = tokio::try_join!(
        candidates(service, is_repeat),
        SharedContexts::of(service, caller)
    );
    let (all, shared) = read.ok()?;
    if !is_repeat {
        let mut misses = lock(misses);
        misses.retain(|_, at| at.elapsed() < MISS_REUSED_FOR);
        if misses.len() < MISSES_MAX {
            misses.insert(miss, Instant::now());
        }
    }
    let others = (all.iter().filter(|live| live.name != name))
        .filter_map(|live| contexts::listed_name(live, caller, &shared))
        .filter(|listed| *listed != name);
    nearest(name, others.map(str::to_owned))
}

/// The live contexts.
async fn candidates(service: &Service, is_repeat: bool) -> Result<Arc<[ContextRecord]>, Error> {
    let recent = &service.recent_contexts.list;
    if let Some((at, all)) = &*lock(recent)
        && at.elapsed() < REUSED_FOR
        && (is_repeat || all.len() > CONTEXTS_READ_EACH_TIME_MAX)
    {
        return Ok(Arc::clone(all));
    }
    let all: Arc<[ContextRecord]> = contexts::all_live(service).await?.into();
    *lock(recent) = Some((Instant::now(), Arc::clone(&all)));
    Ok(all)
}

/// The name that differs least, by case, a slip or two, or the extension of its file.
fn nearest(typed: &str, known: impl Iterator<Item = String>) -> Option<String> {
    let typed = typed.to_lowercase();
    let stem = typed.rsplit_once('.').map(|(stem, _)| stem);
    let slips_max = match typed.chars().count() {
        0..=1 => 0,
        2..=5 => 1,
        _ => 2,
    };
    let slips = |name: &str| match name.to_lowercase() {
        name if Some(name.as_str()) == stem => Some(0),
        name if name.chars().count().abs_diff(typed.chars().count()) > slips_max => None,
        name => Some(strsim::osa_distance(&typed, &name)).filter(|slips| *slips <= slips_max),
    };
    let near = known.filter_map(|name| Some((slips(&name)?, name)));
    near.min().map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_near_name_is_suggested() {
        for (typed, expected) in [
            ("tik", Some("tick")),
            ("ETL", Some("etl")),
            ("wrodcuont", Some("wordcount")),
            ("wordcount.jar", Some("wordcount")),
            ("b", None),
            ("sql", None),
        ] {
            let known = ["a", "etl", "tick", "ticks", "wordcount"].map(str::to_owned);
            assert_eq!(nearest(typed, known.into_iter()).as_deref(), expected);
        }
    }
}
