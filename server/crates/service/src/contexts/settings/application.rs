//! The settings of a context in which one application starts Spark itself.

use super::{FACTORY, Layer};
use doyen_config::context_settings::restart;
use doyen_jobs::application::ENGINE;

/// Refuses what the client asked for in vain, and names the engine. A restart policy of the server's
/// file does not apply: an application never runs twice.
pub(super) fn adapt(asked: &Layer, settings: &mut Layer) -> Result<(), String> {
    let names = ["doyen.engine", FACTORY];
    if let Some(name) = names.iter().find(|name| asked.get(name).is_some()) {
        return Err(format!(
            "an application starts Spark itself: leave out the setting {name}"
        ));
    }
    if restart::resolve(&asked.flat(), &asked.flat())?.is_some() {
        return Err(
            "an application in a context of its own never runs twice: leave out \
                    spark.driver.supervise and doyen.restart.policy, or run it in a context that \
                    has a restart policy"
                .to_owned(),
        );
    }
    settings.set("doyen.engine", ENGINE.into());
    Ok(())
}
