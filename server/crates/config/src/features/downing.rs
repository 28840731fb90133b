//! The strategy of the split-brain resolver, by Akka's keys.
//!
//! Release 0.1.0 ignored these keys and refused Akka's provider class. A value that cannot be used is
//! therefore an error with that class, and otherwise a warning: such a server starts with keep-oldest,
//! as it did before.
//!
//! The strategies have Akka's names, but the store decides (rules R4, R9), so outcomes differ:
//!
//! | situation | Akka | here |
//! | --- | --- | --- |
//! | the preferred side has crashed | the rest downs itself | the rest survives, one `downing-delay` later |
//! | the preferred side has lost the store | it survives | the largest side that has the store survives |
//! | no side is preferred | all are downed | the largest survives |
//! | two sides can have a quorum | all are downed | the first with a quorum to write survives |
//! | one broken link, so that the sides overlap | both of its ends are downed | one end is downed |
//! | servers have different strategies | two clusters may form, or none | the first to write survives |
//! | the partition keeps changing | all are downed | nobody is downed until it is stable |
//!
//! With default times, the right side survives if a change was noticed (7 s, and 5 s more for a
//! link that breaks one way), no side stalls for over 1.5 s, sides get the store back within 5 s of
//! each other, and faults keep none from writing for 21 s. That assumes sides that do not overlap,
//! equal settings, and a store that responds within about 100 ms.

use crate::checks::Context;
use crate::hocon::Document;
use crate::key::Effect::None as NoEffect;
use crate::key::Kind::Text;
use crate::key::{KeyDoc, key, other};
use crate::report::Report;
use crate::spray::move_key;
use doyen_core::config::{Strategy, StrategyError};
use std::num::NonZeroUsize;

const PROVIDER: &str = "akka.cluster.downing-provider-class";
/// spark-jobserver's provider.
const KEEP_OLDEST_PROVIDER: &str = "akka.downing.KeepOldestDowningProvider";
const AKKA_PROVIDER: &str = "akka.cluster.sbr.SplitBrainResolverProvider";

const ACTIVE_STRATEGY: &str = "akka.cluster.split-brain-resolver.active-strategy";
const QUORUM_SIZE: &str = "akka.cluster.split-brain-resolver.static-quorum.quorum-size";
const STABLE_AFTER: &str = "akka.cluster.split-brain-resolver.stable-after";
const DOWN_IF_ALONE: &str = "akka.cluster.split-brain-resolver.keep-oldest.down-if-alone";
const CUSTOM_DOWN_IF_ALONE: &str = "custom-downing.oldest-auto-downing.down-if-alone";
/// spark-jobserver's key, then Akka's.
const ROLES: [&str; 4] = [
    "custom-downing.oldest-auto-downing.preferred-oldest-member-role",
    "akka.cluster.split-brain-resolver.keep-oldest.role",
    "akka.cluster.split-brain-resolver.keep-majority.role",
    "akka.cluster.split-brain-resolver.static-quorum.role",
];
const ROLE: &str = "Only supervisor is supported: servers count, drivers do not.";

pub(super) const KEYS: &[KeyDoc] = &[
    key(
        ACTIVE_STRATEGY,
        Text,
        "",
        "Which side of a network partition is preferred: keep-oldest, keep-majority or \
         static-quorum. Default: that of akka.cluster.downing-provider-class. If unsure, use \
         keep-majority with four or more servers.",
    ),
    key(
        QUORUM_SIZE,
        Text,
        "",
        "For static-quorum, the number of servers that a side needs to be preferred: more than \
         half of them, and fewer than all.",
    ),
    key(ROLES[1], Text, "supervisor", ROLE),
    key(ROLES[2], Text, "supervisor", ROLE),
    key(ROLES[3], Text, "supervisor", ROLE),
    other(
        STABLE_AFTER,
        NoEffect(
            "read only with Akka's provider class, and if custom-downing.stable-after is unset",
        ),
    ),
    other(
        DOWN_IF_ALONE,
        NoEffect(
            "read only with Akka's provider class, and if \
             custom-downing.oldest-auto-downing.down-if-alone is unset",
        ),
    ),
    other(
        "akka.cluster.split-brain-resolver.*",
        NoEffect(
            "the store decides, so Doyen needs no lease or referee and never downs all servers",
        ),
    ),
];

