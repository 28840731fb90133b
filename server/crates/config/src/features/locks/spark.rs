//! How Spark names and measures the settings that rules are about.

use crate::spark_settings::spark_key;

pub const MASTER: &str = "spark.master";
pub const DEPLOY_MODE: &str = "spark.submit.deployMode";
pub const CORES: &str = "spark.cores.max";
pub(super) const EXECUTORS: &str = "spark.executor.instances";
const MAX_EXECUTORS: &str = "spark.dynamicAllocation.maxExecutors";
const MAX_STREAMING_EXECUTORS: &str = "spark.streaming.dynamicAllocation.maxExecutors";

/// Dynamic allocation starts with the largest of its counts, and grows to its maximum.
pub(super) const DYNAMIC_EXECUTORS: [&str; 5] = [
    MAX_EXECUTORS,
    MAX_STREAMING_EXECUTORS,
    "spark.dynamicAllocation.minExecutors",
    "spark.dynamicAllocation.initialExecutors",
    "spark.streaming.dynamicAllocation.minExecutors",
];

/// Deprecated names of `SparkConf.configsWithAlternatives` for resources and identity.
const DEPRECATED: [(&str, &str); 8] = [
    (
        "spark.yarn.driver.memoryOverhead",
        "spark.driver.memoryOverhead",
    ),
    (
        "spark.yarn.executor.memoryOverhead",
        "spark.executor.memoryOverhead",
    ),
    ("spark.unsafe.offHeap", "spark.memory.offHeap.enabled"),
    ("spark.yarn.jar", "spark.yarn.jars"),
    ("spark.yarn.keytab", "spark.kerberos.keytab"),
    ("spark.yarn.principal", "spark.kerberos.principal"),
    (
        "spark.yarn.access.namenodes",
        "spark.kerberos.access.hadoopFileSystems",
    ),
    (
        "spark.yarn.access.hadoopFileSystems",
        "spark.kerberos.access.hadoopFileSystems",
    ),
];

/// Settings that are often fixed. A name close to one of them is taken for a misspelling.
const OFTEN_FIXED: [&str; 7] = [
    MASTER,
    DEPLOY_MODE,
    "spark.yarn.queue",
    "spark.dynamicAllocation.enabled",
    "spark.kubernetes.namespace",
    "spark.kubernetes.authenticate.driver.serviceAccountName",
    "spark.kubernetes.authenticate.executor.serviceAccountName",
];

/// What a bare number means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    Count,
    Bytes,
    /// Some of Spark's readers take bytes instead. The larger reading is the safe one.
    Mebibytes,
}

/// What Spark does without the setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unset {
    Unlimited,
    /// One core, but all of a worker's on a standalone cluster.
    OneOrAll,
    Default(&'static str),
    /// Zero, or a value that follows from other settings.
    Derived,
}

/// A setting that can have a maximum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Quantity {
    pub(super) key: &'static str,
    pub(super) unit: Unit,
    pub(super) unset: Unset,
    /// 1 where 0 is invalid or turns the limit off.
    pub(super) min: u64,
}

const fn row(key: &'static str, unit: Unit, unset: Unset, min: u64) -> Quantity {
    Quantity {
        key,
        unit,
        unset,
        min,
    }
}

