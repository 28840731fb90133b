//! `package`: a [`wheel`], and a tarball and a Debian package with all that a site needs.
//!
//! The last two hold the same tree ([`contents`]), below `/usr/local` or `/usr`. Archives are written by the
//! system's `tar`, `gzip` and `dpkg-deb`: this program is built without optimisation.

mod contents;
mod debian;
mod licenses;
mod manual;
mod tarball;
mod texts;
mod tree;
mod wheel;

pub(crate) use wheel::Wheel;

use crate::Verdict;
use crate::say::{self, Step};
use crate::sim::Flavour;
use anyhow::{Context, Result, bail, ensure};
use clap::builder::ArgPredicate;
use clap::{Args, ValueEnum};
use contents::Contents;
use doyen_tests::program;
use doyen_tests::running::run as output_of;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};
use xtask::build::cargo;

const VERSION: &str = env!("CARGO_PKG_VERSION");
const PROGRAMS: [&str; 2] = ["doyen", "doyen-sim"];

const EXAMPLES: &str = "Examples:
  cargo xtask package                                  build all packages, optimised
  cargo xtask package --format wheel                   only the wheel
  cargo xtask package --format tar                     without dpkg, Java and Python
  cargo xtask package --spark-home /opt/spark          include the job API for this Spark
  cargo xtask package --programs target/debug --fast   package programs that are already built

The packages run on this architecture. The wheel needs glibc 2.17, and holds the JVM part
for Spark 3.5 and 4.3; building it needs the Java and Python of `check`. The other
packages take `doyen` and that part from the wheel, if it is built too. `doyen-sim`, and
`doyen` without the wheel, need this system's C library or a newer one.
DEBFULLNAME and DEBEMAIL name the maintainer of the .deb. SOURCE_DATE_EPOCH sets the
time of all files; the default is that of the last commit.";

#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Options {
    /// The packages to build; with --programs, the default is tar,deb.
    #[arg(long, value_enum, value_delimiter = ',', default_values = ["wheel", "tar", "deb"])]
    #[arg(default_values_if("programs", ArgPredicate::IsPresent, ["tar", "deb"]))]
    format: Vec<Format>,
    /// Cargo's profile for the wheel's program.
    #[arg(long, value_name = "NAME", default_value = "release")]
    wheel_profile: String,
    /// Where the packages and SHA256SUMS go [default: target/package].
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Put `doyen` and `doyen-sim` of this directory into tarball and .deb instead of building them.
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    /// Include the job API compiled for this Spark, so that hosts with exactly this version need
    /// not compile it. Needs Java; may be repeated.
    #[arg(long, value_name = "DIR")]
    spark_home: Vec<PathBuf>,
    /// The Debian revision. Raise it to package another commit of the same version.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    revision: u32,
    /// Compress quickly instead of well.
    #[arg(long)]
    fast: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    /// A wheel for pip and uv.
    Wheel,
    /// A .tar.gz with an install script, for any Linux.
    Tar,
    /// A package for Debian and Ubuntu.
    Deb,
}

impl Format {
    /// The programs that building it runs, each with the Debian package that has it.
    const fn tools(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Wheel => &[],
            Self::Tar => &[("strip", "binutils"), ("tar", "tar"), ("gzip", "gzip")],
            Self::Deb => &[("dpkg-deb", "dpkg"), ("dpkg-shlibdeps", "dpkg-dev")],
        }
    }
}

/// What writing either package needs.
struct Packaging<'a> {
    options: &'a Options,
    contents: Contents,
    /// An empty folder that is deleted afterwards.
    scratch: &'a Path,
    /// The time of every file in seconds since 1970, so that equal programs give equal packages.
    epoch: u64,
}

