//! Distinguishes failures of this host from users' errors (rule E10).
//!
//! Only the result of a system call of Doyen's own counts, never a text or an exit code of users' code.
//! An error's stack holds users' output, so inside the engine the fault is a tag on its class.
//! `publish` moves it to the stack, where core reads it.

use crate::request_settings::RequestSettings;
use doyen_core::input::EffectReport;
use doyen_core::records::host_fault::HostFault;
use doyen_core::records::job::{JobError, JobRefusal};
use doyen_support::errors::{has_cause, named, os_error};
use rustix::fs::StatVfsMountFlags;
use rustix::io::Errno;
use serde::{Deserialize, Deserializer};
use std::error::Error;
use std::io::{self, ErrorKind, Write};
use std::path::Path;

/// A disk with less free space counts as full.
const ROOM_MIN: u64 = 4 * 1024 * 1024;
/// After a write has failed, a disk also counts as full if it has less free space than both this
/// and a twentieth of its size.
const AMPLE_ROOM: u64 = 1024 * 1024 * 1024;

/// The error with this cause, or with none.
pub(crate) fn tagged(fault: Option<HostFault>, mut error: JobError) -> JobError {
    take_tag(&mut error);
    if let Some(fault) = fault {
        error.error_class = fault.tag(&error.error_class);
    }
    error
}

pub(crate) fn tag_of(error: &JobError) -> Option<HostFault> {
    HostFault::untag(&error.error_class).map(|(fault, _)| fault)
}

fn take_tag(error: &mut JobError) -> Option<HostFault> {
    let fault = tag_of(error);
    while let Some((_, class)) = HostFault::untag(&error.error_class) {
        error.error_class.truncate(class.len());
    }
    fault
}

/// Every report of an error passes this on its way to core. `folder` is the driver's.
pub(crate) fn publish(mut report: EffectReport, folder: &Path) -> EffectReport {
    if let EffectReport::EngineEnded {
        error: Some(error), ..
    }
    | EffectReport::JobFailed { error, .. }
    | EffectReport::JobExited { error, .. }
    | EffectReport::JobRefused {
        refusal: JobRefusal::LoadingFailed { error } | JobRefusal::ValidationFailed { error },
        ..
    } = &mut report
    {
        HostFault::unmark(error);
        let fault = match take_tag(error) {
            Some(HostFault::DiskFull) if !is_nearly_full(folder) => HostFault::NoRoom,
            Some(fault) => fault,
            None => return report,
        };
        *error = fault.mark(std::mem::take(error));
    }
    report
}

fn is_nearly_full(folder: &Path) -> bool {
    check_room(folder).is_err()
        || rustix::fs::statvfs(folder).is_ok_and(|disk| {
            disk.f_bavail < disk.f_blocks / 20
                && disk.f_bavail.saturating_mul(disk.f_frsize) < AMPLE_ROOM
        })
}

/// The disk fault that keeps drivers from writing into this folder, if any.
#[must_use]
pub fn of_disk(folder: &Path) -> Option<HostFault> {
    let fault = of(&check_room(folder).err()?)?;
    matches!(fault, HostFault::DiskFull | HostFault::DiskUnusable).then_some(fault)
}

