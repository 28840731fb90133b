//! The table of keys. What reads the configuration works from it, and `doyen config keys` prints
//! it, so that the two cannot differ.

mod akka;
mod doyen;
mod spark;

use super::aliases::{current_name, older_name};
use super::key::Effect::Used;
use super::key::{KeyDoc, Kind};
use strsim::levenshtein as distance;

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

/// A known key that differs by more characters was not meant.
const DISTANCE_MAX: usize = 3;

/// The known key that an unknown one was most likely meant to be.
#[must_use]
pub fn nearest(path: &str) -> Option<&'static str> {
    // A limit in a wrong block; `contexts` alone would suggest `spark.contexts`.
    if matches!(path.rsplit('.').next(), Some("contexts" | "jobs" | "bytes"))
        && path.split('.').any(|part| part.starts_with("quota"))
    {
        return Some("doyen.quotas");
    }
    let longest = all().map(|row| row.key.len()).max().unwrap_or_default();
    if path.len() > longest + DISTANCE_MAX {
        return None;
    }
    let last = |key: &str| key.rsplit('.').next().unwrap_or_default().to_owned();
    all()
        .filter(|row| row.effect == Used)
        .flat_map(|row| older_name(row.key).into_iter().chain([row.key]))
        .map(|key| {
            let whole = distance(path, key);
            // A right name in a wrong place is a likely mistake too.
            let name = distance(&last(path), &last(key)) + 2;
            (whole.min(name), current_name(key))
        })
        .min_by_key(|(distance, key)| (*distance, *key))
        .filter(|(distance, _)| *distance <= DISTANCE_MAX)
        .map(|(_, key)| key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_key_is_there_once_and_says_what_it_is_for() {
        let keys: BTreeSet<_> = all().map(|row| row.key).collect();
        assert_eq!(keys.len(), all().count());
        for row in all() {
            assert!(row.effect != Used || !row.meaning.is_empty(), "{}", row.key);
        }
    }

    #[test]
    fn misspelt_keys_find_their_neighbour() {
        for (wrong, right) in [
            ("spark.jobserver.prot", Some("spark.jobserver.port")),
            (
                "custom-downing.stable-afer",
                Some("custom-downing.stable-after"),
            ),
            (
                "spark.jobserver.masters",
                Some("spark.jobserver.ha.masters"),
            ),
            ("doyen.data_dir", Some("doyen.data-dir")),
            ("doyen.access.quotas.default.contexts", Some("doyen.quotas")),
            (
                "doyen.times.pulze",
                Some("doyen.times.store-heartbeat-interval"),
            ),
            ("nothing.like.this.at.all", None),
        ] {
            assert_eq!(nearest(wrong), right, "{wrong}");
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
