//! `book`: builds the book with mdBook and checks its links with lychee.

use crate::Verdict;
use crate::say;
use crate::tidy::TOP_PAGES;
use anyhow::{Result, bail};
use doyen_tests::program;
use doyen_tests::running::run;
use doyen_tests::services::conda;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The end of `book --help`.
pub(crate) const HELP: &str = "\
It installs mdBook and lychee with micromamba. Without micromamba, it uses those in PATH.

Links into the repository are dead in the built book, so name a source file in a code span;
`cargo xtask tidy` checks that it exists. Diagrams are Graphviz files in docs/src/images, committed
with their SVG. The page of benchmarks takes its figures, their marks `noisy` and goodput.svg from
one run of `bench all`, and the README repeats those of a failover.";

/// conda-forge has both prebuilt; compiling them takes minutes.
const PACKAGES: &str = "mdbook=0.5.2 lychee=0.23.0";

/// mdBook and lychee.
struct Tools {
    /// Where they are installed; empty if they are in `PATH`.
    folder: PathBuf,
}

impl Tools {
    /// Installs them under `target/` with micromamba. Without micromamba, those in `PATH` are used;
    /// `None` if there are none.
    fn find() -> Result<Option<Self>> {
        let works = |name: &str| run(Command::new(name).arg("--version")).is_ok();
        if !works("micromamba") {
            let folder = PathBuf::new();
            return Ok((works("mdbook") && works("lychee")).then_some(Self { folder }));
        }
        let prefix = conda::environment(PACKAGES, &mut |text| say::note(text))?;
        let folder = prefix.join("bin");
        Ok(Some(Self { folder }))
    }

    /// Builds the book in `source` into `built`, and checks the links of the result and of `others`.
    fn check(&self, source: &Path, built: &Path, others: &[PathBuf]) -> Result<()> {
        let mut mdbook = Command::new(self.folder.join("mdbook"));
        run(mdbook.arg("build").arg(source).arg("--dest-dir").arg(built))?;
        let mut lychee = Command::new(self.folder.join("lychee"));
        lychee.args(["--offline", "--include-fragments", "--no-progress"]);
        // mdBook's 404 page resolves its links against the web server's root.
        lychee.args(["--exclude-path", r"404\.html$"]);
        lychee.arg(built.join("**/*.html")).args(others);
        let output = lychee.output()?;
        if output.status.success() {
            return Ok(());
        }
        bail!(
            "dead links; the book names a source file in a code span and does not link to it\n{}{}",
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        )
    }
}

/// Builds and checks the book. Returns a line for CI's summary if the tools are missing.
///
/// # Errors
/// The tools cannot be installed, the book does not build, or a link is dead.
pub(crate) fn check() -> Result<Option<&'static str>> {
    let Some(tools) = Tools::find()? else {
        return Ok(Some(
            "the book lacks its tools; remedy: install micromamba, or `cargo install mdbook lychee`",
        ));
    };
    // Deeper than `docs/src`, so that a link into the repository is dead, as in a published book.
    let built = program::target().join("book/html");
    let root = program::root();
    let top = TOP_PAGES.map(|page| root.join(page));
    tools.check(&root.join("docs"), &built, &top)?;
    say::line(built.join("index.html").display().to_string());
    Ok(None)
}

/// The verb: missing tools are a failure here.
///
/// # Errors
/// Those of [`check`].
pub(crate) fn main() -> Result<Verdict> {
    let skipped = check()?.inspect(|text| say::note(text));
    Ok(Verdict::of(skipped.is_none()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[doyen_tests::needs(BookTools)]
    #[test]
    fn dead_link_or_anchor_fails() {
        let tools = Tools::find().unwrap().unwrap();
        let folder = tempfile::tempdir().unwrap();
        let source = folder.path().join("docs");
        let built = folder.path().join("out/html");
        fs::create_dir_all(source.join("src")).unwrap();
        fs::write(source.join("lib.rs"), "").unwrap();
        fs::write(source.join("src/SUMMARY.md"), "[A](a.md)\n[B](b.md)\n").unwrap();
        fs::write(source.join("src/b.md"), "# B\n\n## One two\n").unwrap();
        let check = |link: &str| {
            fs::write(source.join("src/a.md"), format!("# A\n\n[it]({link})\n")).unwrap();
            tools.check(&source, &built, &[])
        };
        check("b.md#one-two").unwrap();
        for (link, named) in [
            ("c.md", "c.html"),
            ("b.md#three", "b.html#three"),
            ("../lib.rs", "lib.rs"),
        ] {
            let error = check(link).unwrap_err().to_string();
            assert!(error.contains(named), "{link}: {error}");
        }
    }
}
