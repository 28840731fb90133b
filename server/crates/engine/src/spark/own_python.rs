//! The Python of the environment into which Doyen's wheel was installed, activated or not.

use doyen_support::own_program;
use std::fs;
use std::path::{Path, PathBuf};

/// `None` if no wheel has installed this program, or if `python3` in `PATH` is that Python: a bare
/// name also works on executors that have their Python elsewhere.
pub(super) fn own_python() -> Option<String> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut in_path = std::env::split_paths(&path).map(|folder| folder.join("python3"));
    let in_path = in_path.find(|python| python.is_file());
    of_prefix(&own_program::prefix()?, in_path.as_deref())
}

fn of_prefix(prefix: &Path, in_path: Option<&Path>) -> Option<String> {
    let name = installer(prefix)?;
    let programs = prefix.join("bin");
    // Before Python 3.10, a virtual environment may lack `python3.N`.
    let unversioned = prefix.join("pyvenv.cfg").is_file().then_some("python");
    let names = unversioned.into_iter().chain([name.as_str()]);
    let mut candidates = names.map(|name| programs.join(name));
    // `pip install --user` and Debian's `/usr/local` have no Python of their own.
    let Some(python) = candidates.find(|python| python.is_file()) else {
        return Some(name.clone());
    };
    let real = |path: &Path| fs::canonicalize(path).ok();
    let is_activated = in_path.is_some_and(|found| {
        found.parent().and_then(real) == real(&programs) && real(found) == real(&python)
    });
    (!is_activated).then(|| python.to_string_lossy().into_owned())
}

/// The `python3.N` of `PREFIX/lib/python3.N/site-packages/doyen-VERSION.dist-info`. Of several, the
/// latest has written the program.
fn installer(prefix: &Path) -> Option<String> {
    let libraries = ["lib", "lib64"].map(|folder| prefix.join(folder));
    let pythons = libraries.iter().flat_map(|it| entries(it, "python3.", ""));
    let installed = pythons.filter_map(|python| {
        let sites = ["site-packages", "dist-packages"].map(|site| python.join(site));
        let mut records = sites
            .iter()
            .flat_map(|it| entries(it, "doyen-", ".dist-info"));
        let time = records.next()?.metadata().ok()?.modified().ok()?;
        Some((time, python.file_name()?.to_str()?.to_owned()))
    });
    installed.max().map(|(_, name)| name)
}

fn entries(folder: &Path, start: &str, end: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(folder).into_iter().flatten().flatten();
    let fits = |name: &str| name.starts_with(start) && name.ends_with(end);
    all.filter(|entry| entry.file_name().to_str().is_some_and(fits))
        .map(|entry| entry.path())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    const RECORD: &str = "lib/python3.11/site-packages/doyen-0.6.0.dist-info/RECORD";

    fn prefix(files: &[&str]) -> tempfile::TempDir {
        let prefix = tempfile::tempdir().unwrap();
        for file in files {
            let file = prefix.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "").unwrap();
        }
        prefix
    }

    #[test]
    fn python_follows_from_the_layout() {
        let debian = "lib/python3.12/dist-packages/doyen-0.6.0.dist-info/RECORD";
        let client = "lib/python3.11/site-packages/doyen_client-0.6.0.dist-info/RECORD";
        for (files, expected) in [
            (
                &[RECORD, "pyvenv.cfg", "bin/python"][..],
                Some("/bin/python"),
            ),
            (
                &[RECORD, "bin/python", "bin/python3.11"],
                Some("/bin/python3.11"),
            ),
            (&[RECORD, "bin/python"], Some("python3.11")),
            (&[debian], Some("python3.12")),
            (&[client, "pyvenv.cfg", "bin/python"], None),
        ] {
            let prefix = prefix(files);
            let found = of_prefix(prefix.path(), None);
            let found = found.map(|it| it.replace(prefix.path().to_str().unwrap(), ""));
            assert_eq!(found.as_deref(), expected, "{files:?}");
        }
    }

    #[test]
    fn activated_environment_keeps_the_bare_name() {
        let prefix = prefix(&[RECORD, "pyvenv.cfg", "bin/python", "other/file"]);
        let [activated, other] = ["bin", "other"].map(|it| prefix.path().join(it).join("python3"));
        for link in [&activated, &other] {
            symlink(prefix.path().join("bin/python"), link).unwrap();
        }
        assert_eq!(of_prefix(prefix.path(), Some(&activated)), None);
        // The same interpreter has other packages there.
        assert!(of_prefix(prefix.path(), Some(&other)).is_some());
    }
}
