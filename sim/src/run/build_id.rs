//! Identifies a build of the simulator. The digest of its sources tells builds apart, and the commit
//! says where to get one.
//!
//! `sources` is a digest of the manifests and Rust files of `core`, `sim` and `sim/model`, in a
//! madsim build also `runtime`, and of the workspace's `Cargo.toml` and `Cargo.lock`. Files of
//! tests and line ends do not count. It does not cover a user's service, or dependencies that
//! another lock file chose. Two builds are the same if they have the same digest, or the same
//! commit without modifications, and the same `invariants`.
//!
//! `commit` was checked out when those files were compiled. A commit, or an edit of another file,
//! does not compile the simulator again, so it may name an earlier commit with the same sources. A
//! simulator that lies in a working tree, or was built from a modified one, looks at that tree when
//! it runs: if the current commit has exactly its sources, it names that commit.
//!
//! | built from | `commit`, `modified` | `sources` |
//! | --- | --- | --- |
//! | a clone, worktree or submodule; `cargo install --git`; a git dependency | yes, if `git` can read it; else the build warns. Another user's clone needs `safe.directory` | yes |
//! | an archive; a copy inside another repository; the Dockerfile, which omits `.git` | no | yes |
//! | `cargo vendor` | no | no |

use super::manifest::version;
use super::sources::{DIRECT, Head, MADSIM, Sources, checked_out};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

const CRATES: &[&str] = if cfg!(madsim) { MADSIM } else { DIRECT };

/// `build` in failure files and reports. `None` stands for unknown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BuildId {
    pub(crate) version: String,
    pub(crate) commit: Option<String>,
    /// Whether the sources differ from those of the commit.
    pub(crate) modified: Option<bool>,
    /// The digest of the sources.
    pub(crate) sources: Option<String>,
    /// Whether core checks its costly invariants, which depends on the Cargo profile.
    pub(crate) invariants: Option<bool>,
}

impl BuildId {
    /// The build of this program.
    pub(crate) fn current() -> Self {
        static CURRENT: OnceLock<BuildId> = OnceLock::new();
        CURRENT.get_or_init(Self::compiled).clone()
    }

    fn compiled() -> Self {
        let known = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        let sources = known(env!("DOYEN_SIM_SOURCES"));
        let modified_in = known(env!("DOYEN_SIM_MODIFIED_IN"));
        let built = known(env!("DOYEN_SIM_COMMIT")).map(|commit| Head {
            commit,
            modified: modified_in.is_some(),
        });
        let head = modified_in
            .map(PathBuf::from)
            .or_else(enclosing_tree)
            .filter(|root| {
                built
                    .as_ref()
                    .is_some_and(|built| checked_out(root).as_ref() != Some(&built.commit))
            })
            .and_then(|root| committed_since(&root, sources.as_deref()?))
            .or(built);
        Self {
            version: version(),
            modified: head.as_ref().map(|head| head.modified),
            commit: head.map(|head| head.commit),
            sources,
            invariants: Some(doyen_core::CHECKS_INVARIANTS),
        }
    }

    /// Whether both have the same sources and checks; `None` if that is unknown.
    pub(crate) fn same_as(&self, other: &Self) -> Option<bool> {
        if self.invariants == other.invariants {
            self.same_sources(other)
        } else {
            Some(false)
        }
    }

    pub(crate) fn same_sources(&self, other: &Self) -> Option<bool> {
        if self.version != other.version {
            return Some(false);
        }
        // One commit has two digests: a madsim build also compiles the runtime.
        if self.exact_commit().is_some() && self.exact_commit() == other.exact_commit() {
            return Some(true);
        }
        Some(self.sources.as_ref()? == other.sources.as_ref()?)
    }

    /// The commit, if it has exactly these sources.
    pub(crate) fn exact_commit(&self) -> Option<&str> {
        let commit = self.commit.as_deref();
        commit.filter(|_| self.modified == Some(false))
    }
}

impl fmt::Display for BuildId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let commit = self.commit.as_deref().unwrap_or("unknown");
        write!(f, "{}, commit {commit:.12}", self.version)?;
        if self.modified == Some(true) {
            f.write_str(" with uncommitted changes")?;
        }
        let sources = self.sources.as_deref().unwrap_or("unknown");
        write!(f, ", sources {sources}")?;
        if self.invariants == Some(false) {
            f.write_str(", without invariant checks")?;
        }
        Ok(())
    }
}

/// The working tree that this program lies in. An unmodified build has no path compiled in, so
/// that packages are reproducible.
fn enclosing_tree() -> Option<PathBuf> {
    let program = std::env::current_exe().ok()?;
    let root = program
        .ancestors()
        .find(|folder| folder.join("sim/build.rs").is_file())?;
    Some(root.to_owned())
}

