//! The contexts that ended last.

use super::VisibleContext;
use crate::selection::Search;
use crate::{Error, Service};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::identity::ContextId;
use doyen_core::records::context::{ContextRecord, NameRecord};
use doyen_core::store::key::unescape;
use doyen_core::store::transaction::Query;
use doyen_core::time::Stamp;
use doyen_stores::records::record;
use std::cmp::Reverse;

/// This many names of ended contexts are searched for the latest ones.
pub const NAMES_MAX: usize = 5_000;
const NAMES_PER_READ: usize = 500;
/// This many of the latest are read, to find those that the caller may see.
const ENDED_READ_MAX: usize = 200;
pub const ENDED_SHOWN: usize = 20;

#[derive(Default)]
pub struct EndedContexts {
    /// The last context of each name, latest end first.
    pub contexts: Vec<VisibleContext>,
    /// There were too many names to search them all.
    pub is_partial: bool,
}

pub async fn list(
    service: &Service,
    caller: &Caller,
    search: &Search,
) -> Result<EndedContexts, Error> {
    caller.require(Permission::ContextsRead)?;
    let layout = service.layout()?;
    let found = last_by_name(service, NAMES_MAX, |name| search.matches(name)).await?;
    let latest_first = |last: LastContext| (Reverse(last.ended), last.context);
    let mut names: Vec<_> = found.contexts.into_iter().map(latest_first).collect();
    names.sort();
    names.truncate(ENDED_READ_MAX);
    let mut contexts = Vec::new();
    for chunk in names.chunks(ENDED_SHOWN) {
        let keys: Vec<_> = chunk.iter().map(|(_, id)| layout.ended(id)).collect();
        let snapshot = service.read(Query::keys(keys.clone())).await?;
        let found = keys
            .iter()
            .filter_map(|key| record::<ContextRecord>(&snapshot, key, "a context"));
        let found = found.map(|context| context.value).collect();
        contexts.extend(VisibleContext::of_ended(service, caller, found).await?);
        if contexts.len() >= ENDED_SHOWN {
            break;
        }
    }
    contexts.truncate(ENDED_SHOWN);
    Ok(EndedContexts {
        contexts,
        is_partial: found.is_partial,
    })
}

/// The last ended context of a name.
pub(super) struct LastContext {
    pub(super) name: String,
    context: ContextId,
    ended: Stamp,
}

pub(super) struct LastByName {
    pub(super) contexts: Vec<LastContext>,
    is_partial: bool,
}

/// Searches about `names_max` names, page by page, for those that are wanted.
pub(super) async fn last_by_name(
    service: &Service,
    names_max: usize,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<LastByName, Error> {
    let folder = service.layout()?.last_context("any").folder();
    let mut next = folder.map(|folder| Query::default().with_page(folder, NAMES_PER_READ));
    let mut contexts = Vec::new();
    let mut searched = 0;
    while searched < names_max
        && let Some(query) = next.take()
    {
        let snapshot = service.read(query.clone()).await?;
        let page: Vec<_> = query
            .pages
            .keys()
            .flat_map(|folder| snapshot.in_folder(folder))
            .collect();
        searched += page.len();
        contexts.extend(page.into_iter().filter_map(|(key, stored)| {
            let name = unescape(key.name()).filter(|name| is_wanted(name))?;
            let last = record::<NameRecord>(&snapshot, key, "a context's name")?;
            Some(LastContext {
                name,
                context: last.value.context,
                ended: stored.modified,
            })
        }));
        next = query.next_pages(&snapshot);
    }
    Ok(LastByName {
        contexts,
        is_partial: next.is_some(),
    })
}