/// With Akka's provider, reads Akka's keys as spark-jobserver's of the same meaning.
pub(crate) fn rename(document: &mut Document, report: &mut Report) {
    let path: Vec<&str> = PROVIDER.split('.').collect();
    let provider = document.root.get(&path).and_then(|value| value.text());
    if provider == Some(AKKA_PROVIDER) {
        move_key(
            document,
            STABLE_AFTER,
            "custom-downing.stable-after",
            report,
        );
        move_key(document, DOWN_IF_ALONE, CUSTOM_DOWN_IF_ALONE, report);
    }
}

/// The strategy of a cluster with this many seed nodes.
pub(crate) fn read(context: &mut Context<'_>, seeds: usize) -> Strategy {
    let is_akkas = has_akkas_provider(context);
    let strategy = chosen(context, is_akkas).unwrap_or_else(|(key, problem)| {
        if is_akkas {
            context.refuse(key, problem);
        } else {
            context.note(key, &format!("ignored, so keep-oldest applies: {problem}"));
        }
        Strategy::KeepOldest
    });
    if let Some(misfit) = strategy.quorum_size().and_then(|size| misfit(size, seeds)) {
        context.note(QUORUM_SIZE, &misfit);
    }
    note_unused_keys(context, strategy);
    describe(context.report, strategy);
    strategy
}

fn has_akkas_provider(context: &mut Context<'_>) -> bool {
    match context.values.maybe_text(PROVIDER).as_deref() {
        Some(AKKA_PROVIDER) => return true,
        Some(KEEP_OLDEST_PROVIDER) | None => {}
        Some(class) => {
            let message = format!(
                "`{class}` is not known: expected {KEEP_OLDEST_PROVIDER}, {AKKA_PROVIDER}, or nothing"
            );
            context.refuse(PROVIDER, message);
        }
    }
    false
}

/// The strategy that the keys name, or the key that is wrong and why.
fn chosen(context: &Context<'_>, is_akkas: bool) -> Result<Strategy, (&'static str, String)> {
    let Some(name) = context.values.maybe_text(ACTIVE_STRATEGY) else {
        return Ok(match is_akkas {
            true => Strategy::KeepMajority,
            false => Strategy::KeepOldest,
        });
    };
    let size = quorum_size(context);
    let number = size.as_ref().and_then(|size| size.parse().ok());
    Strategy::from_name(&name, number).map_err(|error| match (error, size) {
        (StrategyError::NoQuorumSize, Some(size)) => (
            QUORUM_SIZE,
            format!("found `{size}`, expected a whole number from 1"),
        ),
        (StrategyError::NoQuorumSize, None) => (
            ACTIVE_STRATEGY,
            format!("static-quorum needs {QUORUM_SIZE}: set it to more than half of the servers"),
        ),
        _ => (ACTIVE_STRATEGY, unsupported(&name)),
    })
}

/// `undefined` is the default in Akka's `reference.conf`, which people copy.
fn quorum_size(context: &Context<'_>) -> Option<String> {
    let size = context.values.maybe_text(QUORUM_SIZE);
    size.filter(|size| size != "undefined")
}

fn unsupported(name: &str) -> String {
    let reason = match name {
        "down-all" => "the store lets one side go on safely",
        "lease-majority" => "the store already acts as the lease",
        "keep-referee" => "the store already acts as the referee",
        _ => {
            let names = Strategy::NAMES.join(", ");
            return format!("found `{name}`, expected one of {names}");
        }
    };
    format!("{name} is not supported, because {reason}: set keep-majority")
}

