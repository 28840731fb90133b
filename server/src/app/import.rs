//! `doyen import`: opens the stores that the import writes to.

use super::in_runtime;
use super::stores::Stores;
use crate::admin::import;
use crate::admin::import::{Report, Request};
use doyen_config::Settings;
use doyen_support::exit::Failure;
use std::process::ExitCode;

/// Runs an import; `finish` shows its report and chooses the exit code.
pub(crate) fn import(
    settings: &Settings,
    request: Request,
    finish: impl FnOnce(&Report) -> u8,
) -> ExitCode {
    in_runtime(async {
        let data_dir = std::fs::canonicalize(&settings.data_dir);
        let data_dir = data_dir.unwrap_or_else(|_| settings.data_dir.clone());
        let stores = Stores::open_unprobed(settings, &data_dir)?;
        let report = import::run(request, stores.metadata, stores.binaries).await;
        Ok(finish(&report.map_err(Failure::failed)?))
    })
}