/// # Errors
/// A tool is missing, a build or a download fails, or the packages cannot be written.
pub(crate) fn run(options: &Options) -> Result<Verdict> {
    check_tools(&options.format)?;
    let epoch = epoch()?;
    let out = options.out.clone();
    let out = std::path::absolute(out.unwrap_or_else(|| program::target().join("package")))?;
    fs::create_dir_all(&out).with_context(|| out.display().to_string())?;
    // Beside the packages, so that a finished one is moved into place and never seen in part.
    let scratch = tempfile::tempdir_in(&out).with_context(|| out.display().to_string())?;
    let mut files = Vec::new();
    let mut of_wheel = None;
    if options.format.contains(&Format::Wheel) {
        let build = || Wheel::build(&options.wheel_profile, scratch.path());
        let wheel = step("build the wheel (several minutes)", build)?;
        of_wheel = Some(wheel.unpack(scratch.path())?);
        let name = wheel.file.file_name().unwrap_or_default();
        files.push(name.to_string_lossy().into_owned());
    }
    if options.format.iter().any(|format| *format != Format::Wheel) {
        files.extend(archives(options, of_wheel.as_ref(), scratch.path(), epoch)?);
    }
    let sums = output_of(Command::new("sha256sum").args(&files).current_dir(&scratch))?;
    fs::write(scratch.path().join("SHA256SUMS"), sums)?;
    for file in files.iter().map(String::as_str).chain(["SHA256SUMS"]) {
        fs::rename(scratch.path().join(file), out.join(file))?;
        say::line(out.join(file).display().to_string());
    }
    Ok(Verdict::Good)
}

/// Writes tarball and Debian package into `scratch`, as far as they are wanted; their file names.
fn archives(
    options: &Options,
    of_wheel: Option<&wheel::Unpacked>,
    scratch: &Path,
    epoch: u64,
) -> Result<Vec<String>> {
    let programs = match &options.programs {
        Some(folder) => PROGRAMS.map(|name| folder.join(name)),
        None => step("build the programs, optimised (several minutes)", || {
            build(of_wheel.map(|wheel| wheel.program.clone()))
        })?,
    };
    let contents = step("collect the contents", || {
        let jvm = of_wheel.map(|wheel| wheel.jvm.as_path());
        Contents::collect(&programs, jvm, &options.spark_home, scratch)
    })?;
    let packaging = Packaging {
        options,
        contents,
        scratch,
        epoch,
    };
    let mut files = Vec::new();
    if options.format.contains(&Format::Tar) {
        files.push(step("write the tarball", || tarball::write(&packaging))?);
    }
    if options.format.contains(&Format::Deb) {
        files.push(step("write the .deb", || debian::write(&packaging))?);
    }
    Ok(files)
}

fn step<T>(name: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let step = Step::begin(name);
    let outcome = work();
    match &outcome {
        Ok(_) => drop(step.done("")),
        Err(_) => step.failed(),
    }
    outcome
}

/// Reports a missing tool before the long build.
fn check_tools(formats: &[Format]) -> Result<()> {
    for format in [Format::Tar].iter().chain(formats) {
        for (tool, package) in format.tools() {
            if output_of(Command::new(tool).arg("--version")).is_err() {
                let other = match format {
                    Format::Wheel | Format::Tar => "",
                    Format::Deb => ", or leave the .deb out with `--format wheel,tar`",
                };
                bail!("cannot run `{tool}`: install the package {package}{other}");
            }
        }
    }
    Ok(())
}

/// Builds [`PROGRAMS`], each with the profile that it is measured in, unless `doyen` is given.
fn build(doyen: Option<PathBuf>) -> Result<[PathBuf; 2]> {
    let target = program::target();
    let server = doyen.is_none().then_some(("doyen", "release"));
    for (package, profile) in server.into_iter().chain([("doyen-sim", "sim")]) {
        let mut cargo = cargo();
        cargo.args(["build", "--locked", "--profile", profile]);
        cargo.args(["--package", package, "--bin", package, "--target-dir"]);
        let status = cargo.arg(&target).status()?;
        ensure!(status.success(), "cargo cannot build {package}: {status}");
    }
    let doyen = doyen.unwrap_or_else(|| target.join("release/doyen"));
    Ok([doyen, Flavour::Direct.program()])
}

/// `SOURCE_DATE_EPOCH`, else the time of the last commit, else now.
fn epoch() -> Result<u64> {
    if let Ok(text) = std::env::var("SOURCE_DATE_EPOCH") {
        let expected = format!("SOURCE_DATE_EPOCH is `{text}`; expected seconds since 1970");
        return text.parse().ok().context(expected);
    }
    let mut git = Command::new("git");
    git.args(["log", "-1", "--format=%ct"]);
    let committed = output_of(git.current_dir(program::root())).ok();
    let committed = committed.and_then(|text| text.trim().parse().ok());
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    Ok(committed.unwrap_or(now.unwrap_or_default().as_secs()))
}
