//! The service's part of supervised applications. Drivers decide on their restarts (rule J8).

use super::application::Place;
use crate::contexts::{self, settings};
use crate::{Error, GatewayRequest, Service};
use doyen_config::context_settings::restart;
use doyen_core::records::call::DeletionMode;
use doyen_core::records::context::{ContextRecord, ContextState};
use doyen_core::records::job::{INLINE_BYTES_MAX, JobRecord};
use doyen_core::records::restart::RestartPolicy;
use std::collections::BTreeMap;

/// The policy that an application's settings select. If there is one, they lose its keys.
pub(super) fn take_policy(
    service: &Service,
    place: &Place,
    conf: &mut BTreeMap<String, String>,
) -> Result<Option<RestartPolicy>, Error> {
    let policy = match place {
        Place::Own { settings, .. } => RestartPolicy::of(settings),
        Place::Shared { .. } => settings::application::shared_policy(service, conf)?,
    };
    conf.retain(|name, _| policy.is_none() || !restart::reads(name));
    Ok(policy)
}

/// A driver finds the policy only in a configuration that lies in the job's record.
pub(super) fn check_size(config: &str) -> Result<(), Error> {
    if config.len() > INLINE_BYTES_MAX {
        return Err(Error::Invalid(format!(
            "the arguments, variables, file names and settings of a supervised application may \
             have {INLINE_BYTES_MAX} bytes, and these have {}: pass data in a file",
            config.len()
        )));
    }
    Ok(())
}

/// Whether a job is supervised, but its context is not known to restart.
pub async fn ends_with_its_jvm(service: &Service, job: &JobRecord) -> bool {
    job.supervision().is_some()
        && context_of(service, job)
            .await
            .is_none_or(|context| context.restart_policy().is_none())
}

/// Deletes the own context of a killed application while that has no driver to carry out the kill.
/// This only saves time: if it fails, the next driver ends the job without starting it.
pub(super) async fn hasten_kill(service: &Service, user: &str, job: &JobRecord) {
    if job.supervision().is_some()
        && let Some(context) = context_of(service, job).await
        && context.state == ContextState::Restarting
        && context.is_of_supervised_application()
    {
        let call = contexts::deletion(service, user, &context.name, DeletionMode::Graceful);
        let request = GatewayRequest::DeleteContext {
            call,
            pin: Some(context.id),
        };
        service.gateway.send(request).await;
    }
}

async fn context_of(service: &Service, job: &JobRecord) -> Option<ContextRecord> {
    contexts::lookup::read(service, &job.context)
        .await
        .ok()
        .flatten()
}
