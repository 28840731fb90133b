//! How much memory this process may use.

use procfs::{Current, Meminfo};
use rustix::process::{Resource, getrlimit};
use std::fs::read_to_string;
use std::path::Path;

/// The lowest of the machine's memory, the limits of the cgroup, and half of `ulimit -d` and `-v`:
/// those two also count stacks and reserves that are never touched.
pub fn bytes() -> Option<u64> {
    let rlimits = [Resource::Data, Resource::As].map(|resource| getrlimit(resource).current);
    let groups = read_to_string("/proc/self/cgroup").unwrap_or_default();
    rlimits
        .into_iter()
        .flatten()
        .map(|limit| limit / 2)
        .chain(of_cgroups(&groups, Path::new("/sys/fs/cgroup")))
        .chain(Meminfo::current().ok().map(|machine| machine.mem_total))
        .min()
}

/// The limits of parents apply too, and a container may have its own group mounted as the root.
fn of_cgroups(groups: &str, mount: &Path) -> Option<u64> {
    let limit = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        let file = match controllers {
            "" => "memory.max",
            "memory" => "memory.limit_in_bytes",
            _ => return None,
        };
        let read = |group: &Path| {
            let text = read_to_string(mount.join(controllers).join(group).join(file));
            text.ok()?.trim().parse::<u64>().ok()
        };
        Path::new(group).ancestors().filter_map(read).min()
    };
    groups.lines().filter_map(limit).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In both versions of cgroups, including the limits of parents.
    #[test]
    fn lowest_cgroup_limit_counts() {
        let mount = tempfile::tempdir().unwrap();
        for (file, limit) in [
            ("pod/memory.max", "500\n"),
            ("pod/server/memory.max", "max\n"),
            ("memory/memory.limit_in_bytes", "700\n"),
        ] {
            let file = mount.path().join(file);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, limit).unwrap();
        }
        let limit = |groups| of_cgroups(groups, mount.path());
        assert_eq!(limit("0::/pod/server\n"), Some(500));
        assert_eq!(limit("4:memory:/docker/1\n1:cpu:/pod\n0::/\n"), Some(700));
        assert_eq!(limit("0::/other\n"), None);
    }
}
