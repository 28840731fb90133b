//! Checks the configuration itself, this server's place in the seed list, and its strategy.

use crate::admin::finding::Finding;
use doyen_config::ConfigArgs;
use doyen_config::{Configuration, Input, Scope};
use std::collections::BTreeMap;

const MASTERS: &str = "spark.jobserver.ha.masters";

/// Gives settings only if they are valid: a wrong value is replaced by its default, which may
/// name an address that is not this site's.
pub(super) fn check(args: &ConfigArgs) -> (Option<Configuration>, Vec<Finding>) {
    let input = Input::File(args.config.as_deref());
    let (read, report) = Configuration::inspect(input, &args.set, BTreeMap::new(), Scope::Server);
    let remedy = "correct the configuration; `doyen config check` shows where each value is set";
    let errors = report.errors.iter().map(|problem| {
        let is_of_seeds = problem.key.as_deref() == Some(MASTERS);
        Finding::failed(
            if is_of_seeds { "seeds" } else { "config" },
            problem,
            remedy,
        )
    });
    let warnings = report.warnings().into_iter();
    let warnings = warnings.map(|text| {
        // A note is about a valid setting, which a site may need.
        let remedy = match report.notes.contains(&text) {
            true => "do as the warning says, unless you accept this",
            false => "correct or remove it",
        };
        Finding::warning("config", text, remedy)
    });
    let mut findings: Vec<Finding> = errors.chain(warnings).collect();
    let read = read.filter(|_| report.errors.is_empty());
    if let Some(read) = &read {
        let cluster = &read.cluster.member;
        let evidence = match &args.config {
            Some(file) => format!("{} is valid", file.display()),
            None => "no file is given, so the defaults apply".to_owned(),
        };
        findings.insert(0, Finding::ok("config", evidence));
        let own = &cluster.address;
        let count = cluster.seeds.len();
        let place = cluster.seeds.iter().take_while(|seed| *seed != own).count() + 1;
        let evidence = format!("this server, {own}, is seed node {place} of {count}");
        findings.push(Finding::ok("seeds", evidence));
        let evidence = format!(
            "partitions are resolved by {}",
            read.cluster.core.strategy()
        );
        findings.push(Finding::ok("strategy", evidence));
    }
    (read, findings)
}
