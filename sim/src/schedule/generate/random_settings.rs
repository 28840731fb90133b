//! Draws the settings of a run: the defaults, shorter times so that more happens within a minute,
//! or settings that differ between servers. Settings that a suite fixes are kept.

use super::profile::Profile;
use super::stream::Stream;
use super::topology::Cast;
use crate::schedule::model::{At, Server, Setting};
use crate::schedule::settings;
use doyen_core::config::Config;
use std::collections::BTreeMap;

type Settings = BTreeMap<String, Setting>;

/// The `driver-lost-after` of runs that draw no other. With the default of five minutes, a healed
/// cluster would be simulated for that long only to wait for it.
const LOST_AFTER: At = At::from_secs(60);
/// The settings that [`lost_after`] sets. They must be consistent with each other.
const SIGNS: [&str; 3] = ["driver-lost-after", "driver-stamp", "driver-beat"];

/// The settings that all servers share. Some of them matter only in larger clusters.
pub(super) fn common(profile: &Profile, cast: &Cast, stream: &mut Stream) -> Settings {
    let mut drawn = Settings::new();
    if profile.vary_settings {
        if stream.percent(60) {
            scale(&mut drawn, stream);
        }
        if stream.percent(50) {
            drivers(&mut drawn, stream);
        } else {
            lost_after(&mut drawn, LOST_AFTER);
        }
        if stream.percent(25) {
            limits(&mut drawn, stream);
        }
        let contexts = u64::try_from(cast.drivers.len()).unwrap_or(u64::MAX);
        if contexts > 1 && stream.percent(15) {
            // Clients create more contexts than the limit allows.
            let max = contexts.saturating_sub(1).min(3);
            let number = Setting::Number(stream.between(1, max));
            set(&mut drawn, "contexts-max", number);
        }
        // In a small cluster, this would leave almost no heartbeats.
        let crowd = cast.servers.len() >= 4;
        if stream.percent(if crowd { 50 } else { 5 }) {
            // Some pairs exchange no heartbeats, and learn of each other by gossip.
            let max = if cast.servers.len() >= 5 { 3 } else { 2 };
            let number = Setting::Number(stream.between(1, max));
            set(&mut drawn, "monitored-by", number);
        }
        if stream.percent(15) {
            set(&mut drawn, "down-if-alone", Setting::Switch(false));
        }
    }
    fixed(profile, drawn)
}

/// Gives single servers settings that differ from the others'.
pub(super) fn mixed(
    profile: &Profile,
    common: &Settings,
    servers: &mut [Server],
    stream: &mut Stream,
) {
    if !profile.vary_settings || !stream.percent(12) {
        return;
    }
    for server in servers {
        if !stream.percent(50) {
            continue;
        }
        let mut own = Settings::new();
        scale(&mut own, stream);
        if stream.percent(30) {
            set(
                &mut own,
                "down-if-alone",
                Setting::Switch(stream.percent(50)),
            );
        }
        own.retain(|name, _| !profile.settings.contains_key(name));
        let mut both = common.clone();
        both.extend(own.clone());
        if is_valid(&both) {
            server.settings = own;
        }
    }
}

/// Overrides the drawn settings with the fixed ones. If the result is invalid, only the fixed ones
/// are used.
fn fixed(profile: &Profile, mut drawn: Settings) -> Settings {
    // If a suite fixes one of these, it is consistent with the defaults, but perhaps not with drawn
    // values.
    if SIGNS
        .iter()
        .any(|name| profile.settings.contains_key(*name))
    {
        drawn.retain(|name, _| !SIGNS.contains(&name.as_str()));
    }
    drawn.extend(profile.settings.clone());
    if is_valid(&drawn) {
        drawn
    } else {
        profile.settings.clone()
    }
}

fn is_valid(drawn: &Settings) -> bool {
    let mut config = Config::new(Vec::new());
    settings::apply(&mut config, drawn).is_ok() && config.validate().is_ok()
}

fn set(drawn: &mut Settings, name: &str, setting: Setting) {
    drawn.insert(name.to_owned(), setting);
}

fn time(drawn: &mut Settings, name: &str, time: At) {
    set(drawn, name, Setting::Time(time));
}

