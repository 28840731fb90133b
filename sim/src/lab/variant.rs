//! A variant: the protocol and the settings under which a schedule is run.

use crate::availability::observer::Observer;
use crate::availability::timeline::Timeline;
use crate::backend::HarnessFault;
use crate::backend::direct::Direct;
use crate::classic;
use crate::judge::Verdict;
use crate::run::trial::recorded;
use crate::schedule::check::{TIME_MAX, check};
use crate::schedule::fairness;
use crate::schedule::model::{At, Expect, Schedule, Setting, StoreProfile};
use crate::schedule::names::SETTINGS;
use crate::schedule::settings::{self, QUORUM_SIZE, STRATEGY};
use anyhow::{Result, anyhow, bail};
use doyen_core::config::{Config, Strategy};
use std::collections::BTreeMap;

/// The baseline's name.
pub(crate) const CLASSIC: &str = "classic";

/// What a server's configuration file puts in the place of a schedule's own settings and store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Site {
    pub(crate) settings: BTreeMap<String, Setting>,
    pub(crate) store: StoreProfile,
}

/// One column of a comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Variant {
    pub(crate) name: String,
    pub(crate) site: Option<Site>,
    is_classic: bool,
    /// Set for every server, over those of the schedule or the site.
    settings: BTreeMap<String, Setting>,
}

/// A finished run.
#[derive(Clone, Debug)]
pub(crate) struct Run {
    pub(crate) timeline: Timeline,
    /// What the oracles say. They do not judge the baseline.
    pub(crate) verdict: Option<Verdict>,
}

impl Variant {
    /// Reads words and `key=value` pairs, separated by commas: `keep-majority,stable-after=5s`.
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let parts: Vec<&str> = text.split(',').map(str::trim).collect();
        let mut variant = Self {
            name: parts.join(","),
            ..Self::default()
        };
        for part in &parts {
            match part.split_once('=') {
                Some((key, value)) => variant.set(key.trim(), value.trim())?,
                None if Strategy::NAMES.contains(part) => variant.set(STRATEGY, part)?,
                None if *part == CLASSIC => variant.is_classic = true,
                None if *part == "doyen" && !parts.contains(&CLASSIC) => {}
                None => {
                    bail!(
                        "`{part}`: expected one of `doyen`, `classic`, `{}`, or a setting like \
                         `stable-after=5s`",
                        Strategy::NAMES.join("`, `")
                    );
                }
            }
        }
        if variant.settings.contains_key(QUORUM_SIZE) && !has_quorum(&variant.settings) {
            bail!("`quorum-size` needs `static-quorum` in the same variant");
        }
        let mut keys = variant.settings.keys();
        match keys.find(|key| !classic::COUNTERPARTS.contains(&key.as_str())) {
            Some(key) if variant.is_classic => Err(anyhow!(
                "`classic` has no setting `{}`: it takes only {}",
                SETTINGS.clear(key),
                SETTINGS.list(&classic::COUNTERPARTS)
            )),
            _ => Ok(variant),
        }
    }

    /// Doyen with the settings of a configuration file.
    pub(crate) fn of_site(name: String, site: Site) -> Self {
        Self {
            name,
            site: Some(site),
            ..Self::default()
        }
    }

    fn set(&mut self, key: &str, value: &str) -> Result<()> {
        let setting = value
            .parse()
            .map(Setting::Switch)
            .ok()
            .or_else(|| value.parse().map(Setting::Number).ok())
            .or_else(|| value.parse().map(Setting::Time).ok())
            .unwrap_or_else(|| Setting::Word(value.to_owned()));
        let name = SETTINGS.released(key).to_owned();
        if self.settings.insert(name, setting).is_some() {
            bail!("`{key}` is set twice: use one `--variant` for each value");
        }
        // Clap prints only the outermost message, so this one includes its cause.
        settings::apply(&mut Config::new(Vec::new()), &self.settings)
            .map_err(|error| anyhow!("`{key}`: {error}"))
    }

    pub(crate) const fn is_classic(&self) -> bool {
        self.is_classic
    }

    /// The schedule with this variant's settings. Its servers, requests and faults stay.
    pub(crate) fn apply(&self, base: &Schedule) -> Schedule {
        let mut schedule = base.clone();
        schedule.clear_coverage();
        schedule.catches.clear();
        schedule.expect = Expect::Pass;
        if self.is_classic {
            schedule.set_classic();
        }
        if let Some(site) = &self.site {
            schedule.settings.clone_from(&site.settings);
            schedule.store = site.store;
        }
        if let Some(Setting::Time(stable_after)) = self.settings.get("stable-after")
            && detection_follows(&schedule.settings)
        {
            let detection = Setting::Time(default_detection(*stable_after));
            schedule.settings.insert("detection".to_owned(), detection);
        }
        schedule.settings.extend(self.settings.clone());
        for server in &mut schedule.servers {
            let is_kept = |key: &String| self.site.is_none() && !self.settings.contains_key(key);
            server.settings.retain(|key, _| is_kept(key));
        }
        if has_quorum(&schedule.settings) {
            let majority = Setting::Number(schedule.servers.len() as u64 / 2 + 1);
            let size = schedule.settings.entry(QUORUM_SIZE.to_owned());
            size.or_insert(majority);
        }
        schedule
    }

    /// Runs a schedule that [`applied`] made for this variant.
    pub(crate) fn run(&self, schedule: &Schedule) -> Result<Run, HarnessFault> {
        check(schedule).map_err(|wrong| HarnessFault(wrong.to_string()))?;
        if self.is_classic {
            return Ok(Run {
                timeline: classic::run(schedule)?,
                verdict: None,
            });
        }
        let mut observer = Observer::new(schedule);
        let trial = recorded(&Direct, schedule, &mut observer)?;
        Ok(Run {
            timeline: observer.into_timeline(),
            verdict: Some(trial.verdict),
        })
    }
}

/// The `unreachable-after` that a server derives from `stable-after` unless its file sets one.
fn default_detection(stable_after: At) -> At {
    At(stable_after.0 / 5 * 2).clamp(At::from_secs(2), At::from_secs(5))
}

/// Whether these settings leave `unreachable-after` at what a server would derive.
fn detection_follows(settings: &BTreeMap<String, Setting>) -> bool {
    match (settings.get("detection"), settings.get("stable-after")) {
        (None, _) => true,
        (Some(Setting::Time(detection)), Some(Setting::Time(stable_after))) => {
            *detection == default_detection(*stable_after)
        }
        _ => false,
    }
}

fn has_quorum(settings: &BTreeMap<String, Setting>) -> bool {
    matches!(settings.get(STRATEGY), Some(Setting::Word(name)) if name == "static-quorum")
}

/// The schedule under each variant. All end at the same time, which is later than the original's
/// if some variant's timeouts need longer to converge.
pub(crate) fn applied(variants: &[Variant], base: &Schedule) -> Vec<Schedule> {
    let mut schedules: Vec<_> = variants.iter().map(|variant| variant.apply(base)).collect();
    let needed = schedules.iter().map(fairness::end).max();
    let more = needed
        .unwrap_or_default()
        .0
        .saturating_sub(fairness::end(base).0);
    for schedule in &mut schedules {
        schedule.phases.end = At(base.phases.end.0.saturating_add(more)).min(TIME_MAX);
    }
    schedules
}
