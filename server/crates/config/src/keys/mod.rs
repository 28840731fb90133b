//! The table of keys. The reader works from it, and `doyen config keys` prints it, so the two
//! cannot differ.

mod akka;
mod doyen;
mod spark;
mod suggestion;

pub(crate) use doyen::DEFAULTS;
pub use suggestion::nearest;

use super::aliases::{current_name, older_name};
use super::key::{KeyDoc, Kind};

/// Every key that is known.
pub(super) fn all() -> impl Iterator<Item = &'static KeyDoc> {
    let base = spark::KEYS.iter().chain(akka::KEYS).chain(doyen::KEYS);
    base.chain(super::features::keys())
}

/// Every key that is understood. A key with an older name has a second row under that name.
#[must_use]
pub fn key_table() -> Vec<KeyDoc> {
    let older = all().filter_map(|row| older_name(row.key).map(|key| KeyDoc { key, ..*row }));
    all().copied().chain(older).collect()
}

/// The row that a path of the configuration falls under: itself, or the nearest `…*` above it.
#[must_use]
pub fn row(path: &str) -> Option<&'static KeyDoc> {
    let path = current_name(path);
    all().find(|row| row.key == path).or_else(|| {
        all()
            .filter(|row| {
                let prefix = match row.kind {
                    Kind::Object => Some(row.key),
                    _ => row.key.strip_suffix(".*"),
                };
                prefix
                    .and_then(|prefix| path.strip_prefix(prefix))
                    .is_some_and(|rest| rest.starts_with('.'))
            })
            .max_by_key(|row| row.key.len())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::Effect::Used;
    use std::collections::BTreeSet;

    #[test]
    fn keys_are_unique_and_described() {
        let keys: BTreeSet<_> = all().map(|row| row.key).collect();
        assert_eq!(keys.len(), all().count());
        for row in all() {
            assert!(row.effect != Used || !row.meaning.is_empty(), "{}", row.key);
        }
    }

    #[test]
    fn the_longest_prefix_wins() {
        assert_eq!(row("akka.http.server.x").unwrap().key, "akka.*");
        assert_eq!(
            row("spark.jobserver.sqldao.dbcp.enabled").unwrap().key,
            "spark.jobserver.sqldao.*"
        );
        assert!(row("spark.jobserver.prot").is_none());
    }
}