/// Why a quorum does not suit this many servers, with the remedy.
fn misfit(size: NonZeroUsize, servers: usize) -> Option<String> {
    let problem = if size.get() <= servers / 2 {
        "two sides of a partition can have a quorum"
    } else if size.get() >= servers.max(2) {
        "no side of a partition can have a quorum"
    } else {
        return None;
    };
    let remedy = match servers {
        ..=2 => "use keep-oldest or keep-majority".to_owned(),
        _ => format!("set {}", servers / 2 + 1),
    };
    Some(format!(
        "it is {size} and the seed list has {servers}: {problem}, and then timing decides which \
         side survives; {remedy}"
    ))
}

fn note_unused_keys(context: &mut Context<'_>, strategy: Strategy) {
    let values = context.values;
    let ignored = format!("ignored: the strategy is {}", strategy.name());
    let names_quorum = values.maybe_text(ACTIVE_STRATEGY).as_deref() == Some("static-quorum");
    if !names_quorum && quorum_size(context).is_some() {
        context.note(QUORUM_SIZE, &ignored);
    }
    if strategy != Strategy::KeepOldest && !values.switch(CUSTOM_DOWN_IF_ALONE) {
        context.note(CUSTOM_DOWN_IF_ALONE, &ignored);
    }
    for key in ROLES {
        if !["supervisor", ""].contains(&values.text(key).as_str()) {
            let note = format!("ignored: only servers count for {}", strategy.name());
            context.note(key, &note);
        }
    }
    let key = "akka.cluster.auto-down-unreachable-after";
    if values.maybe_time(key).is_some() {
        let name = strategy.name();
        let note = format!("ignored: the {name} resolver always handles a split brain");
        context.note(key, &note);
    }
}

