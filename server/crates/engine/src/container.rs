//! The container that this process runs in, if any (rule E3).
//!
//! All containers of a kernel read the same boot id, but each sees only the processes of its own
//! PID namespace. When a container's main process exits, the kernel kills the rest.

use super::lock::{DriverLock, LockState, probe};
use super::paths::make_private;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The kernel's `PROC_PID_INIT_INO`.
const INITIAL: PidNamespace = PidNamespace(0xEFFF_FFFC);
/// Stands between a boot id or host name and a namespace's number.
const SEPARATOR: &str = "/pid-namespace-";

/// A PID namespace of one boot. The kernel reuses a number only after its last process has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PidNamespace(u64);

impl PidNamespace {
    /// The namespace of this process.
    ///
    /// # Errors
    /// `/proc` is missing or shows another namespace, so that its pids are not ours.
    pub(super) fn own() -> io::Result<Self> {
        let shown = fs::read_link("/proc/self").unwrap_or_default();
        if shown != Path::new(&std::process::id().to_string()) {
            return Err(io::Error::other(
                "/proc does not show this process's PID namespace: mount it again there",
            ));
        }
        match fs::metadata("/proc/self/ns/pid") {
            Ok(namespace) => Ok(Self(namespace.ino())),
            // A kernel without PID namespaces.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(INITIAL),
            Err(error) => Err(error),
        }
    }

    pub(super) fn is_initial(self) -> bool {
        self == INITIAL
    }

    /// A boot id or host name as the `owner` record has it. Releases up to 0.2.0 ignore namespaces:
    /// they take a driver in a container for one on another machine, and so never prove it dead.
    pub(super) fn qualify(self, id: String) -> String {
        match self {
            INITIAL => id,
            Self(number) => format!("{id}{SEPARATOR}{number}"),
        }
    }

    /// The inverse of [`Self::qualify`].
    pub(super) fn split(qualified: &str) -> (&str, Self) {
        let parts = qualified.rsplit_once(SEPARATOR);
        let parsed = parts.and_then(|(id, number)| Some((id, Self(number.parse().ok()?))));
        parsed.unwrap_or((qualified, INITIAL))
    }

    /// The state of the lock that a server holds while it is this container's main process.
    pub(super) fn main_process_lock(self, data_dir: &Path) -> LockState {
        probe(&self.lock_file(data_dir))
    }

    fn lock_file(self, data_dir: &Path) -> PathBuf {
        data_dir.join("containers").join(self.0.to_string())
    }
}

/// Takes the lock of this server's container, if the server is its main process. Once that lock is
/// free, a server that gets the same volume knows that the container's drivers are gone.
///
/// # Errors
/// The data directory cannot be written.
pub fn lock_as_main_process(data_dir: &Path) -> io::Result<Option<DriverLock>> {
    let namespace = PidNamespace::own().ok().filter(|own| !own.is_initial());
    let command = |pid| fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let Some(namespace) = namespace.filter(|_| runs_only(&command("1"), &command("self"))) else {
        return Ok(None);
    };
    let file = namespace.lock_file(data_dir);
    file.parent().map_or(Ok(()), make_private)?;
    DriverLock::take(&file).map(Some)
}

/// Whether the first process is `command`, or a wrapper such as `tini -- COMMAND`.
fn runs_only(first: &[u8], command: &[u8]) -> bool {
    let wrapper = first.strip_suffix(command).filter(|_| !command.is_empty());
    wrapper.is_some_and(|wrapper| wrapper.is_empty() || wrapper.ends_with(b"\0"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_container_ids_name_namespaces() {
        assert_eq!(INITIAL.qualify("b".into()), "b");
        for namespace in [INITIAL, PidNamespace(4_026_532_345)] {
            let qualified = namespace.qualify("machine/name".into());
            assert_eq!(PidNamespace::split(&qualified), ("machine/name", namespace));
        }
    }

    /// A server under a service manager or a script is not the main process.
    #[test]
    fn main_process_detection() {
        for (first, expected) in [
            ("doyen\0server\0", true),
            ("tini\0--\0doyen\0server\0", true),
            ("/sbin/init\0", false),
            ("sh\0-c\0doyen server; sleep 100\0", false),
            ("my-doyen\0server\0", false),
        ] {
            let found = runs_only(first.as_bytes(), b"doyen\0server\0");
            assert_eq!(found, expected, "{first:?}");
        }
        assert!(!runs_only(b"", b""));
    }
}
