//! A slow cable. Not every kernel can delay packets, so they go through `wirefilter` of Debian's vde,
//! which keeps each for a while and lets later ones overtake it.
//!
//! ```text
//! host ── cable ── a bridge of its own ── tap ── vde_switch ── wirefilter ── tap ── the network's bridge
//! ```

use super::ip;
use crate::services::debian::{Tool, tool};
use anyhow::{Result, bail};
use std::path::Path;
use std::process::{Child, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// The switch makes its socket at once.
const SOON: Duration = Duration::from_secs(10);

/// The delay of packets in each direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delay {
    /// On average, in milliseconds.
    pub ms: u16,
    /// The maximum deviation in milliseconds. Packets that are closer together may overtake each
    /// other.
    pub jitter_ms: u16,
}

/// The detour of one host's cable; dropping it plugs the cable in again where it was.
#[derive(Debug)]
pub(super) struct Detour {
    cable: String,
    bridge: String,
    /// Both exit when their standard input closes, so they end with this process.
    programs: [Child; 2],
    _folder: TempDir,
}

impl Detour {
    /// Routes a cable to its bridge through the delay.
    ///
    /// # Errors
    /// vde cannot be installed, or the system gives no tap devices.
    pub(super) fn start(cable: &str, bridge: &str, delay: Delay) -> Result<Self> {
        let switch = tool("vde-switch", "vde_switch", &mut |_| ())?;
        let filter = tool("vde-wirefilter", "wirefilter", &mut |_| ())?;
        let [own, near, far] = links(cable);
        remove(cable);
        ip(&format!("link add {own} type bridge"))?;
        for (tap, master) in [(&near, own.as_str()), (&far, bridge)] {
            ip(&format!("tuntap add mode tap {tap}"))?;
            ip(&format!("link set {tap} master {master} up"))?;
        }
        ip(&format!("link set {own} up"))?;
        let folder = tempfile::Builder::new().prefix("doyen-vde-").tempdir()?;
        let socket = folder.path().join("switch");
        let name = socket.display();
        let switch = start(
            &switch,
            &["--hub", "--tap", &near, "--sock", &name.to_string()],
        )?;
        wait_for(&socket.join("ctl"))?;
        let plugs = format!("{name}:tap://{far}");
        let late = format!("{}+{}", delay.ms, delay.jitter_ms);
        let filter = start(&filter, &["-v", &plugs, "--nofifo", "--delay", &late])?;
        ip(&format!("link set {cable} master {own}"))?;
        Ok(Self {
            cable: cable.to_owned(),
            bridge: bridge.to_owned(),
            programs: [switch, filter],
            _folder: folder,
        })
    }
}

impl Drop for Detour {
    fn drop(&mut self) {
        // The host may be gone.
        let _ = ip(&format!("link set {} master {}", self.cable, self.bridge));
        for program in &mut self.programs {
            let _ = program.kill();
            let _ = program.wait();
        }
        remove(&self.cable);
    }
}

/// Removes what a detour of this cable made, also by a program that was killed.
pub(super) fn remove(cable: &str) {
    for link in links(cable) {
        let _ = ip(&format!("link delete {link}"));
    }
}

/// The bridge of its own, the near tap and the far one.
fn links(cable: &str) -> [String; 3] {
    ["l", "a", "b"].map(|end| format!("{cable}{end}"))
}

fn start(tool: &Tool, arguments: &[&str]) -> Result<Child> {
    let mut command = tool.command();
    command.args(arguments);
    // A console that nobody writes to.
    command.stdin(Stdio::piped()).stdout(Stdio::null());
    Ok(command.stderr(Stdio::null()).spawn()?)
}

fn wait_for(path: &Path) -> Result<()> {
    let start = Instant::now();
    while !path.exists() {
        if start.elapsed() > SOON {
            bail!("vde_switch made no {}", path.display());
        }
        sleep(Duration::from_millis(2));
    }
    Ok(())
}
