//! The tarball: a prefix that runs where it is unpacked, and a script that installs it.

use super::contents::Layout;
use super::tree::Tree;
use super::{Packaging, VERSION, manual};
use anyhow::Result;
use doyen_tests::program;
use doyen_tests::running::run;
use std::process::Command;

const LAYOUT: Layout = Layout {
    program: "/usr/local/bin/doyen",
    zsh: "share/zsh/site-functions",
    units: "lib/systemd/system",
    prefix: ".",
};

/// Writes it into the scratch folder; its file name.
pub(super) fn write(packaging: &Packaging<'_>) -> Result<String> {
    let name = format!("doyen-{VERSION}-linux-{}", std::env::consts::ARCH);
    let tree = Tree::new(packaging.scratch.join(&name));
    packaging.contents.lay_out(&tree, &LAYOUT)?;
    tree.write_script("install.sh", include_str!("files/install.sh"))?;
    tree.write("README", include_str!("files/README"))?;
    tree.copy(&program::root().join("LICENSE"), "share/doc/doyen/LICENSE")?;
    tree.write("share/doc/doyen/CHANGELOG.md", manual::changelog()?)?;
    let file = format!("{name}.tar.gz");
    let level = if packaging.options.fast { 1 } else { 9 };
    let mut tar = Command::new("tar");
    tar.current_dir(packaging.scratch)
        .args(["--create", "--sort=name", "--format=gnu"])
        .args(["--owner=root:0", "--group=root:0"])
        .arg(format!("--mtime=@{}", packaging.epoch))
        .arg(format!("--use-compress-program=gzip --no-name -{level}"))
        .args(["--file", &file, &name]);
    run(&mut tar)?;
    Ok(file)
}
