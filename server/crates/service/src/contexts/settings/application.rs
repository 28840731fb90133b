//! The settings of a context in which one application starts Spark itself.

use super::{FACTORY, Layer};
use crate::Error;
use doyen_config::context_settings::restart;
use doyen_jobs::application::ENGINE;

/// Refuses what the client asked for in vain, and names the engine. A restart policy of the server's
/// file does not apply: an application never runs twice.
pub(super) fn adapt(asked: &Layer, settings: &mut Layer) -> Result<(), Error> {
    let names = ["doyen.engine", FACTORY];
    if let Some(name) = names.iter().find(|name| asked.get(name).is_some()) {
        return Err(Error::Invalid(format!(
            "an application starts Spark itself: leave out the setting {name}"
        )));
    }
    let policy = restart::resolve(&asked.flat(), &asked.flat());
    if policy
        .map_err(|error| Error::Invalid(error.to_string()))?
        .is_some()
    {
        return Err(Error::Invalid(
            "an application in a context of its own never runs twice: leave out \
                    spark.driver.supervise and doyen.restart.policy, or run it in a context that \
                    has a restart policy"
                .to_owned(),
        ));
    }
    settings.set("doyen.engine", ENGINE.into());
    Ok(())
}
