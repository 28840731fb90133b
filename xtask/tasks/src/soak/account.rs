//! What was checked, and what was lost, doubled or wrong.

use crate::say;
use anyhow::Result;
use serde_json::{Map, Value, json};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Instant;
use std::{fmt, io};

/// The result lists this many findings of a kind; the journal has all.
const LISTED_MAX: usize = 100;

pub(super) type Checked<T = ()> = Result<T, Failure>;

#[derive(Debug)]
pub(super) enum Failure {
    /// Accepted work has vanished, or does not end.
    Lost(String),
    Wrong(String),
    /// A request that cannot be repeated got no answer. That breaks no promise.
    Unknown(String),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Wrong(error.to_string())
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self::Wrong(format!("{error:#}"))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Lost(text) | Self::Wrong(text) | Self::Unknown(text)) = self;
        write!(f, "{text:.1500}")
    }
}

pub(super) fn same(what: &str, found: &Value, expected: impl Into<Value>) -> Checked {
    let expected = expected.into();
    if *found == expected {
        return Ok(());
    }
    let found = found.to_string();
    let expected = expected.to_string();
    Err(Failure::Wrong(format!(
        "{what} is {found:.900}, not {expected:.300}"
    )))
}

pub(super) struct Account {
    /// Each run of a job's code appends `ORDER`, or `ORDER JOB ATTEMPT` if its context may restart.
    pub(super) ledger: PathBuf,
    journal: File,
    start: Cell<Instant>,
    orders: Cell<u64>,
    checked: RefCell<BTreeMap<&'static str, u64>>,
    findings: RefCell<BTreeMap<&'static str, Vec<String>>>,
}

impl Account {
    pub(super) fn create(folder: &Path) -> Result<Self> {
        let ledger = folder.join("ledger");
        File::create(&ledger)?;
        Ok(Self {
            ledger,
            journal: File::create(folder.join("journal.log"))?,
            start: Cell::new(Instant::now()),
            orders: Cell::new(0),
            checked: RefCell::default(),
            findings: RefCell::default(),
        })
    }

    /// The journal's times count from now on.
    pub(super) fn begin(&self) -> Instant {
        self.start.set(Instant::now());
        let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        self.note(&format!("the work begins, at Unix time {}", now.as_secs()));
        self.start.get()
    }

    /// A new number, from which a piece of work computes its result.
    pub(super) fn order(&self) -> u64 {
        self.orders.set(self.orders.get() + 1);
        self.orders.get()
    }

    pub(super) fn note(&self, text: &str) {
        let line = format!("{:7.1} s  {text}", self.start.get().elapsed().as_secs_f64());
        say::note(&line);
        // Standard error has the line too.
        let _ = writeln!(&self.journal, "{line}");
    }

    pub(super) fn wrong(&self, text: String) {
        self.find("wrong", text);
    }

    pub(super) fn record(&self, work: &'static str, order: u64, outcome: &Checked) {
        let Err(failure) = outcome else {
            *self.checked.borrow_mut().entry(work).or_default() += 1;
            return;
        };
        let kind = match failure {
            Failure::Lost(_) => "lost",
            Failure::Wrong(_) => "wrong",
            Failure::Unknown(_) => "unknown",
        };
        self.find(kind, format!("{work}, order {order}: {failure}"));
    }

    pub(super) fn report(&self, result: &mut Map<String, Value>) -> Result<()> {
        for text in doubled(&fs::read_to_string(&self.ledger)?) {
            self.find("doubled", text);
        }
        let mut findings = self.findings.take();
        for kind in ["lost", "doubled", "wrong", "unknown"] {
            let listed = findings.remove(kind).unwrap_or_default();
            result.insert(
                kind.to_owned(),
                listed.into_iter().take(LISTED_MAX).collect(),
            );
        }
        result.insert("checked".to_owned(), json!(self.checked.take()));
        Ok(())
    }

    fn find(&self, kind: &'static str, text: String) {
        self.note(&format!("{kind}: {text}"));
        self.findings
            .borrow_mut()
            .entry(kind)
            .or_default()
            .push(text);
    }
}

/// An order may run again only as a later attempt of the same job.
fn doubled(ledger: &str) -> Vec<String> {
    let mut last = BTreeMap::new();
    let is_double = |line: &&str| {
        let mut words = line.split(' ').map(str::to_owned);
        let order = words.next();
        let job = words.next();
        let attempt = words.next().and_then(|word| word.parse::<u32>().ok());
        let before = last.insert(order, (job.clone(), attempt));
        before.is_some_and(|before| before.0 != job || before.1 >= attempt)
    };
    ledger
        .lines()
        .filter(is_double)
        .map(|line| format!("order {line} had run before"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_later_attempt_may_repeat() {
        assert!(doubled("1\n2 a 1\n3\n2 a 2\n").is_empty());
        for ledger in ["1\n2\n1\n", "1 a 1\n1 a 1\n", "1 a 1\n1 b 2\n"] {
            assert_eq!(doubled(ledger).len(), 1, "{ledger}");
        }
    }

    #[test]
    fn outcomes_are_reported_by_kind() {
        let folder = tempfile::tempdir().unwrap();
        let mut result = Map::new();
        let account = Account::create(folder.path()).unwrap();
        account.record("sql", 1, &same("the sum", &json!(3), 3));
        account.record("sql", 2, &same("the sum", &json!(4), 3));
        account.record("sql", 3, &Err(Failure::Lost("404".to_owned())));
        fs::write(&account.ledger, "1\n1\n").unwrap();
        account.report(&mut result).unwrap();
        let expected = json!({
            "checked": {"sql": 1},
            "wrong": ["sql, order 2: the sum is 4, not 3"],
            "lost": ["sql, order 3: 404"],
            "doubled": ["order 1 had run before"],
            "unknown": [],
        });
        assert_eq!(Value::from(result), expected);
    }
}
