//! The contexts that ended last.

use super::Listed;
use crate::selection::Search;
use crate::{Error, Service};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::records::context::{ContextRecord, NameRecord};
use doyen_core::store::key::unescape;
use doyen_core::store::transaction::Query;
use doyen_stores::records::record;
use std::cmp::Reverse;

/// So many names of ended contexts are searched for the latest ones.
pub const NAMES_MAX: usize = 5_000;
const NAMES_PER_READ: usize = 500;
/// So many of the latest are read, to find those that the caller may see.
const ENDED_READ_MAX: usize = 200;
pub const ENDED_SHOWN: usize = 20;

#[derive(Default)]
pub struct Ended {
    /// The last context of each name, latest end first.
    pub contexts: Vec<Listed>,
    /// There were too many names to search them all.
    pub is_partial: bool,
}

pub async fn list(service: &Service, caller: &Caller, search: &Search) -> Result<Ended, Error> {
    caller.require(Permission::ContextsRead)?;
    let layout = service.layout()?;
    let Some(folder) = layout.last_context("any").folder() else {
        return Ok(Ended::default());
    };
    let (mut names, mut searched) = (Vec::new(), 0);
    let mut next = Some(Query::default().with_page(folder.clone(), NAMES_PER_READ));
    while searched < NAMES_MAX
        && let Some(query) = next.take()
    {
        let snapshot = service.read(query.clone()).await?;
        for (key, stored) in snapshot.in_folder(&folder) {
            searched += 1;
            if !search.matches(&unescape(key.name()).unwrap_or_default()) {
                continue;
            }
            let name = record::<NameRecord>(&snapshot, key, "a context's name");
            names.extend(name.map(|name| (Reverse(stored.modified), name.value.context)));
        }
        next = query.next_pages(&snapshot);
    }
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
        contexts.extend(Listed::of_ended(service, caller, found).await?);
        if contexts.len() >= ENDED_SHOWN {
            break;
        }
    }
    contexts.truncate(ENDED_SHOWN);
    let is_partial = next.is_some();
    Ok(Ended {
        contexts,
        is_partial,
    })
}
