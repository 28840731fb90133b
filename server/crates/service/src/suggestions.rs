//! What a caller may have meant by the name of a binary or context that does not exist.
//!
//! Only names that the caller could list are compared, so a suggestion reveals nothing.

use super::contexts::names::{self, Usage};
use super::grants::SharedContexts;
use super::{Error, Name, Service, binaries, contexts};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::records::context::ContextRecord;
use doyen_core::records::job::BinaryRecord;
use doyen_core::store::key::escape;
use doyen_support::lock::lock;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

/// A longer list is reused, so that a client that polls for a missing name does not make the store
/// send all the others each time.
const READ_EACH_TIME_MAX: usize = 16;
/// A list that could not be read counts as empty for this long.
const FAILURE_REUSED_FOR: Duration = Duration::from_secs(2);
const REUSED_FOR: Duration = Duration::from_secs(10);
/// For this long the same "not found" of the same user is not checked against the store again.
const MISS_REUSED_FOR: Duration = Duration::from_secs(1);
const MISSES_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Cache {
    binaries: RecentList<BinaryRecord>,
    contexts: RecentList<ContextRecord>,
    /// When a context was found to be missing, and the suggestion, by caller and name.
    misses: Mutex<BTreeMap<String, (Instant, Option<String>)>>,
}

/// It is locked during a read that may be long, so that all who miss a name share that read.
struct RecentList<T>(tokio::sync::Mutex<Option<LastRead<T>>>);

enum LastRead<T> {
    Short,
    Reused { records: Arc<[T]>, until: Instant },
}

struct Candidates<T> {
    records: Arc<[T]>,
    /// Whether they were read for this request.
    are_current: bool,
}

impl<T> Default for RecentList<T> {
    fn default() -> Self {
        Self(tokio::sync::Mutex::default())
    }
}

impl<T> RecentList<T> {
    async fn get(&self, read: impl Future<Output = Result<Vec<T>, Error>>) -> Candidates<T> {
        let mut last = self.0.lock().await;
        if let Some(LastRead::Reused { records, until }) = &*last
            && Instant::now() < *until
        {
            return Candidates {
                records: Arc::clone(records),
                are_current: false,
            };
        }
        let found;
        if matches!(*last, Some(LastRead::Short)) {
            drop(last);
            found = read.await;
            last = self.0.lock().await;
        } else {
            found = read.await;
        }
        let reused_for = match &found {
            Ok(records) => (records.len() > READ_EACH_TIME_MAX).then_some(REUSED_FOR),
            Err(_) => Some(FAILURE_REUSED_FOR),
        };
        let candidates = Candidates {
            are_current: found.is_ok(),
            records: found.unwrap_or_default().into(),
        };
        *last = Some(reused_for.map_or(LastRead::Short, |time| LastRead::Reused {
            records: Arc::clone(&candidates.records),
            until: Instant::now() + time,
        }));
        candidates
    }
}

/// The names in a request.
#[derive(Default)]
pub struct Names {
    pub binaries: Vec<String>,
    pub context: Option<String>,
}

/// A name that does not exist, with the nearest one that does.
pub enum UnknownName {
    Binary(Option<String>),
    Context(Option<String>),
}

/// `None` if the missing name is not among `names`, is in the caller's list, or the caller has none.
pub async fn unknown(
    service: &Service,
    caller: &Caller,
    names: &Names,
    missing: &Name,
) -> Option<UnknownName> {
    match missing {
        Name::Binary(name) if names.binaries.contains(name) => {
            unknown_binary(service, caller, name).await
        }
        Name::Context(name) if names.context.as_ref() == Some(name) => {
            unknown_context(service, caller, name).await
        }
        Name::Binary(_) | Name::Context(_) => None,
    }
}

