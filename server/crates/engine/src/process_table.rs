//! Reads the machine's process table from `/proc`: the identity of a process, its descendants, and
//! the processes with an attempt's mark (rules E3, E5).

use super::container::PidNamespace;
use super::environment::ATTEMPT;
use super::shared_scan::SharedScan;
use doyen_core::records::context::ProcessId;
use rustix::process::{WaitId, WaitIdOptions, waitid};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Read};
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The max number of bytes that are read of one process's environment.
const ENVIRONMENT_BYTES_MAX: usize = 1024 * 1024;
/// How often an empty environment is read, a millisecond apart.
const LOOKS_AT_ENVIRONMENT: u32 = 20;
/// How often a changing tree of processes is walked before the whole table is read instead.
const WALKS_MAX: usize = 8;
/// The kernel's flag `PF_KTHREAD`.
const KERNEL_THREAD: u64 = 0x0020_0000;

/// The machine's id and its host name: clones of one image may share the first.
#[must_use]
pub fn host_id() -> String {
    let machine = fs::read_to_string("/etc/machine-id").unwrap_or_default();
    format!(
        "{}/{}",
        machine.trim(),
        doyen_runtime::own_name::host_name()
    )
}

/// The id of this boot of the machine; empty if the kernel has none.
#[must_use]
pub fn boot_id() -> String {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    boot.trim().to_owned()
}

/// Whether this process runs in a container, where machine and boot id may be another host's.
#[must_use]
pub fn in_container() -> bool {
    Path::new("/.dockerenv").exists()
        || Path::new("/run/.containerenv").exists()
        || std::env::var_os("KUBERNETES_SERVICE_HOST").is_some()
}

/// This process, as the owner record names it.
///
/// # Errors
/// `/proc` is missing, or belongs to another PID namespace.
pub fn process_id_of_self() -> io::Result<ProcessId> {
    let namespace = PidNamespace::own()?;
    let pid = std::process::id();
    let start_time = start_time_of(pid).ok_or_else(|| {
        io::Error::other(format!(
            "/proc/{pid}/stat cannot be read: is /proc mounted?"
        ))
    })?;
    Ok(ProcessId {
        host: namespace.qualify(host_id()),
        boot: namespace.qualify(boot_id()),
        pid,
        start_time,
    })
}

/// One line of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its parent.
    pub parent: u32,
    /// Whether it has ended and only waits to be reaped.
    pub zombie: bool,
    /// Whether it is a thread of the kernel.
    pub kernel: bool,
    /// When it started, in clock ticks since boot.
    pub start_time: u64,
}

impl Entry {
    const fn is_without_program(self) -> bool {
        self.zombie || self.kernel
    }
}

/// The start time of a live process, in clock ticks since boot; `None` when there is none.
#[must_use]
pub fn start_time_of(pid: u32) -> Option<u64> {
    entry_of(pid)
        .filter(|entry| !entry.zombie)
        .map(|entry| entry.start_time)
}

