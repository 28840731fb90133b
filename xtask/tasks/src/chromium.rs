//! Chromium and its driver, for the tests that look at pages: from Debian's packages.

use crate::say::Step;
use doyen_tests::browser::{self, CHROMEDRIVER, CHROMIUM};
use doyen_tests::services::debian::apt;
use doyen_tests::{Outcome, trouble};
use std::path::Path;

/// What it recommends is a desktop (printers, shares, notices): of that it needs a font only.
const INSTALL: [&str; 6] = [
    "install",
    "-y",
    "--no-install-recommends",
    "chromium",
    "chromium-driver",
    "fonts-liberation",
];

/// Installs the browser when it is not there and we may.
///
/// # Errors
/// It cannot be had; with the remedy.
pub(crate) fn install() -> Outcome<()> {
    let step = Step::begin("Chromium for the tests of pages");
    if browser::is_installed() {
        step.done("there already");
        return Ok(());
    }
    let outcome = if rustix::process::geteuid().is_root() {
        let here = Path::new(".");
        step.progress("apt-get install");
        apt(&["update"], here).and_then(|_| apt(&INSTALL, here))
    } else {
        Err(trouble("only root may install it"))
    };
    match outcome {
        Ok(_) if browser::is_installed() => {
            step.done("installed");
            Ok(())
        }
        outcome => {
            step.failed();
            let why = outcome.err().map_or_else(
                || "apt-get did not bring it".to_owned(),
                |error| error.to_string(),
            );
            Err(trouble(format!(
                "no {CHROMIUM} and {CHROMEDRIVER}: {why}; remedy: apt-get install chromium \
                 chromium-driver"
            )))
        }
    }
}