/// A missing or forbidden file is no host fault, since a user may have named it.
pub(crate) fn of(error: &(dyn Error + 'static)) -> Option<HostFault> {
    // `tempfile` keeps only the kind.
    let has = |kind| has_cause(error, |cause: &io::Error| cause.kind() == kind);
    match os_error(error).map(Errno::from_raw_os_error) {
        Some(Errno::IO | Errno::STALE) => Some(HostFault::DiskUnusable),
        Some(Errno::AGAIN) => Some(HostFault::NoProcesses),
        Some(Errno::MFILE | Errno::NFILE) => Some(HostFault::NoDescriptors),
        Some(Errno::NOMEM) => Some(HostFault::NoMemory),
        _ if has(ErrorKind::StorageFull) || has(ErrorKind::QuotaExceeded) => {
            Some(HostFault::DiskFull)
        }
        _ => has(ErrorKind::ReadOnlyFilesystem).then_some(HostFault::DiskUnusable),
    }
}

/// The fault behind an error of a step that users cannot influence, such as a launch.
pub(crate) fn of_own_step(error: &io::Error) -> HostFault {
    of(error).unwrap_or(match error.kind() {
        ErrorKind::PermissionDenied | ErrorKind::NotADirectory => HostFault::DiskUnusable,
        _ => HostFault::NoDriver,
    })
}

/// An error of this class, tagged if its cause is the host's.
pub(crate) fn error_or(class: &str, message: String, cause: &(dyn Error + 'static)) -> JobError {
    tagged(of(cause), JobError::new(class, message))
}

/// The same for the copy of a file that a user has named by its URI. An unreadable source is not the
/// host's fault.
pub(crate) fn copy_error_or(
    class: &str,
    message: String,
    cause: &(dyn Error + 'static),
) -> JobError {
    tagged(of_copy(cause), JobError::new(class, message))
}

/// Ignores the errors that the source of a copy may have caused.
pub(crate) fn of_copy(error: &(dyn Error + 'static)) -> Option<HostFault> {
    match os_error(error).map(Errno::from_raw_os_error) {
        Some(Errno::IO | Errno::STALE | Errno::AGAIN) => None,
        _ => of(error),
    }
}

/// Reads an error that a child reports. Users' code chooses its class, so it is never the host's.
pub(crate) fn childs_error<'de, D: Deserializer<'de>>(field: D) -> Result<JobError, D::Error> {
    let mut error = JobError::deserialize(field)?;
    take_tag(&mut error);
    Ok(error)
}

/// The same for a refusal.
pub(crate) fn childs_refusal<'de, D: Deserializer<'de>>(field: D) -> Result<JobRefusal, D::Error> {
    let mut refusal = JobRefusal::deserialize(field)?;
    if let JobRefusal::LoadingFailed { error } | JobRefusal::ValidationFailed { error } =
        &mut refusal
    {
        take_tag(error);
    }
    Ok(refusal)
}

/// The error of a child that the keeper could not start.
pub(crate) fn of_keeper(class: &str, reason: &str) -> Option<JobError> {
    HostFault::untag(reason)
        .map(|(fault, message)| tagged(Some(fault), JobError::new(class, message)))
}

/// Checks that a new file of [`ROOM_MIN`] fits into a folder.
pub(crate) fn check_room(folder: &Path) -> io::Result<()> {
    // Root may use the reserved blocks. Some file systems state no size.
    let is_full = rustix::fs::statvfs(folder).is_ok_and(|disk| {
        let is_root = rustix::process::geteuid().is_root();
        let free = if is_root { disk.f_bfree } else { disk.f_bavail };
        disk.f_blocks > 0 && free.saturating_mul(disk.f_frsize) < ROOM_MIN
    });
    let written = match is_full {
        true => Err(Errno::NOSPC.into()),
        // Only a write shows a local quota, or a disk that has become read-only.
        false => tempfile::tempfile_in(folder).and_then(|mut file| file.write_all(&[1; 4096])),
    };
    written.map_err(|error| named(&error, "cannot write into", folder))
}

/// Whether the folder's disk is mounted with `noexec`.
#[must_use]
pub fn is_noexec(folder: &Path) -> bool {
    rustix::fs::statvfs(folder).is_ok_and(|disk| disk.f_flag.contains(StatVfsMountFlags::NOEXEC))
}

/// Checks that the programs of jobs can run from a folder.
pub(crate) fn check_executable(class: &str, folder: &Path) -> Result<(), JobError> {
    if is_noexec(folder) {
        let error = JobError::new(class, "doyen.data-dir is mounted with noexec");
        return Err(tagged(Some(HostFault::NoExec), error));
    }
    Ok(())
}

/// Tests the host after an engine has failed to start: a JVM or a compiler gives its cause only as
/// text. It needs no other thread, since the host may be out of threads.
pub(crate) fn diagnose(error: JobError, folder: &Path) -> JobError {
    let start_thread = || std::thread::Builder::new().spawn(|| ()).map(drop);
    let tested = check_room(folder).and_then(|()| start_thread());
    match tested.err().and_then(|cause| of(&cause)) {
        fault @ Some(_) => tagged(fault, error),
        None => error,
    }
}

/// A missing Spark or Python is the user's error if the context does not use those of the server.
pub(crate) fn unless_chosen(
    mut error: JobError,
    context: &RequestSettings,
    server: Option<&RequestSettings>,
) -> JobError {
    if tag_of(&error) != Some(HostFault::NoSpark) {
        return error;
    }
    if context.chooses_programs(server.unwrap_or(&RequestSettings::default())) {
        take_tag(&mut error);
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_runtime::store::BinaryError;

    #[test]
    fn errno_is_found_through_wrappers() {
        for (errno, expected) in [
            (Errno::NOSPC, Some(HostFault::DiskFull)),
            (Errno::DQUOT, Some(HostFault::DiskFull)),
            (Errno::ROFS, Some(HostFault::DiskUnusable)),
            (Errno::IO, Some(HostFault::DiskUnusable)),
            (Errno::STALE, Some(HostFault::DiskUnusable)),
            (Errno::AGAIN, Some(HostFault::NoProcesses)),
            (Errno::MFILE, Some(HostFault::NoDescriptors)),
            (Errno::NFILE, Some(HostFault::NoDescriptors)),
            (Errno::NOMEM, Some(HostFault::NoMemory)),
            (Errno::NOENT, None),
            (Errno::ACCESS, None),
            (Errno::NOEXEC, None),
            (Errno::TOOBIG, None),
            (Errno::NAMETOOLONG, None),
        ] {
            let error = named(&errno.into(), "cannot use", Path::new("a"));
            assert_eq!(of(&io::Error::other(error.to_string())), None);
            let error = io::Error::other(BinaryError::Backend(error));
            let error = anyhow::Error::new(error).context("a step");
            assert_eq!(of(&*error), expected, "{errno}");
        }
    }

    #[test]
    fn exception_cannot_pose_as_fault() {
        let error = JobError::new(HostFault::DiskFull.tag("Mine"), "raised");
        let read = childs_error(serde_json::json!(error)).unwrap();
        assert_eq!(tag_of(&read), None);
        let refusal = childs_refusal(serde_json::json!(JobRefusal::LoadingFailed { error }));
        assert_eq!(refusal.unwrap(), JobRefusal::LoadingFailed { error: read });
    }

    /// A report has the plain class and no fault from users' output.
    #[test]
    fn report_ignores_faults_in_output() {
        for (fault, stack) in [
            (None, "out"),
            (Some(HostFault::NoMemory), "out\nhost fault: no-memory"),
        ] {
            let error = |stack| JobError {
                stack,
                ..JobError::new("doyen.EngineFailed", "why")
            };
            let report = |error| EffectReport::EngineEnded {
                orderly: false,
                error: Some(error),
            };
            let found = tagged(fault, error(HostFault::DiskFull.tag("out")));
            assert_eq!(
                publish(report(found), Path::new("")),
                report(error(stack.to_owned()))
            );
        }
    }

    #[test]
    fn users_spark_is_no_host_fault() {
        let server = RequestSettings::of_operator(r#"{"spark":{"home":"/opt/spark"}}"#).unwrap();
        for (context, is_hosts) in [
            (r#"{"spark.home":"/opt/spark","num-cpu-cores":2}"#, true),
            (r#"{"spark":{"home":"/mine"}}"#, false),
            (r#"{"python":{"executable":"mine"}}"#, false),
            (r#"{"python":{"paths":["/mine"]}}"#, false),
            (r#"{"spark.pyspark.driver.python":"mine"}"#, false),
        ] {
            let settings = RequestSettings::of_operator(context).unwrap();
            let error = tagged(Some(HostFault::NoSpark), JobError::default());
            let error = unless_chosen(error, &settings, Some(&server));
            assert_eq!(tag_of(&error).is_some(), is_hosts, "{context}");
        }
    }
}
