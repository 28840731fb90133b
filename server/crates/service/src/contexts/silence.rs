//! The list of silent drivers: the holder stores it, and every server reads it (rule E19).
//!
//! Only the 2,000 longest silences are listed.

use crate::{Error, Service};
use doyen_core::records::context::ContextRecord;
use doyen_core::records::layout::Layout;
use doyen_core::records::silent_drivers::SilentDrivers;
use doyen_core::records::singleton::SingletonRecord;
use doyen_core::store::encode;
use doyen_core::store::transaction::{
    CommitOutcome, Query, ReadOutcome, Transaction, TransactionId,
};
use doyen_core::time::Stamp;
use doyen_runtime::host::HostHandle;
use doyen_runtime::store::MetaDataDao;
use doyen_stores::records::record;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The retries end with the holder's tenure.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Follows the list that this server has to store, if it has one.
pub type Lists = watch::Receiver<Option<SilentDrivers>>;

/// What the current holder has stored.
pub struct Silences {
    list: Option<SilentDrivers>,
    read_at: Stamp,
}

impl Silences {
    /// The last heartbeat of the context's driver, if that is silent.
    pub fn since(&self, context: &ContextRecord) -> Option<Stamp> {
        self.list.as_ref()?.since(context)
    }
}

pub async fn read(service: &Service) -> Result<Silences, Error> {
    let key = SilentDrivers::key(&service.layout()?);
    let snapshot = service.read(Query::keys([key.clone()])).await?;
    let list = record::<SilentDrivers>(&snapshot, &key, "the silent drivers");
    let view = service.gateway.view();
    let is_current = |list: &SilentDrivers| {
        let holder = view.holder.as_ref();
        holder.is_some_and(|holder| list.is_of(view.epoch, holder))
    };
    Ok(Silences {
        list: list.map(|list| list.value).filter(is_current),
        read_at: snapshot.stamp,
    })
}

/// One line if drivers are silent. Anybody may read it, so it names no context.
pub async fn evidence(service: &Service) -> Result<Vec<String>, Error> {
    let Silences { list, read_at } = read(service).await?;
    let line = list.and_then(|list| {
        let seconds = read_at.0.saturating_sub(list.earliest()?.0) / 1_000;
        Some(match list.count {
            1 => format!("1 driver has been silent for {seconds} s"),
            count => format!("{count} drivers are silent, the longest for {seconds} s"),
        })
    });
    Ok(Vec::from_iter(line))
}

/// Stores core's list whenever it changes.
pub async fn keep_storing(metadata: Arc<dyn MetaDataDao>, handle: HostHandle, mut lists: Lists) {
    while lists.changed().await.is_ok() {
        let list = lists.borrow_and_update().clone();
        let layout = handle.view().cluster.as_ref().map(Layout::new);
        if let Some((list, layout)) = list.zip(layout)
            && !store(&*metadata, &layout, &list).await
        {
            tokio::time::sleep(RETRY_INTERVAL).await;
            lists.mark_changed();
        }
    }
}

/// Returns whether it is stored. The guards refuse a former holder's write, and a delayed one.
async fn store(metadata: &dyn MetaDataDao, layout: &Layout, list: &SilentDrivers) -> bool {
    let key = SilentDrivers::key(layout);
    let query = Query::keys([layout.singleton(), key.clone()]);
    let ReadOutcome::Snapshot(found) = metadata.read(query).await else {
        return false;
    };
    let tenure = record::<SingletonRecord>(&found, &layout.singleton(), "the singleton");
    let tenure = tenure.filter(|tenure| list.is_of(tenure.value.epoch, &tenure.value.holder));
    let Some(tenure) = tenure else {
        return false;
    };
    let id = TransactionId(format!("silence/{}", uuid::Uuid::new_v4().simple()));
    let fenced = Transaction::new(id).check(layout.singleton(), tenure.version);
    let transaction = match found.records.get(&key) {
        Some(stored) => fenced.put(key, encode(list), stored.version),
        None => fenced.create(key, encode(list)),
    };
    let outcome = metadata.commit(transaction).await;
    matches!(outcome, CommitOutcome::Committed { .. })
}
