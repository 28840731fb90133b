//! The Debian package. Its maintainer scripts are in `files/`.
//!
//! cargo-deb would not give the same package: version 3.8 writes no `md5sums`, which `dpkg --verify`
//! needs, and no changelog entry for the revision. The tree is shared with the tarball, so it would
//! replace little more than the calls of `dpkg-deb` and `dpkg-shlibdeps`.

use super::contents::Layout;
use super::tree::{Tree, files_below};
use super::{PROGRAMS, Packaging, VERSION, manual};
use anyhow::{Context, Result};
use doyen_tests::running::run;
use std::fs;
use std::process::Command;

const LAYOUT: Layout = Layout {
    program: "/usr/bin/doyen",
    zsh: "share/zsh/vendor-completions",
    // Debian 12 takes units only here; where /lib links to /usr/lib, dpkg follows the link.
    units: "lib/systemd/system",
    prefix: "usr",
};
const DOC: &str = "usr/share/doc/doyen";

/// Further files: their places and texts.
const FILES: [(&str, &str); 2] = [
    (
        "etc/needrestart/conf.d/doyen.conf",
        include_str!("files/needrestart.conf"),
    ),
    (
        "usr/share/doc/doyen/copyright",
        include_str!("files/copyright"),
    ),
];
const SCRIPTS: [(&str, &str); 3] = [
    ("postinst", include_str!("files/postinst")),
    ("prerm", include_str!("files/prerm")),
    ("postrm", include_str!("files/postrm")),
];

/// Writes it into the scratch folder; its file name.
pub(super) fn write(packaging: &Packaging<'_>) -> Result<String> {
    let version = format!("{VERSION}-{}", packaging.options.revision);
    let architecture = run(Command::new("dpkg").arg("--print-architecture"))?;
    let architecture = architecture.trim();
    let tree = Tree::new(packaging.scratch.join("debian/doyen"));
    packaging.contents.lay_out(&tree, &LAYOUT)?;
    for (path, text) in FILES {
        tree.write(path, text)?;
    }
    add_changelogs(&tree, &version, packaging.epoch)?;

    let files = files_below(tree.root())?;
    let mut kibibytes = 0;
    for file in &files {
        kibibytes += fs::metadata(tree.root().join(file))?.len().div_ceil(1024);
    }
    let (conffiles, others): (Vec<_>, Vec<_>) = files.iter().partition(|f| f.starts_with("etc/"));
    let conffiles: Vec<_> = conffiles.iter().map(|file| format!("/{file}\n")).collect();
    tree.write("DEBIAN/conffiles", conffiles.concat())?;
    let sums = run(Command::new("md5sum").args(others).current_dir(tree.root()))?;
    tree.write("DEBIAN/md5sums", sums)?;
    for (name, text) in SCRIPTS {
        tree.write_script(&format!("DEBIAN/{name}"), text)?;
    }
    let control = format!(
        include_str!("files/control"),
        version = version,
        architecture = architecture,
        maintainer = maintainer(),
        kibibytes = kibibytes,
        libraries = libraries(packaging, &tree)?,
    );
    tree.write("DEBIAN/control", control)?;

    let file = format!("doyen_{version}_{architecture}.deb");
    let compression = if packaging.options.fast {
        ["-Zgzip", "-z1"]
    } else {
        ["-Zxz", "-z6"]
    };
    let mut dpkg = Command::new("dpkg-deb");
    dpkg.env("SOURCE_DATE_EPOCH", packaging.epoch.to_string())
        .args(compression)
        .args(["--root-owner-group", "--build"])
        .arg(tree.root());
    run(dpkg.arg(packaging.scratch.join(&file)))?;
    Ok(file)
}

fn add_changelogs(tree: &Tree, version: &str, epoch: u64) -> Result<()> {
    let at = format!("--date=@{epoch}");
    let date = run(Command::new("date").args(["--rfc-email", "--utc", &at]))?;
    let entry = format!(
        "doyen ({version}) unstable; urgency=medium\n\n  \
         * Doyen {VERSION}; changelog.gz lists the changes.\n\n -- {}  {date}",
        maintainer()
    );
    tree.write(&format!("{DOC}/changelog.Debian"), entry)?;
    tree.write(&format!("{DOC}/changelog"), manual::changelog()?)?;
    let mut gzip = Command::new("gzip");
    gzip.args(["--best", "--no-name", "changelog", "changelog.Debian"]);
    run(gzip.current_dir(tree.root().join(DOC))).map(drop)
}

/// Whoever builds the package, by Debian's usual variables.
fn maintainer() -> String {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let name = variable("DEBFULLNAME").unwrap_or_else(|| "Local build".to_owned());
    let address = variable("DEBEMAIL").unwrap_or_else(|| "builder@doyen.invalid".to_owned());
    // DEBEMAIL may hold both.
    if address.contains('<') {
        return address;
    }
    format!("{name} <{address}>")
}

/// The packages of the shared libraries that the programs link, with the versions that they need.
fn libraries(packaging: &Packaging<'_>, tree: &Tree) -> Result<String> {
    // dpkg-shlibdeps runs only in a source package.
    let source = "Source: doyen\n\nPackage: doyen\nArchitecture: any\n";
    fs::write(packaging.scratch.join("debian/control"), source)?;
    let programs = PROGRAMS.map(|name| tree.root().join("usr/bin").join(name));
    let triplet = run(Command::new("dpkg-architecture").arg("-qDEB_HOST_MULTIARCH"))?;
    // A GCC that is not Debian's may put its own libgcc_s first, which no package has.
    let packaged = format!("-l/lib/{}", triplet.trim());
    let mut command = Command::new("dpkg-shlibdeps");
    command.args(["-O", &packaged]).args(programs);
    let printed = run(command.current_dir(packaging.scratch))?;
    let found = printed.trim().strip_prefix("shlibs:Depends=");
    let unexpected = || format!("dpkg-shlibdeps names no library: {printed}");
    found.map(str::to_owned).with_context(unexpected)
}