fn entry_of(pid: u32) -> Option<Entry> {
    parse_stat(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

/// The name of a program may hold spaces and brackets, so fields count from the last bracket.
fn parse_stat(stat: &str) -> Option<Entry> {
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_ascii_whitespace().collect();
    Some(Entry {
        zombie: matches!(*fields.first()?, "Z" | "X"),
        parent: fields.get(1)?.parse().ok()?,
        kernel: fields.get(6)?.parse::<u64>().ok()? & KERNEL_THREAD != 0,
        start_time: fields.get(19)?.parse().ok()?,
    })
}

/// All processes that can be seen.
#[must_use]
pub fn all() -> BTreeMap<u32, Entry> {
    let Ok(entries) = fs::read_dir("/proc") else {
        return BTreeMap::new();
    };
    entries
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .filter_map(|pid| Some((pid, entry_of(pid)?)))
        .collect()
}

/// The live processes of a session, without its leader.
pub(super) fn session(leader: u32) -> BTreeSet<u32> {
    static SESSIONS: SharedScan<Vec<(u32, u32)>> = SharedScan::new();
    let sessions = SESSIONS.after(Instant::now(), || of_live_processes(session_of));
    let members = sessions
        .iter()
        .filter(|(pid, session)| *pid != leader && *session == leader);
    members.map(|(pid, _)| *pid).collect()
}

fn of_live_processes<T>(read: impl Fn(u32) -> Option<T>) -> Vec<(u32, T)> {
    let live = all()
        .into_iter()
        .filter(|(_, entry)| !entry.is_without_program());
    live.filter_map(|(pid, _)| Some((pid, read(pid)?)))
        .collect()
}

/// The pid of the leader of a process's session.
pub(super) fn session_of(pid: u32) -> Option<u32> {
    let process = procfs::process::Process::new(i32::try_from(pid).ok()?).ok()?;
    u32::try_from(process.stat().ok()?.session).ok()
}

/// The children of this process, including ended ones; `None` if the kernel does not list them.
///
/// Much cheaper than the whole table. The list is complete if this process reaps no child meanwhile.
pub fn own_children() -> Option<BTreeSet<u32>> {
    children_of(std::process::id())
}

/// Whether this process has a child, ended ones included. Reaps none.
pub(super) fn has_child(options: WaitIdOptions) -> bool {
    let options = options | WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    !matches!(waitid(WaitId::All, options), Err(rustix::io::Errno::CHILD))
}

/// `None` if the process is gone, or the kernel was built without `CONFIG_PROC_CHILDREN`.
pub(super) fn children_of(parent: u32) -> Option<BTreeSet<u32>> {
    let mut found = BTreeSet::new();
    for thread in fs::read_dir(format!("/proc/{parent}/task")).ok()? {
        let children = fs::read_to_string(thread.ok()?.path().join("children")).ok()?;
        for pid in children.split_ascii_whitespace() {
            found.insert(pid.parse().ok()?);
        }
    }
    Some(found)
}

/// The live descendants of a process, without the process itself.
#[must_use]
pub fn descendants_of(ancestor: u32) -> BTreeSet<u32> {
    descendants_in(&all(), ancestor)
}

/// The descendants of this subreaper, perhaps with ended ones. It reads the whole table only if the
/// kernel lists no children, or the tree keeps changing.
pub(super) fn own_descendants() -> BTreeSet<u32> {
    let own = std::process::id();
    stable_descendants(own, children_of).unwrap_or_else(|| descendants_of(own))
}

/// An exit during a walk moves children to a list that was read already, and can hide a sibling
/// (`proc_tid_children(5)`). So two complete walks in a row must agree.
fn stable_descendants(
    ancestor: u32,
    mut children_of: impl FnMut(u32) -> Option<BTreeSet<u32>>,
) -> Option<BTreeSet<u32>> {
    let mut walk = || {
        let mut found = BTreeSet::new();
        let mut parents = vec![ancestor];
        while let Some(parent) = parents.pop() {
            let children = children_of(parent)?.into_iter();
            parents.extend(children.filter(|child| found.insert(*child)));
        }
        Some(found)
    };
    let mut previous = None;
    for _ in 0..WALKS_MAX {
        let found = walk();
        if found.is_some() && found == previous {
            return found;
        }
        previous = found;
    }
    None
}

fn descendants_in(table: &BTreeMap<u32, Entry>, ancestor: u32) -> BTreeSet<u32> {
    let mut found = BTreeSet::from([ancestor]);
    loop {
        let next = |(_, entry): &(&u32, &Entry)| found.contains(&entry.parent);
        let more: Vec<u32> = table
            .iter()
            .filter(next)
            .map(|(pid, _)| *pid)
            .filter(|pid| !found.contains(pid))
            .collect();
        if more.is_empty() {
            break;
        }
        found.extend(more);
    }
    found.remove(&ancestor);
    found.retain(|pid| table.get(pid).is_some_and(|entry| !entry.zombie));
    found
}

/// The value of an environment variable with which a process was started.
///
/// `None` also when it may not be read: a process of another user, without `CAP_SYS_PTRACE`.
#[must_use]
pub fn variable_of(pid: u32, name: &str) -> Option<String> {
    environment_of(pid)?
        .split(|byte| *byte == 0)
        .filter_map(|pair| std::str::from_utf8(pair).ok())
        .find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
        .map(str::to_owned)
}

/// The environment that a process was started with. It is empty for a moment during `exec`, and
/// trusting that would declare a live process dead.
fn environment_of(pid: u32) -> Option<Vec<u8>> {
    for _ in 0..LOOKS_AT_ENVIRONMENT {
        let mut bytes = vec![0; ENVIRONMENT_BYTES_MAX];
        let mut file = fs::File::open(format!("/proc/{pid}/environ")).ok()?;
        // One read, because after an `exec` between two reads the second would find nothing.
        let length = file.read(&mut bytes).unwrap_or(0);
        if length > 0 {
            bytes.truncate(length);
            return Some(bytes);
        }
        if entry_of(pid)?.is_without_program() {
            return None;
        }
        sleep(Duration::from_millis(1));
    }
    None
}

/// The live processes whose attempt mark satisfies `is_wanted`.
pub fn marked(is_wanted: impl Fn(&str) -> bool) -> BTreeSet<u32> {
    static MARKS: SharedScan<Vec<(u32, String)>> = SharedScan::new();
    let marks = MARKS.after(Instant::now(), || {
        of_live_processes(|pid| variable_of(pid, ATTEMPT))
    });
    let wanted = marks.iter().filter(|(_, mark)| is_wanted(mark));
    wanted.map(|(pid, _)| *pid).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn program_name_with_brackets() {
        let stat = "42 (a) b (c) S 7 42 42 0 -1 4194560 1 2 3 4 5 6 7 8 20 0 1 0 98765 11 12";
        let entry = Entry {
            parent: 7,
            zombie: false,
            kernel: false,
            start_time: 98_765,
        };
        assert_eq!(parse_stat(stat), Some(entry));
        assert_eq!(parse_stat("42 (cut"), None);
    }

    #[test]
    fn descendants_are_found_through_every_generation() {
        let entry = |parent, zombie| Entry {
            parent,
            zombie,
            kernel: false,
            start_time: 1,
        };
        let table = BTreeMap::from([
            (1, entry(0, false)),
            (9, entry(1, false)),
            (5, entry(9, false)),
            (3, entry(5, true)),
            (8, entry(3, false)),
            (4, entry(1, false)),
        ]);
        assert_eq!(descendants_in(&table, 9), BTreeSet::from([5, 8]));
    }

    #[test]
    fn adoption_during_a_walk() {
        // 2 exits just before its list is read, and its child 3 passes to 1.
        let mut has_exited = false;
        let children_of = |parent| {
            has_exited |= parent == 2;
            Some(match parent {
                1 if has_exited => BTreeSet::from([2, 3]),
                1 => BTreeSet::from([2]),
                3 => BTreeSet::from([4]),
                _ => BTreeSet::new(),
            })
        };
        assert_eq!(stable_descendants(1, children_of), Some([2, 3, 4].into()));
        let unreadable = |parent| (parent == 1).then(|| [2].into());
        assert_eq!(stable_descendants(1, unreadable), None);
    }

    #[test]
    fn children_are_listed_until_reaped() {
        let mut child = std::process::Command::new("true").spawn().unwrap();
        let known = |pid| own_children().is_none_or(|children| children.contains(&pid));
        assert!(known(child.id()));
        child.wait().unwrap();
        assert!(own_children().is_none_or(|children| !children.contains(&child.id())));
    }

    #[test]
    fn mark_survives_exec() {
        let again = "exec sh -c \"$0\" \"$0\"";
        let mark = format!("becomes-another-{}", std::process::id());
        let mut command = std::process::Command::new("sh");
        command.args(["-c", again, again]).env(ATTEMPT, &mark);
        let mut child = command.spawn().unwrap();
        let lost = (0..1_000).find(|_| variable_of(child.id(), ATTEMPT).as_ref() != Some(&mark));
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(lost, None);
    }

    #[test]
    fn this_process_is_in_the_table() {
        let me = process_id_of_self().unwrap();
        assert_eq!(start_time_of(me.pid), Some(me.start_time));
        assert!(!me.host.is_empty() && !me.boot.is_empty());
    }
}
