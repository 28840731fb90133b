//! Who may write a field of a record that servers and a driver share (rule V3). Servers always may.

use crate::records::job::Payload;

/// Whether a driver's write ends a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JobStage {
    /// The job stays live, or the record is no job.
    Continues,
    Ends,
}

/// The rule for a field of type `T`. For an extension, `T` is its JSON value in an `Option`.
pub(super) trait Writer<T> {
    fn driver_may_write(old: &T, new: &T, stage: JobStage) -> bool;
}

/// A driver never changes it.
pub(super) struct Server;
/// A driver may write any value.
pub(super) struct Driver;
/// A driver may set it while it is false or absent.
pub(super) struct DriverOnce;
/// A driver may write any value when it ends the job.
pub(super) struct DriverAtEnd;
/// A driver may replace it with `{}` when it ends the job, whose record might not fit otherwise (W6).
pub(super) struct DriverEmptiesAtEnd;

impl<T> Writer<T> for Server {
    fn driver_may_write(_: &T, _: &T, _: JobStage) -> bool {
        false
    }
}

impl<T> Writer<T> for Driver {
    fn driver_may_write(_: &T, _: &T, _: JobStage) -> bool {
        true
    }
}

impl Writer<bool> for DriverOnce {
    fn driver_may_write(old: &bool, _: &bool, _: JobStage) -> bool {
        !old
    }
}

impl<T> Writer<Option<T>> for DriverOnce {
    fn driver_may_write(old: &Option<T>, _: &Option<T>, _: JobStage) -> bool {
        old.is_none()
    }
}

impl<T> Writer<T> for DriverAtEnd {
    fn driver_may_write(_: &T, _: &T, stage: JobStage) -> bool {
        stage == JobStage::Ends
    }
}

impl Writer<Payload> for DriverEmptiesAtEnd {
    fn driver_may_write(_: &Payload, new: &Payload, stage: JobStage) -> bool {
        stage == JobStage::Ends && matches!(new, Payload::Inline(text) if text == "{}")
    }
}