/// Draws shorter timeouts for membership and context operations, within the constraints of core's
/// configuration.
fn scale(drawn: &mut Settings, stream: &mut Stream) {
    let ms = At::from_millis;
    let detection = stream.time(ms(1_200), ms(4_000));
    let more = stream.time(ms(200), ms(5_000));
    time(drawn, "detection", detection);
    time(drawn, "stable-after", At(2 * detection.0 + more.0));
    time(drawn, "witness-delay", stream.time(ms(1_700), ms(8_000)));
    time(drawn, "refound-after", stream.time(ms(4_900), ms(8_000)));
    time(
        drawn,
        "seed-node-timeout",
        stream.time(ms(1_000), ms(5_000)),
    );
    time(drawn, "seed-takeover", stream.time(ms(2_000), ms(8_000)));
    time(drawn, "join-retry", stream.time(ms(3_000), ms(10_000)));
    if stream.percent(50) {
        time(drawn, "drain-delay", stream.time(ms(100), ms(2_000)));
        time(drawn, "leave-bound", stream.time(ms(3_000), ms(8_000)));
    }
    if stream.percent(50) {
        let hold = stream.span(ms(2_600), ms(20_000));
        time(drawn, "gateway-hold", hold);
        time(drawn, "client-deadline", At(hold.0 + ms(3_000).0));
    }
    if stream.percent(30) {
        time(drawn, "claim-after", stream.time(ms(400), ms(1_200)));
    }
}

fn drivers(drawn: &mut Settings, stream: &mut Stream) {
    let ms = At::from_millis;
    lost_after(drawn, stream.span(ms(8_000), ms(40_000)));
    if stream.percent(50) {
        time(drawn, "driver-take", stream.time(ms(3_000), ms(20_000)));
        time(drawn, "context-init", stream.time(ms(5_000), ms(30_000)));
        time(drawn, "context-stop", stream.time(ms(2_000), ms(15_000)));
    }
}

/// Sets `driver-lost-after`, and heartbeats that are frequent enough for it (E8).
fn lost_after(drawn: &mut Settings, lost: At) {
    let millis = lost.0 / 1_000;
    time(drawn, "driver-lost-after", lost);
    time(drawn, "driver-stamp", At::from_millis(millis / 8));
    // More frequent heartbeats are costly to simulate and reveal nothing new.
    let heartbeat = (millis / 10).clamp(1_000, 3_000);
    time(drawn, "driver-beat", At::from_millis(heartbeat));
}

fn limits(drawn: &mut Settings, stream: &mut Stream) {
    let queues = stream.percent(50);
    let mut number = |name: &str, min, max| {
        let number = Setting::Number(stream.between(min, max));
        set(drawn, name, number);
    };
    number("jobs-per-context", 1, 3);
    if queues {
        number("queued-per-context", 1, 4);
    }
    number("held-max", 2, 6);
    number("calls-max", 1, 6);
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "only tests use it")]
mod tests {
    use super::*;
    use crate::schedule::model::Target;

    fn cast(servers: usize, contexts: usize) -> Cast {
        Cast {
            servers: vec![Target::Oldest; servers],
            drivers: vec![Target::DriverOf("c1".to_owned()); contexts],
        }
    }

    /// The values of [`SIGNS`] in 200 runs, in milliseconds.
    fn signs(profile: &Profile) -> Vec<[u128; 3]> {
        let times_of = |seed| {
            let mut config = Config::new(Vec::new());
            let drawn = common(profile, &cast(3, 2), &mut Stream::of(seed, "settings"));
            settings::apply(&mut config, &drawn).unwrap();
            let times = &config.times;
            let signs = [
                times.driver_lost_after,
                times.driver_store_heartbeat_interval(),
                times.driver_heartbeat_interval(),
            ];
            signs.map(|time| time.as_millis())
        };
        (0..200).map(times_of).collect()
    }

    /// In how many of 200 runs this setting is drawn.
    fn drawn(name: &str, cast: &Cast) -> usize {
        let has = |seed: &u64| {
            let mut stream = Stream::of(*seed, "settings");
            common(&Profile::default(), cast, &mut stream).contains_key(name)
        };
        (0..200).filter(has).count()
    }

    #[test]
    fn large_clusters_mostly_monitor_few() {
        assert!(drawn("monitored-by", &cast(5, 0)) > 60);
        assert!(drawn("monitored-by", &cast(3, 0)) < 30);
    }

    #[test]
    fn context_limit_only_if_exceeded() {
        assert!(drawn("contexts-max", &cast(3, 2)) > 10);
        assert_eq!(drawn("contexts-max", &cast(3, 1)), 0);
    }

    /// A suite can set another time.
    #[test]
    fn drivers_lost_within_a_minute() {
        let mut profile = Profile::default();
        let drawn = signs(&profile);
        let soon = |[lost, _, heartbeat]: &[u128; 3]| {
            (8_000..=60_000).contains(lost) && (1_000..=3_000).contains(heartbeat)
        };
        assert!(drawn.iter().all(soon), "{drawn:?}");
        let lost = Setting::Time(At::from_secs(300));
        profile
            .settings
            .insert("driver-lost-after".to_owned(), lost);
        let fixed = signs(&profile);
        assert!(
            fixed.iter().all(|times| *times == [300_000, 60_000, 1_000]),
            "{fixed:?}"
        );
    }
}
