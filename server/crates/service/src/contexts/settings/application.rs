//! The settings of an application: those of its own context, and its supervision.

use super::{FACTORY, Layer, merged};
use crate::{Error, Service};
use doyen_config::context_settings::{SettingError, restart};
use doyen_core::records::restart::RestartPolicy;
use doyen_jobs::application::ENGINE;
use std::collections::BTreeMap;

/// Refuses settings that would have no effect, and names the engine.
pub(super) fn adapt(requested: &Layer, settings: &mut Layer) -> Result<(), Error> {
    let names = ["doyen.engine", FACTORY];
    if let Some(name) = names.iter().find(|name| requested.get(name).is_some()) {
        return Err(Error::Invalid(format!(
            "an application starts Spark itself: leave out the setting {name}"
        )));
    }
    settings.set("doyen.engine", ENGINE.into());
    Ok(())
}

/// The server's file gives the limits, but only its own request makes an application run twice.
pub(super) fn policy(
    requested: &Layer,
    settings: &Layer,
) -> Result<Option<RestartPolicy>, SettingError> {
    let selected = restart::resolve(&requested.flat(), &requested.flat())?;
    Ok(selected.and(restart::resolve(&requested.flat(), &settings.flat())?))
}

/// The same for an application in a shared context, from its `conf`.
pub(crate) fn shared_policy(
    service: &Service,
    conf: &BTreeMap<String, String>,
) -> Result<Option<RestartPolicy>, Error> {
    let pairs = conf.iter().filter(|(name, _)| restart::reads(name));
    let requested = Layer::of_query(pairs.map(|(name, value)| (name.as_str(), value.as_str())))?;
    let settings = merged(&requested, &service.settings.context_defaults);
    policy(&requested, &settings).map_err(|error| Error::Invalid(error.to_string()))
}
