//! Released paths of moved items are kept for users. Our own code uses the current paths.

use super::directions::expand;
use super::source::code;
use super::{Complaint, Source};

/// Each old path and the current one. A line also covers the paths below it; the longest match counts.
const MOVED: &str = "
doyen::binaries doyen::storage::binaries
doyen::cli::ConfigArgs doyen::config::ConfigArgs
doyen::cli::DriverArgs doyen::app::DriverArgs
doyen::cli::KeeperArgs doyen::app::KeeperArgs
doyen::cli::StoreArgs doyen::app::StoreArgs
doyen::cli::text doyen::support::text
doyen::config::hocon_guard doyen::config
doyen::engine::paths::named doyen::support::errors::named
doyen::exit doyen::support::exit
doyen::http doyen::api
doyen::rotated doyen::support::rotated
doyen::run doyen::app
doyen_core::downing doyen_core::cluster::downing
doyen_core::driver doyen_core::jobs::driver
doyen_core::jobs::executors doyen_core::jobs::application::executors
doyen_core::membership doyen_core::cluster::membership
doyen_core::membership::Member doyen_core::gossip::Member
doyen_core::membership::Status doyen_core::gossip::Status
doyen_core::reachability doyen_core::cluster::reachability
doyen_core::reachability::table doyen_core::gossip
doyen_core::records::RecordError doyen_core::store::RecordError
doyen_core::records::Versioned doyen_core::store::Versioned
doyen_core::records::content doyen_core::store::content
doyen_core::records::decode doyen_core::store::decode
doyen_core::records::encode doyen_core::store::encode
doyen_core::records::key doyen_core::store::key
doyen_core::records::key::Layout doyen_core::records::layout::Layout
doyen_core::records::key::cluster doyen_core::records::layout::cluster_key
doyen_core::records::model doyen_core::store::model
doyen_core::records::transaction doyen_core::store::transaction
doyen_core::server doyen_core::jobs::server
doyen_core::server::Founding doyen_core::cluster::Founding
doyen_sim::coverage::Thing doyen_sim::coverage::CoveragePoint
doyen_sim::coverage::Watch doyen_sim::coverage::Tracker
doyen_sim::engine doyen_sim::backend
doyen_sim::engine::Engine doyen_sim::backend::Backend
doyen_sim::oracle::envelope doyen_sim::oracle::support::envelope
doyen_sim::oracle::envelope::Trouble doyen_sim::oracle::support::envelope::Disruption
doyen_sim::oracle::facts doyen_sim::oracle::support::facts
doyen_sim::oracle::facts::Life doyen_sim::oracle::support::facts::Process
doyen_sim::oracle::kinds doyen_sim::oracle::support::kinds
doyen_sim::oracle::legitimacy doyen_sim::oracle::support::liveness
doyen_sim::oracle::records doyen_sim::oracle::support::records
doyen_sim::oracle::records::Held doyen_sim::oracle::support::records::StoredRecord
doyen_sim::oracle::records::Own doyen_sim::oracle::support::records::ClusterRecords
doyen_sim::oracle::records::Step doyen_sim::oracle::support::records::Transition
doyen_sim::oracle::report doyen_sim::oracle::support::report
doyen_sim::report doyen_sim::run::report
doyen_sim::runner doyen_sim::run::runner
doyen_sim::schedule::acts doyen_sim::schedule::crash_point
doyen_sim::schedule::profile doyen_sim::schedule::generate::profile
doyen_sim::schedule::swarm doyen_sim::schedule::generate::swarm
doyen_sim::schedule::topology doyen_sim::schedule::generate::topology
doyen_sim::sometimes doyen_sim::coverage
doyen_sim::sometimes::Thing doyen_sim::coverage::CoveragePoint
doyen_sim::sometimes::Watch doyen_sim::coverage::Tracker
doyen_sim::suite doyen_sim::run::suite
doyen_sim::sweep doyen_sim::run::sweep
doyen_sim::trace::seen doyen_sim::trace::observation
doyen_sim::trace::seen::Deed doyen_sim::trace::observation::PerformedEffect
doyen_sim::trace::seen::Seen doyen_sim::trace::observation::Observation
doyen_sim::trace::seen::TaskSeen doyen_sim::trace::observation::TaskObservation
doyen_sim::trial doyen_sim::run::trial
doyen_sim::world doyen_sim::env
doyen_sim::world::World doyen_sim::backend::direct::World
doyen_sim::world::engines doyen_sim::env::job_processes
doyen_sim::world::storage doyen_sim::env::store
doyen_sim::world::story doyen_sim::backend::direct::story
";

