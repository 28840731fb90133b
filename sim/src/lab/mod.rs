//! Experiments on the [availability](crate::availability) of a cluster.
//!
//! A [`variant`] runs a schedule. A [`comparison`] sums up the measures over many [`scenarios`]; an
//! [`exploration`] classifies them for every reachability [`graph`], and [`second_faults`] for every
//! partition that another fault follows.

pub(crate) mod chart;
pub(crate) mod comparison;
pub(crate) mod exploration;
pub(crate) mod graph;
pub(crate) mod scenarios;
pub(crate) mod second_faults;
mod statistics;
pub(crate) mod variant;

use comfy_table::{Table, presets};

/// A table in Markdown, which reads well in a terminal and can be pasted into a page.
fn table(header: Vec<String>, rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN);
    table.set_header(header).add_rows(rows);
    table.to_string()
}
