//! A server as a container engine runs it: in PID, UTS and mount namespaces of its own, with the
//! entry point and variables of the image. It shares the kernel, and so the boot id, with the others.

use crate::hosts::Host;
use crate::procfs;
use crate::program::root;
use crate::running::Fault;
use crate::services::debian::tool;
use anyhow::{Context, Result, bail};
use std::fs;
use std::path::Path;
use std::process::Command;

const DOCKERFILE: &str = "docs/deploy/Dockerfile";
/// Names the container, mounts its volume and becomes the entry point.
const ENTER: &str = "echo \"$0\" >/proc/sys/kernel/hostname && mount --bind \"$1\" \"$2\" && shift 2 && exec \"$@\"";

/// Runs `program` in a new container called `name`, which has `volume` at `mount_point`.
pub(super) fn command(
    host: &Host,
    name: &str,
    (volume, mount_point): (&Path, &Path),
    program: &Path,
) -> Result<Command> {
    fs::create_dir_all(volume)?;
    fs::create_dir_all(mount_point)?;
    let dockerfile = fs::read_to_string(root().join(DOCKERFILE))?;
    let instructions = |word| dockerfile.lines().filter_map(move |l| l.strip_prefix(word));
    let entry_point = instructions("ENTRYPOINT ").next_back().unwrap_or_default();
    let entry_point: Vec<String> = serde_json::from_str(entry_point)?;
    let [init, arguments @ ..] = entry_point.as_slice() else {
        bail!("{DOCKERFILE} has no entry point");
    };
    let init = tool(init, init, &mut |_| ())?;
    let variables = instructions("ENV ").filter(|variable| variable.starts_with("DOYEN_"));
    let mut command = host.command(Path::new("unshare"));
    command
        .args(["--pid", "--uts", "--mount", "--mount-proc", "--kill-child"])
        .args(["sh", "-c", ENTER, name])
        .args([volume, mount_point, init.program()])
        .args(arguments)
        .arg(program)
        .envs(variables.filter_map(|variable| variable.split_once('=')));
    Ok(command)
}

/// Which process a signal goes to, given the pid of `unshare`. An engine stops and kills a container
/// through its first process; a pause is of the server alone.
pub(super) fn receiver(unshare: u32, fault: Fault) -> Result<u32> {
    let first = oldest_child(unshare)?;
    match fault {
        Fault::Kill | Fault::Terminate => Ok(first),
        Fault::Stop | Fault::Continue => oldest_child(first),
    }
}

fn oldest_child(parent: u32) -> Result<u32> {
    let children = procfs::process(parent)?.task_main_thread();
    let children = children.and_then(|thread| thread.children());
    let oldest = children?.first().copied();
    oldest.with_context(|| format!("process {parent} has no child"))
}