/// The sources of each crate that has old paths.
const CRATES: [(&str, &str); 3] = [
    ("core/src/", "doyen_core"),
    ("server/src/", "doyen"),
    ("sim/src/", "doyen_sim"),
];

/// Files that may name old paths: those that define them, and those that test them.
const EXEMPT: [&str; 2] = ["/compat.rs", "/old_paths.rs"];

pub(super) fn check(source: &Source) -> Vec<Complaint> {
    if EXEMPT.iter().any(|name| source.path.ends_with(name)) {
        return Vec::new();
    }
    let text = source.text.lines().map(code).collect::<Vec<_>>().join("\n");
    let mut complaints = Vec::new();
    for word in [
        "doyen::",
        "doyen_core::",
        "doyen_sim::",
        "crate::",
        "super::",
    ] {
        for (at, _) in text.match_indices(word) {
            let (before, mut rest) = text.split_at(at);
            if before.ends_with(|c: char| c.is_alphanumeric() || "_:\"".contains(c)) {
                continue;
            }
            let mut paths = Vec::new();
            expand(&mut rest, &[], &mut paths);
            for path in paths
                .iter()
                .filter_map(|path| absolute(&source.path, before, path))
            {
                if let Some(current) = current(&path) {
                    let line = before.matches('\n').count() + 1;
                    let text = format!("`{path}` is an old path: use `{current}`");
                    complaints.push(Complaint::new(&source.path, line, text));
                }
            }
        }
    }
    complaints
}

/// A path that follows the text `before` in `file`, beginning with the name of its crate. `None` for a
/// relative path in a crate without old paths.
fn absolute(file: &str, before: &str, path: &[String]) -> Option<String> {
    let up = path.iter().take_while(|part| *part == "super").count();
    if up == 0 && path.first()? != "crate" {
        return Some(path.join("::"));
    }
    let (name, file) = CRATES
        .iter()
        .find_map(|(folder, name)| Some((*name, file.strip_prefix(folder)?)))?;
    let mut parts = vec![name];
    if up > 0 {
        parts.extend(
            file.strip_suffix(".rs")?
                .split('/')
                .filter(|part| *part != "mod"),
        );
        parts.extend(before.contains("\nmod tests {").then_some("tests"));
        parts.truncate(parts.len().saturating_sub(up));
    }
    parts.extend(path[up.max(1)..].iter().map(String::as_str));
    Some(parts.join("::"))
}

/// The current form of a path, if it is an old one.
fn current(path: &str) -> Option<String> {
    let rows = MOVED.lines().filter_map(|line| line.split_once(' '));
    rows.filter_map(|(old, new)| Some((new, path.strip_prefix(old)?)))
        .filter(|(_, below)| below.is_empty() || below.starts_with("::"))
        .min_by_key(|(_, below)| below.len())
        .map(|(new, below)| format!("{new}{below}"))
}

#[cfg(test)]
mod tests {
    use super::super::source;
    use super::*;

    fn complaints(path: &str, text: &str) -> Vec<String> {
        let found = check(&source(path, text));
        found.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn old_path_names_its_replacement() {
        for (path, text, expected) in [
            (
                "server/src/a.rs",
                "\nuse doyen_core::records::{\n    job::JobRecord,\n    key::Key,\n};",
                "a.rs:2: `doyen_core::records::key::Key` is an old path: use `doyen_core::store::key::Key`",
            ),
            (
                "core/src/a.rs",
                "use crate::records::key::Layout;",
                "use `doyen_core::records::layout::Layout`",
            ),
            (
                "sim/src/oracle/a.rs",
                "use super::facts::Life;",
                "use `doyen_sim::oracle::support::facts::Process`",
            ),
            (
                "tests/tests/a.rs",
                "doyen::http::serve();",
                "use `doyen::api::serve`",
            ),
        ] {
            let found = complaints(path, text);
            assert!(found.len() == 1 && found[0].contains(expected), "{found:?}");
        }
    }

    #[test]
    fn current_paths_and_exempt_files_pass() {
        for (path, text) in [
            ("server/examples/a.rs", "use doyen::store::EmbeddedStore;"),
            (
                "server/src/a.rs",
                "use crate::engine::paths; // doyen::http",
            ),
            ("server/src/a.rs", "use doyen_core::records::decoders;"),
            ("sim/src/oracle/support/a.rs", "use super::facts::Facts;"),
            ("core/src/compat.rs", "pub use crate::records::key;"),
            ("sim/tests/old_paths.rs", "use doyen_sim::world::World;"),
        ] {
            assert_eq!(complaints(path, text), [""; 0], "{path}");
        }
    }
}
