//! How a simulated server names a result that it moves to the binary store (rule O7).

use doyen_core::jobs::budget::movable;
use doyen_core::records::job::{JobRecord, Payload};

/// Replaces a large result by an object, and returns that object's name.
pub(crate) fn move_result(job: &mut JobRecord) -> Option<String> {
    movable(job.result.as_ref()?)?;
    let name = format!("{:064x}-result-{}", 0, job.id);
    job.result = Some(Payload::Object(name.clone()));
    Some(name)
}

/// Whether `after` has the result of `before`, in the binary store.
pub(crate) fn is_moved(before: &JobRecord, after: &JobRecord) -> bool {
    move_result(&mut before.clone()).is_some_and(|name| after.result == Some(Payload::Object(name)))
}
