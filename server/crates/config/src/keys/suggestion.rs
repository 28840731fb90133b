//! The known key that an unknown one was meant to be.

use super::all;
use crate::aliases::{current_name, older_name};
use crate::key::Effect::Used;
use std::cmp::Reverse;
use strsim::levenshtein as distance;

/// A known key that differs by more characters was not meant.
const DISTANCE_MAX: usize = 3;
/// Words that say nothing about the subject of a key.
const FILLERS: [&str; 5] = ["doyen", "spark", "jobserver", "akka", "server"];
/// Last parts that mean nothing without their block.
const GENERIC_NAMES: [&str; 12] = [
    "class", "default", "dir", "enabled", "mode", "password", "path", "port", "role", "timeout",
    "url", "user",
];

/// Keys with the names that people guess for them, written as [`subject`] returns them.
#[rustfmt::skip]
const GUESSES: [(&str, &[&str]); 12] = [
    ("spark.jobserver.port", &["port", "http port", "rest port", "api port", "listen port", "console port", "livy port"]),
    ("spark.jobserver.bind-address", &["host", "address", "bind", "listen", "listen address", "http host", "http address", "http bind"]),
    ("akka.remote.netty.tcp.port", &["cluster port", "remote port", "gossip port"]),
    ("akka.remote.netty.tcp.hostname", &["cluster host", "cluster address"]),
    ("spark.jobserver.ha.masters", &["seeds", "seed nodes", "peers", "servers", "cluster seeds", "cluster seed nodes"]),
    ("doyen.spark-ui.port", &["ui port", "ui enabled"]),
    ("doyen.connect.port", &["connect enabled", "grpc port"]),
    ("doyen.console-url", &["url", "public url", "external url"]),
    ("doyen.data-dir", &["dir", "data", "data path", "data directory"]),
    ("spark.home", &["home"]),
    ("spark.master", &["master"]),
    ("spark.context-settings.python.executable", &["python"]),
];

/// The known key that an unknown one was most likely meant to be.
#[must_use]
pub fn nearest(path: &str) -> Option<&'static str> {
    // A limit in a wrong block; `contexts` alone would suggest `spark.contexts`.
    if matches!(name(path), "contexts" | "jobs" | "bytes")
        && path.split('.').any(|part| part.starts_with("quota"))
    {
        return Some("doyen.quotas");
    }
    let longest = all().map(|row| row.key.len()).max().unwrap_or_default();
    if path.len() > longest + DISTANCE_MAX {
        return None;
    }
    let words = subject(path);
    let guess = words.join(" ");
    if let Some(&(key, _)) = GUESSES
        .iter()
        .find(|(_, names)| names.contains(&guess.as_str()))
    {
        return Some(key);
    }
    let rank = |key: &'static str| {
        let shared: Vec<&str> = subject(key)
            .into_iter()
            .filter(|word| words.contains(word))
            .collect();
        let misspelt = Some(distance(path, key)).filter(|slips| *slips <= path.len() / 4);
        // A right name in a wrong place is a likely mistake too.
        let is_related =
            !GENERIC_NAMES.contains(&name(key)) || shared.iter().any(|word| *word != name(key));
        let misplaced = is_related.then(|| distance(name(path), name(key)) + 2);
        let slips = misspelt.into_iter().chain(misplaced).min()?;
        (slips <= DISTANCE_MAX)
            .then(|| (slips, Reverse(shared.len()), key.len(), current_name(key)))
    };
    let used = all().filter(|row| row.effect == Used);
    let keys = used.flat_map(|row| older_name(row.key).into_iter().chain([row.key]));
    keys.filter_map(rank).min().map(|(.., key)| key)
}

fn name(path: &str) -> &str {
    path.rsplit('.').next().unwrap_or_default()
}

/// The words of a path, without the fillers.
fn subject(path: &str) -> Vec<&str> {
    path.split(['.', '-', '_'])
        .filter(|word| !FILLERS.contains(word))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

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
    fn guessed_key_finds_its_subject() {
        for (wrong, right) in [
            ("doyen.port", Some("spark.jobserver.port")),
            ("doyen.server.http_port", Some("spark.jobserver.port")),
            ("doyen.host", Some("spark.jobserver.bind-address")),
            ("doyen.cluster.port", Some("akka.remote.netty.tcp.port")),
            ("spark.jobserver.connect.port", Some("doyen.connect.port")),
            ("doyen.store.postgres.url", Some("doyen.postgres.url")),
            ("spark.jobserver.s3.ca-file", Some("doyen.s3.ca-file")),
            ("doyen.metrics.port", None),
            ("doyen.livy.enabled", None),
            ("doyen.timeout", None),
        ] {
            assert_eq!(nearest(wrong), right, "{wrong}");
        }
        for (key, _) in GUESSES {
            assert!(
                all().any(|row| row.key == key && row.effect == Used),
                "{key}"
            );
        }
    }

    #[test]
    fn keys_found_below_wrong_root() {
        for row in all().filter(|row| row.effect == Used) {
            let moved = match row.key.strip_prefix("doyen.") {
                Some(rest) => format!("spark.jobserver.{rest}"),
                None => row.key.replace("spark.jobserver.", "doyen."),
            };
            assert_eq!(nearest(&moved), Some(row.key), "{moved}");
        }
    }
}
