//! Submits a job to its caller's personal context.

use super::submit::{self, Receipt, Submission, Target};
use crate::contexts::personal;
use crate::limits::deadline;
use crate::{Error, Service, idempotency};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use tokio::time::Instant;

/// A context can reach its idle timeout just when the job arrives. The next one is new.
const TRIES: usize = 3;

/// Ignores the job's own `context`.
pub async fn submit(
    service: &Service,
    caller: &Caller,
    job: Submission<'_>,
) -> Result<Receipt, Error> {
    caller.require(Permission::JobsStart)?;
    service.check_ready()?;
    let name = personal::name(caller);
    let began = Instant::now();
    for _ in 0..TRIES {
        let started = deadline::after_further_wait(began.elapsed(), start(service, caller, &job));
        Box::pin(started).await?;
        let copy = Submission {
            config: job.config.clone(),
            memory: None,
            context: Target::Context(&name),
            key: job.key.clone(),
            callback: job.callback.clone(),
            ..job
        };
        let submitted = Box::pin(submit::submit(service, caller, copy));
        match deadline::after_further_wait(began.elapsed(), submitted).await {
            Ok(Receipt {
                outcome: Err(error),
                ..
            })
            | Err(error)
                if has_just_ended(&error) => {}
            other => return other,
        }
    }
    Err(Error::ContextUnavailable(format!(
        "context {name} has ended before it took the job; submit it again"
    )))
}

/// A repeat finds the job of its key, and needs no context.
async fn start(service: &Service, caller: &Caller, job: &Submission<'_>) -> Result<(), Error> {
    let last = personal::last(service, caller).await?;
    let is_done = match (last, &job.key) {
        (Some(context), _) if personal::takes_work(context.state) => true,
        (_, Some(key)) => idempotency::is_known(service, key).await?,
        (_, None) => false,
    };
    match is_done {
        true => Ok(()),
        false => personal::ensure(service, caller).await,
    }
}

/// The job was not stored.
const fn has_just_ended(error: &Error) -> bool {
    matches!(error, Error::ContextStopping | Error::NotFound(_))
}