async fn unknown_binary(service: &Service, caller: &Caller, name: &str) -> Option<UnknownName> {
    caller.require(Permission::BinariesRead).ok()?;
    let read = service.read_folder(service.layout().ok()?.binaries(), "a binary");
    let all = service.suggestions.binaries.get(read).await;
    let policy = service.extras.upload_policy;
    let (same, others): (Vec<_>, Vec<_>) = all
        .records
        .iter()
        .filter(|binary| !binary.versions.is_empty() && policy.right_to(binary, caller).is_some())
        .map(|binary| binary.name.as_str())
        .partition(|listed| *listed == name);
    let meant = nearest(name, others.into_iter());
    if all.are_current {
        return same.is_empty().then_some(UnknownName::Binary(meant));
    }
    // The list's grants may have been revoked since.
    let (typed, near) = tokio::join!(
        binaries::get(service, caller, name),
        binaries::get(service, caller, meant.as_deref().unwrap_or(name)),
    );
    let is_missing = typed.is_err_and(|error| error.missing().is_some());
    is_missing.then(|| UnknownName::Binary(meant.filter(|_| near.is_ok())))
}

async fn unknown_context(service: &Service, caller: &Caller, name: &str) -> Option<UnknownName> {
    caller.require(Permission::ContextsRead).ok()?;
    let misses = &service.suggestions.misses;
    let miss = caller.cache_key(&format!("/{}", escape(name))).into_owned();
    if let Some((at, meant)) = lock(misses).get(&miss)
        && at.elapsed() < MISS_REUSED_FOR
    {
        return Some(UnknownName::Context(meant.clone()));
    }
    let all = service
        .suggestions
        .contexts
        .get(contexts::all_live(service))
        .await;
    let slips = slips_from(name);
    let near: Vec<_> = all
        .records
        .iter()
        .filter(|live| {
            slips(&live.name).is_some() || caller.own_name(&live.name).and_then(&slips).is_some()
        })
        .collect();
    let shared = match near.is_empty() {
        true => SharedContexts::default(),
        false => SharedContexts::of(service, caller).await.ok()?,
    };
    let (same, others): (Vec<_>, Vec<_>) = near
        .into_iter()
        .filter_map(|live| Some((contexts::visible_name(live, caller, &shared)?, &live.name)))
        .partition(|(listed, stored)| *listed == name || *stored == name);
    let exists = match all.are_current {
        true => !same.is_empty(),
        false => match names::find(service, caller, name, Usage::Read).await {
            Ok((last, _)) => !last.state.is_final(),
            Err(Error::NotFound(_) | Error::NotTheOwner(_)) => false,
            Err(_) => return None,
        },
    };
    if exists {
        return None;
    }
    let meant = nearest(name, others.into_iter().map(|(listed, _)| listed));
    let mut misses = lock(misses);
    misses.retain(|_, (at, _)| at.elapsed() < MISS_REUSED_FOR);
    if misses.len() < MISSES_MAX {
        misses.insert(miss, (Instant::now(), meant.clone()));
    }
    Some(UnknownName::Context(meant))
}

/// The name that differs least, by case, a slip or two, or the extension of its file.
fn nearest<'a>(typed: &str, known: impl Iterator<Item = &'a str>) -> Option<String> {
    let slips = slips_from(typed);
    let near = known.filter_map(|name| Some((slips(name)?, name)));
    near.min().map(|(_, name)| name.to_owned())
}

/// Measures how far names are from this one, if they are near.
fn slips_from(typed: &str) -> impl Fn(&str) -> Option<usize> + use<> {
    let typed = typed.to_lowercase();
    let stem = typed.rsplit_once('.').map(|(stem, _)| stem.to_owned());
    let length = typed.chars().count();
    let slips_max = match length {
        0..=1 => 0,
        2..=5 => 1,
        _ => 2,
    };
    move |name: &str| match name.to_lowercase() {
        name if Some(&name) == stem.as_ref() => Some(0),
        name if name.chars().count().abs_diff(length) > slips_max => None,
        name => Some(strsim::osa_distance(&typed, &name)).filter(|slips| *slips <= slips_max),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_only_near_names() {
        for (typed, expected) in [
            ("tik", Some("tick")),
            ("ETL", Some("etl")),
            ("wrodcuont", Some("wordcount")),
            ("wordcount.jar", Some("wordcount")),
            ("b", None),
            ("sql", None),
        ] {
            let known = ["a", "etl", "tick", "ticks", "wordcount"];
            assert_eq!(nearest(typed, known.into_iter()).as_deref(), expected);
        }
    }
}
