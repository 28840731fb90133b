//! The table of budgets, and the routes that it must have.

use crate::console::{PAGES, sign_on};
use crate::rest::routes::ROUTES;
use crate::spark_ui::link;
use std::fmt;
use std::fs::{self, File};

const FIXTURE: &str = "src/tests/budgets/budgets.md";

#[derive(Clone, Copy, Default)]
pub(super) struct Counts {
    pub(super) operations: usize,
    pub(super) records: usize,
    pub(super) round_trips: usize,
}

impl Counts {
    /// Whether they are within a cell's budget. One that is twice too high would catch nothing.
    fn fit(self, cell: &str) -> bool {
        let mut budgets = cell.split(" / ").map(str::parse::<usize>);
        [self.operations, self.records, self.round_trips].into_iter().all(|count| {
            matches!(budgets.next(), Some(Ok(budget)) if (budget / 2..=budget).contains(&count))
        })
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} / {} / {}",
            self.operations, self.records, self.round_trips
        )
    }
}

pub(super) struct Measurement {
    pub(super) row: String,
    pub(super) counts: Counts,
    pub(super) trace: Vec<String>,
}

/// The method and the path of every route.
pub(super) fn routes() -> impl Iterator<Item = (&'static str, &'static str)> {
    let api = ROUTES
        .iter()
        .map(|route| (route.method.as_str(), route.path));
    let pages = PAGES
        .iter()
        .flat_map(|page| page.paths)
        .map(|path| ("GET", *path));
    api.chain(pages)
        .chain(sign_on::ROUTES.map(|(method, path, _)| (method, path)))
        .chain([("GET", link::PATH)])
}

/// Holds the measurements to one column of the table. With `UPDATE_BOOK`, writes them there.
pub(super) fn check(column: usize, measurements: &[Measurement]) {
    let file = File::open(FIXTURE).unwrap();
    file.lock().unwrap();
    let mut table = fs::read_to_string(FIXTURE).unwrap();
    if std::env::var_os("UPDATE_BOOK").is_some() {
        table = updated(&table, column, measurements);
        fs::write(FIXTURE, &table).unwrap();
    }
    let mut rows: Vec<_> = lines(&table).map(cells).collect();
    let mut problems = Vec::new();
    for (method, path) in routes() {
        if !rows
            .iter()
            .any(|cells| cells[0] == format!("`{method} {path}`"))
        {
            problems.push(format!(
                "{method} {path} has no budget: add it to requests.txt"
            ));
        }
    }
    for Measurement { row, counts, trace } in measurements {
        let position = rows.iter().position(|cells| cells[0] == row);
        let budget = position.map_or("none", |position| rows.remove(position)[column]);
        if !counts.fit(budget) {
            let trace = trace.join("\n    ");
            problems.push(format!(
                "{row} takes {counts}; its budget is {budget}\n    {trace}"
            ));
        }
    }
    problems.extend(
        rows.iter()
            .map(|cells| format!("{} is not measured", cells[0])),
    );
    assert!(
        problems.is_empty(),
        "{}\nIf this is intended, run the test with UPDATE_BOOK=1.",
        problems.join("\n")
    );
}

fn lines(table: &str) -> impl Iterator<Item = &str> {
    table.lines().filter(|line| line.starts_with('|')).skip(2)
}

fn cells(line: &str) -> Vec<&str> {
    line.trim_matches('|').split('|').map(str::trim).collect()
}

fn updated(table: &str, column: usize, measurements: &[Measurement]) -> String {
    let line = |Measurement { row, counts, .. }: &Measurement| {
        let counts = counts.to_string();
        let old = lines(table).map(cells).find(|cells| cells[0] == row);
        let mut cells = old.unwrap_or_else(|| vec![row, "", "", ""]);
        cells[column] = &counts;
        format!("| {} |", cells.join(" | "))
    };
    let old: Vec<_> = lines(table).collect();
    let new: Vec<_> = measurements.iter().map(line).collect();
    table.replace(&old.join("\n"), &new.join("\n"))
}
