//! What a caller may have meant by the name of a binary or context that does not exist.
//!
//! Only names that the caller could list are compared, so a suggestion reveals nothing.

use super::contexts::names::{self, Usage};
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

/// The names in a request.
#[derive(Default)]
pub struct Names {
    pub binaries: Vec<String>,
    pub context: Option<String>,
}

/// A name that does not exist, with the nearest one that does.
pub enum Unknown {
    Binary(Option<String>),
    Context(Option<String>),
}

/// `None` if the missing name is not among `names`, is in the caller's list, or the caller has none.
pub async fn unknown(
    service: &Service,
    caller: &Caller,
    names: &Names,
    missing: &Name,
) -> Option<Unknown> {
    let name = match missing {
        Name::Binary(name) if names.binaries.contains(name) => {
            let known = binaries::list(service, caller).await.ok()?;
            let is_listed = known.contains_key(name);
            return (!is_listed).then(|| Unknown::Binary(nearest(name, known.into_keys())));
        }
        Name::Context(name) if names.context.as_ref() == Some(name) => name,
        Name::Binary(_) | Name::Context(_) => return None,
    };
    let misses = &service.recent_contexts.misses;
    let miss = (caller.owner().to_owned(), name.clone());
    let is_repeat = (lock(misses).get(&miss)).is_some_and(|at| at.elapsed() < MISS_REUSED_FOR);
    let unknown = unknown_context(service, caller, name, is_repeat).await?;
    if !is_repeat {
        let mut misses = lock(misses);
        misses.retain(|_, at| at.elapsed() < MISS_REUSED_FOR);
        if misses.len() < MISSES_MAX {
            misses.insert(miss, Instant::now());
        }
    }
    Some(unknown)
}

async fn unknown_context(
    service: &Service,
    caller: &Caller,
    name: &str,
    is_repeat: bool,
) -> Option<Unknown> {
    caller.require(Permission::ContextsRead).ok()?;
    let read = tokio::try_join!(
        candidates(service, is_repeat),
        SharedContexts::of(service, caller)
    );
    let ((all, is_current), shared) = read.ok()?;
    let known = all
        .iter()
        .filter_map(|live| Some((contexts::listed_name(live, caller, &shared)?, &live.name)));
    let (same, others): (Vec<_>, Vec<_>) =
        known.partition(|(listed, stored)| *listed == name || *stored == name);
    let exists = match is_current {
        true => !same.is_empty(),
        false if is_repeat => false,
        false => match names::find(service, caller, name, Usage::Read).await {
            Ok((last, _)) => !last.state.is_final(),
            Err(Error::NotFound(_) | Error::NotTheOwner(_)) => false,
            Err(_) => return None,
        },
    };
    let others = others.into_iter().map(|(listed, _)| listed.to_owned());
    (!exists).then(|| Unknown::Context(nearest(name, others)))
}

/// The live contexts, and whether they were read just now.
async fn candidates(
    service: &Service,
    is_repeat: bool,
) -> Result<(Arc<[ContextRecord]>, bool), Error> {
    let recent = &service.recent_contexts.list;
    if let Some((at, all)) = &*lock(recent)
        && at.elapsed() < REUSED_FOR
        && (is_repeat || all.len() > CONTEXTS_READ_EACH_TIME_MAX)
    {
        return Ok((Arc::clone(all), false));
    }
    let all: Arc<[ContextRecord]> = contexts::all_live(service).await?.into();
    *lock(recent) = Some((Instant::now(), Arc::clone(&all)));
    Ok((all, true))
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