/// The working tree's commit, if it has exactly the sources with this digest. Changes are usually
/// compiled first and committed or rebased later, which starts no new build.
fn committed_since(root: &Path, digest: &str) -> Option<Head> {
    let sources = Sources::read(root, CRATES).ok();
    let head = sources.filter(|sources| sources.digest == digest)?.head();
    head.filter(|head| !head.modified)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::fs;
    use tempfile::TempDir;

    fn write(root: &Path, file: &str, text: &str) {
        fs::create_dir_all(root.join(file).parent().unwrap()).unwrap();
        fs::write(root.join(file), text).unwrap();
    }

    fn unpack(root: &Path) {
        for folder in CRATES {
            write(root, &format!("{folder}/src/lib.rs"), "a\nb\n");
        }
    }

    fn archive() -> TempDir {
        let root = tempfile::tempdir().unwrap();
        unpack(root.path());
        root
    }

    fn read(root: &Path) -> Sources {
        Sources::read(root, CRATES).unwrap()
    }

    fn git(root: &Path, line: &str) -> String {
        let settings = "-c user.name=a -c user.email=a@example.com -c commit.gpgsign=false";
        let printed = crate::run::sources::git(root, settings.split(' ').chain(line.split(' ')));
        printed.expect("git works: apt-get install git")
    }

    fn commit(root: &Path) -> Head {
        for line in ["init", "add --all", "commit --no-verify -m a"] {
            git(root, line);
        }
        Head {
            commit: git(root, "rev-parse HEAD").trim().to_owned(),
            modified: false,
        }
    }

    #[test]
    fn only_sources_change_the_digest() {
        let original = read(archive().path()).digest;
        for (file, text, changes) in [
            ("core/src/lib.rs", "a\nc\n", true),
            ("sim/model/src/new/mod.rs", "", true),
            ("sim/Cargo.toml", "", true),
            ("Cargo.lock", "", true),
            ("runtime/src/lib.rs", "", cfg!(madsim)),
            ("core/src/lib.rs", "a\r\nb\r\n", false),
            ("core/src/.#lib.rs", "", false),
            ("core/src/lib.rs~", "", false),
            ("core/src/tests/a.rs", "", false),
            ("core/src/a/tests.rs", "", false),
            ("sim/suites/a.toml", "", false),
            ("server/src/lib.rs", "", false),
        ] {
            let root = archive();
            write(root.path(), file, text);
            assert_eq!(read(root.path()).digest != original, changes, "{file}");
        }
    }

    #[test]
    fn covers_every_crate() {
        let manifest: toml::Table = include_str!("../../Cargo.toml").parse().unwrap();
        let workspace: toml::Table = include_str!("../../../Cargo.toml").parse().unwrap();
        let known = &workspace["workspace"]["dependencies"];
        let madsim = &manifest["target"]["cfg(madsim)"]["dependencies"];
        let mut folders = BTreeSet::from(["sim"]);
        for (dependencies, expected) in [(&manifest["dependencies"], DIRECT), (madsim, MADSIM)] {
            let names = dependencies.as_table().unwrap().keys();
            folders.extend(names.filter_map(|name| known[name].get("path")?.as_str()));
            assert_eq!(Vec::from_iter(folders.clone()), expected);
        }
    }

    #[test]
    #[ignore = "needs Git"]
    fn changes_count_until_they_are_committed() {
        let root = archive();
        let root = root.path();
        let first = commit(root);
        write(root, "README.md", "");
        assert_eq!(read(root).head(), Some(first));

        write(root, "core/src/new.rs", "");
        let built = read(root);
        assert!(built.head().unwrap().modified);
        assert_eq!(committed_since(root, &built.digest), None);
        let second = commit(root);
        assert_eq!(committed_since(root, &built.digest), Some(second));

        fs::remove_file(root.join("core/src/new.rs")).unwrap();
        assert!(read(root).head().unwrap().modified);
        commit(root);
        assert_eq!(committed_since(root, &built.digest), None);

        git(root, "update-index --assume-unchanged core/src/lib.rs");
        write(root, "core/src/lib.rs", "");
        assert!(read(root).head().unwrap().modified);
    }

    #[test]
    #[ignore = "needs Git"]
    fn foreign_repository_gives_no_commit() {
        let root = archive();
        let root = root.path();
        assert_eq!(read(root).head(), None);
        unpack(&root.join("vendor/doyen"));
        let head = Some(commit(root));
        assert_eq!(read(&root.join("vendor/doyen")).head(), None);
        assert!(Sources::read(&root.join("vendor"), CRATES).is_err());

        git(root, "worktree add --detach linked");
        git(root, "clone -c core.autocrlf=true . crlf");
        git(root, "commit --no-verify --allow-empty -m later");
        for copy in ["linked", "crlf"] {
            let sources = read(&root.join(copy));
            assert_eq!(sources.head(), head, "{copy}");
            assert_eq!(sources.digest, read(root).digest, "{copy}");
        }
    }
}
