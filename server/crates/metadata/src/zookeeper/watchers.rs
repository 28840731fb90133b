//! The watches of a connection to ZooKeeper.

use super::node::Root;
use crate::watched::Watched;
use futures_util::future::select_all;
use zookeeper_client::{AddWatchMode, Client, Error, PersistentWatcher, WatchedEvent};

impl Watched {
    /// The nodes that are watched recursively. They need not exist.
    fn nodes(&self, root: &Root) -> Vec<String> {
        match self {
            Self::All => vec![root.path().to_owned()],
            Self::Part { records, folder } => {
                let records = records.iter().map(|key| root.record(key));
                records.chain([root.folder(folder)]).collect()
            }
        }
    }
}

/// The watches of one connection. Events keep ZooKeeper's order as long as all watchers are drained
/// before anything else is done.
pub(super) struct Watchers(Vec<PersistentWatcher>);

impl Watchers {
    /// Sets the watches.
    pub(super) async fn set(
        client: &Client,
        watched: &Watched,
        root: &Root,
    ) -> Result<Self, Error> {
        let mut all = Vec::new();
        for node in watched.nodes(root) {
            let watcher = client.watch(&node, AddWatchMode::PersistentRecursive);
            all.push(watcher.await?);
        }
        Ok(Self(all))
    }

    /// The next event. Every watcher reports the session's events.
    pub(super) async fn changed(&mut self) -> WatchedEvent {
        if let [only] = &mut self.0[..] {
            return only.changed().await;
        }
        let next = self.0.iter_mut().map(|watcher| Box::pin(watcher.changed()));
        let (event, ..) = select_all(next).await;
        event
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_core::store::key::Key;

    #[test]
    fn part_watches_records_and_folder() {
        let keys = |names: &[&str]| names.iter().map(|name| Key::new(*name)).collect();
        let part = Watched::Part {
            records: keys(&["cluster", "c/1/context/a"]),
            folder: Key::new("c/1/job/a"),
        };
        for (key, all, in_part) in [
            ("cluster", true, true),
            ("c/1/context/a", true, true),
            ("c/1/context/b", true, false),
            ("c/1/job/a/j", true, true),
            ("c/1/job/b/j", true, false),
        ] {
            let key = Key::new(key);
            assert_eq!(
                [Watched::All.has(&key), part.has(&key)],
                [all, in_part],
                "{key}"
            );
        }
        let root = Root::new("db").unwrap();
        let nodes = ["/db/=cluster", "/db/c/1/context/=a", "/db/c/1/job/a"];
        assert_eq!(part.nodes(&root), nodes);
        assert_eq!(Watched::All.nodes(&root), ["/db"]);
    }
}