/// Makes the report's values those that apply, so that it always names the strategy.
fn describe(report: &mut Report, strategy: Strategy) {
    let name = strategy.name();
    report.understood.retain(|row| match row.key.as_str() {
        ACTIVE_STRATEGY => row.value == name,
        QUORUM_SIZE => strategy.quorum_size().is_some(),
        _ => true,
    });
    if report
        .understood
        .iter()
        .all(|row| row.key != ACTIVE_STRATEGY)
    {
        report.describe_default(ACTIVE_STRATEGY, name.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Settings;
    use crate::settings::inspect;

    const AKKA: &str = "downing-provider-class=akka.cluster.sbr.SplitBrainResolverProvider";
    const OLD: &str = "downing-provider-class=akka.downing.KeepOldestDowningProvider";
    const QUORUM: &str = ".active-strategy=static-quorum";

    /// This many servers with these keys below `akka.cluster`; a leading dot stands for the
    /// resolver.
    fn load(servers: u16, keys: &[&str]) -> (Settings, Report) {
        let seeds: Vec<_> = (0..servers)
            .map(|n| format!("127.0.0.1:{}", 2552 + n))
            .collect();
        let keys = keys.iter().map(|key| match key.starts_with('.') {
            true => format!("akka.cluster.split-brain-resolver{key}"),
            false => format!("akka.cluster.{key}"),
        });
        let seeds = format!("spark.jobserver.ha.masters={seeds:?}");
        let (settings, report) = inspect(None, &keys.chain([seeds]).collect::<Vec<_>>());
        (settings.unwrap(), report)
    }

    fn shown(report: &Report) -> Vec<&str> {
        let rows = report.understood.iter();
        let rows = rows.filter(|row| [ACTIVE_STRATEGY, QUORUM_SIZE].contains(&row.key.as_str()));
        rows.map(|row| row.value.as_str()).collect()
    }

    #[test]
    fn active_strategy_overrides_provider_default() {
        for (keys, expected) in [
            (&[][..], &["keep-oldest"][..]),
            (&[OLD], &["keep-oldest"]),
            (&[AKKA], &["keep-majority"]),
            (
                &[AKKA, ".static-quorum.quorum-size=undefined"],
                &["keep-majority"],
            ),
            (&[AKKA, ".active-strategy=keep-oldest"], &["keep-oldest"]),
            (&[OLD, ".active-strategy=keep-majority"], &["keep-majority"]),
            (
                &[QUORUM, ".static-quorum.quorum-size=2"],
                &["static-quorum", "2"],
            ),
        ] {
            let (settings, report) = load(3, keys);
            assert_eq!(settings.core.strategy().name(), expected[0], "{keys:?}");
            assert_eq!(shown(&report), expected, "{keys:?}");
            assert_eq!((report.warnings(), report.errors), (vec![], vec![]));
        }
    }

    #[test]
    fn errors_only_with_akkas_provider() {
        for (keys, words) in [
            (
                &[".active-strategy=down-all"][..],
                "down-all is not supported",
            ),
            (&[".active-strategy=lease-majority"], "acts as the lease"),
            (&[".active-strategy=keep-referee"], "acts as the referee"),
            (
                &[".active-strategy=majority"],
                "one of keep-oldest, keep-majority",
            ),
            (&[QUORUM], "static-quorum needs akka.cluster"),
            (&[QUORUM, ".static-quorum.quorum-size=0"], "found `0`"),
            (&[QUORUM, ".static-quorum.quorum-size=two"], "found `two`"),
        ] {
            let (settings, report) = load(3, keys);
            assert_eq!(settings.core.strategy(), Strategy::KeepOldest);
            assert_eq!(shown(&report), ["keep-oldest"]);
            assert_eq!(report.errors, []);
            assert!(report.notes.concat().contains(words), "{:?}", report.notes);
            let errors = load(3, &[keys, &[AKKA]].concat()).1.errors;
            assert!(errors[0].message.contains(words), "{errors:?}");
        }
    }

    #[test]
    fn unsuitable_quorum_is_warned_about() {
        for (servers, size, warning) in [
            (1, 1, None),
            (1, 2, Some(("no side", "keep-majority"))),
            (2, 1, Some(("two sides", "keep-majority"))),
            (2, 2, Some(("no side", "keep-majority"))),
            (3, 3, Some(("no side", "set 2"))),
            (4, 2, Some(("two sides", "set 3"))),
            (5, 3, None),
            (5, 4, None),
        ] {
            let size = format!(".static-quorum.quorum-size={size}");
            let notes = load(servers, &[QUORUM, &size]).1.notes.concat();
            let is_right = warning.map_or(notes.is_empty(), |(problem, remedy)| {
                notes.contains(problem) && notes.ends_with(remedy)
            });
            assert!(is_right, "{servers} servers, {size}: {notes}");
        }
    }

    #[test]
    fn akkas_keys_apply_with_its_provider() {
        let keys = [".stable-after=7s", ".keep-oldest.down-if-alone=off"];
        let read = |provider| {
            let (settings, report) = load(3, &[&keys[..], &[provider]].concat());
            let seconds = settings.stable_after.as_secs();
            (
                seconds,
                settings.core.get().down_if_alone,
                report.without_effect.len(),
            )
        };
        assert_eq!(read(AKKA), (7, false, 0));
        assert_eq!(read(OLD), (20, true, 2));
    }

    #[test]
    fn unused_strategy_keys_are_reported() {
        for (key, words) in [
            (
                ".keep-majority.role=worker",
                "only servers count for keep-majority",
            ),
            (
                ".static-quorum.quorum-size=2",
                "the strategy is keep-majority",
            ),
            (
                ".keep-oldest.down-if-alone=off",
                "the strategy is keep-majority",
            ),
            (".down-all-when-unstable=on", "never downs all servers"),
        ] {
            let warnings = load(3, &[AKKA, key]).1.warnings().concat();
            assert!(warnings.contains(words), "{key}: {warnings}");
        }
    }
}
