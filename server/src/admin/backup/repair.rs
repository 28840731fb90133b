//! Runs a repair from the command line.

use super::{Requests, Site};
use anyhow::{Result, anyhow};
use doyen_core::jobs::recovery::{Failure, Repair, RepairOptions, Repaired};

pub(crate) fn repair(site: &Site, options: &RepairOptions) -> Result<Repaired> {
    let requests = Requests::of(site);
    let repaired = site.run(Repair::repair(options.clone()), |request| {
        site.runtime.block_on(requests.perform(request))
    });
    repaired.map_err(|failure| match failure {
        Failure::Refused(why) => anyhow!(why),
        Failure::Interrupted(why) => anyhow!(
            "{why}\nUnless another repair finishes, no server serves the site. Remove the cause, and \
             run `doyen repair` again."
        ),
    })
}