#[rustfmt::skip]
pub(super) const QUANTITIES: &[Quantity] = &[
    row(CORES, Unit::Count, Unset::Unlimited, 1),
    row(EXECUTORS, Unit::Count, Unset::Default("2"), 0),
    row(MAX_EXECUTORS, Unit::Count, Unset::Unlimited, 1),
    row(MAX_STREAMING_EXECUTORS, Unit::Count, Unset::Unlimited, 1),
    row("spark.dynamicAllocation.minExecutors", Unit::Count, Unset::Derived, 0),
    row("spark.dynamicAllocation.initialExecutors", Unit::Count, Unset::Derived, 0),
    row("spark.streaming.dynamicAllocation.minExecutors", Unit::Count, Unset::Derived, 0),
    row("spark.driver.cores", Unit::Count, Unset::Default("1"), 1),
    row("spark.driver.memory", Unit::Mebibytes, Unset::Default("1g"), 1),
    row("spark.driver.memoryOverhead", Unit::Mebibytes, Unset::Derived, 0),
    row("spark.driver.maxResultSize", Unit::Bytes, Unset::Default("1g"), 1),
    row("spark.executor.cores", Unit::Count, Unset::OneOrAll, 1),
    row("spark.executor.memory", Unit::Mebibytes, Unset::Default("1g"), 1),
    row("spark.executor.memoryOverhead", Unit::Mebibytes, Unset::Derived, 0),
    row("spark.executor.pyspark.memory", Unit::Mebibytes, Unset::Unlimited, 1),
    row("spark.memory.offHeap.size", Unit::Bytes, Unset::Derived, 0),
    row("spark.yarn.am.cores", Unit::Count, Unset::Default("1"), 1),
    row("spark.yarn.am.memory", Unit::Mebibytes, Unset::Default("512m"), 1),
    row("spark.yarn.am.memoryOverhead", Unit::Mebibytes, Unset::Derived, 0),
];

impl Quantity {
    pub(super) fn of(key: &str) -> Option<Self> {
        QUANTITIES.iter().find(|row| row.key == key).copied()
    }

    /// A count, or bytes. `None` for all else, such as a negative number or `${...}`.
    pub(super) fn parse(self, text: &str) -> Option<u64> {
        let text = text.trim_ascii().to_ascii_lowercase();
        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        let (number, suffix) = text.split_at(digits);
        let shift = match (self.unit, suffix) {
            (Unit::Count | Unit::Bytes, "") => 0,
            (Unit::Count, _) => return None,
            (_, "b") => 0,
            (_, "k" | "kb") => 10,
            (_, "" | "m" | "mb") => 20,
            (_, "g" | "gb") => 30,
            (_, "t" | "tb") => 40,
            (_, "p" | "pb") => 50,
            _ => return None,
        };
        let amount = number.parse::<u64>().ok()?.checked_mul(1 << shift)?;
        // Spark rounds down to the setting's unit.
        let rounded = if self.unit == Unit::Mebibytes {
            amount >> 20
        } else {
            amount
        };
        (rounded >= self.min).then_some(amount)
    }
}

/// Spark's current name for a context setting in any spelling.
pub fn canonical(path: &str) -> Option<String> {
    let key = spark_key(path)?.key;
    let renamed = DEPRECATED.iter().find(|(old, _)| *old == key);
    Some(renamed.map_or(key, |(_, new)| (*new).to_owned()))
}

/// The settings whose effect this one can replace.
pub fn overridden_by(key: &str) -> &'static [&'static str] {
    const DRIVER: &str = "spark.driver.memoryOverhead";
    const EXECUTOR: &str = "spark.executor.memoryOverhead";
    match key {
        "spark.master-provider" | "spark.remote" => &[MASTER],
        "spark.kubernetes.driver.request.cores" => &["spark.driver.cores"],
        "spark.kubernetes.executor.request.cores" => &["spark.executor.cores"],
        "spark.driver.memoryOverheadFactor" | "spark.driver.minMemoryOverhead" => &[DRIVER],
        "spark.executor.memoryOverheadFactor" | "spark.executor.minMemoryOverhead" => &[EXECUTOR],
        "spark.kubernetes.memoryOverheadFactor" => &[DRIVER, EXECUTOR],
        _ => &[],
    }
}

/// The `N` of `local[N]` or `local[N, failures]`; any other local master whole, which is no number.
pub fn local_threads(master: &str) -> Option<&str> {
    match master.trim().strip_prefix("local")? {
        "" => Some("1"),
        rest => rest
            .strip_prefix('[')
            .unwrap_or(master)
            .split([',', ']'])
            .next(),
    }
}

/// The known name of which this one seems to be a misspelling.
pub(super) fn misspelling_of(key: &str) -> Option<&'static str> {
    let known = QUANTITIES.iter().map(|row| row.key).chain(OFTEN_FIXED);
    let (distance, name) = known
        .map(|name| (strsim::osa_distance(key, name), name))
        .min()?;
    (1..=2).contains(&distance).then_some(name)
}
