//! Why contexts have ended: in words, and for the earlier contexts of a name.

use super::VisibleContext;
use crate::{Error, Service};
use doyen_auth::caller::Caller;
use doyen_auth::{ANONYMOUS, Permission};
use doyen_core::identity::ContextId;
use doyen_core::jobs::end_cause::EndCause;
use doyen_core::records::context::{ContextRecord, NameRecord};
use doyen_core::store::transaction::Query;
use doyen_stores::records::record;
use doyen_support::terminal;
use std::time::Duration;

/// This many earlier contexts of a name are read, one after the other.
const EARLIER_MAX: usize = 10;
const CAUSE_CHARACTERS_MAX: usize = 200;

/// The cause of a context's end as one line; `None` if it has not ended.
pub fn describe_end(context: &ContextRecord) -> Option<String> {
    let user = stopped_by(context).map(|user| format!(" by {user}"));
    let by = user.unwrap_or_else(|| " on request".to_owned());
    let error = context.error.as_ref().map(|error| error.message.as_str());
    let error = error.unwrap_or("its driver ended without reporting a cause");
    let error = terminal::headline(error, CAUSE_CHARACTERS_MAX);
    Some(match EndCause::of(context)? {
        EndCause::Deleted => format!("It was stopped{by}"),
        EndCause::Forced => format!("It was stopped{by} with force"),
        EndCause::Reset => format!("It was stopped in a reset of all contexts{by}"),
        EndCause::Livy => "Its Livy session or batch ended".to_owned(),
        EndCause::AdHoc => "It was ad hoc, and had no job left".to_owned(),
        EndCause::IdleTimeout(limit) => {
            format!(
                "It was idle for {} (doyen.idle-timeout)",
                describe_duration(limit)
            )
        }
        EndCause::MaxAge(limit) => {
            format!(
                "It reached its maximum age of {} (doyen.max-age)",
                describe_duration(limit)
            )
        }
        EndCause::StartFailed => format!("It failed to start: {error}"),
        EndCause::Failed => format!("It failed: {error}"),
        EndCause::Unknown => "It was stopped; the cause was not recorded".to_owned(),
    })
}

/// Who asked for a context's stop, on a site with logins.
pub fn stopped_by(context: &ContextRecord) -> Option<String> {
    context.stop()?.user.filter(|user| user != ANONYMOUS)
}

/// A duration in the largest unit that divides it.
fn describe_duration(duration: Duration) -> String {
    let millis = duration.as_millis();
    let units = [(3_600_000, "h"), (60_000, "min"), (1_000, "s")];
    let unit = units
        .into_iter()
        .find(|(size, _)| millis.is_multiple_of(*size));
    let (size, name) = unit.unwrap_or((1, "ms"));
    format!("{} {name}", millis / size)
}

/// The contexts that had this context's name before and that the caller may see, newest first.
pub async fn earlier(
    service: &Service,
    caller: &Caller,
    context: &ContextRecord,
) -> Result<Vec<VisibleContext>, Error> {
    caller.require(Permission::ContextsRead)?;
    let newest = match context.state.is_final() {
        true => context.previous(),
        false => last_ended(service, &context.name).await?,
    };
    let mut earlier = back_from(service, caller, newest).await?;
    // The context itself may have ended since it was read.
    earlier.retain(|other| other.record.id != context.id);
    Ok(earlier)
}

pub(super) async fn last_ended(service: &Service, name: &str) -> Result<Option<ContextId>, Error> {
    let key = service.layout()?.last_context(name);
    let snapshot = service.read(Query::keys([key.clone()])).await?;
    Ok(record::<NameRecord>(&snapshot, &key, "a context's name").map(|last| last.value.context))
}

/// An ended context and those that had its name before, as far as the caller may see them.
pub(super) async fn back_from(
    service: &Service,
    caller: &Caller,
    mut next: Option<ContextId>,
) -> Result<Vec<VisibleContext>, Error> {
    let layout = service.layout()?;
    let mut earlier: Vec<ContextRecord> = Vec::new();
    while earlier.len() < EARLIER_MAX
        && let Some(id) = next.take()
    {
        let key = layout.ended(&id);
        let snapshot = service.read(Query::keys([key.clone()])).await?;
        if let Some(context) = record::<ContextRecord>(&snapshot, &key, "a context") {
            next = context.value.previous();
            earlier.push(context.value);
        }
    }
    VisibleContext::of_ended(service, caller, earlier).await
}
