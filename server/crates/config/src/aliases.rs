//! Older names of keys. They keep working; messages and the book use the current names.

use super::hocon::Document;
use super::hocon::value::Located;
use super::report::{Problem, Report};

/// The older name and the current one.
pub(super) const ALIASES: &[(&str, &str)] = &[
    ("doyen.times.beat", "doyen.times.heartbeat-interval"),
    (
        "doyen.times.slow-beat",
        "doyen.times.member-heartbeat-interval",
    ),
    ("doyen.times.detection", "doyen.times.unreachable-after"),
    ("doyen.times.claim-after", "doyen.times.challenge-after"),
    (
        "doyen.times.challenge-wait",
        "doyen.times.challenge-timeout",
    ),
    (
        "doyen.times.challenge-pause",
        "doyen.times.challenge-interval",
    ),
    ("doyen.times.candidate-step", "doyen.times.candidate-delay"),
    ("doyen.times.pulse", "doyen.times.store-heartbeat-interval"),
    (
        "doyen.times.idle-barrier",
        "doyen.times.store-probe-interval",
    ),
    (
        "doyen.times.vacant-after",
        "doyen.times.store-unreachable-after",
    ),
    ("doyen.times.witness-delay", "doyen.times.downing-delay"),
    ("doyen.times.seed-takeover", "doyen.times.bootstrap-delay"),
    ("doyen.times.refound-after", "doyen.times.rebootstrap-after"),
    ("doyen.times.leave-bound", "doyen.times.shutdown-timeout"),
    ("doyen.times.store-call", "doyen.times.store-timeout"),
    ("doyen.times.gateway-hold", "doyen.times.operation-timeout"),
    (
        "doyen.times.driver-stamp",
        "doyen.times.driver-store-heartbeat-interval",
    ),
    (
        "doyen.times.driver-beat",
        "doyen.times.driver-heartbeat-interval",
    ),
    ("doyen.times.adhoc-idle", "doyen.times.adhoc-idle-timeout"),
];

/// The current name of a key that may be given by its older one.
pub(crate) fn current_name(key: &str) -> &str {
    let alias = ALIASES.iter().find(|(older, _)| *older == key);
    alias.map_or(key, |(_, current)| current)
}

/// The older name of a key, if it has one.
pub(crate) fn older_name(key: &str) -> Option<&'static str> {
    let alias = ALIASES.iter().find(|(_, current)| *current == key);
    alias.map(|(older, _)| *older)
}

/// The value that a document sets for a key under either name, with that name and its place.
///
/// The command line overrides the file whichever names they use. Both names in one of the two are an
/// error, because one value would be dropped.
pub(crate) fn lookup<'a>(
    document: &'a Document,
    key: &'static str,
    report: &mut Report,
) -> Option<(&'static str, &'a Located, String)> {
    let find = |name: &'static str| {
        let path: Vec<&str> = name.split('.').collect();
        let value = document.root.get(&path).filter(|value| !value.is_null())?;
        Some((name, value, document.sources.place(value.origin)))
    };
    match (find(key), older_name(key).and_then(find)) {
        (Some(current), Some(older)) => {
            match (current.2.starts_with("--"), older.2.starts_with("--")) {
                (true, false) => Some(current),
                (false, true) => Some(older),
                _ => {
                    report.errors.push(Problem {
                        place: Some(older.2),
                        key: Some(older.0.to_owned()),
                        message: format!(
                            "is the older name of {key}, which is set too ({}): remove one of them",
                            current.2
                        ),
                    });
                    Some(current)
                }
            }
        }
        (current, older) => current.or(older),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::row;
    use crate::settings::inspect;
    use crate::{Settings, duration};
    use doyen_core::config::Times;
    use std::time::Duration;

    fn load(file: &str, set: &[&str]) -> (Option<Settings>, Report) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("site.conf");
        std::fs::write(&path, file).unwrap();
        let set: Vec<String> = set.iter().map(|&text| text.to_owned()).collect();
        inspect(Some(&path), &set)
    }

    #[test]
    fn older_name_sets_same_time() {
        for (older, current) in ALIASES {
            // Close to the default, so that the rules between times hold.
            let default = row(older).unwrap().default.and_then(duration);
            let millis = default.unwrap_or(Duration::from_secs(4)).as_millis() + 1;
            let times = |name: &str| {
                let (settings, report) = load(&format!("{name} = {millis}ms"), &[]);
                assert_eq!(report.errors, [], "{name}");
                assert_eq!(report.warnings(), [""; 0], "{name}");
                assert!(report.understood.iter().any(|row| row.key == name));
                let settings = settings.unwrap();
                assert_eq!(settings.sources[older], settings.sources[current]);
                settings.core.times().clone()
            };
            assert_eq!(times(older), times(current), "{older}");
            assert_ne!(times(older), Times::default(), "{older}");
        }
    }

    #[test]
    fn command_line_overrides_either_name() {
        let older = "doyen.times.beat";
        let current = "doyen.times.heartbeat-interval";
        for (in_file, on_command_line) in [(older, current), (current, older)] {
            let set = format!("{on_command_line}=150ms");
            let (settings, report) = load(&format!("{in_file} = 100ms"), &[&set]);
            assert_eq!(report.errors, []);
            let beat = settings.unwrap().core.times().heartbeat_interval();
            assert_eq!(beat, Duration::from_millis(150));
        }
    }

    #[test]
    fn both_names_are_an_error() {
        let (_, report) = load("doyen.times { beat = 100, heartbeat-interval = 150 }", &[]);
        let errors: Vec<String> = report.errors.iter().map(ToString::to_string).collect();
        let expected = "doyen.times.beat: is the older name of doyen.times.heartbeat-interval";
        assert!(
            errors.len() == 1 && errors[0].contains(expected),
            "{errors:?}"
        );
    }
}
