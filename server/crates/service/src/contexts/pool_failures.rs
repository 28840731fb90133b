//! Finds the pools whose spares fail, for `/readyz`.

use super::spares::{SpareState, of_contexts};
use crate::{Error, Service};
use doyen_config::features::spares::PoolSettings;
use doyen_core::identity::ContextId;
use doyen_core::records::context::{ContextRecord, NameRecord};
use doyen_core::records::job::JobError;
use doyen_core::records::spare::{REFUSALS_MAX, slot_names};
use doyen_core::store::content::Record;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Query;
use doyen_stores::records::record;
use doyen_support::lock::lock;
use doyen_support::text::cut;
use std::collections::BTreeMap;

const REASON_CHARS_MAX: usize = 400;
/// The error of a driver that got SIGTERM, as from a server with `doyen.stop-drivers`.
const TERMINATED: &str = "doyen.DriverTerminated";

/// The last end of a spare of each name. A failure counts until a spare of that name is ready,
/// even if the cleanup deletes its record before.
#[derive(Default)]
pub(crate) struct PoolFailures(BTreeMap<String, LastEnd>);

struct LastEnd {
    spare: ContextId,
    failure: Option<String>,
}

impl PoolFailures {
    /// A line for each failing pool of this server. While its spares are healthy, a pool costs one read.
    pub(crate) async fn evidence(&mut self, service: &Service) -> Result<Vec<String>, Error> {
        let pools = service.extras.spares.pools.get();
        let mut lines = Vec::new();
        let mut all_names = Vec::new();
        for pool in pools.iter() {
            let names: Vec<String> = slot_names(&pool.name, pool.size).collect();
            self.read_ends(service, &names).await?;
            self.forget_replaced(service, &names).await?;
            let failure = self.failure(service, pool, &names);
            lines.extend(failure.map(|failure| format!("pool {}: {failure}", pool.name)));
            all_names.extend(names);
        }
        self.0.retain(|name, _| all_names.contains(name));
        Ok(lines)
    }

    fn failure(&self, service: &Service, pool: &PoolSettings, names: &[String]) -> Option<String> {
        if matches!(lock(&service.templates).get(&pool.name), Some(Err(_))) {
            return Some("its settings are refused".to_owned());
        }
        let mut ends = names.iter().filter_map(|name| self.0.get(name));
        ends.find_map(|end| end.failure.clone())
    }

    async fn read_ends(&mut self, service: &Service, names: &[String]) -> Result<(), Error> {
        let layout = service.layout()?;
        let keys = names.iter().map(|name| layout.last_context(name));
        let last: Vec<NameRecord> = read(service, keys, "a context's name").await?;
        let is_new = |last: &&NameRecord| self.0.values().all(|end| end.spare != last.context);
        let new = last.iter().filter(is_new);
        let keys: Vec<Key> = new.map(|last| layout.ended(&last.context)).collect();
        for ended in read::<ContextRecord>(service, keys, "a context").await? {
            let end = LastEnd {
                spare: ended.id,
                failure: ended.error.as_ref().and_then(public_description),
            };
            self.0.insert(ended.name, end);
        }
        Ok(())
    }

    /// Forgets the failure of each name that has a ready spare.
    async fn forget_replaced(&mut self, service: &Service, names: &[String]) -> Result<(), Error> {
        let layout = service.layout()?;
        let has_failed = |name: &&String| self.0.get(*name).is_some_and(|it| it.failure.is_some());
        let failed = names.iter().filter(has_failed);
        let keys: Vec<Key> = failed.map(|name| layout.context_name(name)).collect();
        let live: Vec<NameRecord> = read(service, keys, "a context's name").await?;
        let keys = live.iter().map(|live| layout.context(&live.context));
        let contexts: Vec<ContextRecord> = read(service, keys, "a context").await?;
        let pools = of_contexts(service, &contexts).await?;
        let spares = pools.iter().flat_map(|pool| &pool.spares);
        for spare in spares.filter(|spare| spare.state == SpareState::Ready) {
            if let Some(end) = self.0.get_mut(&spare.name) {
                end.failure = None;
            }
        }
        Ok(())
    }
}

/// `None` if the spare was only stopped. Anybody can read `/readyz`: a refusal holds no value of a
/// setting, but another error may.
fn public_description(error: &JobError) -> Option<String> {
    if error.is_refusal_of_spare() {
        return Some(format!(
            "{} (after {REFUSALS_MAX} such refusals in a row, a spare is not started again)",
            cut(&error.message, REASON_CHARS_MAX)
        ));
    }
    let failed = "a spare has failed, and its replacement is not ready";
    (error.error_class != TERMINATED).then(|| failed.to_owned())
}

async fn read<T: Record>(
    service: &Service,
    keys: impl IntoIterator<Item = Key>,
    what: &'static str,
) -> Result<Vec<T>, Error> {
    let keys = Vec::from_iter(keys);
    if keys.is_empty() {
        return Ok(Vec::new());
    }
    let snapshot = service.read(Query::keys(keys.clone())).await?;
    let records = keys.iter().filter_map(|key| record(&snapshot, key, what));
    Ok(records.map(|record| record.value).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stopped_spare_has_not_failed() {
        let words = |class| public_description(&JobError::new(class, "hunter2"));
        assert_eq!(words(TERMINATED), None);
        assert!(!words("doyen.EngineFailed").unwrap().contains("hunter2"));
    }
}
