//! What both packages hold, and where it goes below the prefix.

use super::texts::adapted;
use super::tree::Tree;
use super::{PROGRAMS, VERSION, licenses, manual};
use anyhow::{Result, ensure};
use doyen_tests::program;
use doyen_tests::running::run;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Where the files of `docs/deploy` expect the program.
const LOCAL_PROGRAM: &str = "/usr/local/bin/doyen";
const DEPLOY: &str = "share/doyen/deploy";
/// The program looks for the job API here, relative to its own path.
const JVM: &str = "share/doyen/jvm";

/// Files and folders of the repository, and their places.
const COPIED: [(&str, &str); 7] = [
    ("docs/deploy", DEPLOY),
    ("server/drivers/examples/jvm", "share/doyen/examples/jvm"),
    (
        "server/drivers/examples/wordcount",
        "share/doyen/examples/wordcount",
    ),
    (
        "server/drivers/examples/process",
        "share/doyen/examples/process",
    ),
    (
        "server/drivers/examples/script",
        "share/doyen/examples/script",
    ),
    ("server/clients/python", "share/doyen/python-client"),
    (
        "xtask/tasks/src/package/files/README",
        "share/doc/doyen/README",
    ),
];

/// The parts that are the same in both packages, collected once.
pub(super) struct Contents {
    common: Tree,
}

/// The parts that differ.
pub(super) struct Layout {
    /// The installed program.
    pub(super) program: &'static str,
    /// The folder of zsh's completions, below the prefix.
    pub(super) zsh: &'static str,
    /// The folder of systemd's units, relative to the tree's root.
    pub(super) units: &'static str,
    /// The prefix, relative to the tree's root.
    pub(super) prefix: &'static str,
}

impl Contents {
    /// Collects them below `scratch`. `programs` are the files of [`PROGRAMS`], and `jvm` is the
    /// wheel's JVM part.
    pub(super) fn collect(
        programs: &[PathBuf; 2],
        jvm: Option<&Path>,
        spark_homes: &[PathBuf],
        scratch: &Path,
    ) -> Result<Self> {
        let contents = Self {
            common: Tree::new(scratch.join("common")),
        };
        let pages = scratch.join("man");
        for (name, file) in PROGRAMS.into_iter().zip(programs) {
            contents.add_program(name, file)?;
            run(contents.command(name).arg("man-pages").arg(&pages))?;
        }
        let mut gzip = Command::new("gzip");
        run(gzip
            .args(["--best", "--no-name", "--recursive"])
            .arg(&pages))?;
        contents.common.copy(&pages, "share/man/man1")?;
        if let Some(jvm) = jvm {
            contents.common.copy(jvm, JVM)?;
        }
        contents.add_job_api(spark_homes)?;
        for (source, path) in COPIED {
            contents.common.copy(&program::root().join(source), path)?;
        }
        manual::add(&contents.common)?;
        let notices = licenses::third_party()?;
        let path = "share/doc/doyen/THIRD-PARTY-NOTICES";
        contents.common.write(path, notices)?;
        Ok(contents)
    }

    /// Puts them into the tree of a package.
    pub(super) fn lay_out(&self, tree: &Tree, layout: &Layout) -> Result<()> {
        let Layout { prefix, zsh, .. } = layout;
        tree.copy(self.common.root(), prefix)?;
        for name in PROGRAMS {
            for (shell, path) in [
                ("bash", format!("share/bash-completion/completions/{name}")),
                (
                    "fish",
                    format!("share/fish/vendor_completions.d/{name}.fish"),
                ),
                ("zsh", format!("{zsh}/_{name}")),
            ] {
                let script = run(self.command(name).args(["completions", shell]))?;
                tree.write(&format!("{prefix}/{path}"), script)?;
            }
        }
        let program = (LOCAL_PROGRAM, layout.program);
        let unit = adapted("docs/deploy/doyen@.service", &[program])?;
        tree.write(&format!("{}/doyen@.service", layout.units), &unit)?;
        tree.write(&format!("{prefix}/{DEPLOY}/doyen@.service"), unit)?;
        // monit must watch the port of the example configuration, or it restarts a healthy server.
        let port = ("port 8091", "port 8090");
        let monit = adapted("docs/deploy/doyen.monitrc", &[program, port])?;
        tree.write(&format!("{prefix}/{DEPLOY}/doyen.monitrc"), monit)
    }

    fn command(&self, name: &str) -> Command {
        Command::new(self.common.root().join("bin").join(name))
    }

    fn add_program(&self, name: &str, file: &Path) -> Result<()> {
        ensure!(
            file.is_file(),
            "{} does not exist: build it, or leave out --programs",
            file.display()
        );
        self.common.copy(file, &format!("bin/{name}"))?;
        let found = run(self.command(name).arg("--version"))?;
        ensure!(
            found.trim() == format!("{name} {VERSION}"),
            "{} is `{}`, but this source is {name} {VERSION}: build it again",
            file.display(),
            found.trim()
        );
        let mut strip = Command::new("strip");
        strip.args(["--remove-section=.comment", "--remove-section=.note"]);
        run(strip.arg(self.command(name).get_program())).map(drop)
    }

    /// The API links against Spark's internals and so fits one exact version. Hosts compile it with
    /// Spark's own compiler; the package carries what would need a network, for all Scala versions.
    fn add_job_api(&self, spark_homes: &[PathBuf]) -> Result<()> {
        let install = |folder: &Path| {
            let mut command = self.command("doyen");
            command.args(["jvm", "install", "--dir"]).arg(folder);
            command
        };
        let cache = program::target().join("package-libraries");
        run(install(&cache).arg("--libraries-only"))?;
        self.common.copy(&cache, JVM)?;
        let packaged = self.common.root().join(JVM);
        // An archive fits only this host's files of Spark and Java.
        let no_archive = "--set=spark.context-settings.doyen.class-data-sharing=off";
        for home in spark_homes {
            run(install(&packaged)
                .args([no_archive, "--spark-home"])
                .arg(home))?;
        }
        Ok(())
    }
}
