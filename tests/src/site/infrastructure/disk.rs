//! A small disk that can be filled.

use crate::running::run;
use anyhow::Result;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::process::Command;

const FILLER: &str = "filler";
const SIZE_BYTES: u64 = 1 << 30;
/// For what is written while the disk shrinks.
const MARGIN_BYTES: u64 = 2 << 20;

/// A tmpfs, which is unmounted when this is dropped.
#[derive(Debug)]
pub(super) struct Disk(PathBuf);

impl Disk {
    pub(super) fn mount(folder: PathBuf) -> Result<Self> {
        fs::create_dir_all(&folder)?;
        let options = ["-t", "tmpfs", "-o", "mode=0700", "tmpfs"];
        run(Command::new("mount").args(options).arg(&folder))?;
        let disk = Self(folder);
        disk.resize(SIZE_BYTES)?;
        Ok(disk)
    }

    fn resize(&self, bytes: u64) -> Result<()> {
        let options = format!("remount,size={bytes}");
        run(Command::new("mount").args(["-o", &options]).arg(&self.0)).map(drop)
    }

    /// Shrinks it first, so that filling takes little time and memory.
    pub(super) fn fill(&self) -> Result<()> {
        let space = rustix::fs::statvfs(&self.0)?;
        self.resize((space.f_blocks - space.f_bfree) * space.f_frsize + MARGIN_BYTES)?;
        match io::copy(&mut io::repeat(0), &mut File::create(self.0.join(FILLER))?) {
            Err(error) if error.kind() == ErrorKind::StorageFull => Ok(()),
            other => Ok(other.map(drop)?),
        }
    }

    pub(super) fn free(&self) -> Result<()> {
        fs::remove_file(self.0.join(FILLER))?;
        self.resize(SIZE_BYTES)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = run(Command::new("umount").arg("--lazy").arg(&self.0));
    }
}
