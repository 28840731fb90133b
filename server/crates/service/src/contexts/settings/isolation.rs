//! With `doyen.engine-user`: refuses the context settings that would run a client's code as root.

use super::Layer;
use crate::Error;
use doyen_core::jobs::application::is_cluster_mode;
use doyen_jobs::host_path::HostPath;

/// `requested` is what a client gave; `settings` is all of the context's, as JSON.
pub(super) fn check(requested: &Layer, settings: &str) -> Result<(), Error> {
    let names = HostPath::ALL.map(HostPath::key);
    if let Some(name) = names.iter().find(|name| requested.get(name).is_some()) {
        return Err(Error::Invalid(format!(
            "this server runs jobs as doyen.engine-user, so only its configuration may set {name}"
        )));
    }
    if is_cluster_mode(settings) {
        return Err(Error::Invalid(
            "this server runs jobs as doyen.engine-user, which cluster mode cannot do; \
                    use spark.submit.deployMode=client"
                .to_owned(),
        ));
    }
    Ok(())
}
