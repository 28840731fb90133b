//! The keys `baseline` and `measures`: whether a schedule runs on the baseline `classic`, and which
//! measures its run must have. They are kept in [`Schedule::rest`].

use super::check::{InvalidValue, Path, Step};
use super::model::{At, Expect, Schedule};
use std::fmt;
use toml::Value;

/// `"classic"` runs the schedule on the model of spark-jobserver's cluster. It then cannot have
/// `happens`, `never`, `catches` or an expected violation, and `explain`, `shrink` and `run
/// --sweep` refuse it.
pub(crate) const BASELINE: &str = "baseline";
/// Measures that the run must have, each with a value, or with `min`, `max` or both:
/// `measures.downed = 0`, `measures.no-singleton = { max = "7s" }`. The times are `no-singleton`,
/// `two-believe`, `two-write` and `no-server`; the counts are `downed`, `downed-needlessly` and
/// `clusters-lost`.
pub(crate) const MEASURES: &str = "measures";
const CLASSIC: &str = "classic";

/// A measure that a schedule can expect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Measure {
    NoSingleton,
    TwoBelieve,
    TwoWrite,
    Downed,
    DownedNeedlessly,
    ClustersLost,
    NoServer,
}

impl Measure {
    pub(crate) const ALL: [Self; 7] = [
        Self::NoSingleton,
        Self::TwoBelieve,
        Self::TwoWrite,
        Self::Downed,
        Self::DownedNeedlessly,
        Self::ClustersLost,
        Self::NoServer,
    ];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::NoSingleton => "no-singleton",
            Self::TwoBelieve => "two-believe",
            Self::TwoWrite => "two-write",
            Self::Downed => "downed",
            Self::DownedNeedlessly => "downed-needlessly",
            Self::ClustersLost => "clusters-lost",
            Self::NoServer => "no-server",
        }
    }

    fn amount(self, value: &Value) -> Result<Amount, InvalidValue> {
        let (amount, expected) = match self {
            Self::Downed | Self::DownedNeedlessly | Self::ClustersLost => {
                let count = value.as_integer().and_then(|count| count.try_into().ok());
                (count.map(Amount::Count), "a whole number like `1`")
            }
            Self::NoSingleton | Self::TwoBelieve | Self::TwoWrite | Self::NoServer => {
                let time = value.as_str().and_then(|time| time.parse().ok());
                (time.map(Amount::Time), "a time like `\"20s\"`")
            }
        };
        amount.ok_or_else(|| {
            let what = format!("`{value}`: expected {expected}, or `min` and `max` of that");
            wrong_measure(self.name(), what)
        })
    }
}

/// The value of a measure. Each measure has only one of the two forms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Amount {
    Time(At),
    Count(u64),
}

impl fmt::Display for Amount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Time(time) => time.fmt(f),
            Self::Count(count) => count.fmt(f),
        }
    }
}

/// The values that a measure may have, both limits included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Expected {
    pub(crate) measure: Measure,
    min: Option<Amount>,
    max: Option<Amount>,
}

impl Expected {
    fn read(name: &str, value: &Value) -> Result<Self, InvalidValue> {
        let mut all = Measure::ALL.into_iter();
        let measure = all.find(|measure| measure.name() == name).ok_or_else(|| {
            let names = Measure::ALL.map(Measure::name).join("`, `");
            wrong_measure(name, format!("unknown measure: expected one of `{names}`"))
        })?;
        let (min, max) = match value.as_table() {
            Some(limits)
                if limits.is_empty() || limits.keys().any(|k| k != "min" && k != "max") =>
            {
                let what = "expected `min`, `max` or both, and no other key";
                return Err(wrong_measure(name, what.to_owned()));
            }
            Some(limits) => (limits.get("min"), limits.get("max")),
            None => (Some(value), Some(value)),
        };
        let amount = |limit: Option<&Value>| limit.map(|limit| measure.amount(limit)).transpose();
        match (amount(min)?, amount(max)?) {
            (Some(min), Some(max)) if min > max => {
                let what = format!("`min` is {min}, which is more than `max`, {max}");
                Err(wrong_measure(name, what))
            }
            (min, max) => Ok(Self { measure, min, max }),
        }
    }

    pub(crate) fn is_exceeded_by(&self, amount: Amount) -> bool {
        self.max.is_some_and(|max| amount > max)
    }

    pub(crate) fn allows(&self, amount: Amount) -> bool {
        self.min.is_none_or(|min| min <= amount) && !self.is_exceeded_by(amount)
    }
}

impl fmt::Display for Expected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.min, self.max) {
            (Some(min), Some(max)) if min == max => write!(f, "{min}"),
            (Some(min), Some(max)) => write!(f, "{min} to {max}"),
            (Some(min), None) => write!(f, "at least {min}"),
            (None, Some(max)) => write!(f, "at most {max}"),
            (None, None) => f.write_str("any value"),
        }
    }
}

impl Schedule {
    /// Whether the schedule runs on the baseline instead of Doyen.
    pub(crate) fn is_classic(&self) -> bool {
        self.rest.get(BASELINE).and_then(Value::as_str) == Some(CLASSIC)
    }

    /// Converts it to a schedule for the baseline, and removes its expectations of Doyen.
    pub(crate) fn set_classic(&mut self) {
        if !self.is_classic() {
            self.clear_coverage();
            self.catches.clear();
            self.expect = Expect::Pass;
            self.rest.insert(BASELINE.to_owned(), CLASSIC.into());
        }
    }

    /// Whether its run is judged by its measures, alone or after the oracles.
    pub(crate) fn is_measured(&self) -> bool {
        self.rest.contains_key(BASELINE) || self.rest.contains_key(MEASURES)
    }

    /// The measures that its run must have.
    pub(crate) fn expected_measures(&self) -> Result<Vec<Expected>, InvalidValue> {
        let Some(measures) = self.rest.get(MEASURES) else {
            return Ok(Vec::new());
        };
        let measures = measures.as_table().ok_or_else(|| InvalidValue {
            path: Path::key(MEASURES),
            what: "expected measures by name, like `measures.clusters-lost = 0`".to_owned(),
        })?;
        let read = |(name, value): (&String, &Value)| Expected::read(name, value);
        measures.iter().map(read).collect()
    }
}

fn wrong_measure(name: &str, what: String) -> InvalidValue {
    InvalidValue {
        path: Path(vec![Step::Key(MEASURES.into()), Step::Key(name.to_owned())]),
        what,
    }
}

/// Checks both keys, and that a schedule for the baseline expects nothing that only Doyen has.
pub(super) fn check(schedule: &Schedule) -> Result<(), InvalidValue> {
    schedule.expected_measures()?;
    let Some(baseline) = schedule.rest.get(BASELINE) else {
        return Ok(());
    };
    if !schedule.is_classic() {
        return Err(InvalidValue {
            path: Path::key(BASELINE),
            what: format!("`{baseline}`: expected `\"{CLASSIC}\"`; remove the key to run Doyen"),
        });
    }
    let only_of_doyen = [
        ("expect", matches!(schedule.expect, Expect::Violation(_))),
        ("catches", !schedule.catches.is_empty()),
        ("happens", !schedule.happens.is_empty()),
        ("never", !schedule.never.is_empty()),
    ];
    match only_of_doyen.into_iter().find(|(_, is_set)| *is_set) {
        Some((key, _)) => Err(InvalidValue {
            path: Path::key(key),
            what: format!("the baseline has no oracles, bugs or counters: use `{MEASURES}`"),
        }),
        None => Ok(()),
    }
}
